//! Records the volumes that only a node can find, anonymous volumes and written files, and binds their services to them.

pub(super) mod backup_changes;
pub(super) mod data_loss;
pub(super) mod earlier_versions;
pub(super) mod findings;
pub(super) mod former_backups;
pub(super) mod kept_writers;
pub(super) mod leftovers;
pub(super) mod owners;
pub(super) mod records;
pub(super) mod removal;
mod selection;
pub(super) mod transfers;
pub(super) mod trash;

use std::{collections::BTreeMap, sync::Arc};

use jaco_model::{
    convert::{InvalidMessage, convert_entries, parse},
    error::ErrorCode,
    model::{
        DeploymentName, NodeId, ReplicaId, ServiceDefinition, ServiceName, StorageName,
        UpdateOrder, Volume, unnamed_file_path,
    },
    pb,
};

use super::{Outcome, rejection::Rejection};
use crate::state::{
    ReplicaVolume, Rules, State, StoredRevision, StoredService, Transaction, VolumeRecord,
    row::Row, unbind_from_replaced_paths,
};
use removal::VolumeRemoval;

/// Records the anonymous volumes that a node found for its replicas, or removes a volume from the node.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct NoteVolumes {
    /// The node.
    pub node: NodeId,
    /// All anonymous volumes of each replica, from path in the container to name in the engine.
    pub replicas: BTreeMap<ReplicaId, BTreeMap<String, StorageName>>,
    /// A volume that an operator removes.
    pub removal: Option<VolumeRemoval>,
}

impl NoteVolumes {
    pub(super) fn apply(&self, tx: &mut Transaction<'_>) -> Result<Outcome, Rejection> {
        if tx.view().node(self.node).is_none() {
            let message = format!("there is no node {}", self.node);
            return Err(Rejection::new(ErrorCode::UnknownNode, message));
        }
        for (id, volumes) in &self.replicas {
            if tx.view().replica(id).is_none_or(|replica| replica.node != self.node) {
                continue;
            }
            let row = |(path, name): (&String, &StorageName)| ReplicaVolume {
                replica: id.clone(),
                path: path.clone(),
                name: name.clone(),
                node: self.node,
            };
            tx.put_replica_volumes(id, volumes.iter().map(row).collect());
            for name in volumes.values() {
                if tx.view().volume_on(name, self.node).is_none() {
                    let confirmed = tx.view().follows(Rules::V0_1_2);
                    let record = VolumeRecord::new(name, self.node, &id.deployment, false);
                    tx.put_volume_record(VolumeRecord { confirmed, ..record });
                }
            }
            if !volumes.is_empty() {
                bind_in_revisions(tx, &id.deployment, None, |service, _| *service == id.service);
            }
        }
        if let Some(removal) = &self.removal {
            removal.apply(self.node, tx)?;
        }
        Ok(Outcome::Done)
    }
}

/// Binds the replicas of the services with data to their nodes, in every revision that may come into force again. Adds
/// `volume` to their volumes.
fn bind_in_revisions(
    tx: &mut Transaction<'_>,
    deployment: &DeploymentName,
    volume: Option<&StorageName>,
    has_data: impl Fn(&ServiceName, &ServiceDefinition) -> bool,
) {
    let revisions: Vec<Arc<StoredRevision>> =
        tx.view().stored_revisions(deployment).cloned().collect();
    for revision in revisions {
        let mut changed = StoredRevision::clone(&revision);
        let services = revision.services.iter().filter(|(name, s)| has_data(name, &s.schedule));
        for name in
            services.flat_map(|(name, s)| [Some(name), s.schedule.beside.as_ref()]).flatten()
        {
            let Some(StoredService { schedule, .. }) = changed.services.get_mut(name) else {
                continue;
            };
            bind_to_node(schedule);
            if let Some((volume, Err(at))) =
                volume.map(|name| (name, schedule.volumes.binary_search(name)))
            {
                schedule.volumes.insert(at, volume.clone());
            }
        }
        if changed != *revision {
            tx.put_revision(deployment, changed);
        }
    }
}

/// Binds the services that mount a sent file to its volume, because a container has written to the file.
pub(super) fn bind_to_file(tx: &mut Transaction<'_>, record: &VolumeRecord) {
    let file = &record.volume;
    bind_in_revisions(tx, &file.deployment, Some(&file.name), |service, schedule| {
        let is_unnamed = !schedule.describes_storage()
            && record.key.starts_with(&unnamed_file_path(service, "/"));
        is_unnamed || schedule.file_volumes().any(|(_, volume)| *volume == file.name)
    });
}

