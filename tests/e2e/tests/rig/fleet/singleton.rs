//! Tests that two copies of a singleton never run at the same time, even with disconnected hosts and wrong clocks.
//!
//! The container prints the uptime of the machine, which is the same on all hosts and independent of their
//! clocks. The events of the engines must confirm the result.

use std::{
    fs,
    path::PathBuf,
    time::{Duration, Instant},
};

use jaco_e2e::{Fleet, Outcome, times};
use jaco_harness::{ContainerEvent, EventKind, Process, Skew, Timeline, Timeout};

use crate::stacks::{named, shell};

/// Prints the uptime twenty times a second until the container stops.
const CLOCK: &str =
    "trap 'exit 0' TERM; while :; do read -r now idle </proc/uptime; echo $$now; sleep 0.05; done";
const LABELS: &str = "    deploy:\n      labels:\n        jaco.io/singleton: \"true\"\n";

/// Records the logs of all containers of the service, so that they remain after the containers are removed.
#[derive(Default)]
struct LogRecorder {
    recorded: Vec<(String, usize, Process, PathBuf)>,
}

impl LogRecorder {
    /// Starts to record the containers that have started since the last call.
    fn listen(&mut self, fleet: &Fleet, events: &[ContainerEvent]) -> Outcome {
        for event in events.iter().filter(|h| h.kind == EventKind::Started) {
            let id = &event.container;
            if self.recorded.iter().any(|(known, ..)| known == id) {
                continue;
            }
            let file = fleet.scratch()?.join(format!("{id}.log"));
            let mut logs = fleet.engine(event.engine).command(&["logs", "-f", id]);
            let process = Process::start(&mut logs, &file)?;
            self.recorded.push((id.clone(), event.engine, process, file));
        }
        Ok(())
    }

    /// Returns the first and last uptime of each container with its host, sorted by the first.
    fn heard(&self) -> Outcome<Vec<(f64, f64, usize)>> {
        let mut lives = Vec::new();
        for (id, host, _, file) in &self.recorded {
            let text = fs::read_to_string(file)?;
            let times: Vec<f64> = text.lines().filter_map(|line| line.parse().ok()).collect();
            let (Some(first), Some(last)) = (times.first(), times.last()) else {
                return Err(format!("container {id} has said nothing: {text:?}").into());
            };
            lives.push((*first, *last, *host));
        }
        lives.sort_by(|a, b| a.0.total_cmp(&b.0));
        Ok(lives)
    }
}

pub(crate) fn a_singleton_never_runs_twice(fleet: &mut Fleet) -> Outcome {
    fleet.form()?;
    let timeline = Timeline::start(&fleet.engines(), "jaco.service=app", &fleet.scratch()?)?;
    let stack = fleet.stack(&named("single"), &shell(CLOCK, LABELS))?;
    fleet.cli(0).run(&["apply", &stack.manifest(), "--wait=60s"])?;
    // The clock of one node is half a minute ahead and later behind, while the node changes its role and is
    // disconnected.
    fleet.cluster_mut().node_mut(1).skew(Skew(30))?;
    fleet.cluster().wait_ready(Timeout::NORMAL)?;

    let mut logs = LogRecorder::default();
    let mut gaps = Vec::new();
    let cuts = times(3, 20);
    for cut in 0..cuts {
        if cut == cuts / 2 {
            fleet.cluster_mut().node_mut(1).skew(Skew(-30))?;
        }
        logs.listen(fleet, &timeline.events()?)?;
        gaps.push(lose_its_host(fleet, &timeline, &mut logs)?);
    }
    // Records the last container, too.
    logs.listen(fleet, &timeline.events()?)?;
    never_twice(&logs.heard()?, cuts)?;
    engines_agree(&timeline.events()?)?;
    gaps.sort();
    fleet.record("cut off → the next copy runs", format!("{gaps:.1?}"));
    Ok(())
}

/// Disconnects the host of the singleton until it runs on another host, then connects it again.
fn lose_its_host(fleet: &Fleet, timeline: &Timeline, logs: &mut LogRecorder) -> Outcome<Duration> {
    let counts = fleet.running("app")?;
    let lost = counts.iter().position(|count| *count == 1).ok_or(format!("{counts:?}"))?;
    let name = fleet.cluster().node(lost).name().to_owned();
    let cut = Instant::now();
    fleet.cluster().rig().host(lost).cut()?;
    fleet.wait_replicas((lost + 1) % 3, Timeout::LONG, "it to run elsewhere", |rows| {
        // The lost replica stays in the state until its host is back.
        rows.iter().any(|r| r.node != name && r.state == "running")
    })?;
    let took = cut.elapsed();
    logs.listen(fleet, &timeline.events()?)?;
    fleet.cluster().rig().host(lost).heal()?;
    fleet.cluster().wait_ready(Timeout::NORMAL)?;
    fleet.cluster().until(Timeout::NORMAL, "one container", || {
        let counts = fleet.running("app").map_err(|error| error.to_string())?;
        if counts.iter().sum::<usize>() == 1 { Ok(()) } else { Err(format!("{counts:?}")) }
    })?;
    Ok(took)
}

/// Checks the logs of the containers.
fn never_twice(lives: &[(f64, f64, usize)], cuts: usize) -> Outcome {
    let moves = lives.windows(2).filter(|pair| pair[0].2 != pair[1].2).count();
    assert!(moves >= cuts, "it has moved with each of {cuts} cuts: {lives:?}");
    for pair in lives.windows(2) {
        let (_, last, a) = pair[0];
        let (first, _, b) = pair[1];
        assert!(last < first, "on hosts {a} and {b} at once: until {last}, from {first}");
    }
    Ok(())
}

/// Checks the events of the engines: each container must end before the next one starts.
pub(super) fn engines_agree(events: &[ContainerEvent]) -> Outcome {
    let mut running: Option<&ContainerEvent> = None;
    for event in events {
        match event.kind {
            EventKind::Started => {
                assert_eq!(running, None, "{event:?} has started at the same time");
                running = Some(event);
            }
            EventKind::Ended => {
                let ended = running.take().map(|r| &r.container);
                assert_eq!(ended, Some(&event.container), "{event:?}");
            }
            _ => {}
        }
    }
    assert!(running.is_some(), "one runs at the end");
    Ok(())
}
