//! Tests that a cluster continues from a backup after all its data is lost.

use std::{
    fs,
    path::Path,
    process::Command,
    time::{Duration, Instant},
};

use jaco_e2e::{Bench, Outcome};
use jaco_harness::{Cli, Run, Timeout, run, until};
use serde_json::Value;

use crate::{fleet::own_certificates::made, stacks::named};

const DOMAIN: &str = "shop.example";
const PASSWORD: &str = "correct horse";
/// Number of interruptions of the first start after a restoration.
const KILLS: u32 = 20;

const COMPOSE: &str = r#"
x-base: &base {image: "busybox:rig", pull_policy: never, stop_grace_period: 1s, command: [sleep, "86400"]}
services:
  kept: {<<: *base, secrets: [password], volumes: ["./motd:/motd:ro"]}
  changed: {<<: *base, environment: {VERSION: first}}
secrets: {password: {external: true}}
"#;

pub(crate) fn a_cluster_continues_from_its_backup(bench: &mut Bench) -> Outcome {
    let init = bench.cluster()?;
    let cli = bench.cli();
    let scratch = bench.scratch()?;
    let password = scratch.join("password").display().to_string();
    fs::write(&password, PASSWORD)?;
    cli.run(&["secret", "set", "password", "--from-file", &password])?;
    let [cert, key] = made(&scratch, DOMAIN, 2040)?;
    cli.run(&["cert", "import", DOMAIN, "--cert", &cert, "--key", &key])?;
    let robot = cli.json(&["token", "issue", "--name", "robot"])?;
    let stack = bench.stack(&named("shop"), COMPOSE)?;
    stack.put("motd", "welcome")?;
    cli.run(&["apply", &stack.manifest(), "--wait=60s"])?;
    let backup = scratch.join("cluster.tar.gz").display().to_string();
    cli.run(&["backup", "--output", &backup])?;
    let committed = read_state(&cli)?;

    stack.edit("compose.yml", "first", "second")?;
    cli.run(&["apply", &stack.manifest(), "--wait=60s"])?;
    cli.run(&["token", "revoke", "robot"])?;
    cli.run(&["cluster", "set", "audit_retention", "500"])?;
    let kept = bench.container("kept")?;
    bench.node_mut().kill()?;
    fs::remove_dir_all(bench.node().data_dir())?;

    let recovery_key = text(&init, "recovery_key");
    let check = ["restore", "--input", &backup, "--check"];
    assert!(!cli.run(&check)?.stdout.contains("shop"), "nothing is readable without the key");
    let shown = cli.command(&check).env("JACO_RECOVERY_KEY", &recovery_key).text()?;
    assert!(shown.contains("shop") && !shown.contains(PASSWORD), "{shown}");
    let name = bench.node().name().to_owned();
    a_full_disk_stays_empty(bench, &mut restore(bench, &backup, &name, &recovery_key))?;
    restore(bench, &backup, &name, &recovery_key).text()?;
    interrupt_starts(bench)?;
    bench.node_mut().start()?;
    wait_for_version(bench, "first")?;
    bench.wait_active("shop")?;
    assert_eq!(read_state(&cli)?, committed, "exactly what was committed before the backup");
    let now = bench.container("kept")?;
    assert_eq!((now.id, now.started_at), (kept.id, kept.started_at), "it was not restarted");
    let restored = cli.json(&["audit", "--type", "restore_completed"])?;
    assert_eq!(restored.as_array().map(Vec::len), Some(1), "{restored}");
    let fingerprint = text(&init, "ca_fingerprint");
    for token in [text(&init, "token"), text(&robot, "token")] {
        let flags = ["--token", &token, "--ca-fingerprint", &fingerprint];
        cli.over_tls(bench.node().server(), &flags).run(&["status"])?;
    }
    a_new_host_takes_over(bench, &backup, &recovery_key)?;
    assert_eq!(read_state(&cli)?, committed, "the same on a new host");
    Ok(())
}

