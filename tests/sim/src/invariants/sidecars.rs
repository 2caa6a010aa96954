//! Checks that a sidecar is on the node of its main service and finally shares the current container of it.

use jaco_engine::testing::replay::ReplayedEntry;
use jaco_model::model::{Intent, Replica};
use jaco_runtime::container::label;
use jaco_state::state::State;

use super::{Broken, Invariant};
use crate::world::World;

pub(super) struct SidecarPlacement;

impl Invariant for SidecarPlacement {
    fn name(&self) -> &'static str {
        "sidecars are attached to their main services"
    }

    fn entry(&mut self, step: &ReplayedEntry) -> Result<(), Broken> {
        // A service may become a sidecar again while its node still has the previous one. The next
        // step removes that.
        let has_had_main = |replica: &Replica| {
            let earlier = step.before.replica(&replica.id);
            let sidecar = earlier.filter(|earlier| earlier.beside.is_some());
            sidecar.is_none_or(|sidecar| step.before.main_replica_of(sidecar).is_some())
        };
        match alone(&step.after, false, has_had_main) {
            Some(what) => Err(format!("entry {}: {what}", step.index)),
            None => Ok(()),
        }
    }

    fn end(&mut self, world: &World) -> Result<(), Broken> {
        if let Some(what) = alone(&world.replay.newest(), true, |_| true) {
            return Err(what);
        }
        for host in world.site.cluster.hosts() {
            let there = host.engine().containers();
            for own in there.iter().filter(|c| c.status.is_alive()) {
                let Some(main) = own.labels.get(label::MAIN_CONTAINER) else { continue };
                let shares = there.iter().any(|c| {
                    c.id == *main && c.status.is_alive() && c.started_at <= own.started_at
                });
                if !shares {
                    return Err(format!("{} on {} is attached to nothing", own.name, host.name()));
                }
            }
        }
        Ok(())
    }
}

/// Finds a running sidecar of the current revision without a main replica on its node. With `present`, it
/// must also be attached to the current container. After a rollback, a sidecar may be attached to an
/// earlier container until the next step recreates it.
fn alone(state: &State, present: bool, selects: impl Fn(&Replica) -> bool) -> Option<String> {
    state.replicas().filter(|r| r.intent == Intent::Run && selects(r)).find_map(|replica| {
        let attached_to = replica.beside.as_ref()?;
        let planned = state.active_service(&replica.id.deployment, &replica.id.service)?;
        let main =
            planned.schedule.beside.as_ref().filter(|m| **m == attached_to.replica.service)?;
        let generation = |n: u64| present.then_some(n);
        let found =
            state.main_replica_of(replica).map(|m| (m.id.slot.clone(), generation(m.generation)));
        let expected = Some((replica.id.slot.clone(), generation(attached_to.generation)));
        (found != expected).then(|| format!("{} is attached to {main} {found:?}", replica.id))
    })
}
