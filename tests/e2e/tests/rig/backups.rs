//! Tests `jaco backup`: from every node, over the socket and TLS, interrupted, without space, without a majority and
//! without a daemon. The last node of a cluster continues alone with the commands of docs/operations/recovery.md.

use std::{
    fs::{self, File},
    io::{Read as _, Write as _},
    path::Path,
    process::{Output, Stdio},
    time::{Duration, Instant},
};

use jaco_e2e::{Bench, Fleet, Outcome};
use jaco_harness::{Cli, Node, Run as _};

use crate::{
    fleet::lives::start_times,
    restores::text,
    stacks::{many, named},
};

const KILLS: u32 = 20;
/// Maximum time until the last node of a cluster accepts changes again.
const RECOVERY_TIMEOUT: Duration = Duration::from_secs(60);
/// Bytes of a config that no compression makes smaller.
const NOISE_BYTES: usize = 400 << 10;

/// Takes a backup and checks it. Returns its length.
fn back_up(cli: &Cli, file: &str, further: &[&str]) -> Outcome<u64> {
    let written = cli.run(&[&["backup", "--output", file][..], further].concat())?;
    let bytes = fs::metadata(file)?.len();
    assert_eq!(written.stdout, format!("Wrote {bytes} bytes to {file}\n"));
    cli.run(&["restore", "--input", file, "--check"])?;
    Ok(bytes)
}

/// Takes a backup of the data directory of a node, and opens it with a passphrase too.
fn back_up_offline(node: &Node, file: &str) -> Outcome<Output> {
    let mut command =
        node.cli().command(&["backup", "--offline", "--passphrase-stdin", "--output", file]);
    command.env("JACO_DATA_DIR", node.data_dir());
    command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
    let mut child = command.spawn()?;
    let mut input = child.stdin.take().ok_or("no standard input")?;
    input.write_all(b"correct horse battery\n")?;
    drop(input);
    Ok(child.wait_with_output()?)
}

fn entries(directory: &Path) -> Outcome<usize> {
    Ok(fs::read_dir(directory)?.count())
}

pub(crate) fn a_backup_is_complete_or_absent(bench: &mut Bench) -> Outcome {
    let disk = bench.scratch()?.join("disk");
    fs::create_dir_all(&disk)?;
    let target = disk.display().to_string();
    jaco_harness::run("mount", &["-t", "tmpfs", "-o", "size=4m", "tmpfs", &target])?;
    let outcome = complete_or_absent(bench, &disk);
    jaco_harness::run("umount", &["-l", &target])?;
    outcome
}

fn complete_or_absent(bench: &mut Bench, disk: &Path) -> Outcome {
    let init = bench.cluster()?;
    let cli = bench.cli();
    let noise = bench.scratch()?.join("noise");
    let mut bytes = vec![0; NOISE_BYTES];
    File::open("/dev/urandom")?.read_exact(&mut bytes)?;
    fs::write(&noise, bytes)?;
    cli.run(&["config", "set", "noise", "--from-file", &noise.display().to_string()])?;
    let path = disk.join("cluster.tar.gz");
    let file = path.display().to_string();

    back_up(&cli, &file, &[])?;
    let token = text(&init, "token");
    let fingerprint = text(&init, "ca_fingerprint");
    let flags = ["--token", &token, "--ca-fingerprint", &fingerprint];
    let bytes = back_up(&cli.over_tls(bench.node().server(), &flags), &file, &[])?;
    let audit = cli.json(&["audit", "--type", "backup_taken"])?;
    assert_eq!(audit.as_array().map(Vec::len), Some(2), "{audit}");
    assert!(audit.to_string().contains(&format!("\"bytes\":\"{bytes}\"")), "{audit}");
    let took = cli.run(&["backup", "--output", &file])?.took;
    bench.record("backup", format!("{bytes} bytes in {took:.1?}"));
    fs::remove_file(&path)?;

    interrupted(&cli, &path, took)?;
    without_space(&cli, &path)?;
    without_recovery_key(&cli, &path)?;

    let refused = back_up_offline(bench.node(), &file)?;
    let message = String::from_utf8_lossy(&refused.stderr).into_owned();
    assert!(refused.status.code() == Some(1) && message.contains("daemon_running"), "{message}");
    assert_eq!(entries(disk)?, 0);
    bench.node_mut().stop()?;
    let written = back_up_offline(bench.node(), &file)?;
    assert!(written.status.success(), "{written:?}");
    cli.run(&["restore", "--input", &file, "--check"])?;
    Ok(bench.node_mut().start()?)
}

