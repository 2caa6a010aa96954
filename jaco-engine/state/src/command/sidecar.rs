//! Creates, replaces and removes sidecars. Each container of a main service gets its sidecars in the log entry that
//! creates it, and loses them in the entry that removes it.

use jaco_model::model::{
    DeploymentName, Intent, MainContainerRef, NodeId, Replica, ReplicaId, ServiceName,
};

use super::{
    address, delete, generation,
    placing::bind_volumes,
    reconcile::{deployment, planned},
    rejection::Rejection,
    subnet,
    volumes::pass_on_volumes,
};
use crate::state::{Rules, State, StoredService, Transaction};

/// Returns the container that a sidecar must be attached to now.
pub(super) fn main_container(
    state: &State,
    id: &ReplicaId,
    plan: &StoredService,
) -> Option<MainContainerRef> {
    let service = plan.schedule.beside.clone()?;
    let main = state.replica(&ReplicaId { service, ..id.clone() })?;
    let runs = main.intent == Intent::Run;
    runs.then(|| MainContainerRef { replica: main.id.clone(), generation: main.generation })
}

/// Creates the sidecar of an existing replica.
pub(super) fn create_sidecar(
    tx: &mut Transaction<'_>,
    name: &DeploymentName,
    service: &ServiceName,
    main: &ReplicaId,
) -> Result<(), Rejection> {
    let plan = planned(tx, name, service)?;
    let id = ReplicaId { service: service.clone(), ..main.clone() };
    let node = tx.view().replica(main).map(|l| l.node);
    let (Some(attached_to), Some(node)) = (main_container(tx.view(), &id, &plan), node) else {
        return Err(Rejection::conflict(format!("{main} does not run and gets no sidecar")));
    };
    if attached_to.replica != *main || *name != main.deployment {
        return Err(Rejection::conflict(format!("{service} is not a sidecar of {main}")));
    }
    if tx.view().replica(&id).is_some() {
        return Err(Rejection::conflict(format!("replica {id} exists already")));
    }
    // A second row would give it an empty namesake of its data. It waits until the pair has moved.
    let state = tx.view();
    let main_row = state.replica(main);
    let distant = main_row.and_then(|row| state.find_volume_away_from(row, &plan.schedule));
    if distant.is_none() || !state.follows(Rules::V0_1_4) {
        bind_volumes(tx, name, &plan, node)?;
    }
    inherit_volumes(tx, &id, node);
    subnet::provide(tx, name, &plan.schedule, node)?;
    address::provide_if_any(tx, name, service, &plan.schedule);
    let mut row = deployment(tx, name)?;
    if let Some(index) = id.slot.index() {
        let last = row.last_index.entry(service.clone()).or_insert(0);
        *last = index.max(*last);
    }
    let first = generation::new_replica(tx, id, node, &plan, row.revision);
    tx.put_deployment(row);
    tx.put_replica(Replica { beside: Some(attached_to), ..first });
    Ok(())
}

/// Gives a sidecar the anonymous volumes that a removed one has left on its node.
pub(super) fn inherit_volumes(tx: &mut Transaction<'_>, sidecar: &ReplicaId, node: NodeId) {
    if tx.view().can_inherit_volumes(sidecar, node) {
        pass_on_volumes(tx, sidecar, node);
    }
}

/// Creates the sidecars of a new replica. If a former sidecar with the same ID still exists, the new one is created
/// later.
pub(super) fn create_sidecars(tx: &mut Transaction<'_>, main: &ReplicaId) -> Result<(), Rejection> {
    let name = &main.deployment;
    for service in tx.view().sidecar_services(name, &main.service) {
        let id = ReplicaId { service: service.clone(), ..main.clone() };
        if tx.view().replica(&id).is_none() {
            create_sidecar(tx, name, &service, main)?;
        }
    }
    Ok(())
}

/// Replaces the sidecars of a replica whose container was replaced, and creates missing ones. Leaves sidecars to
/// the scheduler if the revision in force no longer attaches them to this service.
pub(super) fn replace_sidecars(
    tx: &mut Transaction<'_>,
    main: &ReplicaId,
) -> Result<(), Rejection> {
    for sidecar in tx.view().sidecars_of(main) {
        let service = tx.view().active_service(&main.deployment, &sidecar.id.service);
        let follows = service.is_some_and(|s| s.schedule.beside.as_ref() == Some(&main.service));
        if follows && sidecar.intent == Intent::Run {
            generation::advance(tx, &sidecar)?;
        }
    }
    create_sidecars(tx, main)
}

/// Removes the sidecars of a replica.
pub(super) fn remove_sidecars(tx: &mut Transaction<'_>, main: &Replica) {
    for sidecar in tx.view().sidecars_of(&main.id) {
        if tx.view().node(sidecar.node).is_none() {
            tx.remove_replica(&sidecar.id);
            delete::finish(tx, &sidecar.id.deployment);
        } else if sidecar.intent == Intent::Run {
            let intent = Intent::Remove;
            let preparation = None;
            tx.put_replica(Replica { intent, preparation, ..Replica::clone(&sidecar) });
        }
    }
}
