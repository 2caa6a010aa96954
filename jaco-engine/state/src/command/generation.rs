//! Manages the generations of replicas. Each generation is one container, created from the revision then in force.

use std::{collections::BTreeMap, sync::Arc};

use jaco_model::model::{
    DeploymentName, Intent, NodeId, Observation, Replica, ReplicaId, ReplicaState, ServiceName,
};

use super::{address, placing::bind_added_volumes, rejection::Rejection, sidecar, subnet};
use crate::state::{Rules, State, StoredService, Transaction};

/// Returns whether the first replica that gets an added volume binds it to its node.
pub(crate) fn binds_added_volumes(state: &State) -> bool {
    state.follows(Rules::V0_1_1)
}

/// Creates the first generation of a replica.
pub(super) fn new_replica(
    tx: &Transaction<'_>,
    id: ReplicaId,
    node: NodeId,
    plan: &StoredService,
    revision: u64,
) -> Replica {
    let generation = tx.view().next_number(0);
    let at = tx.at();
    Replica {
        id,
        node,
        intent: Intent::Run,
        generation,
        container: plan.container,
        epoch: plan.epoch,
        revision,
        replaces: None,
        preparation: None,
        observed: Observation { generation, ..Observation::default() },
        observed_at: at,
        starting_at: None,
        running_since: None,
        log_tail: None,
        created_at: at,
        tick: None,
        beside: None,
    }
}

/// Creates the next generation of a replica from the current content of its service. Nothing that was observed of
/// the former generation applies to it.
pub(super) fn advance(tx: &mut Transaction<'_>, replica: &Replica) -> Result<(), Rejection> {
    let ReplicaId { deployment, service, .. } = &replica.id;
    let present = tx
        .view()
        .active_revision(deployment)
        .and_then(|r| Some((r.services.get(service)?.clone(), r.number)));
    let Some((plan, revision)) = present else {
        return Err(Rejection::conflict(format!(
            "the revision in force of {deployment} has no service {service}"
        )));
    };
    subnet::provide(tx, deployment, &plan.schedule, replica.node)?;
    address::provide_if_any(tx, deployment, service, &plan.schedule);
    if binds_added_volumes(tx.view()) {
        bind_added_volumes(tx, deployment, &plan, replica.node);
    }
    if plan.schedule.beside.is_some() {
        sidecar::inherit_volumes(tx, &replica.id, replica.node);
    }
    let generation = tx.view().next_generation(replica.generation);
    let attached_to = sidecar::main_container(tx.view(), &replica.id, &plan);
    let fresh = new_replica(tx, replica.id.clone(), replica.node, &plan, revision);
    tx.put_replica(Replica {
        generation,
        beside: attached_to,
        observed: Observation { generation, ..Observation::default() },
        ..fresh
    });
    sidecar::replace_sidecars(tx, &replica.id)
}

/// Forgets that images could not be fetched for the next generations of these services. The scheduler then requests them
/// again.
fn forget_failed_fetches(
    tx: &mut Transaction<'_>,
    deployment: &DeploymentName,
    concerned: impl Fn(&ServiceName) -> bool,
) {
    if !tx.view().follows(Rules::V0_1_1) {
        return;
    }
    let has_failed = |replica: &Replica| {
        let preparation = replica.preparation.as_ref();
        preparation.is_some_and(|preparation| matches!(preparation.result, Some(Err(_))))
    };
    let replicas = tx.view().replicas_of(deployment);
    let failed: Vec<_> =
        replicas.filter(|r| has_failed(r) && concerned(&r.id.service)).cloned().collect();
    for replica in failed {
        tx.put_replica(Replica { preparation: None, ..Replica::clone(&replica) });
    }
}

/// Gives the failed replicas of these services a new generation, and the others another attempt to fetch the image of
/// their next one. Returns the number of new generations.
pub(super) fn renew_failed(
    tx: &mut Transaction<'_>,
    deployment: &DeploymentName,
    concerned: impl Fn(&ServiceName) -> bool,
) -> usize {
    forget_failed_fetches(tx, deployment, &concerned);
    let follows_volumes = binds_added_volumes(tx.view());

    // The image may just have been delivered, long before the node's next attempt to fetch it.
    let retries_images = tx.view().follows(Rules::V0_1_3);
    let lacks_image = |r: &Replica| {
        retries_images
            && r.observed.pull_failures > 0
            && tx.view().is_current(r)
            && tx.view().task(&r.id).is_none()
    };

    let failed: Vec<_> = tx
        .view()
        .replicas_of(deployment)
        .filter(|r| r.intent == Intent::Run)
        .filter(|r| r.observed.state == ReplicaState::Failed || lacks_image(r))
        .filter(|r| r.observed.generation == r.generation && concerned(&r.id.service))
        // A failed run is not repeated: the next scheduled run is another one.
        .filter(|r| r.tick.is_none())
        .cloned()
        .collect();
    let mut renewed = 0;
    for replica in failed {
        // Its main service may have given it a new generation already.
        let row = tx.view().replica(&replica.id).filter(|r| r.generation == replica.generation);
        let row = row.cloned();
        // The scheduler replaces it on the node that has its volume. The last replica may have got the volume just now.
        let lacks_volume = |row: &Arc<Replica>| tx.view().lacks_volume(row, &BTreeMap::new());
        let needs_scheduler =
            |row: &Arc<Replica>| lacks_volume(row) || gets_new_volume(tx.view(), row);
        if follows_volumes && row.as_ref().is_some_and(needs_scheduler) {
            continue;
        }
        renewed += usize::from(row.is_none_or(|row| advance(tx, &row).is_ok()));
    }
    renewed
}

/// Returns whether the next container of a replica gets a volume whose node the scheduler has not chosen yet.
fn gets_new_volume(state: &State, replica: &Replica) -> bool {
    let next =
        state.active_service(&replica.id.deployment, &replica.id.service).map(|s| &s.schedule);
    let next = next.filter(|next| {
        next.describes_storage() && !state.is_current(replica) && replica.beside.is_none()
    });
    next.is_some_and(|next| next.local_volumes().any(|volume| state.volume(volume).is_none()))
}
