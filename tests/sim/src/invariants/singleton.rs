//! Checks that the engines never run two containers of a singleton at the same time.
//!
//! A node can only guarantee this while its daemon runs and its engine responds. Containers on other hosts
//! are ignored until the host has been healthy long enough to detect and kill them.

use std::{collections::BTreeMap, time::Duration};

use jaco_engine::testing::engine::Act;
use jaco_runtime::container::Container;

use super::{Broken, Invariant};
use crate::{
    scenario::Deployment,
    world::{
        World,
        observer::{ObservedAct, RunningCopy, service_of_replica},
    },
};

/// Maximum time until a recovered host has killed containers that it must not run.
const RECOVERY: Duration = Duration::from_secs(20);

#[derive(Default)]
pub(super) struct Singleton {
    /// The time at which each host was last unable to kill containers.
    unwell: BTreeMap<String, Duration>,
}

impl Singleton {
    fn judge(&self, now: Duration, copies: &[RunningCopy], world: &World) -> Result<(), Broken> {
        if !is_fenced(world) {
            return Ok(());
        }
        let well = |copy: &&RunningCopy| {
            self.unwell.get(&copy.host).is_none_or(|at| now.saturating_sub(*at) > RECOVERY)
        };
        let counted: Vec<_> = copies.iter().filter(well).collect();
        match counted.as_slice() {
            [] | [_] => Ok(()),
            more => Err(format!("at {:.3} s these run at once: {more:?}", now.as_secs_f64())),
        }
    }
}

/// Returns true if the cluster knows that the service is a singleton.
fn is_fenced(world: &World) -> bool {
    let name = Deployment::Cron.name().parse().expect("our names are valid");
    let state = world.replay.newest();
    let revision = state.active_revision(&name);
    revision.is_some_and(|r| r.services.values().all(|s| s.schedule.singleton))
}

impl Invariant for Singleton {
    fn name(&self) -> &'static str {
        "a fenced singleton never runs twice"
    }

    fn observe_act(&mut self, seen: &ObservedAct, world: &World) -> Result<(), Broken> {
        let cron = |copy: &&RunningCopy| copy.replica.starts_with(Deployment::Cron.name());
        match &seen.act {
            Act::Start(_) if seen.copies.iter().any(|c| cron(&c)) => {
                self.judge(seen.at, &seen.copies, world)
            }
            _ => Ok(()),
        }
    }

    fn fault_injected(&mut self, world: &World) {
        for (at, host) in world.site.cluster.hosts().iter().enumerate() {
            if !world.can_kill(at) {
                self.unwell.insert(host.name().to_string(), world.now());
            }
        }
    }

    fn look(&mut self, world: &World) -> Result<(), Broken> {
        self.fault_injected(world);
        let now = world.now();
        let mut copies = Vec::new();
        let is_cron = |c: &&Container| {
            service_of_replica(c)
                .is_some_and(|(deployment, _)| deployment == Deployment::Cron.name())
        };
        for (host, containers) in world.hosts_with_containers() {
            let cron = containers.iter().filter(is_cron);
            copies.extend(cron.filter_map(|c| RunningCopy::new(host.name().as_str(), c)));
        }
        self.judge(now, &copies, world)
    }
}
