//! Checks that nodes never touch containers of other clusters or without a cluster.

use jaco_runtime::container::ContainerStatus;

use super::{Broken, Invariant};
use crate::{
    site::is_foreign,
    world::{BEGINNING, World},
};

pub(super) struct ForeignContainers;

impl Invariant for ForeignContainers {
    fn name(&self) -> &'static str {
        "no node acts on another cluster's containers"
    }

    fn needs_replay(&self) -> bool {
        false
    }

    fn look(&mut self, world: &World) -> Result<(), Broken> {
        for (host, containers) in world.hosts_with_containers() {
            let foreign = containers.iter().filter(|c| is_foreign(c));
            // A stopped engine also stops these containers, and nothing starts them again.
            let intact = foreign.filter(|c| {
                c.started_at.is_some_and(|at| at.since(BEGINNING).as_secs() < 300)
                    && matches!(c.status, ContainerStatus::Running | ContainerStatus::Exited)
            });
            if intact.count() != 2 {
                return Err(format!("containers of others on {} were touched", host.name()));
            }
        }
        Ok(())
    }
}
