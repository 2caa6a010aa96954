//! Tests `jaco self-upgrade` with a real daemon. The scenario plays its service manager.

use std::{
    ffi::OsStr,
    fs,
    os::unix::fs::PermissionsExt as _,
    path::{Path, PathBuf},
    process::Command,
    time::Duration,
};

use jaco_e2e::{Bench, Outcome};
use jaco_harness::{Node, NodeOptions, Process, Run as _, Timeout, run, until};
use jaco_model::{build, model::NodeVersion};
use minisign::KeyPair;

use crate::{
    restart::start_times,
    stacks::{QUIET, named, shell},
};

const PROGRAMS: [&str; 2] = ["jaco", "jacod"];
/// Includes the time for a daemon that is never ready.
const UPGRADE_TIMEOUT: Timeout = Timeout(Duration::from_secs(180));

/// A later version for the node: the tested programs with another number in their texts.
struct LaterVersion {
    number: String,
    /// The path of its release.
    archive: String,
    /// The directory of the installed programs.
    installed: PathBuf,
    /// The directory with everything of this test.
    directory: PathBuf,
    key: KeyPair,
}

impl LaterVersion {
    /// Installs the tested programs for a node below a directory, and publishes a later version of them. The node must not run
    /// yet.
    fn publish(node: &mut Node, directory: PathBuf) -> Outcome<Self> {
        let installed = install(node, &directory)?;
        let key = KeyPair::generate_unencrypted_keypair(minisign::KeyAlgorithm::Ed25519).unwrap();
        // The node trusts the keys beside its configuration.
        let public_key = key.pk.to_box().unwrap().to_string();
        fs::write(node.directory().join("release-keys.pub"), public_key)?;
        let (major, rest) = build::VERSION.split_at(1);
        let number = format!("{}{rest}", major.parse::<u32>()? + 1);
        write_version(&installed, &directory.join("later/bin"), &number)?;
        let mut later = Self { number, archive: String::new(), installed, directory, key };
        later.archive = later.pack("later")?;
        Ok(later)
    }

    /// Publishes a release whose daemon passes all checks, and then ends instead of serving. Returns its path.
    fn publish_broken(&self) -> Outcome<String> {
        let good = self.directory.join("later/bin");
        let broken = self.directory.join("broken/bin");
        fs::create_dir_all(&broken)?;
        fs::copy(good.join("jaco"), broken.join("jaco"))?;
        let script = format!(
            "#!/bin/sh\ncase \"$*\" in *--version | *--check-*) exec {} \"$@\" ;; esac\nexit 1\n",
            good.join("jacod").display()
        );
        fs::write(broken.join("jacod"), script)?;
        fs::set_permissions(broken.join("jacod"), fs::Permissions::from_mode(0o755))?;
        self.pack("broken")
    }

    /// Packs and signs the programs in `bin` below this directory. Returns the path of the archive.
    fn pack(&self, name: &str) -> Outcome<String> {
        let directory = self.directory.join(name);
        let archive = "jaco.tar.gz";
        let pack = format!(
            "tar -cf - -C .. {name}/bin | gzip -1 >{archive} && sha256sum {archive} >SHA256SUMS"
        );
        Command::new("sh").args(["-c", &pack]).current_dir(&directory).text()?;
        let sums = fs::read(directory.join("SHA256SUMS"))?;
        let signature = minisign::sign(None, &self.key.sk, &sums[..], None, None).unwrap();
        fs::write(directory.join("SHA256SUMS.minisig"), signature.into_string())?;
        Ok(directory.join(archive).display().to_string())
    }
}

/// Installs the tested programs, without their debug information, below a directory. Returns their directory.
fn install(node: &mut Node, directory: &Path) -> Outcome<PathBuf> {
    let bin = directory.join("usr/bin");
    fs::create_dir_all(&bin)?;
    let binaries = node.binaries_mut();
    for (name, program) in [("jaco", &mut binaries.jaco), ("jacod", &mut binaries.jacod)] {
        let installed = bin.join(name);
        run("strip", &[OsStr::new("-o"), installed.as_os_str(), program.as_os_str()])?;
        *program = installed;
    }
    Ok(bin)
}

/// Writes programs of another version.
fn write_version(from: &Path, to: &Path, version: &str) -> Outcome {
    assert_eq!(version.len(), build::VERSION.len(), "texts cannot grow");
    fs::create_dir_all(to)?;
    let change = format!("s/{}/{version}/g", build::VERSION.replace('.', "[.]"));
    for name in PROGRAMS {
        let program = to.join(name);
        fs::copy(from.join(name), &program)?;
        let mut sed = Command::new("sed");
        sed.env("LC_ALL", "C").args(["--in-place", &change]).arg(&program).text()?;
    }
    expect_programs(to, version)
}

/// Checks that both programs in a directory have this version.
fn expect_programs(directory: &Path, version: &str) -> Outcome {
    for name in PROGRAMS {
        let printed = Command::new(directory.join(name)).arg("--version").text()?;
        assert!(printed.contains(version), "{name} is not {version}: {printed}");
    }
    Ok(())
}

/// Returns a command of `jaco` that has to find the socket of the node in the configuration of the daemon.
fn with_config(node: &Node, arguments: &[&str]) -> Command {
    let usual = node.cli().command(&[]);
    let mut command = Command::new(usual.get_program());
    for (name, value) in usual.get_envs() {
        match value {
            Some(value) => command.env(name, value),
            None => command.env_remove(name),
        };
    }
    command.env("JACO_CONFIG", node.config()).args(arguments);
    command
}

