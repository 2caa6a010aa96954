//! Selects the volume that services use among several of one name, and removes the replicas that
//! mount the others.

use std::{collections::BTreeSet, sync::Arc};

use jaco_model::model::{
    FILE_VOLUME_PREFIX, Intent, NodeId, Replica, ReplicaId, StorageName, Volume,
};

use super::{
    data_loss,
    leftovers::{self, FormerData},
};
use crate::{
    command::{placing, rejection::Rejection},
    state::{Rules, State, Transaction, VolumeRecord},
};

/// Removes a replica. A sidecar cannot leave its node alone, so its main replica is removed instead.
pub(super) fn remove_with_main(tx: &mut Transaction<'_>, replica: &Replica) {
    let main = tx.view().main_replica_of(replica).or_else(|| tx.view().replica(&replica.id));
    if let Some(main) = main.cloned() {
        placing::remove(tx, &main);
    }
}

/// Removes the replicas that need a volume of a node.
pub(super) fn remove_users(tx: &mut Transaction<'_>, name: &StorageName, node: NodeId) {
    let users = tx.view().replicas_on(node).filter(|replica| {
        replica.intent == Intent::Run
            && !replica.is_completed()
            && tx.view().mounts_volume(replica, name)
    });
    for replica in users.cloned().collect::<Vec<_>>() {
        remove_with_main(tx, &replica);
    }
}

/// Removes the replicas that have waited for the lost anonymous volume of another one. The scheduler
/// creates them again, beside the volume.
pub(super) fn remove_waiting_replicas(tx: &mut Transaction<'_>, owner: &ReplicaId) {
    let state = tx.view().clone();
    let replicas = state.replicas_of_service(&owner.deployment, &owner.service);
    for waiting in replicas.filter(|replica| replica.starting_at.is_none()) {
        if state.follows(Rules::V0_1_4) {
            remove_with_main(tx, waiting);
        } else {
            placing::remove(tx, waiting);
        }
    }
}

/// Ends the wait for a volume that is selected.
fn end_wait(tx: &mut Transaction<'_>, record: &VolumeRecord) {
    let state = tx.view().clone();
    let Volume { name, deployment, .. } = &*record.volume;
    if state.is_awaited_volume(name)
        && state.follows(Rules::V0_1_4)
        && let Some(row) = state.anonymous_volumes_of(deployment).find(|row| row.name == *name)
    {
        remove_waiting_replicas(tx, &row.replica);
    }
    data_loss::forget_loss(tx, record);
}

/// Makes a recorded volume the one that its services use. Volumes of the same name on other nodes become spares, and their
/// replicas stop. Global services, network volumes and files have one on each node instead.
pub(super) fn select(tx: &mut Transaction<'_>, record: &VolumeRecord) {
    let name = &record.volume.name;
    let node = record.volume.node;
    let dependants = tx.view().dependants_of_volume(record).count();
    if name.starts_with(FILE_VOLUME_PREFIX) || dependants < tx.view().volume_users(record).count() {
        return;
    }
    end_wait(tx, record);
    let others = tx
        .view()
        .volume_records_named(name)
        .filter(|other| other.volume.node != node && !other.spare);
    let others: Vec<_> = others.cloned().collect();
    let is_at_hand = |other: &Arc<VolumeRecord>| {
        other.has_data() && !tx.view().is_down(&tx.view().node_name(other.volume.node))
    };
    let previous =
        if others.iter().any(is_at_hand) { FormerData::Kept } else { FormerData::OutOfReach };

    for other in others {
        remove_users(tx, name, other.volume.node);
        if other.confirmed {
            tx.put_volume_record(VolumeRecord { spare: true, ..VolumeRecord::clone(&other) });
        } else {
            leftovers::remove_volume(tx, name, other.volume.node);
        }
    }
    leftovers::detach_standing_copies(tx, name, previous);

    let users: BTreeSet<_> =
        tx.view().volume_users(record).map(|(deployment, ..)| deployment.clone()).collect();
    tx.outdate_plans(users);
}

/// Refuses the node of a volume if one of its services has another volume on another node, so that it could run nowhere.
pub(super) fn refuse_split_service(state: &State, record: &VolumeRecord) -> Result<(), Rejection> {
    let node = record.volume.node;
    for (deployment, service, planned) in state.dependants_of_volume(record) {
        let mut volumes =
            planned.schedule.local_volumes().filter(|name| !state.has_volume_on(name, node));
        if let Some(other) = volumes.find_map(|name| state.volume(name)) {
            let id = state.describe_volume(&other.name);
            let there = state.node_name(other.node);
            let message =
                format!("{deployment}/{service} also uses volume {id}, which is on {there}");
            let hint = format!(
                "copy it to {} too, and name both volumes in one command",
                state.node_name(node)
            );
            return Err(Rejection::conflict(message).hint(hint));
        }
        if let Some(row) = state.find_stranded_volume(deployment, service, node) {
            let id = state.describe_volume(&row.name);
            let there = state.node_name(row.node);
            let message =
                format!("{deployment}/{service} also uses the anonymous volume {id} on {there}");
            let hint = format!(
                "to discard it, run `jaco stop {deployment}` and `jaco volume forget {id}`"
            );
            return Err(Rejection::conflict(message).hint(hint));
        }
    }
    Ok(())
}
