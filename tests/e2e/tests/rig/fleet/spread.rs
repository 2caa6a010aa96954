//! Tests thirty replicas while one of three hosts is lost and comes back.

use std::time::{Duration, Instant, SystemTime};

use jaco_e2e::{Fleet, Outcome, Replica, times};
use jaco_harness::Timeout;

use super::lives::start_times;
use crate::stacks::{many, named};

const REPLICAS: usize = 30;
const MAX_DETECTION_TIME: Duration = Duration::from_secs(5);
/// Measured with the events of the engines, like in the comparison with Docker Swarm.
const MAX_RECOVERY_TIME: Duration = Duration::from_secs(10);
/// The status reports a container later because it must run for two seconds without a health check.
const STATUS_DELAY: Duration = Duration::from_secs(2);

fn running(rows: &[Replica]) -> usize {
    rows.iter().filter(|r| r.state == "running").count()
}

pub(crate) fn replicas_of_a_lost_host_run_elsewhere(fleet: &mut Fleet) -> Outcome {
    fleet.form()?;
    let stack = fleet.stack(&named("fleet"), &many(REPLICAS, ""))?;
    let started = Instant::now();
    fleet.cli(0).run(&["apply", &stack.manifest()])?;
    fleet.wait_replicas(0, Timeout::LONG, "30 replicas to run", |r| running(r) == REPLICAS)?;
    fleet.record("apply 30 replicas → all run", format!("{:.1?}", started.elapsed()));
    assert_eq!(fleet.running("app")?, [10, 10, 10], "spread evenly, as the engines see it");
    for n in 0..3 {
        let rows = fleet.replicas(n)?;
        for node in ["node1", "node2", "node3"] {
            let here = rows.iter().filter(|r| r.node == node).count();
            assert_eq!(here, 10, "node{} says so of {node}: {rows:#?}", n + 1);
        }
    }
    for round in 0..times(2, 4) {
        if round > 0 {
            // The cluster does not move running replicas back. Stopping and starting the service distributes it again.
            fleet.cli(0).run(&["stop", "fleet", "--wait=60s"])?;
            fleet.cli(0).run(&["start", "fleet", "--wait=60s"])?;
            assert_eq!(fleet.running("app")?, [10, 10, 10], "spread evenly again");
        }
        let leader = fleet.cluster().leader(&[0, 1, 2])?;
        // Loses a follower and the leader in turn.
        let lost = if round % 2 == 0 { (leader + 1) % 3 } else { leader };
        lose(fleet, lost, if lost == leader { "leader" } else { "follower" })?;
    }
    Ok(())
}

