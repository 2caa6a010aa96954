//! Sends the calls of [`VolumeData`] to another node.

use std::{collections::BTreeMap, ops::Range, sync::Arc};

use async_trait::async_trait;
use futures::{
    FutureExt as _, StreamExt as _,
    stream::{self, BoxStream},
};
use jaco_model::{
    error::{ApiError, ErrorCode},
    model::{BackupChange, CopyId, NodeName, Span, VolumeBackup, VolumeBackupList},
    pb::{self, relay_client::RelayClient, relay_volume_input, relay_volume_output},
};
use jaco_state::state::Transfer;
use tonic::{Response, Status, Streaming, transport::Channel};

use super::{
    BackupListQuery, ReportedProgress, TransferEstimate, VolumeChunks, VolumeData,
    chunks::{VolumeStreamItem, require_end, stop_at_error},
};
use crate::rpc::relay::relayed;

/// The lists of a large repository exceed the default limit of 4 MiB.
const MAX_RESPONSE_BYTES: usize = 256 << 20;

/// The data of another node.
pub(super) struct VolumeDataClient {
    pub(super) node: NodeName,
    pub(super) channel: Channel,
}

impl VolumeDataClient {
    fn client(&self) -> RelayClient<Channel> {
        RelayClient::new(self.channel.clone()).max_decoding_message_size(MAX_RESPONSE_BYTES)
    }

    /// Returns the message of a response, or an error that names the node.
    fn accept<T>(&self, response: Result<Response<T>, Status>) -> Result<T, ApiError> {
        response.map(Response::into_inner).map_err(|status| relayed(&self.node, status))
    }

    fn accept_output(
        &self,
        response: Result<Response<Streaming<pb::RelayVolumeOutput>>, Status>,
    ) -> Result<VolumeChunks, ApiError> {
        let node = self.node.clone();
        let items = self.accept(response)?.map(move |output| {
            match output.map_err(|status| relayed(&node, status))?.message {
                Some(relay_volume_output::Message::Data(data)) => Ok(VolumeStreamItem::Data(data)),
                Some(relay_volume_output::Message::End(_)) => Ok(VolumeStreamItem::End),
                None => Err(ApiError::new(
                    ErrorCode::VersionMismatch,
                    format!("node {node} has sent an unknown message about volumes"),
                )),
            }
        });
        Ok(require_end(items))
    }
}

/// Returns the messages that carry the data of a transfer to its target.
fn write_input(transfer: &str, chunks: VolumeChunks) -> BoxStream<'static, pb::RelayVolumeInput> {
    let start = relay_volume_input::Message::Start(pb::RelayTransfer { id: transfer.to_owned() });
    let data = stop_at_error(chunks).map(relay_volume_input::Message::Data);
    let messages = stream::iter([start]).chain(data);
    messages.map(|message| pb::RelayVolumeInput { message: Some(message) }).boxed()
}

#[async_trait]
impl VolumeData for VolumeDataClient {
    async fn measure(&self, planned: &Transfer) -> Result<TransferEstimate, ApiError> {
        let request = pb::RelayPlannedTransfer { transfer: Some(planned.clone().into()) };
        let estimate = self.accept(self.client().measure_transfer(request).await)?;
        Ok(TransferEstimate {
            total_bytes: estimate.total_bytes,
            expected_downtime: Span(estimate.expected_downtime_ms),
            warning: estimate.warning,
        })
    }

    async fn check_target(&self, planned: &Transfer) -> Result<(), ApiError> {
        let request = pb::RelayPlannedTransfer { transfer: Some(planned.clone().into()) };
        self.accept(self.client().check_transfer_target(request).await)?;
        Ok(())
    }

    async fn read_progress(&self, transfer: &str) -> Result<ReportedProgress, ApiError> {
        let request = pb::RelayTransfer { id: transfer.to_owned() };
        let progress = self.accept(self.client().read_transfer_progress(request).await)?;
        Ok(ReportedProgress { sent_bytes: progress.sent_bytes, reason: progress.reason })
    }

    async fn fill_copy(
        self: Arc<Self>,
        transfer: &str,
        messages: VolumeChunks,
    ) -> Result<VolumeChunks, ApiError> {
        let input = write_input(transfer, messages);
        self.accept_output(self.client().fill_copy(input).boxed().await)
    }

    async fn unpack_archive(
        self: Arc<Self>,
        transfer: &str,
        archive: VolumeChunks,
    ) -> Result<(), ApiError> {
        let input = write_input(transfer, archive);
        self.accept(self.client().unpack_archive(input).boxed().await)?;
        Ok(())
    }

    async fn pack_volume(&self, copy: &CopyId, volume: &str) -> Result<VolumeChunks, ApiError> {
        let request = pb::RelayCopiedVolume { copy: copy.to_string(), volume: volume.to_owned() };
        self.accept_output(self.client().pack_volume(request).await)
    }

    async fn run_dump(&self, transfer: &str) -> Result<VolumeChunks, ApiError> {
        let request = pb::RelayTransfer { id: transfer.to_owned() };
        self.accept_output(self.client().run_dump(request).await)
    }

    async fn read_dump(&self, backup: &VolumeBackup) -> Result<VolumeChunks, ApiError> {
        let request = pb::RelayDump { backup: Some(backup.clone().into()) };
        self.accept_output(self.client().read_dump(request).await)
    }

    async fn list_backups(&self, query: &BackupListQuery) -> Result<VolumeBackupList, ApiError> {
        let request = pb::RelayListBackups {
            deployments: query.deployments.clone(),
            in_bucket: query.in_bucket,
        };
        let found = self.accept(self.client().list_volume_backups(request).await)?;

        let mut list = VolumeBackupList::default();
        for backup in found.backups {
            list.backups.push(backup.try_into()?);
        }
        list.problems = found.problems;
        Ok(list)
    }

    async fn list_repository(
        &self,
        repository: &str,
        directory: &str,
    ) -> Result<BTreeMap<String, u64>, ApiError> {
        let request = pb::RelayRepositoryDirectory {
            repository: repository.to_owned(),
            directory: directory.to_owned(),
        };
        let listing = self.accept(self.client().list_repository(request).await)?;
        Ok(listing.files)
    }

    async fn read_repository(
        &self,
        repository: &str,
        path: &str,
        range: Option<Range<u64>>,
    ) -> Result<VolumeChunks, ApiError> {
        let request = pb::RelayRepositoryFile {
            repository: repository.to_owned(),
            path: path.to_owned(),
            range: range.map(|Range { start, end }| pb::RelayByteRange { start, end }),
        };
        self.accept_output(self.client().read_repository(request).await)
    }

    async fn change_backup(
        &self,
        backup: &VolumeBackup,
        change: BackupChange,
    ) -> Result<(), ApiError> {
        let request = pb::RelayBackupChange {
            backup: Some(backup.clone().into()),
            change: change.to_string(),
        };
        self.accept(self.client().change_volume_backup(request).await)?;
        Ok(())
    }

    async fn test_targets(&self) -> Result<Vec<String>, ApiError> {
        let request = pb::RelayTestTargets {};
        let tested = self.accept(self.client().test_backup_targets(request).await)?;
        Ok(tested.targets)
    }

    async fn try_target(&self, proposed: &super::ProposedTarget) -> Result<(), ApiError> {
        let request = pb::TryTargetRequest {
            target: proposed.target.to_string(),
            access_key: proposed.access_key.as_deref().cloned(),
        };
        self.accept(self.client().try_backup_target(request).await)?;
        Ok(())
    }
}
