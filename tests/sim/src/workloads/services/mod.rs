//! Runs a [`Scenario`]: deployments of all kinds, under operations and faults that overlap.
//!
//! Afterwards all faults end, and the deployments must reach their desired state in time.

mod repair;
mod settled;

use std::time::Duration;

use async_trait::async_trait;
use jaco_model::model::Timestamp;

use super::Workload;
use crate::{
    fault::Fault,
    invariants::{Checked, Violation, require},
    sabotage::Sabotage,
    scenario::{Event, Scenario},
    world::{CHECK_INTERVAL, REPAIR_INTERVAL, Upheaval, World, manifest::PERIOD},
};

/// Maximum time until the cluster converges after all faults are removed.
const CONVERGENCE_TIMEOUT: Duration = Duration::from_secs(300);
/// Time for which the cluster must stay converged.
const SETTLED_TIME: Duration = Duration::from_secs(5);
/// The maximum error of the clocks.
const MAX_CLOCK_SKEW: Duration = Duration::from_secs(35);
/// Time for which scheduled runs are watched before the schedule is suspended.
const SCHEDULE_TIME: Duration = Duration::from_secs(62);
/// The time within which the leader decides a run that is due.
const DECISION_TIME_MS: u64 = 1_000;

/// The deployments of a scenario.
pub struct ServiceWorkload {
    scenario: Scenario,
    /// True once the scenario has created its deployments.
    has_run: bool,
    /// The number of times that the operator has applied good manifests.
    repairs: u32,
}

impl ServiceWorkload {
    pub(crate) const fn new(scenario: Scenario) -> Self {
        Self { scenario, has_run: false, repairs: 0 }
    }

    /// Applies the operations and faults of the scenario at their times.
    async fn run_events(&self, world: &mut World) -> Checked {
        let began = world.now();
        for (at, event) in &self.scenario.events {
            world.pass((began + *at).saturating_sub(world.now())).await?;
            match event {
                Event::Operate(operation, through) => world.operate(*operation, *through),
                Event::Inject(fault) => world.inject(*fault).await?,
                Event::BackUp => world.back_up(),
                Event::Restore(host) => world.restore_beside_former(*host).await,
            }
            if world.sabotage == Some(Sabotage::SecondOwner) {
                world.copy_a_container().await;
            }
            world.tell_invariants();
        }
        world.pass((began + self.scenario.length).saturating_sub(world.now())).await
    }

    /// Repairs the nodes and the deployments until the cluster has converged.
    async fn converge(&mut self, world: &mut World) -> Checked {
        let healed = world.now();
        // Running operations may still take some time.
        world.pass(REPAIR_INTERVAL).await?;
        let mut next = world.now();
        let mut repaired = None;
        let mut settled_since = None;
        loop {
            world.pass(CHECK_INTERVAL).await?;
            let now = world.now();
            // Among other workloads, a hold may last longer than this wait.
            if now - healed > CONVERGENCE_TIMEOUT / 2 {
                world.site.upgrade.hurry();
            }
            if now >= next {
                next = now + REPAIR_INTERVAL;
                let is_tidy = world.repair_nodes();
                if is_tidy {
                    world.repair_wiki();
                }
                if self.scenario.is_of_data {
                    let is_repaired = is_tidy && world.repair_data();
                    repaired = is_repaired.then(|| repaired.unwrap_or(now));
                } else if is_tidy && repaired.is_none_or(|at| now - at > REPAIR_INTERVAL * 4) {
                    self.repairs += 1;
                    repaired = Some(now);
                    world.repair_deployments(self.repairs);
                }
            }

            let left = world.unsettled();
            if !left.is_empty() || repaired.is_none_or(|at| now - at < REPAIR_INTERVAL / 3) {
                settled_since = None;
            } else if now - *settled_since.get_or_insert(now) >= SETTLED_TIME {
                world.note(format_args!("--- converged in {:.1?}", now - healed));
                return Ok(());
            }
            let invariant = "observed follows desired within a bound after healing";
            require(now - healed <= CONVERGENCE_TIMEOUT, invariant, || left.join("; "))?;
        }
    }
}

#[async_trait(?Send)]
impl Workload for ServiceWorkload {
    async fn lead(&mut self, world: &mut World) -> Checked<Option<Fault>> {
        self.has_run = true;
        self.run_events(world).await?;
        world.end_all_faults().await;
        world.note(format_args!("--- everything is healed"));
        // Nodes may return only after their deployments have been repaired.
        self.converge(world).await?;
        if !self.scenario.is_of_data {
            check_schedule(world).await?;
        }
        Ok(None)
    }

    fn outlives(&self, _: Upheaval) -> bool {
        true
    }

    async fn check(&mut self, world: &mut World) -> Checked {
        if self.has_run && !world.unsettled().is_empty() {
            self.converge(world).await?;
        }
        Ok(())
    }
}

/// Checks without faults that each scheduled run takes place. Then suspends the schedule.
async fn check_schedule(world: &mut World) -> Checked {
    // If the leader's clock was ahead, the next runs may already have taken place.
    world.pass(MAX_CLOCK_SKEW).await?;
    let Some(before) = world.run_history() else { return Ok(()) };
    world.pass(SCHEDULE_TIME).await?;

    let history = world.run_history().unwrap_or_default();
    let period = u64::try_from(PERIOD.as_millis()).unwrap_or(u64::MAX);
    let due = (world.site.now().0 - DECISION_TIME_MS) / period;
    let expected = (before.last.0 / period + 1..=due).map(|count| Timestamp(count * period));
    let lost = Vec::from_iter(expected.filter(|time| history.run(*time).is_none()));
    require(lost.is_empty(), "no scheduled run is lost while all is well", || {
        format!("{lost:?} were due, and {history:?} is what was decided")
    })?;

    world.suspend();
    let suspended = world.now();
    let mut settled_since = None;
    loop {
        world.pass(CHECK_INTERVAL).await?;
        let now = world.now();
        if world.run_history().is_some()
            || !world.runs_have_ended()
            || !world.unsettled().is_empty()
        {
            settled_since = None;
        } else if now - *settled_since.get_or_insert(now) >= SETTLED_TIME {
            return Ok(());
        }
        if now - suspended > CONVERGENCE_TIMEOUT {
            let what = format!("{:?}", world.run_history());
            return Err(Violation { invariant: "runs end when they are stopped", what });
        }
    }
}
