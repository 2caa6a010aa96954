//! Installs what the developer commands need: Debian packages, a second engine and images.

use std::{
    collections::BTreeSet, fs, os::unix::fs::PermissionsExt as _, path::Path, process::Command,
};

use jaco_harness::Run as _;

use crate::{
    error::{Result, TaskError, file_error},
    images,
    machine::{has, is_root, run, succeeds},
    say, unpacked_engine,
};

/// A program, and the Debian package that contains it.
pub(crate) type Program = (&'static str, &'static str);

/// The programs that a build needs besides Rust and a C compiler. `make` builds the daemon's allocator.
pub(crate) const BUILD_PROGRAMS: &[Program] = &[("make", "make")];

/// The programs that the rig needs.
const RIG_PROGRAMS: &[Program] = &[
    ("dockerd", "docker.io"),
    ("docker", "docker-cli"),
    ("busybox", "busybox-static"),
    ("ip", "iproute2"),
    ("nft", "nftables"),
    ("iptables", "iptables"),
    ("nsenter", "util-linux"),
    ("mount", "mount"),
    ("tcpdump", "tcpdump"),
    ("docker-compose", "docker-compose"),
];

/// The programs that the tests in process call without asking whether they exist.
pub(crate) const QUICK_TEST_PROGRAMS: &[Program] = &[
    ("git", "git"),
    ("openssl", "openssl"),
    ("ps", "procps"),
    ("ssh-keygen", "openssh-client"),
    ("update-ca-certificates", "ca-certificates"),
];

/// The other programs that the tests and the demo need.
const TEST_PROGRAMS: &[Program] = &[
    ("curl", "curl"),
    ("dig", "bind9-dnsutils"),
    ("docker-registry", "docker-registry"),
    ("mkfs.ext4", "e2fsprogs"),
    ("mkfs.xfs", "xfsprogs"),
    ("named", "bind9"),
    ("pebble", "pebble"),
    ("restic", "restic"),
    ("rpm", "rpm"),
    ("rsync", "rsync"),
];

/// The programs without which some scenarios are skipped. They include firewalls, so only `--all` installs them.
const SCENARIO_PROGRAMS: &[Program] = &[
    ("aiosmtpd", "python3-aiosmtpd"),
    ("age-keygen", "age"),
    ("chromedriver", "chromium-driver"),
    ("firewalld", "firewalld"),
    ("haproxy", "haproxy"),
    ("prometheus", "prometheus"),
    ("sshd", "openssh-server"),
    ("sudo", "sudo"),
    ("tinyproxy", "tinyproxy-bin"),
    ("ufw", "ufw"),
];

/// The programs for tests that Debian does not have, with their packages on conda-forge.
const CONDA_PROGRAMS: &[Program] = &[
    ("gitea", "gitea"),
    ("minio", "minio-server"),
    ("sops", "go-sops"),
    ("traefik", "traefik=3.7"),
];

/// Says how to get the programs that this machine lacks to run every test, and that no command installs.
pub(crate) fn advise_on_missing_test_tools() -> Option<String> {
    let missing = list_missing(CONDA_PROGRAMS).join(" ");
    if missing.is_empty() {
        return None;
    }
    Some(format!("install {missing} from conda-forge, and add them to PATH"))
}

/// Installs, unpacks and builds everything that the tests need besides the programs of the workspace.
pub(crate) fn prepare_tests(for_all_scenarios: bool) -> Result<()> {
    if for_all_scenarios {
        install_all(SCENARIO_PROGRAMS)?;
    }
    install_for_tests()?;
    unpacked_engine::unpack_if_missing()?;
    images::build_if_possible();
    Ok(())
}

/// Installs the missing packages of the rig.
pub(crate) fn install() -> Result<()> {
    install_all(&[BUILD_PROGRAMS, RIG_PROGRAMS].concat())
}

/// Installs the missing packages of the rig, the tests and the demo.
pub(crate) fn install_for_tests() -> Result<()> {
    install_all(&[BUILD_PROGRAMS, RIG_PROGRAMS, QUICK_TEST_PROGRAMS, TEST_PROGRAMS].concat())
}

/// Installs the packages of these programs if they are missing.
pub(crate) fn install_all(needed: &[Program]) -> Result<()> {
    let missing = list_missing(needed).join(" ");
    if missing.is_empty() {
        return Ok(());
    }
    if !has("apt-get") {
        return Err(TaskError::NoApt { packages: missing });
    }
    if !is_root() {
        return Err(TaskError::NotInstalled { packages: missing });
    }

    say::step("Installing Debian packages");
    // With an outdated or empty package list, apt does not find packages.
    run(&mut apt(&["update", "-q"]))?;
    let packages = list_missing(needed);
    let mut install = apt(&["install", "-y", "-q", "--no-install-recommends"]);
    run_with_services_off(install.args(&packages))?;
    say::note(&format!("setup: installed {}", packages.join(" ")));

    match list_missing(needed).as_slice() {
        [] => Ok(()),
        left => Err(TaskError::StillMissing { packages: left.join(" ") }),
    }
}

/// Lists the packages whose programs are missing.
fn list_missing(needed: &[Program]) -> Vec<&'static str> {
    let absent = needed.iter().filter(|(program, _)| !has(program));
    let mut packages: BTreeSet<&str> = absent.map(|(_, package)| *package).collect();
    // In older releases, docker.io contains the client.
    if packages.contains("docker-cli") && !succeeds("apt-cache", &["show", "docker-cli"]) {
        packages.remove("docker-cli");
        packages.insert("docker.io");
    }
    Vec::from_iter(packages)
}

fn apt(arguments: &[&str]) -> Command {
    let mut command = Command::new("apt-get");
    command.args(arguments).env("DEBIAN_FRONTEND", "noninteractive");
    command
}

/// Runs an installation whose services start neither now nor at the next boot. The tests start the engines and servers
/// that they need, and a registry or a firewall that nobody asked for must not run on a developer's machine.
fn run_with_services_off(install: &mut Command) -> Result<()> {
    if Path::new("/run/systemd/system").exists() {
        return run_with_units_off(install);
    }
    let policy = Path::new("/usr/sbin/policy-rc.d");
    if policy.exists() {
        return run(install);
    }

    fs::write(policy, "#!/bin/sh\nexit 101\n").map_err(file_error("write", policy))?;
    let executable = fs::Permissions::from_mode(0o755);
    fs::set_permissions(policy, executable).map_err(file_error("write", policy))?;
    let installed = run(install);
    fs::remove_file(policy).map_err(file_error("remove", policy))?;
    installed
}

fn run_with_units_off(install: &mut Command) -> Result<()> {
    let enabled_before = list_enabled_units()?;
    // This makes `systemctl start` do nothing. Unlike a policy file, it cannot outlast an interrupted run.
    let installed = run(install.env("SYSTEMD_OFFLINE", "1"));

    // A failed installation can have enabled units, too.
    let enabled = list_enabled_units()?;
    let added = Vec::from_iter(enabled.difference(&enabled_before));
    if !added.is_empty() {
        run(Command::new("systemctl").args(["disable", "--quiet"]).args(added))?;
    }
    installed
}

fn list_enabled_units() -> Result<BTreeSet<String>> {
    let mut systemctl = Command::new("systemctl");
    let table = systemctl.args(["list-unit-files", "--state=enabled", "--no-legend"]).text()?;
    Ok(table.lines().filter_map(|row| row.split_whitespace().next()).map(str::to_owned).collect())
}
