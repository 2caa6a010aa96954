//! Moves deleted volumes into this node's trash, and empties that when the disk is full.
//! Each step may be repeated after a crash.

use jaco_model::model::{CopyId, CopyRole, DeletionCause};
use jaco_runtime::container::{Capability, DiskSpace, EngineVolume, label};
use jaco_state::{
    command::{Command, RecordTrash, RemoveCopy},
    scheduler::transfers::find_oldest_trash,
    state::{FULL_DISK_GRACE, State, VolumeRecord},
};
use tokio::time::Instant;

use super::{NodeTransfers, description::Arrival, error::TransferError};
use crate::node::containers::volumes::inventory::has_random_name;

impl NodeTransfers {
    /// Moves the volumes that are bound for the trash with this id, and reports that.
    pub(super) async fn fill_trash(&self, state: &State, id: &CopyId) -> Result<(), TransferError> {
        let records: Vec<_> = state.volumes_bound_for(id).collect();
        let mut moved = Vec::new();

        if self.runtime.capabilities().contains(&Capability::ExposeVolumes) {
            // The engine would refuse to remove a volume to which a foreign container writes.
            let volumes: Vec<_> = records.iter().map(|record| state.volume_ref(record)).collect();
            if let Some(writer) = self.list_writers(&volumes).await?.first() {
                return Err(TransferError::fail(format!("{} still writes to it", writer.name)));
            }

            for record in records {
                if self.move_into_trash(record, id).await? {
                    tracing::info!(volume = %state.volume_id(record), %id, "moved to the trash");
                    moved.push(record.volume.name.clone());
                }
            }
        }

        let node = self.membership.id;
        self.submit(Command::RecordTrash(RecordTrash { node, id: id.to_owned(), moved })).await
    }

    /// Moves one volume. Returns false if it has no directory that belongs to the cluster.
    async fn move_into_trash(
        &self,
        record: &VolumeRecord,
        id: &CopyId,
    ) -> Result<bool, TransferError> {
        let name = record.location();
        let volume = self.find_volume(&name).await?.filter(|volume| self.owns(record, volume));
        let is_out_of_reach = volume.as_ref().is_some_and(|volume| volume.is_out_of_reach);
        let directory = volume.and_then(|volume| volume.path);

        // The store is not created for this question: the engine's files may be out of reach.
        let is_moved = match self.find_store().await? {
            Some(store) => self.is_set_aside(&store, id, &name)?,
            None => false,
        };
        let state = self.state();
        if is_out_of_reach && !is_moved && !state.is_disposable(&state.volume_ref(record)) {
            return Err(TransferError::fail(format!("cannot reach the files of {name}")));
        }
        if directory.is_none() && !is_moved {
            return Ok(false);
        }

        let trash = self.open_mirror(id).await?;
        let arrival = Arrival::new(&state, record, id, CopyRole::Trash);
        self.set_aside(&name, directory.unwrap_or_default(), &trash, arrival).await?;
        Ok(true)
    }

    /// Returns whether the removal of a row removes this volume, and not just a namesake's record.
    fn owns(&self, record: &VolumeRecord, volume: &EngineVolume) -> bool {
        let is_own = match volume.labels.get(label::CLUSTER) {
            Some(cluster) => *cluster == self.membership.cluster.to_string(),
            None => has_random_name(&volume.name) || volume.is_marked(),
        };
        is_own || record.adopted || record.is_replaced_path()
    }

    /// Deletes the oldest trash if the disk has been out of space for a while. `full_since` keeps
    /// that time, because the problem may have begun with an earlier or a milder shortage.
    pub(super) async fn make_room(
        &self,
        state: &State,
        full_since: &mut Option<Instant>,
    ) -> Result<(), TransferError> {
        let node = &self.api.node;
        let has_trash =
            state.copies().any(|copy| copy.role == CopyRole::Trash && copy.node == *node);
        if !has_trash || !self.runtime.volume_disk().await?.is_some_and(DiskSpace::is_exhausted) {
            *full_since = None;
            return Ok(());
        }
        if full_since.get_or_insert_with(Instant::now).elapsed() < FULL_DISK_GRACE {
            return Ok(());
        }

        let Some(oldest) = find_oldest_trash(state, node, self.api.clock.now()) else {
            return Ok(());
        };
        tracing::warn!(copy = %oldest.id, "the disk is almost full; deleting the oldest trash");
        let removal = RemoveCopy::new(oldest.id.clone(), DeletionCause::OutOfSpace);
        self.submit(Command::RemoveCopy(removal)).await
    }
}
