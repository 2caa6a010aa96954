//! Passes the calls of other nodes to this node's [`VolumeData`].
//!
//! The relay service has checked that the caller is a member.

use std::sync::Arc;

use futures::{StreamExt as _, TryStreamExt as _};
use jaco_model::{
    convert::parse,
    error::{ApiError, ErrorCode},
    pb::{self, relay_volume_input, relay_volume_output},
};
use tonic::{Response, Streaming};

use super::{
    BackupListQuery, VolumeChunks, VolumeData,
    chunks::{VolumeStreamItem, mark_end, send_stream},
    find_own_data,
};
use crate::rpc::{Api, relay::no_start, transport::stream::Answers};

type OutputResponse = Response<Answers<pb::RelayVolumeOutput>>;

/// Handles one call of another node.
pub(in crate::rpc) struct VolumeDataServer<'a> {
    api: &'a Arc<Api>,
    own: Arc<dyn VolumeData>,
}

impl<'a> VolumeDataServer<'a> {
    pub(in crate::rpc) fn new(api: &'a Arc<Api>) -> Result<Self, ApiError> {
        Ok(Self { api, own: find_own_data(api)? })
    }

    pub(in crate::rpc) async fn measure(
        self,
        request: pb::RelayPlannedTransfer,
    ) -> Result<Response<pb::RelayTransferEstimate>, ApiError> {
        let planned = request.transfer.unwrap_or_default().try_into()?;
        let estimate = self.own.measure(&planned).await?;
        Ok(Response::new(pb::RelayTransferEstimate {
            total_bytes: estimate.total_bytes,
            expected_downtime_ms: estimate.expected_downtime.0,
            warning: estimate.warning,
        }))
    }

    pub(in crate::rpc) async fn check_target(
        self,
        request: pb::RelayPlannedTransfer,
    ) -> Result<Response<pb::RelayAcceptedTransfer>, ApiError> {
        let planned = request.transfer.unwrap_or_default().try_into()?;
        self.own.check_target(&planned).await?;
        Ok(Response::new(pb::RelayAcceptedTransfer {}))
    }

    pub(in crate::rpc) async fn read_progress(
        self,
        transfer: pb::RelayTransfer,
    ) -> Result<Response<pb::RelayTransferProgress>, ApiError> {
        let progress = self.own.read_progress(&transfer.id).await?;
        Ok(Response::new(pb::RelayTransferProgress {
            sent_bytes: progress.sent_bytes,
            reason: progress.reason,
        }))
    }

    pub(in crate::rpc) async fn fill_copy(
        self,
        input: Streaming<pb::RelayVolumeInput>,
    ) -> Result<OutputResponse, ApiError> {
        let (transfer, messages) = read_input(input).await?;
        let responses = self.own.fill_copy(&transfer.id, messages).await?;
        Ok(send_output(self.api, responses))
    }

    pub(in crate::rpc) async fn unpack_archive(
        self,
        input: Streaming<pb::RelayVolumeInput>,
    ) -> Result<Response<pb::RelayUnpackedArchive>, ApiError> {
        let (transfer, archive) = read_input(input).await?;
        self.own.unpack_archive(&transfer.id, archive).await?;
        Ok(Response::new(pb::RelayUnpackedArchive {}))
    }

    pub(in crate::rpc) async fn pack_volume(
        self,
        request: pb::RelayCopiedVolume,
    ) -> Result<OutputResponse, ApiError> {
        let archive = self.own.pack_volume(&request.copy.into(), &request.volume).await?;
        Ok(send_output(self.api, archive))
    }

    pub(in crate::rpc) async fn run_dump(
        self,
        transfer: pb::RelayTransfer,
    ) -> Result<OutputResponse, ApiError> {
        let dump = self.own.run_dump(&transfer.id).await?;
        Ok(send_output(self.api, dump))
    }

    pub(in crate::rpc) async fn read_dump(
        self,
        request: pb::RelayDump,
    ) -> Result<OutputResponse, ApiError> {
        let backup = request.backup.unwrap_or_default().try_into()?;
        let dump = self.own.read_dump(&backup).await?;
        Ok(send_output(self.api, dump))
    }

    pub(in crate::rpc) async fn list_backups(
        self,
        request: pb::RelayListBackups,
    ) -> Result<Response<pb::RelayBackupList>, ApiError> {
        let query =
            BackupListQuery { deployments: request.deployments, in_bucket: request.in_bucket };
        let list = self.own.list_backups(&query).await?;
        Ok(Response::new(pb::RelayBackupList {
            backups: list.backups.into_iter().map(Into::into).collect(),
            problems: list.problems,
        }))
    }

    pub(in crate::rpc) async fn list_repository(
        self,
        request: pb::RelayRepositoryDirectory,
    ) -> Result<Response<pb::RelayRepositoryListing>, ApiError> {
        let files = self.own.list_repository(&request.repository, &request.directory).await?;
        Ok(Response::new(pb::RelayRepositoryListing { files }))
    }

    pub(in crate::rpc) async fn read_repository(
        self,
        request: pb::RelayRepositoryFile,
    ) -> Result<OutputResponse, ApiError> {
        let range = request.range.map(|range| range.start..range.end);
        let content = self.own.read_repository(&request.repository, &request.path, range).await?;
        Ok(send_output(self.api, content))
    }

    pub(in crate::rpc) async fn change_backup(
        self,
        request: pb::RelayBackupChange,
    ) -> Result<Response<pb::RelayChangedBackup>, ApiError> {
        let backup = request.backup.unwrap_or_default().try_into()?;
        self.own.change_backup(&backup, parse("change", &request.change)?).await?;
        Ok(Response::new(pb::RelayChangedBackup {}))
    }

    pub(in crate::rpc) async fn test_targets(
        self,
    ) -> Result<Response<pb::RelayTestedTargets>, ApiError> {
        let targets = self.own.test_targets().await?;
        Ok(Response::new(pb::RelayTestedTargets { targets }))
    }

    pub(in crate::rpc) async fn try_target(
        self,
        request: pb::TryTargetRequest,
    ) -> Result<Response<pb::TryTargetResponse>, ApiError> {
        self.own.try_target(&request.try_into()?).await?;
        Ok(Response::new(pb::TryTargetResponse {}))
    }
}

/// Returns the transfer that the first message names, and the data that follows.
async fn read_input(
    mut input: Streaming<pb::RelayVolumeInput>,
) -> Result<(pb::RelayTransfer, VolumeChunks), ApiError> {
    let first = input.message().await?.and_then(|first| first.message);
    let Some(relay_volume_input::Message::Start(transfer)) = first else {
        return Err(no_start());
    };

    let chunks = input.map(|next| match next?.message {
        Some(relay_volume_input::Message::Data(data)) => Ok(data),
        _ => {
            Err(ApiError::new(ErrorCode::VersionMismatch, "a message after the start has no data"))
        }
    });
    Ok((transfer, chunks.boxed()))
}

fn send_output(api: &Arc<Api>, chunks: VolumeChunks) -> OutputResponse {
    let messages = mark_end(chunks).map_ok(|item| {
        let message = match item {
            VolumeStreamItem::Data(data) => relay_volume_output::Message::Data(data),
            VolumeStreamItem::End => relay_volume_output::Message::End(pb::RelayVolumeEnd {}),
        };
        pb::RelayVolumeOutput { message: Some(message) }
    });
    send_stream(api, messages.boxed())
}