/// Returns what a backup must bring back: everything that operators have created, except for the secrets in it.
pub(crate) fn read_state(cli: &Cli) -> Outcome<Vec<Value>> {
    let lists = [
        ["secret", "list"],
        ["config", "list"],
        ["cert", "list"],
        ["token", "list"],
        ["cluster", "get"],
    ];
    let mut state = lists.iter().map(|list| cli.json(list)).collect::<Result<Vec<_>, _>>()?;
    for deployment in cli.json(&["get", "deployments"])?.as_array().into_iter().flatten() {
        let name = deployment["name"].as_str().ok_or("a deployment has no name")?;
        state.extend([name.into(), cli.json(&["history", name])?]);
    }
    Ok(state)
}

pub(crate) fn text(value: &Value, key: &str) -> String {
    value[key].as_str().unwrap_or_default().to_owned()
}

/// Returns the command that restores the backup into the data directory of the node.
fn restore(bench: &Bench, backup: &str, name: &str, recovery_key: &str) -> Command {
    let mut command = bench.cli().command(&["restore", "--input", backup, "--name", name]);
    command.env("JACO_DATA_DIR", bench.node().data_dir()).env("JACO_RECOVERY_KEY", recovery_key);
    command
}

/// Runs the command with a data directory on a disk that is too small.
fn a_full_disk_stays_empty(bench: &Bench, restore: &mut Command) -> Outcome {
    let disk = bench.scratch()?.join("disk");
    fs::create_dir_all(&disk)?;
    let target = disk.display().to_string();
    run("mount", &["-t", "tmpfs", "-o", "size=4k", "tmpfs", &target])?;
    let output = restore.env("JACO_DATA_DIR", disk.join("data")).everything();
    let left = fs::read_dir(&disk).map(Iterator::count);
    run("umount", &[&target])?;
    let output = output?;
    let left = left?;
    let stderr = String::from_utf8_lossy(&output.stderr);
    assert_eq!((output.status.code(), left), (Some(1), 0), "{stderr}");
    assert!(stderr.contains("No space left"), "{stderr}");
    Ok(())
}

/// Starts the daemon and kills it, each time a little later.
fn interrupt_starts(bench: &mut Bench) -> Outcome {
    for n in 0..KILLS {
        bench.node_mut().spawn()?;
        let started = Instant::now();
        while started.elapsed() < Duration::from_millis(15) * n {
            std::hint::spin_loop();
        }
        bench.node_mut().kill()?;
    }
    Ok(())
}

/// Waits until only this version of the changed service runs.
fn wait_for_version(bench: &Bench, version: &str) -> Outcome {
    let variable = format!("VERSION={version}");
    Ok(until(Timeout::LONG, &variable, || {
        let all = bench.containers("changed").map_err(|error| error.to_string())?;
        match &all[..] {
            [only] if only.status == "running" && only.environment.contains(&variable) => Ok(()),
            others => Err(format!("{others:?}")),
        }
    })?)
}

/// Loses the containers, too, and restores the cluster under another name.
fn a_new_host_takes_over(bench: &mut Bench, backup: &str, recovery_key: &str) -> Outcome {
    bench.node_mut().kill()?;
    fs::remove_dir_all(bench.node().data_dir())?;
    bench.host_mut().clear_engine()?;
    bench.host().remove_cluster_state()?;
    forget_name(bench.node().config())?;
    restore(bench, backup, "Spare.example.com", recovery_key).text()?;
    bench.node_mut().start()?;
    wait_for_version(bench, "first")?;
    let status = bench.cli().json(&["cluster", "status"])?;
    assert_eq!(status["leader"], "spare", "{status}");
    let kept = bench.container("kept")?;
    let files = ["exec", &kept.id, "cat", "/run/secrets/password", "/motd"];
    assert_eq!(bench.engine().docker(&files)?, format!("{PASSWORD}welcome"));
    Ok(())
}

/// Removes the name of the node from its configuration.
fn forget_name(config: &Path) -> Outcome {
    let text = fs::read_to_string(config)?;
    let lines = text.lines().filter(|line| !line.starts_with("node_name:"));
    Ok(fs::write(config, lines.collect::<Vec<_>>().join("\n"))?)
}
