//! Implements `setup`, which installs the Debian packages that the rig needs.

use std::{path::Path, process::Command};

use crate::{
    error::{Result, TaskError},
    machine::{has, is_root, run, succeeds},
    say,
};

/// The programs that the rig needs, with their packages.
const NEEDED: &[(&str, &str)] = &[
    // It builds the daemon's allocator.
    ("make", "make"),
    ("dockerd", "docker.io"),
    ("docker", "docker-cli"),
    ("busybox", "busybox-static"),
    ("ip", "iproute2"),
    ("nft", "nftables"),
    ("iptables", "iptables"),
    ("nsenter", "util-linux"),
    ("mount", "mount"),
    ("tcpdump", "tcpdump"),
    ("cc", "gcc"),
    ("docker-compose", "docker-compose"),
];

/// The programs that only tests need.
const TEST_PROGRAMS: &[(&str, &str)] = &[
    ("git", "git"),
    ("pebble", "pebble"),
    ("rpm", "rpm"),
    ("rsync", "rsync"),
    ("mkfs.xfs", "xfsprogs"),
    ("restic", "restic"),
    ("shellcheck", "shellcheck"),
];
/// The servers that only tests need. Their packages start a service if the machine has systemd.
const TEST_SERVERS: &[(&str, &str)] =
    &[("named", "bind9"), ("dig", "bind9-dnsutils"), ("docker-registry", "docker-registry")];
/// The programs without which some scenarios are skipped. They include firewalls, so they are installed only on request.
const SCENARIO_PROGRAMS: &[(&str, &str)] = &[
    ("aiosmtpd", "python3-aiosmtpd"),
    ("age-keygen", "age"),
    ("chromedriver", "chromium-driver"),
    ("curl", "curl"),
    ("firewalld", "firewalld"),
    ("haproxy", "haproxy"),
    ("prometheus", "prometheus"),
    ("sshd", "openssh-server"),
    ("sudo", "sudo"),
    ("tinyproxy", "tinyproxy-bin"),
    ("ufw", "ufw"),
];
/// The programs for tests that Debian does not have, with their packages on conda-forge.
const CONDA_PROGRAMS: &[(&str, &str)] = &[
    ("gitea", "gitea"),
    ("minio", "minio-server"),
    ("sops", "go-sops"),
    ("traefik", "traefik=3.7"),
];

/// Says how to get the programs that this machine lacks to run every test.
pub(crate) fn advise_on_missing_test_tools() -> Vec<String> {
    let mut advice = Vec::new();
    let debian = missing_of(&[TEST_PROGRAMS, TEST_SERVERS, SCENARIO_PROGRAMS].concat()).join(" ");
    if !debian.is_empty() {
        advice.push(format!("install {debian} from Debian, as `cargo xtask setup --all` does"));
    }
    let conda = missing_of(CONDA_PROGRAMS).join(" ");
    if !conda.is_empty() {
        advice.push(format!("install {conda} from conda-forge, and add them to PATH"));
    }
    advice
}

/// Returns the packages of the rig whose programs are missing.
pub(crate) fn missing() -> Vec<&'static str> {
    missing_of(NEEDED)
}

fn missing_of(needed: &[(&'static str, &'static str)]) -> Vec<&'static str> {
    let absent = needed.iter().filter(|(program, _)| !has(program));
    let mut packages: Vec<&str> = absent.map(|(_, package)| *package).collect();
    // In older releases, docker.io contains the client.
    if packages.contains(&"docker-cli") && !succeeds("apt-cache", &["show", "docker-cli"]) {
        packages.retain(|package| *package != "docker-cli");
        if !packages.contains(&"docker.io") {
            packages.push("docker.io");
        }
    }
    packages
}

/// Installs missing packages. Returns the reason if that is not possible.
pub(crate) fn install_if_possible() -> Result<(), String> {
    let packages = missing();
    if packages.is_empty() {
        return Ok(());
    }
    if !is_root() {
        return Err(format!("not root, and not installed: {}", packages.join(" ")));
    }
    install().map_err(|error| error.to_string())
}

/// Installs the missing packages of the rig.
pub(crate) fn install() -> Result<()> {
    install_all(NEEDED)
}

/// Installs the missing packages of the rig and those that only tests need. Skips those whose services would start.
pub(crate) fn install_for_tests(for_all_scenarios: bool) -> Result<()> {
    install()?;
    let mut servers = TEST_SERVERS.to_vec();
    if for_all_scenarios {
        servers.extend(SCENARIO_PROGRAMS);
    }
    let missing = missing_of(&servers);
    if Path::new("/run/systemd/system").exists() && !missing.is_empty() {
        let missing = missing.join(" ");
        say::note(&format!(
            "setup: skipping {missing}, because systemd would start services; tests need them"
        ));
        return install_all(TEST_PROGRAMS);
    }
    install_all(&[TEST_PROGRAMS, &servers].concat())
}

/// Installs the packages of these programs if they are missing.
pub(crate) fn install_all(needed: &[(&'static str, &'static str)]) -> Result<()> {
    if missing_of(needed).is_empty() {
        say::note("setup: everything is installed");
        return Ok(());
    }
    if !has("apt-get") {
        return Err(TaskError::NoApt { packages: missing_of(needed).join(" ") });
    }
    if !is_root() {
        return Err(TaskError::NotRoot { what: "setup" });
    }
    say::step("Installing Debian packages");
    // With an outdated or empty package list, apt does not find packages.
    run(&mut apt(&["update", "-q"]))?;
    let packages = missing_of(needed);
    let install = ["install", "-y", "-q", "--no-install-recommends"];
    run_with_services_off(&mut apt(&[&install[..], &packages].concat()))?;
    say::note(&format!("setup: installed {}", packages.join(" ")));
    match missing_of(needed).as_slice() {
        [] => Ok(()),
        left => Err(TaskError::StillMissing { packages: left.join(" ") }),
    }
}

fn apt(arguments: &[&str]) -> Command {
    let mut command = Command::new("apt-get");
    command.args(arguments).env("DEBIAN_FRONTEND", "noninteractive");
    command
}

/// Prevents packages from starting their services. The rig starts the engines that it needs.
fn run_with_services_off(command: &mut Command) -> Result<()> {
    let policy = Path::new("/usr/sbin/policy-rc.d");
    if policy.exists() || Path::new("/run/systemd/system").exists() {
        return run(command);
    }
    let file =
        |source| TaskError::File { operation: "write", path: policy.display().to_string(), source };
    std::fs::write(policy, "#!/bin/sh\nexit 101\n").map_err(file)?;
    let executable = std::os::unix::fs::PermissionsExt::from_mode(0o755);
    std::fs::set_permissions(policy, executable).map_err(file)?;
    let outcome = run(command);
    std::fs::remove_file(policy).map_err(file)?;
    outcome
}
