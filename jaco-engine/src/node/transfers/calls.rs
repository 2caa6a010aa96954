//! Serves the calls about this node's volumes, whether they come from this node or another one.

use std::{collections::BTreeMap, ops::Range, sync::Arc};

use async_trait::async_trait;
use futures::StreamExt as _;
use jaco_control::{
    control::TakeBackup,
    rpc::{
        BackupListQuery, ProposedTarget, ReportedProgress, TransferEstimate, VolumeChunks,
        VolumeData, poll_in_background,
    },
};
use jaco_model::{
    error::ApiError,
    model::{BackupChange, CopyId, VolumeBackup, VolumeBackupList},
};
use jaco_state::state::{Transfer, TransferOperation};
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;

use super::{
    NodeTransfers,
    streams::{join_output, split_into_chunks},
};

#[async_trait]
impl VolumeData for NodeTransfers {
    async fn measure(&self, planned: &Transfer) -> Result<TransferEstimate, ApiError> {
        Ok(self.check_as_source(planned).await?)
    }

    async fn check_target(&self, planned: &Transfer) -> Result<(), ApiError> {
        // A rollback with data stops its services before its transfers begin.
        if matches!(planned.operation, TransferOperation::Reinstate { .. }) {
            return Ok(self.check_copy(planned).await?);
        }
        Ok(self.check_as_target(planned).await?)
    }

    async fn read_progress(&self, id: &str) -> Result<ReportedProgress, ApiError> {
        let transfer = self.find_transfer(id).await?;
        Ok(ReportedProgress {
            sent_bytes: self.progress.sent_bytes(id).max(transfer.sent_bytes),
            reason: self.progress.reason(id),
        })
    }

    async fn fill_copy(
        self: Arc<Self>,
        id: &str,
        messages: VolumeChunks,
    ) -> Result<VolumeChunks, ApiError> {
        let transfer = self.wait_for_turn(id).await?;

        let api = Arc::clone(&self.api);
        let (responses, output) = mpsc::channel(1);
        let work = async move { self.receive_copy(&transfer, messages, responses).await };
        let output = join_output(ReceiverStream::new(output).map(Ok).boxed(), work);

        // A source on this node does not poll the responses while it waits for its services.
        Ok(poll_in_background(&api, output))
    }

    async fn unpack_archive(
        self: Arc<Self>,
        id: &str,
        archive: VolumeChunks,
    ) -> Result<(), ApiError> {
        let transfer = self.wait_for_turn(id).await?;
        Ok(self.receive_archive(transfer, archive).await?)
    }

    async fn pack_volume(&self, copy: &CopyId, volume: &str) -> Result<VolumeChunks, ApiError> {
        Ok(self.pack(copy, volume).await?)
    }

    async fn run_dump(&self, id: &str) -> Result<VolumeChunks, ApiError> {
        let transfer = self.find_transfer(id).await?;
        Ok(self.start_dump(&transfer).await?)
    }

    async fn read_dump(&self, backup: &VolumeBackup) -> Result<VolumeChunks, ApiError> {
        Ok(self.open_dump(backup).await?)
    }

    async fn list_backups(&self, query: &BackupListQuery) -> Result<VolumeBackupList, ApiError> {
        Ok(self.find_backups(query).await?)
    }

    async fn list_repository(
        &self,
        repository: &str,
        directory: &str,
    ) -> Result<BTreeMap<String, u64>, ApiError> {
        let directory = directory.to_owned();
        Ok(self.use_store(repository, move |store| store.list(&directory)).await?)
    }

    async fn read_repository(
        &self,
        repository: &str,
        path: &str,
        range: Option<Range<u64>>,
    ) -> Result<VolumeChunks, ApiError> {
        let path = path.to_owned();
        let content = self.use_store(repository, move |store| store.read(&path, range)).await?;
        Ok(split_into_chunks(content))
    }

    async fn change_backup(
        &self,
        backup: &VolumeBackup,
        change: BackupChange,
    ) -> Result<(), ApiError> {
        Ok(self.change_snapshot(backup, change).await?)
    }

    async fn test_targets(&self) -> Result<Vec<String>, ApiError> {
        Ok(self.try_targets().await?)
    }

    async fn try_target(&self, proposed: &ProposedTarget) -> Result<(), ApiError> {
        self.try_proposed(proposed).await
    }

    fn cluster_backups(&self) -> Option<&dyn TakeBackup> {
        Some(&self.targets)
    }
}
