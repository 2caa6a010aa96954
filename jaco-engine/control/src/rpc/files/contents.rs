//! `jaco.v1.Contents`, and the transfer of contents between members.

use std::{collections::BTreeSet, sync::Arc, time::Duration};

use bytes::{Bytes, BytesMut};
use futures::future::join_all;
use jaco_model::{
    error::{ApiError, ErrorCode},
    model::{Digest, MAX_CONTENT_BYTES, Node, NodeId, Principal},
    pb::{self, contents_server, relay_client::RelayClient},
};
use jaco_state::state::{State, covers};
use tonic::{Request, Response, Status, Streaming};

use crate::{
    contents::{copies, holders},
    rpc::{
        Api, Membership,
        relay::relayed,
        transport::{
            gate::caller,
            stream::{Answers, answers},
        },
    },
};

/// Maximum bytes of one message.
const PIECE_BYTES: usize = 256 << 10;
/// Time limit for a member to store a content, or to send one.
const TRANSFER_TIMEOUT: Duration = Duration::from_secs(30);

/// Receives the files of manifests.
pub(crate) struct ContentService(pub(crate) Arc<Api>);

#[tonic::async_trait]
impl contents_server::Contents for ContentService {
    async fn missing(
        &self,
        request: Request<pb::MissingContentsRequest>,
    ) -> Result<Response<pb::MissingContentsResponse>, Status> {
        let who = caller(&request)?;
        let (_, state) = self.0.state()?;
        let known = (!who.deployments.is_empty()).then(|| list_known(&self.0, &state, &who));
        let mut digests = request.into_inner().digests;
        let asked: Vec<Digest> =
            digests.iter().map(|bytes| digest(bytes)).collect::<Result<_, _>>()?;
        let contents = self.0.contents()?;
        let is_known =
            |content: &Digest| known.as_ref().is_none_or(|known| known.contains(content));
        let mut missing =
            asked.iter().map(|content| !(is_known(content) && contents.touch(content)));
        digests.retain(|_| missing.next().unwrap_or_default());
        Ok(Response::new(pb::MissingContentsResponse { digests }))
    }

    async fn put(
        &self,
        request: Request<Streaming<pb::ContentPiece>>,
    ) -> Result<Response<pb::PutContentResponse>, Status> {
        let who = caller(&request)?;
        let membership = self.0.membership()?;
        let (content, archive) = collect(request.into_inner()).await?;
        replicate(&self.0, &membership, content, archive).await?;
        self.0.contents()?.note_sender(&who.identity, content);
        Ok(Response::new(pb::PutContentResponse {}))
    }
}

/// Lists the contents that a caller may name: its deployments' contents, and its uploads to this node. Knowing a digest is not
/// enough, because viewers see digests, and a small file's digest can be guessed.
pub(in crate::rpc) fn list_known(api: &Api, state: &State, who: &Principal) -> BTreeSet<Digest> {
    let own = state.deployments().filter(|d| covers(&who.deployments, d.name.as_str()));
    let mut known: BTreeSet<_> = own.flat_map(|d| state.contents_of(&d.name)).collect();
    known.extend(api.contents().iter().flat_map(|store| store.list_sent_by(&who.identity)));
    known
}

fn digest(bytes: &[u8]) -> Result<Digest, ApiError> {
    let digest = bytes.try_into().map(Digest);
    digest.map_err(|_| ApiError::new(ErrorCode::ValidationFailed, "a digest has 32 bytes"))
}

/// Receives a content in pieces, up to the maximum size.
pub(in crate::rpc) async fn collect(
    mut pieces: Streaming<pb::ContentPiece>,
) -> Result<(Digest, Bytes), Status> {
    let mut content = None;
    let mut archive = BytesMut::new();
    while let Some(piece) = pieces.message().await? {
        if content.is_none() {
            content = Some(digest(&piece.digest)?);
        }
        if archive.len() + piece.data.len() > MAX_CONTENT_BYTES {
            let message = format!("a file of a manifest has at most {MAX_CONTENT_BYTES} bytes");
            return Err(ApiError::new(ErrorCode::ValidationFailed, message).into());
        }
        archive.extend_from_slice(&piece.data);
    }
    let nothing = || ApiError::new(ErrorCode::ValidationFailed, "the request contains no data");
    let content = content.ok_or_else(nothing)?;
    if Digest::of(&archive) != content {
        let message = format!("the data does not match the digest {}", content.short());
        return Err(ApiError::new(ErrorCode::ValidationFailed, message).into());
    }
    Ok((content, archive.freeze()))
}

/// Splits a content into messages.
fn pieces(content: Digest, archive: &Bytes) -> Vec<pb::ContentPiece> {
    let first = pb::ContentPiece { digest: Bytes::copy_from_slice(&content.0), data: Bytes::new() };
    let data = (0..archive.len()).step_by(PIECE_BYTES).map(|from| {
        let data = archive.slice(from..archive.len().min(from + PIECE_BYTES));
        pb::ContentPiece { digest: Bytes::new(), data }
    });
    std::iter::once(first).chain(data).collect()
}

