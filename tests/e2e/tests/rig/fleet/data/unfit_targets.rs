//! Restores and fails over to and from a node whose disk for volumes accepts no writes.

use jaco_e2e::{Fleet, Outcome};
use jaco_harness::{Stack, Timeout, run};
use serde_json::Value;

use super::move_faults::{COMPOSE, MoveRig};

/// Gives the volumes a disk of their own, with few inodes.
const MOUNT_VOLUMES: &str = "truncate -s 200M $0.img; mkfs.ext4 -q -b 4096 -N 256 $0.img; \
    mkdir $0/volumes; mount -o loop $0.img $0/volumes; rm $0.img";
const MANIFEST: &str =
    "deployment: shop\nvolumes: {data: {copy: 3s, failover: {after: 5s, max_loss: 10m}}}";

/// Leaves enough inodes on the disk `$0` for a small copy, but too few to install it.
const USE_MOST_INODES: &str =
    "mkdir $0/ballast; cd $0/ballast; seq $(($(stat -f -c %d .) - 6)) | xargs touch";

/// A script that makes the disk `$0` useless, and the words that name the cause.
struct Shortage {
    script: &'static str,
    cause: &'static str,
}

const SHORTAGES: [Shortage; 2] = [
    Shortage { script: "cat /dev/zero >$0/ballast || true", cause: "less than 5%" },
    Shortage { script: USE_MOST_INODES, cause: "is running out of inodes" },
];
/// What ext4 does after an I/O error. It cannot be undone while the engine runs.
const FAILURE: Shortage =
    Shortage { script: "mount -o remount,abort $0", cause: "is read-only or has failed" };

pub(crate) fn a_failover_does_not_begin_on_a_useless_disk(fleet: &mut Fleet) -> Outcome {
    let rig = MoveRig::start_with(fleet, MOUNT_VOLUMES)?;
    let cluster = &rig.0;
    let stack = Stack::write(cluster.rig().directory().join("shop"), MANIFEST, COMPOSE)?;
    cluster.cli(0).run(&["apply", &stack.manifest(), "--wait"])?;

    // Otherwise, the copy would leave the useless disk.
    let (source, _) = rig.locate()?;
    let target = find_target(&rig)?;
    cluster.cli(0).run(&["node", "cordon", cluster.node(3 - source - target).name()])?;

    restore_without_inodes(&rig, target)?;
    remove_ballast(&rig, target)?;
    for shortage in &SHORTAGES {
        lose_source(&rig, target, shortage)?;
        remove_ballast(&rig, target)?;
    }
    lose_source(&rig, target, &FAILURE)
}

pub(crate) fn a_database_leaves_a_disk_that_has_failed(fleet: &mut Fleet) -> Outcome {
    let rig = MoveRig::start_with(fleet, MOUNT_VOLUMES)?;
    let cluster = &rig.0;
    let stack = Stack::write(cluster.rig().directory().join("shop"), MANIFEST, COMPOSE)?;
    cluster.cli(0).run(&["apply", &stack.manifest(), "--wait"])?;
    let (source, container) = rig.locate()?;
    let target = find_target(&rig)?;

    container.run(&["sh", "-c", "echo rows >/data/table"])?;
    // A backup also updates the standing copy.
    cluster.cli(0).run(&["volume", "backup", "shop/data", "--wait"])?;
    run_on_disk(&rig, source, FAILURE.script)?;

    let (_, table) = cluster.until(Timeout::LONG, "the failover", || {
        let found = read_table(&rig).map_err(|error| error.to_string())?;
        if found.0 == target { Ok(found) } else { Err(format!("it is on host {}", found.0)) }
    })?;
    assert_eq!(table.trim(), "rows");
    Ok(())
}

/// Waits for a complete standing copy, and returns its host.
fn find_target(rig: &MoveRig) -> Outcome<usize> {
    let is_complete = |copies: &Value| copies[0]["taken_at"].is_string();
    rig.0.node(0).wait_for(Timeout::LONG, "the copy", &["volume", "copies"], is_complete)?;
    let copies = rig.0.cli(0).json(&["volume", "copies"])?;
    Ok((0..3).find(|host| copies[0]["node"] == rig.0.node(*host).name()).ok_or("no target")?)
}

fn run_on_disk(rig: &MoveRig, host: usize, script: &str) -> Outcome {
    let disk = rig.disk(host).join("volumes").display().to_string();
    run("sh", &["-c", script, &disk])?;
    Ok(())
}

fn remove_ballast(rig: &MoveRig, host: usize) -> Outcome {
    run_on_disk(rig, host, "rm -r $0/ballast")?;
    let has_space = |nodes: &Value| !nodes.to_string().contains("disk for volumes");
    rig.0.node(0).wait_for(Timeout::LONG, "free space", &["node", "list"], has_space)?;
    Ok(())
}

/// Returns the host of the database, and its data.
fn read_table(rig: &MoveRig) -> Outcome<(usize, String)> {
    let (host, container) = rig.locate()?;
    Ok((host, container.run(&["cat", "/data/table"])?))
}

fn restore_without_inodes(rig: &MoveRig, target: usize) -> Outcome {
    let cli = rig.0.cli(target);
    let (_, before) = rig.locate()?;
    cli.run(&["volume", "backup", "shop/data", "--wait"])?;
    run_on_disk(rig, target, USE_MOST_INODES)?;

    let to = rig.0.node(target).name();
    let refusal = cli.try_run(&["volume", "restore", "shop/data", "--to", to, "--wait=30s"])?;
    assert!(refusal.stderr.contains("of inodes"), "{}", refusal.stderr);
    assert_eq!(rig.locate()?.1.id, before.id);
    Ok(())
}

fn lose_source(rig: &MoveRig, target: usize, shortage: &Shortage) -> Outcome {
    let cluster = &rig.0;
    let (source, container) = rig.locate()?;
    run_on_disk(rig, target, shortage.script)?;
    container.run(&["sh", "-c", "echo $0 >/data/table", shortage.cause])?;

    cluster.rig().host(source).cut()?;
    cluster.until(Timeout::LONG, "the refusal", || {
        let promotion = ["volume", "promote", "shop/data", "--wait=20s"];
        let refusal = cluster.cli(target).try_run(&promotion).map_err(|error| error.to_string())?;
        if refusal.stderr.contains(shortage.cause) { Ok(()) } else { Err(refusal.stderr) }
    })?;
    cluster.until(Timeout::LONG, "the problem", || {
        let listed =
            cluster.cli(target).try_run(&["problems"]).map_err(|error| error.to_string())?;
        let (_, rest) = listed.stdout.split_once("shop/data cannot fail over (").unzip();
        let cause = rest.and_then(|rest| rest.lines().nth(1)).unwrap_or_default();
        if cause.contains(shortage.cause) { Ok(()) } else { Err(listed.stdout) }
    })?;

    cluster.rig().host(source).heal()?;
    // The replica still counts as running until its node reports that it has fenced it.
    let (host, table) = cluster.until(Timeout::LONG, "the database", || {
        read_table(rig).map_err(|error| error.to_string())
    })?;
    assert_eq!((host, table.trim()), (source, shortage.cause));
    Ok(())
}
