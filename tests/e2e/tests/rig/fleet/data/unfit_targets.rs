//! Loses the node of a service while the disk of its standing copy accepts no writes.

use jaco_e2e::{Fleet, Outcome};
use jaco_harness::{Stack, Timeout, run};
use serde_json::Value;

use super::move_faults::{COMPOSE, MoveRig};

/// Gives the volumes a disk of their own, whose limits can be changed while it is in use.
const MOUNT_VOLUMES: &str =
    "mkdir $0/volumes; mount -t tmpfs -o size=200M,nr_inodes=9000 none $0/volumes";
const MANIFEST: &str =
    "deployment: shop\nvolumes: {data: {copy: 3s, failover: {after: 5s, max_loss: 10m}}}";

/// A script that makes the disk `$0` useless, and the words with which a failover is refused.
struct Shortage {
    script: &'static str,
    refusal: &'static str,
}

const SHORTAGES: [Shortage; 2] = [
    Shortage { script: "cat /dev/zero >$0/ballast || true", refusal: "disk for volumes" },
    // The free space does not show this.
    Shortage {
        script: "mkdir $0/ballast; seq 9000 | (cd $0/ballast; xargs touch) || true",
        refusal: "No space left on device",
    },
];

pub(crate) fn a_failover_does_not_begin_on_a_useless_disk(fleet: &mut Fleet) -> Outcome {
    let rig = MoveRig::start_with(fleet, MOUNT_VOLUMES)?;
    let stack = Stack::write(rig.0.rig().directory().join("shop"), MANIFEST, COMPOSE)?;
    rig.0.cli(0).run(&["apply", &stack.manifest(), "--wait"])?;
    SHORTAGES.iter().try_for_each(|shortage| lose_source(&rig, shortage))
}

/// Waits for a complete standing copy, and returns its host.
fn find_target(rig: &MoveRig) -> Outcome<usize> {
    let is_complete = |copies: &Value| copies[0]["taken_at"].is_string();
    rig.0.node(0).wait_for(Timeout::LONG, "the copy", &["volume", "copies"], is_complete)?;
    let copies = rig.0.cli(0).json(&["volume", "copies"])?;
    Ok((0..3).find(|host| copies[0]["node"] == rig.0.node(*host).name()).ok_or("no target")?)
}

/// Returns the host of the database, and its data.
fn read_table(rig: &MoveRig) -> Outcome<(usize, String)> {
    let (host, container) = rig.locate()?;
    Ok((host, container.run(&["cat", "/data/table"])?))
}

fn lose_source(rig: &MoveRig, shortage: &Shortage) -> Outcome {
    let cluster = &rig.0;
    let (source, container) = rig.locate()?;
    let target = find_target(rig)?;
    let disk = rig.disk(target).join("volumes").display().to_string();
    run("sh", &["-c", shortage.script, &disk])?;
    container.run(&["sh", "-c", "echo $0 >/data/table", shortage.refusal])?;

    cluster.rig().host(source).cut()?;
    cluster.until(Timeout::LONG, "the refusal", || {
        let promotion = ["volume", "promote", "shop/data", "--wait=20s"];
        let refusal = cluster.cli(target).try_run(&promotion).map_err(|error| error.to_string())?;
        if refusal.stderr.contains(shortage.refusal) { Ok(()) } else { Err(refusal.stderr) }
    })?;

    cluster.rig().host(source).heal()?;
    // The replica still counts as running until its node reports that it has fenced it.
    let (host, table) = cluster.until(Timeout::LONG, "the database", || {
        read_table(rig).map_err(|error| error.to_string())
    })?;
    assert_eq!((host, table.trim()), (source, shortage.refusal));

    run("sh", &["-c", "rm -r $0/ballast", &disk])?;
    let has_space = |nodes: &Value| !nodes.to_string().contains("disk for volumes");
    cluster.node(0).wait_for(Timeout::LONG, "free space", &["node", "list"], has_space)?;
    Ok(())
}