/// Sends a content that this node has.
pub(in crate::rpc) fn send(
    api: &Arc<Api>,
    membership: &Membership,
    content: &[u8],
) -> Result<Response<Answers<pb::ContentPiece>>, ApiError> {
    let content = digest(content)?;
    let archive =
        api.contents()?.read(&membership.keyring, &content).ok_or_else(|| missing(content))?;
    let archive = Bytes::copy_from_slice(&archive);
    Ok(answers(api, move |reader| {
        Box::pin(async move {
            for piece in pieces(content, &archive) {
                reader.send(piece).await?;
            }
            Ok(())
        })
    }))
}

fn missing(content: Digest) -> ApiError {
    let message = format!("the manifest file {} is missing", content.short());
    ApiError::new(ErrorCode::ContentMissing, message)
}

/// Stores a content on as many voters as a majority needs, then on this node.
async fn replicate(
    api: &Api,
    membership: &Membership,
    content: Digest,
    archive: Bytes,
) -> Result<(), ApiError> {
    let voters: BTreeSet<NodeId> = membership.raft.status().borrow().voters().collect();
    let needed = copies(voters.len());
    let mut held = usize::from(voters.contains(&membership.id));
    let state = membership.state.newest();
    let others = holders(&content, &voters);
    let others = others.into_iter().filter(|id| *id != membership.id);
    let mut others = others.filter_map(|id| state.node(id).cloned());
    let mut last = None;
    while held < needed {
        let next: Vec<Arc<Node>> = others.by_ref().take(needed - held).collect();
        if next.is_empty() {
            break;
        }
        for kept in join_all(next.iter().map(|node| send_to(api, node, content, &archive))).await {
            match kept {
                Ok(()) => held += 1,
                Err(error) => last = Some(error),
            }
        }
    }
    if held < needed {
        let of = voters.len();
        let message = format!("only {held} of {of} voters can store the files of the manifest");
        let cause = last.map(|error| error.to_string()).unwrap_or_default();
        return Err(ApiError::new(ErrorCode::QuorumLost, message).with("cause", cause));
    }
    // This node comes last: a content that it has counts as stored on enough voters.
    api.contents()?.put(&membership.keyring, &content, &archive)
}

async fn send_to(api: &Api, node: &Node, content: Digest, archive: &Bytes) -> Result<(), ApiError> {
    let mut client = RelayClient::new(api.peers.channel(node)?);
    let sent = client.keep_content(futures::stream::iter(pieces(content, archive)));
    match tokio::time::timeout(TRANSFER_TIMEOUT, sent).await {
        Ok(kept) => kept.map(drop).map_err(|status| relayed(&node.name, status)),
        Err(_) => Err(timed_out(node)),
    }
}

fn timed_out(node: &Node) -> ApiError {
    let message =
        format!("node {} did not respond within {} s", node.name, TRANSFER_TIMEOUT.as_secs());
    ApiError::new(ErrorCode::NodeUnreachable, message)
}

/// Fetches a content from a member that has it. Asks its holders first.
///
/// # Errors
/// `content_missing` when no member that answers has it.
pub async fn fetch(api: &Api, membership: &Membership, content: Digest) -> Result<(), ApiError> {
    let state = membership.state.newest();
    let voters: BTreeSet<NodeId> = membership.raft.status().borrow().voters().collect();
    let order = holders(&content, &voters);
    let learners = state.nodes().map(|node| node.id).filter(|id| !voters.contains(id));
    let order = order.into_iter().chain(learners).filter(|id| *id != membership.id);
    for node in order.filter_map(|id| state.node(id)) {
        match tokio::time::timeout(TRANSFER_TIMEOUT, fetch_from(api, node, content)).await {
            Ok(Ok(archive)) => {
                return api.contents()?.put(&membership.keyring, &content, &archive);
            }
            Ok(Err(error)) => tracing::debug!(node = %node.name, %error, "no content"),
            Err(_) => tracing::debug!(node = %node.name, "no answer to the request for a file"),
        }
    }
    Err(missing(content))
}

async fn fetch_from(api: &Api, node: &Node, content: Digest) -> Result<Bytes, ApiError> {
    let mut client = RelayClient::new(api.peers.channel(node)?);
    let answer = client.content(pb::RelayContent { digest: content.0.to_vec() }).await;
    let answer = answer.map_err(|status| relayed(&node.name, status))?;
    let collected = collect(answer.into_inner()).await;
    collected.map(|(_, archive)| archive).map_err(|status| relayed(&node.name, status))
}

/// Fetches the contents of a manifest that this node does not have.
///
/// # Errors
/// `content_missing`.
pub(in crate::rpc) async fn require(
    api: &Api,
    membership: &Membership,
    contents: BTreeSet<Digest>,
) -> Result<(), ApiError> {
    for content in contents {
        if !api.contents()?.has(&content) {
            fetch(api, membership, content).await?;
        }
    }
    Ok(())
}
