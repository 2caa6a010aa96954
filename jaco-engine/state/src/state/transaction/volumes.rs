//! Changes volumes.

use std::{iter, sync::Arc};

use jaco_model::model::{
    DeploymentName, Identity, Intent, Lineage, NodeId, ReplicaId, ServiceName, StorageName, Volume,
    VolumeBackupStatus, VolumeRef,
};

use super::Transaction;
use crate::state::{DataLoss, ReplicaVolume, RestoreCheck, Rules, Transfer, VolumeRecord};

impl Transaction<'_> {
    /// Adds a volume, or changes its owner or its removal.
    pub(crate) fn put_volume(&mut self, volume: Volume) {
        let record = match self.state.volume_record(&volume.name, volume.node) {
            Some(old) => VolumeRecord { volume: Arc::new(volume), ..VolumeRecord::clone(old) },
            None => volume.into(),
        };
        self.put_volume_record(record);
    }

    /// Adds or replaces the row of a volume. A new row begins a lineage unless it brings one.
    pub(crate) fn put_volume_record(&mut self, mut record: VolumeRecord) {
        let key = (record.volume.name.clone(), record.volume.node);
        if record.lineage.is_none() && !self.state.volumes.contains(&key) {
            record.lineage = self.begin_lineage(&record);
        }

        // A spare of a restored cluster may have been moved there, and written to, after the backup.
        let old = self.state.volume_record(&key.0, key.1);
        let is_selected = !record.spare && old.is_some_and(|old| old.spare && old.is_marked);
        if is_selected && self.state.incarnation() > 0 && self.state.follows(Rules::V0_1_4) {
            record.check = record.check.max(RestoreCheck::Due);
        }

        self.changed.insert(record.volume.deployment.clone());
        self.carry_history(&record);
        self.state.volumes.put(key, Arc::new(record));
    }

    /// Returns a lineage for data that is unrelated to any other, once all members know lineages.
    pub(crate) fn begin_lineage(&self, record: &VolumeRecord) -> Option<Lineage> {
        if !self.state.follows(Rules::V0_1_3) {
            return None;
        }

        // The index never repeats, not even in a restored cluster.
        let Volume { name, node, deployment, .. } = &*record.volume;
        let cluster = self.state.cluster()?.id;
        let seed = format!("{cluster} {} {node} {name}", self.state.index);
        Some(Lineage::new(&seed, self.at, self.find_creator(deployment)))
    }

    /// Returns the operator on whose behalf this change creates data for a deployment.
    pub(crate) fn find_creator(&self, deployment: &DeploymentName) -> Option<Identity> {
        let revisions = self.state.stored_revisions(deployment).rev();
        let mut actors = iter::once(self.actor).chain(revisions.map(|revision| &revision.actor));
        actors
            .find(|actor| actor.identity != Identity::system())
            .map(|actor| actor.identity.clone())
    }

    /// Removes the row of a volume. The caller decides what becomes of its copies.
    pub(crate) fn remove_volume_row(
        &mut self,
        name: &StorageName,
        node: NodeId,
    ) -> Option<Arc<VolumeRecord>> {
        let old = self.state.volumes.remove(&(name.to_owned(), node))?;
        self.changed.insert(old.volume.deployment.clone());
        self.forget_anonymous_volume(name, node);
        Some(old)
    }

    pub(crate) fn remove_backup_status(&mut self, name: &StorageName) {
        self.state.volume_backups.remove(&name.to_owned());
    }

    /// Changes the status of a volume's backups, and creates it if necessary.
    pub(crate) fn update_backup_status(
        &mut self,
        volume: &VolumeRef,
        update: impl FnOnce(&mut VolumeBackupStatus),
    ) {
        let mut status = self
            .state
            .backup_status(&volume.name)
            .cloned()
            .unwrap_or_else(|| VolumeBackupStatus::new(volume.clone()));
        status.volume.clone_from(volume);
        update(&mut status);
        self.changed.insert(volume.deployment.clone());
        self.state.volume_backups.put(volume.name.clone(), Arc::new(status));
    }

    /// Lets the services start that wait for a restore of the selected volumes.
    pub(crate) fn stop_awaiting_restore(&mut self, selects: impl Fn(&VolumeRef) -> bool) {
        let awaited = self.state.list_awaited_volumes().filter(|volume| selects(volume));
        for volume in Vec::from_iter(awaited.cloned()) {
            self.update_backup_status(&volume, |status| status.awaited_by.clear());
        }
    }

    pub(crate) fn put_transfer(&mut self, transfer: Transfer) {
        self.state.transfers.put(transfer.id.clone(), Arc::new(transfer));
    }

    pub(crate) fn remove_transfer(&mut self, id: &str) {
        self.state.transfers.remove(&id.to_owned());
    }

    /// Forgets which replica has an anonymous volume.
    pub(crate) fn forget_anonymous_volume(&mut self, name: &StorageName, node: NodeId) {
        let rows = self.state.replica_volumes.iter();
        let gone = rows.filter(|(_, row)| row.name == *name && row.node == node);
        let gone: Vec<_> = gone.map(|(key, _)| key.clone()).collect();
        for key in gone {
            self.state.replica_volumes.remove(&key);
            self.note_left_volumes(&key.0);
        }
    }

    /// Records when a replica leaves anonymous volumes behind, and forgets that when it has none.
    pub(super) fn note_left_volumes(&mut self, id: &ReplicaId) {
        let state = &mut self.state;
        let intent = state.replica(id).map(|replica| replica.intent);
        if intent == Some(Intent::Run) || state.volumes_of_replica(id).next().is_none() {
            state.volumes_left_at.remove(id);
        } else if intent.is_some()
            && !state.volumes_left_at.contains(id)
            && state.follows(Rules::V0_1_2)
        {
            state.volumes_left_at.put(id.clone(), Arc::new(state.index));
        }
    }

    /// Replaces the volumes of a replica.
    pub(crate) fn put_replica_volumes(&mut self, replica: &ReplicaId, rows: Vec<ReplicaVolume>) {
        let former: Vec<_> =
            self.state.volumes_of_replica(replica).map(|row| row.path.clone()).collect();
        for path in former {
            self.state.replica_volumes.remove(&(replica.clone(), path));
        }
        for row in rows {
            let key = (replica.clone(), row.path.clone());
            self.state.replica_volumes.put(key, Arc::new(row));
        }
        self.note_left_volumes(replica);
        self.changed.insert(replica.deployment.clone());
    }

    /// Records that a service has lost data, or forgets it.
    pub(crate) fn put_data_loss(
        &mut self,
        deployment: &DeploymentName,
        service: &ServiceName,
        loss: Option<DataLoss>,
    ) {
        let key = (deployment.clone(), service.clone());
        match loss {
            Some(loss) => self.state.data_losses.put(key, Arc::new(loss)),
            None => self.state.data_losses.remove(&key),
        };
    }

    /// Ends the waits of a deleted deployment for its lost volumes, if it has given them up. Other
    /// deployments keep waiting.
    pub(super) fn give_up_losses(&mut self, name: &DeploymentName, has_deleted_volumes: bool) {
        if !self.state.follows(Rules::V0_1_4) {
            return self.stop_awaiting_restore(|volume| volume.deployment == *name);
        }
        if !has_deleted_volumes {
            return;
        }

        let state = self.state.clone();
        for volume in state.list_awaited_volumes().filter(|volume| volume.deployment == *name) {
            let borrowers = state
                .services_in_force()
                .filter(|(.., service)| service.schedule.volumes.contains(&volume.name));
            let ids = borrowers.map(|(deployment, service, _)| format!("{deployment}/{service}"));
            self.update_backup_status(volume, |status| status.awaited_by = ids.collect());
        }
    }

    /// Forgets the data that the services of a deployment have lost.
    pub(super) fn forget_data_losses(&mut self, name: &DeploymentName) {
        let keys = self.state.data_losses.iter().map(|(key, _)| key);
        let own: Vec<_> = keys.filter(|(deployment, _)| deployment == name).cloned().collect();
        for key in own {
            self.state.data_losses.remove(&key);
        }
    }

    /// Records that the state has the volumes which a node had before it joined.
    pub(crate) fn mark_inventoried(&mut self, node: NodeId) {
        self.state.inventoried_nodes.put(node, Arc::new(()));
    }
}
