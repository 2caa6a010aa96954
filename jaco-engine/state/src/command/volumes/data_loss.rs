//! Tracks whether data exists: confirms the volumes of replicas that have started, and remembers
//! data that was given up.

use std::{collections::BTreeMap, sync::Arc};

use jaco_model::model::{
    DeploymentName, NodeId, Observation, Reason, Replica, ServiceName, StorageName,
};

use crate::state::{DataLoss, Rules, StorageCondition, Transaction, VolumeRecord};

/// Remembers that the services of these volumes lose their data. `cause` completes a sentence about
/// one volume.
pub(in crate::command) fn record_loss(
    tx: &mut Transaction<'_>,
    volumes: &[Arc<VolumeRecord>],
    cause: &str,
    intact_on: Option<NodeId>,
) {
    if !tx.view().follows(Rules::V0_1_2) {
        return;
    }

    let mut lost: BTreeMap<(DeploymentName, ServiceName), Vec<String>> = BTreeMap::new();
    for record in
        volumes.iter().filter(|record| !tx.view().is_disposable(&tx.view().volume_ref(record)))
    {
        for (deployment, service, _) in tx.view().dependants_of_volume(record) {
            let description = format!("{} {cause}", tx.view().volume_id(record));
            lost.entry((deployment.clone(), service.clone())).or_default().push(description);
        }
    }

    for ((deployment, service), descriptions) in lost {
        let loss = DataLoss {
            description: descriptions.join(", "),
            at: tx.at(),
            successor: None,
            intact_on,
        };
        tx.put_data_loss(&deployment, &service, Some(loss));
    }
}

/// Forgets the losses of the services that get a volume with data.
pub(in crate::command) fn forget_loss(tx: &mut Transaction<'_>, record: &VolumeRecord) {
    tx.stop_awaiting_restore(|volume| {
        record.confirmed && !record.spare && volume.name == record.volume.name
    });
    if !record.confirmed {
        return;
    }

    let users = tx.view().dependants_of_volume(record);
    let users: Vec<_> =
        users.map(|(deployment, service, _)| (deployment.clone(), service.clone())).collect();
    for (deployment, service) in users {
        tx.put_data_loss(&deployment, &service, None);
    }
}

/// Records that a container of a replica has started: its volumes exist, and it may be the first
/// one without lost data.
pub(in crate::command) fn note_start(tx: &mut Transaction<'_>, replica: &Replica) {
    confirm_volumes(tx, replica);
    note_successor(tx, replica);
}

fn confirm_volumes(tx: &mut Transaction<'_>, replica: &Replica) {
    let state = tx.view();
    let volumes =
        state.service_of_replica(replica).into_iter().flat_map(|service| &service.schedule.volumes);

    // A main service also lists the volumes of its sidecars, which exist only when these have
    // started.
    let revision = state.stored_revision(&replica.id.deployment, replica.revision);
    let revisions = revision.into_iter().chain(state.active_revision(&replica.id.deployment));
    let schedules = revisions.flat_map(|revision| revision.services.values()).map(|s| &s.schedule);
    let sidecars = schedules.filter(|s| s.beside.as_ref() == Some(&replica.id.service));
    let of_sidecars: Vec<&StorageName> = sidecars.flat_map(|schedule| &schedule.volumes).collect();

    let records = volumes
        .filter(|name| !of_sidecars.contains(name))
        .filter_map(|name| state.volume_record(name, replica.node));
    // A container does not start on missing data, so the data must be back.
    let unconfirmed: Vec<_> = records.filter(|record| !record.has_data()).cloned().collect();
    if !unconfirmed.is_empty() && state.follows(Rules::V0_1_2) {
        for record in unconfirmed {
            tx.put_volume_record(VolumeRecord {
                confirmed: true,
                condition: StorageCondition::Present,
                ..VolumeRecord::clone(&record)
            });
        }
    }
}

/// Records the first replica that starts after its service has lost data.
fn note_successor(tx: &mut Transaction<'_>, replica: &Replica) {
    let deployment = &replica.id.deployment;
    let service = &replica.id.service;
    let Some(loss) = tx.view().data_loss(deployment, service) else { return };
    if loss.successor.is_some() || replica.created_at < loss.at {
        return;
    }

    // The replica has found the data after all.
    if loss.intact_on == Some(replica.node) {
        return tx.put_data_loss(deployment, service, None);
    }

    let loss =
        DataLoss { successor: Some((replica.container, replica.epoch)), ..DataLoss::clone(loss) };
    tx.put_data_loss(deployment, service, Some(loss));

    let reason = tx.view().why_began_empty(replica).map(|message| Reason { code: None, message });
    tx.replica_event(&Replica {
        observed: Observation { reason, ..replica.observed.clone() },
        ..replica.clone()
    });
}
