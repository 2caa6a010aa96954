//! Sends and serves the calls of [`VolumeData`] in the form of 0.1.2.
//!
//! That release has one method, `Relay.VolumeData`, with a stream of chunks in each direction. The
//! first chunk is the request in JSON. The response is JSON or raw data, and ends with an empty
//! chunk; only the responses of a mirror do not. The form is frozen: new calls do not use it.

#[cfg(test)]
mod tests;

use std::{collections::BTreeMap, ops::Range, sync::Arc};

use async_trait::async_trait;
use bytes::Bytes;
use futures::{FutureExt as _, StreamExt as _, TryStreamExt as _, stream};
use jaco_model::{
    error::{ApiError, ErrorCode},
    model::{VolumeBackup, VolumeBackupList, VolumeTransfer},
    pb,
};
use serde::{Deserialize, Serialize, de::DeserializeOwned};
use tonic::{Response, Streaming};

use super::{
    BackupListQuery, ReportedProgress, TransferEstimate, VolumeChunks, VolumeData,
    chunks::{
        VolumeStreamItem, end_with_empty_chunk, read_chunks, require_end, send_stream,
        stop_at_error,
    },
    client::RelayPeer,
    find_own_data,
};
use crate::rpc::{Api, relay::relayed, transport::stream::Answers};

const MAX_JSON_CHUNK_BYTES: usize = 128 << 10;

/// The first chunk of a call. The names of its variants and fields are the wire format.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
enum JsonRequest {
    Measure(Box<VolumeTransfer>),
    CheckTarget(Box<VolumeTransfer>),
    Progress(String),
    Mirror(String),
    Unpack(String),
    Pack {
        copy: String,
        volume: String,
    },
    RunDump(String),
    ReadDump(Box<VolumeBackup>),
    ListBackups {
        deployments: Vec<String>,
        in_bucket: bool,
    },
    /// Contains the repository and the directory.
    ListRepository(String, String),
    /// Contains the repository, the file and the range.
    ReadRepository(String, String, Option<Range<u64>>),
    TestTargets,
}

fn write_json(value: &impl Serialize) -> Bytes {
    serde_json::json!(value).to_string().into()
}

fn parse_json<T: DeserializeOwned>(json: &[u8]) -> Result<T, ApiError> {
    serde_json::from_slice(json).map_err(|error| {
        ApiError::new(
            ErrorCode::VersionMismatch,
            format!("cannot read a message about volumes: {error}"),
        )
    })
}

/// The data of another node, which may run 0.1.2.
pub(super) struct JsonVolumeDataClient {
    pub(super) peer: RelayPeer,
}

impl JsonVolumeDataClient {
    /// Sends a request and its input, and returns all chunks of the response.
    async fn call(
        &self,
        request: JsonRequest,
        input: VolumeChunks,
    ) -> Result<VolumeChunks, ApiError> {
        let chunks = stream::iter([write_json(&request)]).chain(stop_at_error(input));
        let messages = chunks.map(|data| pb::VolumeChunk { data });
        let output = self.peer.accept(self.peer.client().volume_data(messages).boxed().await)?;

        let node = self.peer.name.clone();
        Ok(output.map_ok(|chunk| chunk.data).map_err(move |status| relayed(&node, status)).boxed())
    }

    /// Sends a request whose response ends with an empty chunk.
    async fn fetch_data(&self, request: JsonRequest) -> Result<VolumeChunks, ApiError> {
        let chunks = self.call(request, stream::empty().boxed()).await?;
        Ok(require_end(chunks.map_ok(|chunk| {
            if chunk.is_empty() { VolumeStreamItem::End } else { VolumeStreamItem::Data(chunk) }
        })))
    }

    async fn fetch_json<T: DeserializeOwned>(&self, request: JsonRequest) -> Result<T, ApiError> {
        let chunks: Vec<_> = self.fetch_data(request).await?.try_collect().await?;
        parse_json(&chunks.concat())
    }
}

#[async_trait]
impl VolumeData for JsonVolumeDataClient {
    async fn measure(&self, planned: &VolumeTransfer) -> Result<TransferEstimate, ApiError> {
        let request = JsonRequest::Measure(Box::new(planned.clone()));
        let measured: VolumeTransfer = self.fetch_json(request).await?;
        Ok(TransferEstimate {
            total_bytes: measured.total_bytes,
            expected_downtime: measured.expected_downtime,
            warning: measured.reason,
        })
    }

    async fn check_target(&self, planned: &VolumeTransfer) -> Result<(), ApiError> {
        let request = JsonRequest::CheckTarget(Box::new(planned.clone()));
        self.fetch_json::<VolumeTransfer>(request).await?;
        Ok(())
    }

    async fn read_progress(&self, transfer: &str) -> Result<ReportedProgress, ApiError> {
        let request = JsonRequest::Progress(transfer.to_owned());
        let reported: VolumeTransfer = self.fetch_json(request).await?;
        Ok(ReportedProgress { sent_bytes: reported.sent_bytes, reason: reported.reason })
    }

    async fn fill_copy(
        self: Arc<Self>,
        transfer: &str,
        messages: VolumeChunks,
    ) -> Result<VolumeChunks, ApiError> {
        self.call(JsonRequest::Mirror(transfer.to_owned()), messages).await
    }

