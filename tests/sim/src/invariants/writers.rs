//! Checks that two containers write to the same data at the same time only if an accepted manifest has put them side by side.
//!
//! In one deployment, a manifest must have both services as writers of the data, and one of them as it runs. Writers of two
//! deployments need different images or an apply that allows the hazard, and the running writer's deployment must not have
//! been stopped or deleted before the other writer was applied.

use std::{collections::BTreeMap, time::Duration};

use jaco_model::model::DeploymentPhase;

use super::{Broken, Invariant};
use crate::{
    scenario::{DataSource, Deployment, Layout},
    world::{
        World,
        data::{commands::phase_of, tokens::DataContainer},
        observer::ObservedAct,
    },
};

/// Maximum time by which the simulator sees a deployment running later than its nodes do.
const STATE_DELAY: Duration = Duration::from_millis(400);

#[derive(Default)]
pub(super) struct Writers {
    /// The time at which each deployment was last meant to run.
    last_running: BTreeMap<Deployment, Duration>,
}

impl Writers {
    fn are_related(
        &self,
        [started, running]: [&DataContainer; 2],
        source: DataSource,
        world: &World,
    ) -> bool {
        let layouts = |of: &DataContainer| world.operations.layouts_of(of.deployment);
        let defines =
            |layout: &Layout, c: &DataContainer| layout.services().any(|s| s == c.service);
        if started.deployment == running.deployment {
            let lists = |layout: &Layout, c: &DataContainer| {
                layout.services().any(|s| s.index == c.service.index && s.mounts(source))
            };
            return started.service.index != running.service.index
                && layouts(started).any(|(layout, _)| {
                    defines(layout, started) && lists(layout, running)
                        || defines(layout, running) && lists(layout, started)
                });
        }
        let is_allowed = layouts(started).chain(layouts(running)).any(|(layout, _)| {
            layout.allows_sharing && layout.services().any(|s| s.writes() && s.mounts(source))
        });
        let last_running = self.last_running.get(&running.deployment).copied().unwrap_or_default();
        let is_successor = layouts(started)
            .filter(|(layout, _)| defines(layout, started))
            .all(|(_, applied)| applied > last_running + STATE_DELAY);
        !is_successor
            && (is_allowed || started.service.repository() != running.service.repository())
    }
}

impl Invariant for Writers {
    fn name(&self) -> &'static str {
        "never two unrelated writers on a volume"
    }

    fn needs_replay(&self) -> bool {
        false
    }

    fn observe_act(&mut self, seen: &ObservedAct, world: &World) -> Result<(), Broken> {
        let Some(start) = seen.data.as_ref().filter(|s| s.container.service.writes()) else {
            return Ok(());
        };
        self.look(world)?;
        let started = &start.container;
        for running in start.neighbours.iter().filter(|c| c.service.writes()) {
            for (name, token) in &started.mounts {
                let Some((other, _)) = running.mounts.iter().find(|(_, t)| t == token) else {
                    continue;
                };
                if other != name || !self.are_related([started, running], name.source, world) {
                    let at = seen.at.as_secs_f64();
                    return Err(format!(
                        "at {at:.3} s {} starts on {name} with {token}, to which {} still writes",
                        started.name, running.name
                    ));
                }
            }
        }
        Ok(())
    }

    fn look(&mut self, world: &World) -> Result<(), Broken> {
        let state = world.newest_state();
        for deployment in Deployment::WITH_DATA {
            if phase_of(&state, deployment) == Some(DeploymentPhase::Running) {
                self.last_running.insert(deployment, world.now());
            }
        }
        Ok(())
    }
}
