//! Creates, moves and removes replicas.

use std::sync::Arc;

use jaco_model::model::{
    AuditKind, DeploymentName, DeploymentPhase, FILE_VOLUME_PREFIX, Intent, NodeId, NodeName,
    NodeStatus, Replica, ReplicaId, ServiceName, Slot, StorageName,
};

use super::{
    address, delete, generation,
    reconcile::{deployment, planned, replica_to_run},
    rejection::Rejection,
    sidecar, subnet,
    volumes::{self, records::name_volumes},
};
use crate::state::{StoredService, Transaction, VolumeRecord, is_cut_off, payload};

pub(super) fn create(
    tx: &mut Transaction<'_>,
    name: &DeploymentName,
    service: &ServiceName,
    node: NodeId,
    slot: Option<&NodeName>,
    replaces: Option<&ReplicaId>,
) -> Result<ReplicaId, Rejection> {
    let mut row = deployment(tx, name)?;
    if row.phase != DeploymentPhase::Running {
        return Err(Rejection::conflict(format!("{name} is stopped or being deleted")));
    }
    let plan = planned(tx, name, service)?;
    if let Some(main) = &plan.schedule.beside {
        return Err(Rejection::conflict(format!("{service} exists only as a sidecar of {main}")));
    }
    match tx.view().node(node) {
        Some(row) if row.status == NodeStatus::Ready => {}
        Some(row) => return Err(Rejection::conflict(format!("{} takes no new work", row.name))),
        None => return Err(Rejection::conflict(format!("there is no node {node}"))),
    }
    if plan.schedule.singleton {
        refuse_second_copy(tx, name, service)?;
    }
    let slot = match slot {
        Some(node) => Slot::Node(node.clone()),
        None => {
            let last = row.last_index.entry(service.clone()).or_insert(0);
            *last += 1;
            Slot::Index(*last)
        }
    };
    let id = ReplicaId { deployment: name.clone(), service: service.clone(), slot };
    if tx.view().replica(&id).is_some() {
        return Err(Rejection::conflict(format!("replica {id} exists already")));
    }
    bind_volumes(tx, name, &plan, node)?;
    volumes::pass_on_volumes(tx, &id, node);
    subnet::provide(tx, name, &plan.schedule, node)?;
    address::provide_first(tx, name, service, &plan.schedule)?;
    let first = generation::new_replica(tx, id.clone(), node, &plan, row.revision);
    tx.put_deployment(row);
    tx.put_replica(Replica { replaces: replaces.cloned(), ..first });
    sidecar::create_sidecars(tx, &id)?;
    Ok(id)
}

/// Refuses to start a singleton while another copy may still run. Only a node that is down stops its copy by
/// itself, and the scheduler waits until it has done so.
fn refuse_second_copy(
    tx: &Transaction<'_>,
    name: &DeploymentName,
    service: &ServiceName,
) -> Result<(), Rejection> {
    let may_run = |r: &&Arc<Replica>| !is_cut_off(tx.view(), r.node);
    let sidecars = tx.view().sidecar_services(name, service);
    let services = std::iter::once(service).chain(&sidecars);
    let mut copies = services.flat_map(|s| tx.view().replicas_of_service(name, s));
    match copies.find(may_run) {
        Some(other) => Err(Rejection::conflict(format!("{} may still run", other.id))),
        None => Ok(()),
    }
}

/// Removes the container of a replica. If its node was removed from the cluster, the container is gone already.
pub(super) fn remove(tx: &mut Transaction<'_>, row: &Replica) {
    sidecar::remove_sidecars(tx, row);
    if tx.view().node(row.node).is_none() {
        tx.remove_replica(&row.id);
        delete::finish(tx, &row.id.deployment);
        return;
    }
    tx.put_replica(Replica { intent: Intent::Remove, preparation: None, ..row.clone() });
}

/// Creates the successor of a replica on another node.
pub(super) fn relocate(
    tx: &mut Transaction<'_>,
    name: &DeploymentName,
    id: &ReplicaId,
    to: NodeId,
    reason: &str,
) -> Result<(), Rejection> {
    let row = replica_to_run(tx, name, id)?;
    let schedule = planned(tx, name, &id.service)?.schedule;
    let succeeds = |r: &Arc<Replica>| r.replaces.as_ref() == Some(id);
    if !tx.view().is_current(&row)
        || row.node == to
        || !schedule.moves_start_first()
        || tx.view().replicas_of_service(name, &id.service).any(succeeds)
    {
        return Err(Rejection::conflict(format!("replica {id} must not move")));
    }
    create(tx, name, &id.service, to, None, Some(id))?;
    let named = |node| tx.view().node(node).map(|n| n.name.to_string()).unwrap_or_default();
    let facts = payload([
        ("replica", id.to_string()),
        ("from", named(row.node)),
        ("to", named(to)),
        ("reason", reason.to_owned()),
    ]);
    tx.audit(AuditKind::RebalanceMoved, facts);
    Ok(())
}

/// Binds the volumes of a service to the node of its first replica.
pub(super) fn bind_volumes(
    tx: &mut Transaction<'_>,
    name: &DeploymentName,
    plan: &StoredService,
    node: NodeId,
) -> Result<(), Rejection> {
    for volume in &plan.schedule.volumes {
        if tx.view().volume_on(volume, node).is_some_and(|row| row.removing) {
            return Err(Rejection::conflict(format!("volume {volume} is being removed")));
        }
        if !tx.view().has_volume_on(volume, node) {
            bind_volume(tx, name, volume, node);
        }
    }
    Ok(())
}

/// Binds the volumes that an update adds to a service to the node of the first replica that gets them.
pub(super) fn bind_added_volumes(
    tx: &mut Transaction<'_>,
    name: &DeploymentName,
    plan: &StoredService,
    node: NodeId,
) {
    for volume in &plan.schedule.volumes {
        let is_bound =
            if plan.schedule.is_global() || plan.schedule.network_address(volume).is_some() {
                tx.view().has_volume_on(volume, node)
            } else {
                tx.view().volume(volume).is_some()
            };
        if !is_bound {
            bind_volume(tx, name, volume, node);
        }
    }
}

/// Records that a deployment has a volume on a node.
fn bind_volume(
    tx: &mut Transaction<'_>,
    name: &DeploymentName,
    volume: &StorageName,
    node: NodeId,
) {
    // Only its node knows if a container has written to a file.
    if volume.starts_with(FILE_VOLUME_PREFIX) {
        return;
    }
    let external = tx
        .view()
        .active_revision(name)
        .and_then(|r| r.volumes.values().find(|spec| spec.engine_name == *volume))
        .is_some_and(|spec| spec.external);
    tx.put_volume_record(match tx.view().volume_record(volume, node) {
        Some(spare) => VolumeRecord { spare: false, ..VolumeRecord::clone(spare) },
        None => VolumeRecord::new(volume, node, name, external),
    });
    name_volumes(tx, name);
}