/// Disconnects a host, waits until its replicas run elsewhere, and connects it again.
fn lose(fleet: &Fleet, lost: usize, role: &str) -> Outcome {
    let before = start_times(fleet, "app")?;
    let name = fleet.cluster().node(lost).name().to_owned();
    let witness = (lost + 1) % 3;
    let cut = Instant::now();
    let cut_at = SystemTime::now();
    fleet.cluster().rig().host(lost).cut()?;
    fleet.wait_replicas(witness, Timeout::NORMAL, "none to run on the lost host", |rows| {
        rows.iter().all(|r| r.node != name || r.state != "running")
    })?;
    let out = cut.elapsed();
    let stayed: Vec<usize> = (0..3).filter(|n| *n != lost).collect();
    fleet.wait_replicas(witness, Timeout::LONG, "30 to run on two hosts", |rows| {
        rows.iter().filter(|r| r.node != name && r.state == "running").count() == REPLICAS
    })?;
    let report_delay = cut.elapsed();
    let taken_over = start_times(fleet, "app")?;
    let elsewhere =
        last_start(stayed.iter().flat_map(|n| taken_over[*n].values()))?.duration_since(cut_at)?;
    fleet.record(&format!("{role} cut off → out of status"), format!("{out:.1?}"));
    fleet.record(&format!("{role} cut off → 30 run elsewhere"), format!("{elsewhere:.1?}"));
    fleet.record(&format!("{role} cut off → status says so"), format!("{report_delay:.1?}"));
    let counts = fleet.running("app")?;
    assert!(stayed.iter().all(|n| counts[*n] == 15), "shared by the two: {counts:?}");
    assert_eq!(counts[lost], 10, "who is cut off goes on: {counts:?}");
    let events = fleet.cli(witness).run(&["events", "fleet/app"])?.stdout;
    assert!(events.contains(&format!("leaves its node: {name} is down")), "{events}");

    fleet.cluster().rig().host(lost).heal()?;
    fleet.cluster().wait_ready(Timeout::NORMAL)?;
    fleet.cluster().until(Timeout::NORMAL, "one container per replica", || {
        let counts = fleet.running("app").map_err(|error| error.to_string())?;
        if counts.iter().sum::<usize>() == REPLICAS { Ok(()) } else { Err(format!("{counts:?}")) }
    })?;
    let after = start_times(fleet, "app")?;
    for n in stayed {
        assert_eq!(after[n], taken_over[n], "nothing was restarted on node{}", n + 1);
        let same = before[n].iter().all(|(id, at)| after[n].get(id) == Some(at));
        assert!(same, "what ran on node{} before the cut still does", n + 1);
    }
    assert!(out <= MAX_DETECTION_TIME, "{role}: out of status after {out:?}");
    assert!(elsewhere <= MAX_RECOVERY_TIME, "{role}: elsewhere after {elsewhere:?}");
    let limit = MAX_RECOVERY_TIME + STATUS_DELAY;
    assert!(report_delay <= limit, "{role}: the status shows the move after {report_delay:?}");
    Ok(())
}

/// Returns the time of the last start.
fn last_start<'a>(starts: impl Iterator<Item = &'a String>) -> Outcome<SystemTime> {
    let starts =
        starts.map(|start| humantime::parse_rfc3339(start)).collect::<Result<Vec<_>, _>>()?;
    starts.into_iter().max().ok_or_else(|| "nothing was started".into())
}

/// Tests a host whose engine has stopped while its daemon still runs.
pub(crate) fn replicas_of_a_dead_engine_run_elsewhere(fleet: &mut Fleet) -> Outcome {
    fleet.form()?;
    let stack = fleet.stack(&named("fleet"), &many(6, ""))?;
    fleet.cli(0).run(&["apply", &stack.manifest(), "--wait=60s"])?;
    let lost = (fleet.cluster().leader(&[0, 1, 2])? + 1) % 3;
    let name = fleet.cluster().node(lost).name().to_owned();
    let stopped = Instant::now();
    fleet.cluster_mut().rig_mut().host_mut(lost).stop_engine()?;
    fleet.wait_replicas(lost, Timeout::NORMAL, "six to run on two hosts", |rows| {
        rows.iter().filter(|r| r.node != name && r.state == "running").count() == 6
    })?;
    fleet.record("engine stopped → all run elsewhere", format!("{:.1?}", stopped.elapsed()));
    let list = fleet.cli(lost).json(&["node", "list"])?;
    let row = list.as_array().into_iter().flatten().find(|row| row["name"] == name.as_str());
    assert!(row.is_some_and(|row| row["status"] == "degraded"), "{list}");

    fleet.cluster_mut().rig_mut().start_missing_engines()?;
    fleet.cluster().wait_ready(Timeout::NORMAL)?;
    fleet.cluster().until(Timeout::NORMAL, "one container per replica", || {
        let counts: Vec<usize> = fleet
            .containers("app")
            .map_err(|error| error.to_string())?
            .iter()
            .map(Vec::len)
            .collect();
        if counts.iter().sum::<usize>() == 6 { Ok(()) } else { Err(format!("{counts:?}")) }
    })?;
    Ok(())
}