/// Kills the command at different times. There is no file then, or a complete one.
fn interrupted(cli: &Cli, path: &Path, took: Duration) -> Outcome {
    let file = path.display().to_string();
    let directory = path.parent().ok_or("no directory")?;
    for n in 0..KILLS {
        let mut command = cli.command(&["backup", "--output", &file]);
        let mut child = command.stdout(Stdio::null()).stderr(Stdio::null()).spawn()?;
        let started = Instant::now();
        while started.elapsed() < took * n / KILLS {
            std::hint::spin_loop();
        }
        child.kill()?;
        child.wait()?;
        if path.exists() {
            cli.run(&["restore", "--input", &file, "--check"])?;
            fs::remove_file(path)?;
        }
        assert_eq!(entries(directory)?, 0, "something is left after kill {n}");
    }
    Ok(())
}

fn without_space(cli: &Cli, path: &Path) -> Outcome {
    let filler = path.with_file_name("filler");
    assert!(fs::write(&filler, vec![0; 16 << 20]).is_err(), "the disk is small");
    let output = cli.try_run(&["backup", "--output", &path.display().to_string()])?;
    assert!(output.code == 1 && output.stderr.contains("No space left"), "{output:?}");
    assert!(!path.exists());
    Ok(fs::remove_file(&filler)?)
}

fn without_recovery_key(cli: &Cli, path: &Path) -> Outcome {
    let key = cli.run(&["cluster", "get", "recovery_key"])?.stdout;
    cli.run(&["cluster", "set", "recovery_key", ""])?;
    let output = cli.try_run(&["backup", "--output", &path.display().to_string()])?;
    assert_eq!((output.code, output.error_code()), (1, Some("recovery_key_missing")), "{output:?}");
    assert!(!path.exists());
    cli.run(&["cluster", "set", "recovery_key", key.trim()])?;
    Ok(())
}

pub(crate) fn any_node_gives_a_backup_and_a_survivor_too(fleet: &mut Fleet) -> Outcome {
    let init = fleet.form()?;
    let stack = fleet.stack(&named("fleet"), &many(3, ""))?;
    fleet.cli(0).run(&["apply", &stack.manifest(), "--wait=60s"])?;
    let file = fleet.scratch()?.join("cluster.tar.gz").display().to_string();
    for n in 0..3 {
        back_up(&fleet.cli(n), &file, &[])?;
    }
    let survivor = (fleet.cluster().leader(&[0, 1, 2])? + 1) % 3;
    back_up_remotely(fleet, survivor, &text(&init, "token"), &file)?;
    for n in (0..3).filter(|n| *n != survivor) {
        fleet.cluster_mut().node_mut(n).kill()?;
    }
    let refused = fleet.cli(survivor).try_run(&["backup", "--output", &file])?;
    assert_eq!((refused.code, refused.error_code()), (1, Some("no_leader")), "{refused:?}");
    assert!(refused.stderr.contains("--stale") && !Path::new(&file).exists(), "{refused:?}");
    back_up(&fleet.cli(survivor), &file, &["--stale"])?;
    let written = back_up_offline(fleet.cluster().node((survivor + 1) % 3), &file)?;
    assert!(written.status.success(), "a lost host gives one, too: {written:?}");
    continue_alone(fleet, survivor, &text(&init, "recovery_key"))
}

