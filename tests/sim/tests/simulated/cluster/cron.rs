//! Tests scheduled runs while leaders are killed.

use std::{collections::BTreeMap, time::Duration};

use jaco_model::model::{RunFate, Timestamp};
use jaco_runtime::container::label;
use jaco_sim::{
    scenario::{Deployment, Recipe},
    world::manifest::{PERIOD, manifest},
};

use crate::cluster::support::Sim;

const ROUNDS: u64 = 20;

/// Returns the number of started containers for each scheduled run, over all hosts.
fn started(sim: &Sim) -> BTreeMap<String, u32> {
    let mut of_run = BTreeMap::new();
    for container in sim.hosts().iter().flat_map(|h| h.engine().containers()) {
        if let (Some(tick), Some(_)) =
            (container.labels.get(label::SCHEDULED_RUN), container.started_at)
        {
            *of_run.entry(tick.clone()).or_default() += 1;
        }
    }
    of_run
}

/// Each run must start once, even if the leader is killed within the same second.
#[tokio::test(start_paused = true)]
async fn a_scheduled_run_starts_once_though_the_leader_dies_within_its_second() {
    let mut sim = Sim::of(3).await;
    // Several runs may overlap, because a run on a killed host waits for that host.
    let recipe = Recipe { on_failure: 2, ..Recipe::good(1, 1) };
    sim.client(0).apply(manifest(Deployment::Timed, &recipe, 3)).await.unwrap();
    let name = Deployment::Timed.name().parse().unwrap();
    let period = u64::try_from(PERIOD.as_millis()).unwrap();
    let now = |sim: &Sim| sim.host(0).clock().true_time().0;
    let first = now(&sim) / period + 1;
    for round in 0..ROUNDS {
        // The kill moves from before the scheduled time through all stages of the run.
        let offset = round * 45;
        let scheduled_at = (first + round) * period;
        let wait = (scheduled_at + offset).saturating_sub(100).saturating_sub(now(&sim));
        tokio::time::sleep(Duration::from_millis(wait)).await;
        let leader = sim.leader().expect("there is a leader");
        sim.crash(leader).await;
        tokio::time::sleep(Duration::from_secs(4)).await;
        sim.start(leader).await.unwrap();
        sim.until("it to be back", |s| s.host(leader).status()?.caught_up.then_some(())).await;
        sim.until("a leader", |s| s.leader()).await;
    }
    let last = Timestamp((first + ROUNDS - 1) * period);
    let ended = |s: &Sim| {
        let state = s.state(s.leader()?);
        let history = &state.deployment(&name)?.ticks["app"];
        let open = history.runs.iter().filter(|r| r.tick <= last && state.is_open(r)).count();
        (history.last >= last && open == 0).then(|| (state.clone(), history.clone()))
    };
    let (state, history) = sim.until("every run to end", ended).await;
    let started = started(&sim);
    for time in (first..first + ROUNDS).map(|n| Timestamp(n * period)) {
        let run = history.run(time).unwrap_or_else(|| panic!("{time} is lost: {history:#?}"));
        assert_eq!(run.fate, RunFate::Wanted, "{time}");
        let replica = state.replica_of_run(run).expect("it is kept");
        assert!(replica.is_completed(), "{time}: {:?}", replica.observed);
        assert_eq!(started.get(&time.to_string()), Some(&1), "{time}: {started:#?}");
    }
}
