//! Checks that revision numbers of a deployment rise, never repeat, and always mean the same content.

use std::{collections::BTreeMap, sync::Arc};

use jaco_engine::testing::replay::ReplayedEntry;

use super::{Broken, Invariant};
use jaco_model::model::{DeploymentName, UpdateOrder};
use jaco_state::state::{StoredRevision, unbind_from_paths};

#[derive(Default)]
pub(super) struct Revisions {
    /// All revisions of the existing deployments, including deleted revisions.
    known: BTreeMap<DeploymentName, BTreeMap<u64, Arc<StoredRevision>>>,
}

impl Invariant for Revisions {
    fn name(&self) -> &'static str {
        "revisions strictly rise and never repeat"
    }

    fn entry(&mut self, step: &ReplayedEntry) -> Result<(), Broken> {
        for deployment in step.after.deployments() {
            let name = &deployment.name;
            let known = self.known.entry(name.clone()).or_default();
            for revision in step.after.stored_revisions(name) {
                match known.get(&revision.number) {
                    Some(same) if Arc::ptr_eq(same, revision) => {}
                    Some(other) if !same_content(other, revision) => {
                        return Err(format!("revision {} of {name} changed", revision.number));
                    }
                    Some(_) => drop(known.insert(revision.number, Arc::clone(revision))),
                    None if known.last_key_value().is_some_and(|(n, _)| *n >= revision.number) => {
                        return Err(format!("revision {} of {name} came late", revision.number));
                    }
                    None => drop(known.insert(revision.number, Arc::clone(revision))),
                }
            }
            let last = known.last_key_value().map_or(0, |(number, _)| *number);
            if (deployment.revision, deployment.last_revision) != (last, last) {
                let now = deployment.revision;
                let given = deployment.last_revision;
                return Err(format!("{name} is at {now}, given out {given}, known {last}"));
            }
        }
        self.known.retain(|name, _| step.after.deployment(name).is_some());
        Ok(())
    }
}

/// Returns true if a revision still has the same content. A restart only raises its epochs, an anonymous volume only
/// binds a service to its node, and the move of a directory only releases it.
fn same_content(was: &StoredRevision, is: &StoredRevision) -> bool {
    let mut then = was.clone();
    for (name, service) in &mut then.services {
        if let Some(now) = is.services.get(name).filter(|now| now.epoch >= service.epoch) {
            service.epoch = now.epoch;
            if service.schedule.constraints != now.schedule.constraints {
                unbind_from_paths(&mut service.schedule, |_| true);
            }
            if now.schedule.stateful && now.schedule.update.order == UpdateOrder::StopFirst {
                let schedule = &mut service.schedule;
                schedule.stateful = true;
                schedule.update.order = UpdateOrder::StopFirst;
                if let Some((then, now)) =
                    schedule.rollback.as_mut().zip(now.schedule.rollback.as_ref())
                {
                    then.order = now.order;
                }
            }
        }
    }

    // The record of the `traefik_config` that has translated its labels may change.
    let has_same_cause = (then.origin, &then.actor, then.at) == (is.origin, &is.actor, is.at);
    has_same_cause
        && then.services == is.services
        && then.networks == is.networks
        && then.volumes == is.volumes
        && then.routes == is.routes
        && then.acme_email == is.acme_email
}
