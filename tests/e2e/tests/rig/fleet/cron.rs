//! Tests a service that runs every 15 seconds while the leader is killed in the same second.
//!
//! The events of the engines show how often each scheduled run has started a container.

use std::{collections::BTreeMap, time::SystemTime};

use jaco_e2e::{Fleet, Outcome, times};
use jaco_harness::{Container, ContainerEvent, EventKind, Timeline, Timeout, until};
use jaco_model::model::Timestamp;

use crate::stacks::shell;

/// The time between two scheduled runs in milliseconds.
const PERIOD_MS: u64 = 15_000;
/// The delay in milliseconds by which the kill moves from round to round.
const ROUND_OFFSET_MS: u64 = 45;

/// Prints the time of the scheduled run and ends. It is never restarted, so each run is one start.
const SCRIPT: &str = "echo \"this is $$JACO_TICK\"";
pub(super) const ONCE: &str = "    deploy:\n      restart_policy:\n        condition: none\n";
/// A run on a killed host waits for that host and must not delay the others.
const SCHEDULE: &str = "deployment: timed\nservices:\n  - name: app\n    schedule:\n      \
                        cron: \"*/15 * * * * *\"\n      concurrency: allow\n      history: 100\n";

pub(crate) fn a_scheduled_run_starts_once_though_the_leader_dies_within_its_second(
    fleet: &mut Fleet,
) -> Outcome {
    fleet.form()?;
    let timeline = Timeline::start(&fleet.engines(), "jaco.tick", &fleet.scratch()?)?;
    let stack = fleet.stack(SCHEDULE, &shell(SCRIPT, ONCE))?;
    fleet.cli(0).run(&["apply", &stack.manifest(), "--wait=60s"])?;
    let first = next_due_time();
    let mut last = first;
    for round in 0..times(3, 20) as u64 {
        let leader = fleet.cluster().leader(&[0, 1, 2])?;
        last = next_due_time();
        reached(Timestamp(last.0 + round * ROUND_OFFSET_MS))?;
        fleet.cluster_mut().node_mut(leader).kill()?;
        fleet.cluster_mut().node_mut(leader).start()?;
        fleet.cluster().wait_ready(Timeout::NORMAL)?;
    }
    all_completed(fleet, first, last)?;
    let containers = fleet.containers("app")?.concat();
    engines_agree(&containers, &timeline.events()?, first, last)
}

fn now() -> Timestamp {
    Timestamp::from_system_time(SystemTime::now())
}

fn next_due_time() -> Timestamp {
    Timestamp((now().0 / PERIOD_MS + 1) * PERIOD_MS)
}

fn due_times(first: Timestamp, last: Timestamp) -> impl Iterator<Item = Timestamp> {
    (first.0 / PERIOD_MS..=last.0 / PERIOD_MS).map(|n| Timestamp(n * PERIOD_MS))
}

fn reached(time: Timestamp) -> Outcome {
    Ok(until(Timeout::NORMAL, "the next scheduled run", || match now() {
        now if now >= time => Ok(()),
        now => Err(format!("it is {now}")),
    })?)
}

/// Checks that the cluster reports one completed run for each scheduled time.
fn all_completed(fleet: &Fleet, first: Timestamp, last: Timestamp) -> Outcome {
    fleet.cluster().until(Timeout::LONG, "every run to have ended", || {
        let runs = fleet.cli(0).json(&["get", "runs", "timed/app"]).map_err(|e| e.to_string())?;
        let states: BTreeMap<&str, &str> = runs
            .as_array()
            .into_iter()
            .flatten()
            .filter_map(|run| Some((run["tick"].as_str()?, run["state"].as_str()?)))
            .collect();
        let done = |tick: Timestamp| states.get(&*tick.to_string()) == Some(&"completed");
        if due_times(first, last).all(done) { Ok(()) } else { Err(format!("{states:#?}")) }
    })?;
    Ok(())
}

/// Checks that the engines report one start for each scheduled time, of a container that knows this time.
fn engines_agree(
    containers: &[Container],
    happened: &[ContainerEvent],
    first: Timestamp,
    last: Timestamp,
) -> Outcome {
    let mut starts: BTreeMap<&str, Vec<&ContainerEvent>> = BTreeMap::new();
    for start in happened.iter().filter(|h| h.kind == EventKind::Started) {
        let container = containers.iter().find(|c| c.id == start.container);
        // The containers still exist because their runs are kept.
        let tick = container.and_then(|c| c.labels.get("jaco.tick")).map_or("", String::as_str);
        starts.entry(tick).or_default().push(start);
    }
    for tick in due_times(first, last).map(|tick| tick.to_string()) {
        let of_run = starts.get(&*tick).map(Vec::as_slice).unwrap_or_default();
        assert_eq!(of_run.len(), 1, "{tick} was started: {of_run:#?} of {starts:#?}");
        let variable = format!("JACO_TICK={tick}");
        let container = containers.iter().find(|c| c.id == of_run[0].container);
        assert!(container.is_some_and(|c| c.environment.contains(&variable)), "{container:?}");
    }
    assert_eq!(starts.get("").map(Vec::len), None, "a container is gone: {starts:#?}");
    Ok(())
}