/// Takes backups over TLS through a node that does not lead, with the token as a flag and as a variable. Removes them.
/// Commands that fail leave no file, and their exit code is 1.
fn back_up_remotely(fleet: &Fleet, n: usize, token: &str, file: &str) -> Outcome {
    let node = fleet.cluster().node(n);
    let ca = node.data_dir().join("node/ca.crt").display().to_string();
    let cli = |further: &[&str]| {
        node.cli().over_tls(node.server(), &[&["--ca-cert", &ca][..], further].concat())
    };
    back_up(&cli(&["--token", token]), file, &[])?;
    let mut command = cli(&[]).command(&["backup", "--output", file]);
    let written = command.env("JACO_TOKEN", token).text()?;
    assert_eq!(written, format!("Wrote {} bytes to {file}\n", fs::metadata(file)?.len()));
    fs::remove_file(file)?;

    let fails = |cli: &Cli, file: &str, reason: &str| -> Outcome {
        let output = cli.try_run(&["backup", "--output", file])?;
        assert!(output.code == 1 && output.stderr.contains(reason), "{output:?}");
        assert!(!Path::new(file).exists(), "{output:?}");
        Ok(())
    };
    fails(&cli(&["--token", &"0".repeat(64)]), file, "token_invalid")?;
    fails(&cli(&["--token", token]), &format!("{file}/below"), "cannot write")?;
    let program = fleet.cluster().binaries().jaco.clone();
    let directory = node.directory();
    let stopped = Cli::over_socket(program, &directory.join("missing.sock"), directory.to_owned());
    fails(&stopped, file, "cannot connect")
}

/// Runs the commands of docs/operations/recovery.md for a lost majority on the last node. It must accept changes within
/// a minute of the first one, and its containers must not restart.
fn continue_alone(fleet: &mut Fleet, survivor: usize, recovery_key: &str) -> Outcome {
    let before = start_times(fleet, "app")?;
    let began = Instant::now();
    for line in documented_commands("A majority is lost")? {
        run_documented(fleet.cluster_mut().node_mut(survivor), &line, recovery_key)?;
    }
    fleet.cli(survivor).run(&["token", "issue", "--name", "after"])?;
    let took = began.elapsed();
    fleet.record("the last of three hosts", format!("accepts changes after {took:.1?}"));
    assert!(took < RECOVERY_TIMEOUT, "{took:?}");
    // Replicas of the other hosts may have started here.
    let now = start_times(fleet, "app")?;
    let runs_on = |(id, started_at): (&String, &String)| now[survivor].get(id) == Some(started_at);
    assert!(before[survivor].iter().all(runs_on), "{before:?}\nbecame\n{now:?}");
    Ok(())
}

/// Returns the commands in the first example of a section of docs/operations/recovery.md, without `sudo`.
fn documented_commands(section: &str) -> Outcome<Vec<String>> {
    let page = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../docs/operations/recovery.md");
    let page = fs::read_to_string(page)?;
    let (_, section) = page.split_once(&format!("\n## {section}\n")).ok_or("no such section")?;
    let example = section.split("```").nth(1).ok_or("the section has no example")?;
    let commands = example.lines().filter_map(|line| line.strip_prefix("$ sudo "));
    Ok(commands.map(str::to_owned).collect())
}

/// Runs a documented command on a node, whose data directory and name differ from those in the documentation.
fn run_documented(node: &mut Node, line: &str, recovery_key: &str) -> Outcome {
    let data_dir = node.data_dir().display().to_string();
    let line = line.replace("/var/lib/jaco", &data_dir).replace("node-a", node.name());
    match &line.split(' ').collect::<Vec<_>>()[..] {
        ["systemctl", "stop", "jaco"] => {
            node.stop()?;
        }
        ["systemctl", "start", "jaco"] => node.start()?,
        ["mv", from, to] => fs::rename(from, to)?,
        ["jaco", arguments @ ..] => {
            let mut command = node.cli().command(arguments);
            command.env("JACO_DATA_DIR", data_dir).env("JACO_RECOVERY_KEY", recovery_key).text()?;
        }
        _ => return Err(format!("the test cannot run `{line}`").into()),
    }
    Ok(())
}