/// Gives an anonymous volume that a node has found back to its service, unless the service has other ones by now. The name,
/// such as `jaco.shop.db.1_var.lib.db`, contains the replica and the path.
pub(super) fn restore_anonymous_volume(tx: &mut Transaction<'_>, volume: &Volume) {
    let Some(rest) = volume.name.strip_prefix("jaco.") else { return };
    let mut splits = rest.match_indices('_').map(|(at, _)| (&rest[..at], &rest[at + 1..]));
    let Some((replica, path)) =
        splits.find_map(|(id, path)| Some((id.parse::<ReplicaId>().ok()?, path)))
    else {
        return;
    };
    let state = tx.view();
    let mut rows: Vec<_> = state.volumes_of_replica(&replica).cloned().collect();
    let has_others = state
        .replica_volumes_of(&replica.deployment, &replica.service)
        .any(|row| row.replica != replica);
    let is_elsewhere = rows
        .iter()
        .map(|row| row.node)
        .chain(state.replica(&replica).map(|r| r.node))
        .any(|node| node != volume.node);
    if is_elsewhere || (has_others && state.deployment(&replica.deployment).is_some()) {
        return;
    }
    let path = format!("/{}", path.replace('.', "/"));
    if rows.iter().all(|row| row.path != path) {
        rows.push(ReplicaVolume {
            replica: replica.clone(),
            path,
            name: volume.name.clone(),
            node: volume.node,
        });
        tx.put_replica_volumes(&replica, rows);
    }
}

/// Binds the replicas of a service to their nodes. Never runs two containers with the same volume.
fn bind_to_node(schedule: &mut ServiceDefinition) {
    schedule.stateful = true;
    schedule.update.order = UpdateOrder::StopFirst;
    if let Some(rollback) = &mut schedule.rollback {
        rollback.order = UpdateOrder::StopFirst;
    }
}

/// Does the same for new schedules of a deployment as [`NoteVolumes`] and transfers do for existing ones.
pub fn bind_to_volumes<'a>(
    state: &State,
    deployment: &DeploymentName,
    services: impl Iterator<Item = (&'a ServiceName, &'a mut ServiceDefinition)>,
) {
    let mut services: BTreeMap<&ServiceName, &mut ServiceDefinition> = services.collect();
    for schedule in services.values_mut() {
        unbind_from_replaced_paths(state, schedule);
    }
    let has =
        |service: &ServiceName| state.replica_volumes_of(deployment, service).next().is_some();
    let with_data: Vec<ServiceName> =
        services.keys().filter(|name| has(name)).map(|name| (*name).clone()).collect();
    for name in with_data {
        let main = services.get(&name).and_then(|schedule| schedule.beside.clone());
        for name in [Some(name), main].into_iter().flatten() {
            if let Some(schedule) = services.get_mut(&name) {
                bind_to_node(schedule);
            }
        }
    }
}

/// Passes the volumes of a removed replica on this node on to the replica that replaces it.
pub(super) fn pass_on_volumes(tx: &mut Transaction<'_>, to: &ReplicaId, node: NodeId) {
    let abandoned = tx.view().abandoned_volumes(&to.deployment, &to.service);
    let Some(from) = abandoned.iter().find(|row| row.node == node).map(|row| row.replica.clone())
    else {
        return;
    };
    let rows = tx.view().volumes_of_replica(&from);
    let rows = rows.map(|row| ReplicaVolume { replica: to.clone(), ..row.clone() }).collect();
    tx.put_replica_volumes(&from, Vec::new());
    tx.put_replica_volumes(to, rows);
}

impl Row for NoteVolumes {
    type Message = pb::NoteVolumes;
    fn write(&self) -> pb::NoteVolumes {
        let replicas = self.replicas.iter().map(|(id, volumes)| pb::note_volumes::ReplicaVolumes {
            replica: id.to_string(),
            volumes: convert_entries(volumes.clone()),
        });
        let removal = self.removal.as_ref().map(|removal| pb::note_volumes::VolumeRemoval {
            volume: removal.volume.to_string(),
            force: removal.force,
        });
        pb::NoteVolumes { node: self.node.0, replicas: replicas.collect(), removal }
    }
    fn read(m: pb::NoteVolumes) -> Result<Self, InvalidMessage> {
        let replicas = m.replicas.into_iter();
        Ok(Self {
            node: NodeId(m.node),
            replicas: replicas
                .map(|r| Ok((parse("replica", &r.replica)?, convert_entries(r.volumes))))
                .collect::<Result<_, InvalidMessage>>()?,
            removal: m.removal.map(|r| VolumeRemoval { volume: r.volume.into(), force: r.force }),
        })
    }
}