    async fn unpack_archive(
        self: Arc<Self>,
        transfer: &str,
        archive: VolumeChunks,
    ) -> Result<(), ApiError> {
        let mut response = self.call(JsonRequest::Unpack(transfer.to_owned()), archive).await?;
        response.try_next().await?;
        Ok(())
    }

    async fn pack_volume(&self, copy: &str, volume: &str) -> Result<VolumeChunks, ApiError> {
        self.fetch_data(JsonRequest::Pack { copy: copy.to_owned(), volume: volume.to_owned() })
            .await
    }

    async fn run_dump(&self, transfer: &str) -> Result<VolumeChunks, ApiError> {
        self.fetch_data(JsonRequest::RunDump(transfer.to_owned())).await
    }

    async fn read_dump(&self, backup: &VolumeBackup) -> Result<VolumeChunks, ApiError> {
        self.fetch_data(JsonRequest::ReadDump(Box::new(backup.clone()))).await
    }

    async fn list_backups(&self, query: &BackupListQuery) -> Result<VolumeBackupList, ApiError> {
        let request = JsonRequest::ListBackups {
            deployments: query.deployments.clone(),
            in_bucket: query.in_bucket,
        };
        self.fetch_json(request).await
    }

    async fn list_repository(
        &self,
        repository: &str,
        directory: &str,
    ) -> Result<BTreeMap<String, u64>, ApiError> {
        let request = JsonRequest::ListRepository(repository.to_owned(), directory.to_owned());
        self.fetch_json(request).await
    }

    async fn read_repository(
        &self,
        repository: &str,
        path: &str,
        range: Option<Range<u64>>,
    ) -> Result<VolumeChunks, ApiError> {
        let request = JsonRequest::ReadRepository(repository.to_owned(), path.to_owned(), range);
        self.fetch_data(request).await
    }

    async fn test_targets(&self) -> Result<Vec<String>, ApiError> {
        self.fetch_json(JsonRequest::TestTargets).await
    }
}

/// Handles a call of `Relay.VolumeData`. The relay service has checked that the caller is a member.
pub(in crate::rpc) async fn serve_json_call(
    api: &Arc<Api>,
    messages: Streaming<pb::VolumeChunk>,
) -> Result<Response<Answers<pb::VolumeChunk>>, ApiError> {
    let mut input = read_chunks(messages);
    let first = input.try_next().await?.unwrap_or_default();
    let request = parse_json(&first)?;

    let find_transfer = |id: &str| {
        let (_, state) = api.state()?;
        state.transfer(id).cloned().ok_or_else(|| {
            ApiError::new(ErrorCode::Conflict, format!("{} does not know transfer {id}", api.node))
        })
    };
    let output = dispatch(find_own_data(api)?, request, input, find_transfer).await?;
    Ok(send_stream(api, output.map_ok(|data| pb::VolumeChunk { data }).boxed()))
}

/// Returns the chunks of the response. Some responses are the whole row of a transfer.
async fn dispatch(
    own: Arc<dyn VolumeData>,
    request: JsonRequest,
    input: VolumeChunks,
    find_transfer: impl Fn(&str) -> Result<VolumeTransfer, ApiError>,
) -> Result<VolumeChunks, ApiError> {
    let output = match request {
        JsonRequest::Measure(mut planned) => {
            let estimate = own.measure(&planned).await?;
            estimate.apply_to(&mut planned);
            send_json(&planned)
        }
        JsonRequest::CheckTarget(planned) => {
            own.check_target(&planned).await?;
            send_json(&planned)
        }
        JsonRequest::Progress(id) => {
            let progress = own.read_progress(&id).await?;
            let mut transfer = find_transfer(&id)?;
            transfer.sent_bytes = progress.sent_bytes;
            transfer.reason = progress.reason;
            send_json(&transfer)
        }
        JsonRequest::Mirror(id) => return own.fill_copy(&id, input).await,
        JsonRequest::Unpack(id) => {
            own.unpack_archive(&id, input).await?;
            send_json(&find_transfer(&id)?)
        }
        JsonRequest::Pack { copy, volume } => own.pack_volume(&copy, &volume).await?,
        JsonRequest::RunDump(id) => own.run_dump(&id).await?,
        JsonRequest::ReadDump(backup) => own.read_dump(&backup).await?,
        JsonRequest::ListBackups { deployments, in_bucket } => {
            let query = BackupListQuery { deployments, in_bucket };
            send_json(&own.list_backups(&query).await?)
        }
        JsonRequest::ListRepository(repository, directory) => {
            send_json(&own.list_repository(&repository, &directory).await?)
        }
        JsonRequest::ReadRepository(repository, path, range) => {
            own.read_repository(&repository, &path, range).await?
        }
        JsonRequest::TestTargets => send_json(&own.test_targets().await?),
    };
    Ok(end_with_empty_chunk(output))
}

fn send_json(value: &impl Serialize) -> VolumeChunks {
    let json = write_json(value);
    let chunks: Vec<_> =
        json.chunks(MAX_JSON_CHUNK_BYTES).map(|chunk| Ok(json.slice_ref(chunk))).collect();
    stream::iter(chunks).boxed()
}
