//! Defines the invariants that must hold in every simulation, each in its own file.
//!
//! They get every committed entry with the states before and after it, every action of a node on its
//! engine, and the whole cluster at each step. The result is the first violation.

mod acknowledged;
mod addresses;
mod caught_up;
mod cron;
mod equal;
mod floor;
mod foreign_containers;
mod idle;
mod indexes;
mod label_routes;
mod owners;
mod reports;
mod revisions;
mod sidecars;
mod singleton;
mod snapshots;
mod tokens;
mod voters;
mod writers;

use jaco_engine::testing::replay::ReplayedEntry;

use crate::world::{World, observer::ObservedAct};

/// The description of a violation.
pub type Broken = String;

/// A condition that must always hold.
pub trait Invariant {
    /// Returns the name.
    fn name(&self) -> &'static str;
    /// Returns whether it needs the replayed log, which ends when the cluster is restored.
    fn needs_replay(&self) -> bool {
        true
    }
    /// Records that a fault or operation has happened, before any node reacts.
    fn fault_injected(&mut self, _world: &World) {}
    /// Checks a committed entry.
    ///
    /// # Errors
    /// The description of the violation.
    fn entry(&mut self, _step: &ReplayedEntry) -> Result<(), Broken> {
        Ok(())
    }
    /// Checks an action of a node on its engine.
    ///
    /// # Errors
    /// The description of the violation.
    fn observe_act(&mut self, _seen: &ObservedAct, _world: &World) -> Result<(), Broken> {
        Ok(())
    }
    /// Checks the cluster after some time.
    ///
    /// # Errors
    /// The description of the violation.
    fn look(&mut self, _world: &World) -> Result<(), Broken> {
        Ok(())
    }
    /// Records that the cluster has converged. No operation or fault follows.
    fn settled(&mut self, _world: &World) {}
    /// Checks the cluster at the end of the run.
    ///
    /// # Errors
    /// The description of the violation.
    fn end(&mut self, _world: &World) -> Result<(), Broken> {
        Ok(())
    }
}

/// A violated invariant.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Violation {
    /// The name of the invariant.
    pub invariant: &'static str,
    /// The description of the violation.
    pub what: Broken,
}

/// The result of anything that checks invariants.
pub type Checked<T = ()> = Result<T, Violation>;

/// Fails with a violation of an invariant unless it holds.
pub(crate) fn require(
    holds: bool,
    invariant: &'static str,
    what: impl FnOnce() -> String,
) -> Checked {
    if holds { Ok(()) } else { Err(Violation { invariant, what: what() }) }
}

/// The invariants of a run.
#[derive(Default)]
pub struct Invariants {
    all: Vec<Box<dyn Invariant>>,
}

impl Invariants {
    pub(crate) fn all() -> Self {
        Self {
            all: vec![
                Box::new(acknowledged::Acknowledged::default()),
                Box::new(addresses::Addresses::default()),
                Box::new(sidecars::SidecarPlacement),
                Box::new(caught_up::CaughtUp::default()),
                Box::new(cron::Cron::default()),
                Box::new(equal::Equal::default()),
                Box::new(floor::Floor),
                Box::new(idle::Idle::default()),
                Box::new(indexes::Indexes::default()),
                Box::new(label_routes::LabelRoutes::default()),
                Box::new(owners::Owners::default()),
                Box::new(reports::Reports::default()),
                Box::new(revisions::Revisions::default()),
                Box::new(singleton::Singleton::default()),
                Box::new(snapshots::Snapshots::default()),
                Box::new(foreign_containers::ForeignContainers),
                Box::new(voters::Voters::default()),
                Box::new(writers::Writers::default()),
                Box::new(tokens::Tokens::default()),
            ],
        }
    }

    /// Tells all invariants about a fault or operation.
    pub fn fault_injected(&mut self, world: &World) {
        self.all.retain(|i| !(world.is_restored() && i.needs_replay()));
        self.all.iter_mut().for_each(|i| i.fault_injected(world));
    }

    /// Checks the new entries and actions, and the cluster.
    ///
    /// # Errors
    /// The first violation.
    pub fn check(
        &mut self,
        world: &World,
        steps: &[ReplayedEntry],
        observed_acts: &[ObservedAct],
    ) -> Result<(), Violation> {
        for step in steps {
            self.each(|i| i.entry(step))?;
        }
        for seen in observed_acts {
            self.each(|i| i.observe_act(seen, world))?;
        }
        self.each(|i| i.look(world))
    }

    /// Tells all invariants that the cluster has converged.
    pub fn settled(&mut self, world: &World) {
        self.all.iter_mut().for_each(|i| i.settled(world));
    }

    /// Checks the cluster at the end of the run.
    ///
    /// # Errors
    /// The first violation.
    pub fn end(&mut self, world: &World) -> Result<(), Violation> {
        self.each(|i| i.end(world))
    }

    fn each(
        &mut self,
        mut check: impl FnMut(&mut dyn Invariant) -> Result<(), Broken>,
    ) -> Result<(), Violation> {
        self.all.iter_mut().try_for_each(|i| {
            let invariant = i.name();
            check(&mut **i).map_err(|what| Violation { invariant, what })
        })
    }
}
