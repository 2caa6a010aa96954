//! Tests a cluster that is restored on a third host while the former cluster of two hosts still runs.

use std::time::Duration;

use jaco_e2e::{Fleet, Outcome, observe};
use jaco_harness::{NodeOptions, Run, Timeout};

use super::lives::start_times;
use crate::stacks::{many, named};

/// The host on which the cluster is restored.
const RESTORED: usize = 2;
/// More than the time after which replicas of a silent host run elsewhere.
const WATCH_TIME: Duration = Duration::from_secs(8);
/// A service whose data stays on its host.
const DATABASE: &str = "  db:
    image: busybox:rig
    pull_policy: never
    stop_grace_period: 1s
    command: [sleep, '86400']
    volumes: ['data:/data']
volumes:
  data: {}
";

pub(crate) fn a_restored_cluster_runs_beside_the_former_one_and_replaces_it(
    fleet: &mut Fleet,
) -> Outcome {
    fleet.cluster_mut().prepare(&NodeOptions::default())?;
    for n in [0, 1] {
        fleet.cluster_mut().node_mut(n).start()?;
    }
    let init = fleet.cluster().init()?;
    let key = init["recovery_key"].as_str().ok_or("no recovery key")?;
    fleet.cluster().join(1, 0)?;
    fleet.cluster().wait_members_ready(&[0, 1], Timeout::NORMAL)?;
    let stack = fleet.stack(&named("fleet"), &format!("{}{DATABASE}", many(2, "")))?;
    fleet.cli(0).run(&["apply", &stack.manifest(), "--wait=60s"])?;
    restore(fleet, key)?;
    both_work(fleet)?;
    the_former_one_ends(fleet)
}

/// Backs up the cluster and restores it on the host that has never been a member.
fn restore(fleet: &mut Fleet, key: &str) -> Outcome {
    let backup = fleet.scratch()?.join("cluster.tar.gz").display().to_string();
    fleet.cli(0).run(&["backup", "--output", &backup])?;
    let node = fleet.cluster().node(RESTORED);
    let mut command = node.cli().command(&["restore", "--input", &backup, "--name", node.name()]);
    command.env("JACO_DATA_DIR", node.data_dir()).env("JACO_RECOVERY_KEY", key).text()?;
    Ok(fleet.cluster_mut().node_mut(RESTORED).start()?)
}

/// Checks that both clusters accept writes, and that no container is stopped or started.
fn both_work(fleet: &Fleet) -> Outcome {
    let before = start_times(fleet, "app")?;
    assert_eq!(fleet.running("app")?, [1, 1, 0]);
    fleet.cluster().wait_everywhere(
        &[RESTORED],
        Timeout::NORMAL,
        "the restored host to be ready and the others to be missed",
        &["node", "list"],
        |nodes| {
            let nodes = nodes.as_array().map_or(&[][..], Vec::as_slice);
            let statuses: Vec<_> =
                nodes.iter().filter_map(|node| node["status"].as_str()).collect();
            statuses == ["down", "down", "ready"]
        },
    )?;
    for n in [0, 1, RESTORED] {
        fleet.cli(n).run(&["token", "issue", "--name", &format!("by-{n}")])?;
    }
    observe(WATCH_TIME, || {
        let now = start_times(fleet, "app")?;
        if now == before { Ok(()) } else { Err(format!("{before:?}\nbecame\n{now:?}").into()) }
    })?;
    fleet.cluster().wait_members_ready(&[0, 1], Timeout::SHORT)?;
    let tokens = fleet.cli(RESTORED).json(&["token", "list"])?.to_string();
    assert!(tokens.contains("by-2") && !tokens.contains("by-0"), "{tokens}");
    Ok(())
}

/// Ends the hosts of the former cluster one by one. Without a majority, it names its successor.
fn the_former_one_ends(fleet: &mut Fleet) -> Outcome {
    let leader = fleet.cluster().leader(&[0, 1])?;
    let last = 1 - leader;
    let restored = fleet.cluster().node(RESTORED).name().to_owned();
    fleet.cluster_mut().node_mut(leader).kill()?;
    fleet.cluster().until(Timeout::SHORT, "the former cluster to refuse writes", || {
        let output = fleet.cli(last).try_run(&["token", "issue", "--name", "late"]);
        let output = output.map_err(|error| error.to_string())?;
        let is_told = output.error_code() == Some("cluster_restored");
        if is_told && output.stderr.contains(&restored) {
            Ok(())
        } else {
            Err(format!("{output:?}"))
        }
    })?;
    fleet.cluster_mut().node_mut(last).kill()?;
    fleet.wait_replicas(RESTORED, Timeout::NORMAL, "both to run on the restored host", |rows| {
        let here = rows.iter().filter(|row| row.node == restored && row.state == "running");
        here.filter(|row| row.id.starts_with("fleet.app.")).count() == 2
    })?;
    let database = fleet.cli(RESTORED).json(&["get", "replica", "fleet.db.1"])?;
    let reason = database["reason"]["message"].as_str().unwrap_or_default();
    assert!(reason.contains("its data is there"), "{database}");
    Ok(())
}
