//! Reaches the data of volumes on any node, through one kind of stream.

use std::{future::ready, ops::Range, sync::Arc};

use async_trait::async_trait;
use bytes::Bytes;
use futures::{
    FutureExt as _, StreamExt as _, TryStreamExt as _,
    stream::{self, BoxStream},
};
use jaco_api::{
    error::{ApiError, ErrorCode},
    model::{NodeName, VolumeBackup, VolumeTransfer},
    pb::{self, relay_client::RelayClient},
};
use serde::{Deserialize, Serialize, de::DeserializeOwned};
use tonic::{Response, Streaming};

use crate::rpc::{
    Api, nodes,
    relay::relayed,
    transport::stream::{Answers, Gone, answers},
};

/// Messages of a copy, or pieces of a tar archive.
pub type VolumeChunks = BoxStream<'static, Result<Bytes, ApiError>>;

/// A request to the node that has or gets the data of volumes. Transfers and copies are named by their ids.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum VolumeDataRequest {
    /// Checks the source of a planned transfer, and returns the transfer with its estimates.
    Measure(Box<VolumeTransfer>),
    /// Checks the target of a planned transfer.
    CheckTarget(Box<VolumeTransfer>),
    /// Returns a transfer with its progress.
    Progress(String),
    /// Receives the copy of a transfer.
    Mirror(String),
    /// Receives the archive of an import.
    Unpack(String),
    /// Returns a volume of a copy as an archive.
    Pack {
        /// The copy.
        copy: String,
        /// The volume's name.
        volume: String,
    },
    /// Runs the dump command of a transfer, and returns its output and an empty chunk.
    RunDump(String),
    /// Returns a backup that is a dump, and an empty chunk.
    ReadDump(Box<VolumeBackup>),
    /// Lists the backups on the node's disks.
    ListBackups {
        /// Patterns of the deployments; empty for all.
        deployments: Vec<String>,
        /// True to list the backups in the bucket instead.
        in_bucket: bool,
    },
    /// Lists a directory of a repository: the path of the repository, and the directory.
    ListRepository(String, String),
    /// Returns a file of a repository or a range of it, and an empty chunk.
    ReadRepository(String, String, Option<Range<u64>>),
    /// Tries the targets of backups, and returns their names.
    TestTargets,
}

/// The data of this node's volumes.
#[async_trait]
pub trait OwnVolumeData: Send + Sync {
    /// Handles a request. The work ends when the returned stream is dropped.
    ///
    /// # Errors
    /// `transfer_failed` or `disk_full` if another attempt would fail too.
    async fn open(
        self: Arc<Self>,
        request: VolumeDataRequest,
        input: VolumeChunks,
    ) -> Result<VolumeChunks, ApiError>;
}

/// Sends a request to a node, which may be this one.
///
/// # Errors
/// `node_unreachable`, or the node's error.
pub async fn open_volume_data(
    api: &Arc<Api>,
    node: &NodeName,
    request: VolumeDataRequest,
    input: VolumeChunks,
) -> Result<VolumeChunks, ApiError> {
    if *node == api.node {
        let output = respond(api, open_own(api, request, input).await?).into_inner();
        return Ok(output.map_ok(|chunk| chunk.data).err_into().boxed());
    }
    let node = nodes::named(&api.state()?.1, node.as_str())?;
    let first = stream::iter([Bytes::from(serde_json::json!(request).to_string())]);
    let chunks = first
        .chain(input.scan((), |(), chunk| ready(chunk.ok())))
        .map(|data| pb::VolumeChunk { data });
    let mut client = RelayClient::new(api.peers.channel(&node)?);
    let response = client.volume_data(chunks).boxed().await;
    let output = response.map_err(|status| relayed(&node.name, status))?.into_inner();
    Ok(output.map_ok(|chunk| chunk.data).map_err(move |status| relayed(&node.name, status)).boxed())
}

/// Sends a request whose response is JSON.
pub(super) async fn ask_about_volumes<T: DeserializeOwned>(
    api: &Arc<Api>,
    node: &NodeName,
    request: VolumeDataRequest,
) -> Result<T, ApiError> {
    let chunks: Vec<_> =
        open_volume_data(api, node, request, stream::empty().boxed()).await?.try_collect().await?;
    parse_json(&chunks.concat())
}

async fn open_own(
    api: &Api,
    request: VolumeDataRequest,
    input: VolumeChunks,
) -> Result<VolumeChunks, ApiError> {
    let starting =
        || ApiError::new(ErrorCode::NodeUnreachable, format!("node {} is starting", api.node));
    api.containers.volume_data().ok_or_else(starting)?.open(request, input).await
}

/// Handles the request of another member.
pub(in crate::rpc) async fn answer(
    api: &Arc<Api>,
    messages: Streaming<pb::VolumeChunk>,
) -> Result<Response<Answers<pb::VolumeChunk>>, ApiError> {
    let mut input = read_chunks(messages);
    let request = parse_json(&input.try_next().await?.unwrap_or_default())?;
    Ok(respond(api, open_own(api, request, input).await?))
}

pub(super) fn read_chunks(messages: Streaming<pb::VolumeChunk>) -> VolumeChunks {
    messages.map_ok(|chunk| chunk.data).err_into().boxed()
}

fn parse_json<T: DeserializeOwned>(json: &[u8]) -> Result<T, ApiError> {
    serde_json::from_slice(json).map_err(|error| {
        ApiError::new(
            ErrorCode::VersionMismatch,
            format!("cannot read a message about volumes: {error}"),
        )
    })
}

pub(super) fn respond(
    api: &Arc<Api>,
    mut output: VolumeChunks,
) -> Response<Answers<pb::VolumeChunk>> {
    answers(api, |client| {
        Box::pin(async move {
            loop {
                let next = tokio::select! {
                    next = output.next() => next,
                    () = client.gone() => return Err(Gone),
                };
                match next {
                    Some(Ok(data)) => client.send(pb::VolumeChunk { data }).await?,
                    Some(Err(error)) => client.fail(error).await,
                    None => return Ok(()),
                }
            }
        })
    })
}