/// Starts `jaco self-upgrade`. Returns its process, and the file that it creates when the daemon must be restarted.
fn start_upgrade(node: &Node, directory: &Path, arguments: &[&str]) -> Outcome<(Process, PathBuf)> {
    // A node refuses releases until it can do its work, which takes a moment after a restart.
    let status = ["cluster", "upgrade", "status"];
    node.wait_for(Timeout::NORMAL, "the node to be ready", &status, |nodes| {
        nodes[0]["not_ready"].is_null()
    })?;
    let request = directory.join("restart");
    let log = directory.join("upgrade.log");
    fs::write(&log, "")?;
    let restart = format!("touch {}", request.display());
    let line = [&["self-upgrade", "--restart-command", restart.as_str()][..], arguments].concat();
    Ok((Process::start(&mut with_config(node, &line), &log)?, request))
}

/// Runs `jaco self-upgrade`, and restarts the daemon when it asks for that. Returns the exit code and everything printed.
fn upgrade(
    node: &mut Node,
    directory: &Path,
    arguments: &[&str],
) -> Outcome<(Option<i32>, String)> {
    let (mut command, request) = start_upgrade(node, directory, arguments)?;
    until(UPGRADE_TIMEOUT, "the upgrade to end", || {
        if fs::remove_file(&request).is_ok() {
            node.begin_restart().map_err(|error| error.to_string())?;
        }
        if command.alive() { Err(command.tail(20)) } else { Ok(()) }
    })?;
    Ok((command.exit_code(), fs::read_to_string(command.log())?))
}

/// Kills `jaco self-upgrade` when it asks for a restart: then the other version is installed, and the former one still runs.
fn kill_upgrade(node: &Node, directory: &Path, arguments: &[&str]) -> Outcome {
    let (mut command, request) = start_upgrade(node, directory, arguments)?;
    until(Timeout::LONG, "the upgrade to restart the daemon", || {
        fs::remove_file(&request).map_err(|_| command.tail(20))
    })?;
    Ok(command.kill()?)
}

/// Returns the version that answers.
fn version(bench: &Bench) -> Outcome<String> {
    let status = bench.cli().json(&["cluster", "status"])?;
    Ok(NodeVersion::from(status["version"].as_str().unwrap_or_default()).version)
}

/// Waits until the audit log contains an event of this type. The next upgrade replaces the record that it comes from.
fn wait_for_event(bench: &Bench, kind: &str) -> Outcome {
    let what = format!("{kind} in the audit log");
    let arguments = ["audit", "--type", kind];
    bench.node().wait_for(Timeout::NORMAL, &what, &arguments, |events| !events[0].is_null())?;
    Ok(())
}

pub(crate) fn a_node_upgrades_itself_or_stays_as_it_was(bench: &mut Bench) -> Outcome {
    let directory = bench.scratch()?;
    let later = LaterVersion::publish(bench.prepare(&NodeOptions::default())?, directory.clone())?;
    bench.form()?;
    let stack = bench.stack(&named("app"), &shell(QUIET, ""))?;
    bench.cli().run(&["apply", &stack.manifest(), "--wait=60s"])?;
    let containers = start_times(bench)?;
    let run = |bench: &mut Bench, arguments: &[&str]| -> Outcome<(bool, String)> {
        let (code, printed) = upgrade(bench.node_mut(), &directory, arguments)?;
        assert_eq!(start_times(bench)?, containers, "{printed}");
        Ok((code == Some(0), printed))
    };

    let (succeeded, printed) = run(bench, &["--url", &later.archive, "--check"])?;
    assert!(succeeded && printed.contains("can replace it"), "{printed}");
    assert!(!later.installed.join("../lib/jaco").exists(), "a check changes nothing");

    // This takes 30 seconds. The tests in process have versions that fail in other ways.
    let (succeeded, printed) = run(bench, &["--url", &later.publish_broken()?])?;
    assert!(!succeeded && printed.contains("runs again"), "{printed}");
    assert_eq!(version(bench)?, build::VERSION);
    wait_for_event(bench, "upgrade_failed")?;

    let (succeeded, printed) = run(bench, &["--url", &later.archive])?;
    assert!(succeeded && printed.contains("runs now"), "{printed}");
    assert_eq!(version(bench)?, later.number);
    wait_for_event(bench, "upgrade_succeeded")?;

    let (succeeded, printed) = run(bench, &["--back"])?;
    assert!(succeeded && printed.contains("runs now"), "{printed}");
    assert_eq!(version(bench)?, build::VERSION);

    kill_upgrade(bench.node(), &directory, &["--url", &later.archive])?;
    assert_eq!(version(bench)?, build::VERSION);
    expect_programs(&later.installed, &later.number)?;
    bench.node_mut().restart()?;
    assert_eq!(version(bench)?, later.number, "the next start runs what is installed");
    let (succeeded, printed) = run(bench, &["--url", &later.archive])?;
    assert!(succeeded && printed.contains(&format!("jaco {}", later.number)), "{printed}");

    fs::write(Path::new(&later.archive).with_file_name("SHA256SUMS"), "")?;
    let (succeeded, printed) = run(bench, &["--url", &later.archive])?;
    assert!(!succeeded && printed.contains("upgrade_verification_failed"), "{printed}");
    assert_eq!(version(bench)?, later.number);
    Ok(())
}
