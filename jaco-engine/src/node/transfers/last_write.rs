//! Tells the cluster how long the source of a failover has really gone on writing.
//!
//! A failover announces its loss on the assumption that the source stops its writers in time. A
//! frozen daemon does not, and nothing does for a volume without `failover`. The files are the only
//! witness that outlasts the daemon, the containers and a reboot.

use std::path::PathBuf;

use jaco_model::model::{Span, VolumeRef};
use jaco_state::{command::TransferEvent, state::Transfer};
use jaco_volumes::{Roots, find_last_write};

use super::{NodeTransfers, error::TransferError, files::FileWorker, store::locate_data_in_copy};

impl NodeTransfers {
    /// Returns the report of a source that has set its data aside.
    pub(super) async fn describe_retired_data(
        &self,
        transfer: &Transfer,
    ) -> Result<TransferEvent, TransferError> {
        if transfer.operation.assumed_loss().is_none() {
            return Ok(TransferEvent::Retired);
        }

        let mut roots = Roots::new();
        for volume in
            transfer.volumes.iter().filter(|volume| !transfer.operation.emptied().contains(volume))
        {
            if let Some(directory) = self.find_former_data(transfer, volume).await? {
                roots.insert(roots.len().to_string(), directory);
            }
        }

        let store = self.open_store().await?;
        let now = self.api.clock.file_time();
        let worker = FileWorker::open(&self.api.node, Ok).await?;
        let search = worker.run(move |cancelled| find_last_write(roots, &store, now, cancelled));
        let last_write = match search.await {
            Ok(Some(time)) => time,
            Ok(None) => return Ok(TransferEvent::Retired),
            Err(error @ TransferError::Retry(_)) => return Err(error),
            Err(error) => {
                // An unreadable file must not keep the data from being listed as a copy.
                tracing::warn!(
                    transfer = transfer.id,
                    %error,
                    "cannot check that the failover has lost no more than it announced"
                );
                return Ok(TransferEvent::Unreadable);
            }
        };

        // An age means the same to the leader, whatever its clock says.
        let age = self.api.clock.file_time().duration_since(last_write);
        let age = Span::from(age.unwrap_or_default());
        tracing::info!(
            transfer = transfer.id,
            %age,
            "found the last write to data that has failed over"
        );
        Ok(TransferEvent::Diverged { age })
    }

    /// Returns the directory with the data that a volume had on this node, unless it has vanished.
    async fn find_former_data(
        &self,
        transfer: &Transfer,
        volume: &VolumeRef,
    ) -> Result<Option<PathBuf>, TransferError> {
        let location = self.find_location(volume);
        if location.starts_with('/') {
            return Ok(Some(PathBuf::from(location)).filter(|directory| directory.is_dir()));
        }

        let retired = locate_data_in_copy(&self.open_store().await?, &transfer.previous_data())
            .join(&location);
        if retired.is_dir() {
            return Ok(Some(retired));
        }

        // A volume that JACO has not created stays in place.
        let spare = self.find_volume(&location).await?;
        Ok(spare.and_then(|spare| spare.path.clone().or(spare.find_bound_directory())))
    }
}
