//! Puts the data of a node's volumes behind calls and streams that faults break.

use std::{
    collections::BTreeMap,
    ops::Range,
    sync::{Arc, Weak},
};

use async_trait::async_trait;
use jaco_control::rpc::{
    BackupListQuery, ProposedTarget, ReportedProgress, TransferEstimate, VolumeChunks, VolumeData,
    interrupt_chunks,
};
use jaco_model::{
    error::{ApiError, ErrorCode},
    model::{BackupChange, CopyId, VolumeBackup, VolumeBackupList},
};
use jaco_state::state::Transfer;

use super::streams::Streams;

/// The data of a node's volumes, as the other nodes reach it.
pub(super) struct BreakableData {
    pub(super) streams: Streams,
    pub(super) own: Weak<dyn VolumeData>,
}

fn report_break() -> ApiError {
    ApiError::new(ErrorCode::NodeUnreachable, "the stream has broken")
}

impl BreakableData {
    fn reach(&self) -> Result<Arc<dyn VolumeData>, ApiError> {
        self.own.upgrade().ok_or_else(report_break)
    }

    /// Runs a call until the next fault.
    async fn call<T>(
        &self,
        call: impl Future<Output = Result<T, ApiError>>,
    ) -> Result<T, ApiError> {
        let fault = self.streams.watch_faults();
        fault.run_until_cancelled(call).await.ok_or_else(report_break)?
    }

    /// Runs a call and its stream until the next fault.
    async fn stream(
        &self,
        call: impl Future<Output = Result<VolumeChunks, ApiError>>,
    ) -> Result<VolumeChunks, ApiError> {
        let fault = self.streams.watch_faults();
        let chunks = self.call(call).await?;
        Ok(interrupt_chunks(chunks, fault, report_break()))
    }
}

#[async_trait]
impl VolumeData for BreakableData {
    async fn measure(&self, planned: &Transfer) -> Result<TransferEstimate, ApiError> {
        self.call(self.reach()?.measure(planned)).await
    }

    async fn check_target(&self, planned: &Transfer) -> Result<(), ApiError> {
        self.call(self.reach()?.check_target(planned)).await
    }

    async fn read_progress(&self, transfer: &str) -> Result<ReportedProgress, ApiError> {
        self.call(self.reach()?.read_progress(transfer)).await
    }

    async fn fill_copy(
        self: Arc<Self>,
        transfer: &str,
        messages: VolumeChunks,
    ) -> Result<VolumeChunks, ApiError> {
        self.stream(self.reach()?.fill_copy(transfer, messages)).await
    }

    async fn unpack_archive(
        self: Arc<Self>,
        transfer: &str,
        archive: VolumeChunks,
    ) -> Result<(), ApiError> {
        self.call(self.reach()?.unpack_archive(transfer, archive)).await
    }

    async fn pack_volume(&self, copy: &CopyId, volume: &str) -> Result<VolumeChunks, ApiError> {
        self.stream(self.reach()?.pack_volume(copy, volume)).await
    }

    async fn run_dump(&self, transfer: &str) -> Result<VolumeChunks, ApiError> {
        self.stream(self.reach()?.run_dump(transfer)).await
    }

    async fn read_dump(&self, backup: &VolumeBackup) -> Result<VolumeChunks, ApiError> {
        self.stream(self.reach()?.read_dump(backup)).await
    }

    async fn list_backups(&self, query: &BackupListQuery) -> Result<VolumeBackupList, ApiError> {
        self.call(self.reach()?.list_backups(query)).await
    }

    async fn list_repository(
        &self,
        repository: &str,
        directory: &str,
    ) -> Result<BTreeMap<String, u64>, ApiError> {
        self.call(self.reach()?.list_repository(repository, directory)).await
    }

    async fn read_repository(
        &self,
        repository: &str,
        path: &str,
        range: Option<Range<u64>>,
    ) -> Result<VolumeChunks, ApiError> {
        self.stream(self.reach()?.read_repository(repository, path, range)).await
    }

    async fn change_backup(
        &self,
        backup: &VolumeBackup,
        change: BackupChange,
    ) -> Result<(), ApiError> {
        self.call(self.reach()?.change_backup(backup, change)).await
    }

    async fn try_target(&self, proposed: &ProposedTarget) -> Result<(), ApiError> {
        self.call(self.reach()?.try_target(proposed)).await
    }

    async fn test_targets(&self) -> Result<Vec<String>, ApiError> {
        self.call(self.reach()?.test_targets()).await
    }
}
