//! Takes the volumes that have moved out of the engine, so that nothing can start on their outdated
//! data. Each step may be repeated after a crash.

use std::{
    fs,
    path::{Path, PathBuf},
    time::Duration,
};

use jaco_model::model::{CopyId, Lineage};
use jaco_runtime::container::RuntimeError;
use jaco_state::{
    command::role_of_replaced,
    state::{Transfer, VolumeRecord},
};
use jaco_volumes::Mirror;
use tokio::time::{sleep, timeout};

use super::{
    NodeTransfers,
    description::Arrival,
    error::TransferError,
    files::FileWorker,
    mark_file::Mark,
    store::{locate_data_in_copy, proves_absence},
    writers::STOP_POLL_INTERVAL,
};

/// The time in which the agent removes the containers of ended jobs and runs.
const RELEASE_TIMEOUT: Duration = Duration::from_secs(20);

impl NodeTransfers {
    /// Moves the data of a transfer's volumes into a copy with the id of the transfer.
    pub(super) async fn retire(&self, transfer: &Transfer) -> Result<(), TransferError> {
        let state = self.state();
        let previous = self.open_mirror(&transfer.previous_data()).await?;

        // A node that returns after a recovery may still run the old containers.
        while !self.list_writers(&transfer.volumes).await?.is_empty() {
            sleep(STOP_POLL_INTERVAL).await;
        }

        for volume in &transfer.volumes {
            let Some(record) = state.volume_record(&volume.name, self.membership.id) else {
                continue;
            };
            if !record.may_retire() {
                if state.needs_own_lineage(record) {
                    self.begin_own_lineage(transfer, record).await?;
                }
                continue;
            }

            let name = record.location();
            let Some(directory) = self.find_retiring_directory(transfer, &name).await? else {
                continue;
            };

            let arrival =
                Arrival::new(&state, record, &transfer.previous_data(), role_of_replaced(transfer));
            self.set_aside(&name, directory, &previous, arrival).await?;
            self.remove_emptied_volume(&name).await;
        }
        Ok(())
    }

    /// Marks a volume that stays in place as other data than the volume that has moved. It would
    /// otherwise pass for that data after a loss, and their backups would count for each other.
    async fn begin_own_lineage(
        &self,
        transfer: &Transfer,
        record: &VolumeRecord,
    ) -> Result<(), TransferError> {
        let name = record.location();
        // This works on a full disk too.
        self.remove_mark(&name).await?;

        let volume = self.find_volume(&name).await?;
        let Some(file) = volume.and_then(|volume| volume.lineage_file) else { return Ok(()) };
        let seed = format!("left by {} {name}", transfer.id);
        let lineage = Lineage::new(&seed, self.api.clock.now(), record.data_lineage().creator);
        Mark { lineage, history: None }
            .write(&file)
            .map_err(|error| TransferError::from_copy(&self.api.node, error.into()))
    }

    /// Moves the directory of a volume into a copy, and leaves the volume empty and unmarked.
    pub(super) async fn set_aside(
        &self,
        name: &str,
        directory: PathBuf,
        copy: &FileWorker<Mirror>,
        arrival: Arrival,
    ) -> Result<(), TransferError> {
        let root = name.to_owned();
        let store = self.open_store().await?;
        copy.run(move |copy| {
            arrival.describe(&store)?;
            copy.take_over(&root, &directory)?;
            // The engine expects the directory when it removes the volume.
            Ok(fs::create_dir_all(directory)?)
        })
        .await?;
        self.remove_mark(name).await
    }

    /// Returns the directory of a volume, or `None` if there is neither a volume nor retired data.
    /// The path is empty if an earlier attempt has taken the directory away.
    async fn find_retiring_directory(
        &self,
        transfer: &Transfer,
        name: &str,
    ) -> Result<Option<PathBuf>, TransferError> {
        let volume = self.find_volume(name).await?;
        if let Some(volume) = volume.filter(|volume| !volume.is_out_of_reach) {
            return Ok(Some(volume.path.unwrap_or_default()));
        }

        // A volume whose disk is away stays in the engine, so that it is found when the disk returns.
        let store = self.open_store().await?;
        let is_retired = self.is_set_aside(&store, &transfer.previous_data(), name)?;
        Ok(is_retired.then(PathBuf::new))
    }

    /// Returns whether a copy has received the directory of a volume.
    pub(super) fn is_set_aside(
        &self,
        store: &Path,
        copy: &CopyId,
        name: &str,
    ) -> Result<bool, TransferError> {
        match fs::metadata(locate_data_in_copy(store, copy).join(name)) {
            Ok(_) => Ok(true),
            Err(error) if proves_absence(&error) => Ok(false),
            Err(error) => Err(TransferError::from_copy(&self.api.node, error.into())),
        }
    }

    /// Takes the mark off a volume whose data is gone. A container may keep the volume in the
    /// engine, and a restored cluster must not start on it.
    async fn remove_mark(&self, name: &str) -> Result<(), TransferError> {
        // An examination must not write it again.
        let _turn = self.marking.lock().await;
        if let Some(file) = self.find_volume(name).await?.and_then(|volume| volume.lineage_file) {
            jaco_durable::remove_file(&file)
                .map_err(|error| TransferError::from_copy(&self.api.node, error.into()))?;
        }
        Ok(())
    }

    /// Removes a volume once no container refers to it. Its data is safe, so this may fail.
    async fn remove_emptied_volume(&self, name: &str) {
        let removal = async {
            while let Err(RuntimeError::Conflict { .. }) = self.runtime.remove_volume(name).await {
                sleep(STOP_POLL_INTERVAL).await;
            }
        };
        if timeout(RELEASE_TIMEOUT, removal).await.is_err() {
            tracing::warn!(
                volume = name,
                "a stopped container keeps the empty volume that a move has left"
            );
        }
    }
}
