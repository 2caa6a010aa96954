//! The `PeerTransport` of real clusters: gRPC over mutual TLS. Connections are pooled, opened on first use and opened
//! again after a loss.

use std::{
    collections::BTreeMap,
    io,
    net::SocketAddr,
    sync::{Arc, Mutex, RwLock},
    time::Duration,
};

use async_trait::async_trait;
use bytes::Bytes;
use hyper_util::rt::TokioIo;
use jaco_model::{
    error::{ApiError, ErrorCode},
    model::NodeId,
    pb::{self, internal_client::InternalClient, raft_client::RaftClient},
    sync::{LockExt as _, RwLockExt as _},
};
use rustls_pki_types::ServerName;
use tokio::{net::TcpStream, time::Instant};
use tokio_rustls::TlsConnector;
use tonic::{
    Code, Status,
    transport::{Channel, Endpoint},
};

use super::{
    enrol::enrol,
    peer_requests::{PeerAnswer, PeerQuery},
    transport::{PeerReply, PeerRequest, PeerTransport, TransportError},
    types::Peer,
};
use crate::pki::{self, CaPin, Credentials, PeerIdentity, PkiError};

const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);
/// Interval of keep-alive pings and time limit for their answers. A connection without answers is closed.
const KEEPALIVE_TIMEOUT: Duration = Duration::from_secs(2);
/// Maximum size of a message between members: many log entries, or a chunk of a snapshot.
pub(super) const MAX_MESSAGE_SIZE: usize = 256 << 20;
/// Bytes of one stream that may wait for its reader. A connection has room for as many waiting streams as it carries,
/// so that the next one is not blocked.
const STREAM_WINDOW: u32 = 512 << 10;
const CONNECTION_WINDOW: u32 = 256 * STREAM_WINDOW;
/// Number of calls after which streams get a new connection. A connection carries 256 streams, and further ones would wait
/// until one of them ends. The old connection closes with its last stream.
const MAX_STREAM_CALLS: u32 = 128;
/// Time without calls after which a connection is replaced. Only one with open calls is pinged, so it may have died
/// unnoticed, for example because this node has got another address.
const MAX_IDLE_TIME: Duration = Duration::from_secs(5);
/// Time without calls after which the pool drops a connection when it opens another one. The transport is not told when a
/// member is removed, and its connections would stay forever.
const MAX_POOLED_TIME: Duration = Duration::from_mins(5);
/// Size of a snapshot chunk.
const CHUNK_BYTES: usize = 1 << 20;

/// Calls members over mutual TLS. Clones share their connections.
#[derive(Clone, Default)]
pub struct GrpcTransport {
    shared: Arc<TransportState>,
}

#[derive(Default)]
struct TransportState {
    trust: RwLock<Option<PeerTrust>>,
    channels: Mutex<BTreeMap<(NodeId, SocketAddr, Lane), PooledChannel>>,
}

struct PooledChannel {
    channel: Channel,
    calls: u32,
    used_at: Instant,
}

/// The kind of traffic on a connection. Slow readers of streams can fill their connection, so raft calls use another
/// one.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Lane {
    Calls,
    Streams,
}

#[derive(Clone)]
struct PeerTrust {
    ca_pem: String,
    credentials: Credentials,
}

impl std::fmt::Debug for GrpcTransport {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("GrpcTransport")
    }
}

/// The error of calls before [`GrpcTransport::trust`].
#[derive(Debug, thiserror::Error)]
#[error("this node has no certificate yet")]
struct NoCertificate;

impl GrpcTransport {
    /// Creates a transport that makes no calls before [`Self::trust`]: a node that forms a cluster has no certificate
    /// when its log begins.
    #[must_use]
    pub fn new() -> Self {
        Self::default()
    }

    /// Sets the trusted CA and this node's credentials for all further calls.
    pub fn trust(&self, ca_pem: &str, credentials: Credentials) {
        let trust = PeerTrust { ca_pem: ca_pem.to_owned(), credentials };
        *self.shared.trust.write_anyway() = Some(trust);
        self.shared.channels.lock_anyway().clear();
    }

    /// Returns a connection to a member's API port for streams.
    ///
    /// # Errors
    /// [`TransportError::Unreachable`] when this node has no certificate yet.
    pub fn streams(&self, to: &Peer) -> Result<Channel, TransportError> {
        self.channel(to, to.member.api_addr, Lane::Streams).map_err(|error| error.at_peer(to.id))
    }

    fn channel(&self, to: &Peer, addr: SocketAddr, lane: Lane) -> Result<Channel, CallError> {
        let mut channels = self.shared.channels.lock_anyway();
        // Raft repeats a call that fails.
        let is_usable = |pooled: &&mut PooledChannel| {
            pooled.calls < MAX_STREAM_CALLS
                && (addr == to.member.raft_addr || pooled.used_at.elapsed() < MAX_IDLE_TIME)
        };
        if let Some(pooled) = channels.get_mut(&(to.id, addr, lane)).filter(is_usable) {
            pooled.used_at = Instant::now();
            pooled.calls += u32::from(lane == Lane::Streams);
            return Ok(pooled.channel.clone());
        }
        let trust = self.shared.trust.read_anyway().clone();
        let channel = connect(&trust.ok_or(NoCertificate)?, to, addr, lane)?;
        // The member's address has changed: connections to the former one are useless.
        channels.retain(|(id, at, _), _| {
            *id != to.id || *at == to.member.raft_addr || *at == to.member.api_addr
        });
        // Open calls keep their connection.
        channels.retain(|_, pooled| pooled.used_at.elapsed() < MAX_POOLED_TIME);
        let pooled = PooledChannel { channel: channel.clone(), calls: 1, used_at: Instant::now() };
        channels.insert((to.id, addr, lane), pooled);
        Ok(channel)
    }

    async fn send(&self, to: &Peer, request: PeerRequest) -> Result<PeerReply, CallError> {
        let raft = || {
            let channel = self.channel(to, to.member.raft_addr, Lane::Calls)?;
            Ok::<_, CallError>(RaftClient::new(channel).max_decoding_message_size(MAX_MESSAGE_SIZE))
        };
        let internal = || {
            let channel = self.channel(to, to.member.api_addr, Lane::Calls)?;
            Ok::<_, CallError>(InternalClient::new(channel))
        };
        let message = |payload: Bytes| pb::RaftMessage { payload: payload.into() };
        let reply = match request {
            PeerRequest::AppendEntries(b) => raft()?.append_entries(message(b)).await?,
            PeerRequest::Vote(b) => raft()?.vote(message(b)).await?,
            PeerRequest::PreVote(b) => raft()?.pre_vote(message(b)).await?,
            PeerRequest::TransferLeader(b) => raft()?.transfer_leader(message(b)).await?,
            PeerRequest::Snapshot { header, data } => {
                raft()?.snapshot(tokio_stream::iter(chunks(header, data))).await?
            }
            PeerRequest::Propose { envelope, relayed } => {
                let request = pb::ProposeRequest { envelope: envelope.into(), relayed };
                let reply = internal()?.propose(request).await?.into_inner();
                let outcome = reply.outcome.into();
                return Ok(PeerReply::Applied { index: reply.index, outcome });
            }
            PeerRequest::ReadIndex => {
                let reply = internal()?.read_index(pb::ReadIndexRequest {}).await?;
                return Ok(PeerReply::ReadIndex(reply.into_inner().index));
            }
            PeerRequest::Ask(ask) => return Ok(PeerReply::Told(ask_peer(internal()?, ask).await?)),
        };
        Ok(PeerReply::Message(reply.into_inner().payload.into()))
    }
}

async fn ask_peer(
    mut member: InternalClient<Channel>,
    ask: PeerQuery,
) -> Result<PeerAnswer, Status> {
    Ok(match ask {
        PeerQuery::Heartbeat(m) => PeerAnswer::Heartbeat(member.heartbeat(m).await?.into_inner()),
        PeerQuery::Sign(m) => PeerAnswer::Signed(member.sign(m).await?.into_inner()),
        PeerQuery::DataKeys => {
            PeerAnswer::DataKeys(member.data_keys(pb::DataKeysRequest {}).await?.into_inner())
        }
        PeerQuery::OfferKey(m) => {
            member.offer_key(m).await?;
            PeerAnswer::KeyTaken
        }
        PeerQuery::HandOver(to) => {
            member.hand_over(pb::HandOverRequest { to: to.0 }).await?;
            PeerAnswer::HandingOver
        }
        PeerQuery::Overview => {
            PeerAnswer::Overview(member.overview(pb::OverviewRequest {}).await?.into_inner())
        }
    })
}

fn chunks(header: Bytes, data: Bytes) -> impl Iterator<Item = pb::SnapshotChunk> + Send + 'static {
    let first = pb::SnapshotChunk { header: header.into(), data: Vec::new() };
    let starts = (0..data.len()).step_by(CHUNK_BYTES);
    let rest = starts.map(move |at| {
        let piece = data.slice(at..data.len().min(at + CHUNK_BYTES));
        pb::SnapshotChunk { header: Vec::new(), data: piece.into() }
    });
    std::iter::once(first).chain(rest)
}

fn connect(
    trust: &PeerTrust,
    to: &Peer,
    addr: SocketAddr,
    lane: Lane,
) -> Result<Channel, CallError> {
    let cluster = trust.credentials.identity().cluster;
    let expected = PeerIdentity { cluster, node: to.member.name.clone(), member: to.id };
    let config = pki::client_config(&trust.ca_pem, &trust.credentials, expected)?;
    let connector = TlsConnector::from(config);
    let dial = tower::service_fn(move |_: http::Uri| {
        let connector = connector.clone();
        async move {
            let tcp = TcpStream::connect(addr).await?;
            tcp.set_nodelay(true)?;
            // The verifier checks the identity in the certificate. The address is only a formality.
            let tls = connector.connect(ServerName::from(addr.ip()), tcp).await?;
            Ok::<_, io::Error>(TokioIo::new(tls))
        }
    });
    let endpoint = Endpoint::from_shared(format!("http://{addr}"))?
        .connect_timeout(CONNECT_TIMEOUT)
        .http2_keep_alive_interval(KEEPALIVE_TIMEOUT)
        .keep_alive_timeout(KEEPALIVE_TIMEOUT);
    let endpoint = match lane {
        Lane::Calls => endpoint,
        Lane::Streams => endpoint
            .initial_stream_window_size(STREAM_WINDOW)
            .initial_connection_window_size(CONNECTION_WINDOW),
    };
    Ok(endpoint.connect_with_connector_lazy(dial))
}

/// The error of one call, before the called member is added to it.
#[derive(Debug, thiserror::Error)]
enum CallError {
    #[error(transparent)]
    NoCertificate(#[from] NoCertificate),
    #[error(transparent)]
    Pki(#[from] PkiError),
    #[error(transparent)]
    Endpoint(#[from] tonic::transport::Error),
    #[error(transparent)]
    Status(#[from] Status),
}

impl CallError {
    fn at_peer(self, peer: NodeId) -> TransportError {
        match self {
            // A status without a source was sent by the member itself.
            Self::Status(status)
                if std::error::Error::source(&status).is_none()
                    && status.code() != Code::Cancelled =>
            {
                TransportError::Refused { peer, source: ApiError::from(status) }
            }
            error => TransportError::Unreachable { peer, source: Box::new(error) },
        }
    }
}

#[async_trait]
impl PeerTransport for GrpcTransport {
    async fn call(
        &self,
        to: &Peer,
        request: PeerRequest,
        timeout: Duration,
    ) -> Result<PeerReply, TransportError> {
        match tokio::time::timeout(timeout, self.send(to, request)).await {
            Ok(Ok(reply)) => Ok(reply),
            Ok(Err(error)) => Err(error.at_peer(to.id)),
            Err(_) => Err(TransportError::TimedOut { peer: to.id, after: timeout }),
        }
    }

    async fn enrol(
        &self,
        address: &str,
        pin: &CaPin,
        request: pb::EnrolRequest,
    ) -> Result<pb::EnrolReply, ApiError> {
        enrol(address, pin, request).await
    }
}

/// Assembles a snapshot from its chunks.
#[derive(Debug, Default)]
pub(super) struct SnapshotAssembler {
    header: Option<Bytes>,
    data: Vec<u8>,
}

impl SnapshotAssembler {
    pub(super) fn add(&mut self, chunk: pb::SnapshotChunk) {
        if self.header.is_none() {
            self.header = Some(chunk.header.into());
        }
        self.data.extend_from_slice(&chunk.data);
    }
    pub(super) fn finish(self) -> Result<PeerRequest, ApiError> {
        let header = self.header.ok_or_else(|| {
            ApiError::new(ErrorCode::VersionMismatch, "a snapshot came without its header")
        })?;
        Ok(PeerRequest::Snapshot { header, data: self.data.into() })
    }
}

#[cfg(test)]
mod tests {
    use jaco_model::model::{ClusterId, Timestamp};

    use super::*;
    use crate::{pki::Authority, raft::types::Member};

    fn create_peer(id: u64) -> Peer {
        let address = SocketAddr::from(([127, 0, 0, 1], 7000));
        let name = format!("node{id}").parse().unwrap();
        Peer { id: NodeId(id), member: Member { name, api_addr: address, raft_addr: address } }
    }

    #[tokio::test(start_paused = true)]
    async fn the_pool_forgets_members_that_are_no_longer_called() {
        let now = Timestamp::from_system_time(std::time::SystemTime::now());
        let cluster = ClusterId(uuid::Uuid::from_u128(1));
        let authority = Authority::create(cluster, now).unwrap();
        let own = PeerIdentity { cluster, node: "own".parse().unwrap(), member: NodeId(0) };
        let issued = authority.issue(&own, &[], now).unwrap();
        let transport = GrpcTransport::new();
        transport.trust(authority.ca_pem(), Credentials::new(&issued).unwrap());

        // The first member stays, and the other one is replaced again and again. Channels connect only for a call.
        for replacement in 2..10 {
            tokio::time::advance(MAX_POOLED_TIME).await;
            transport.streams(&create_peer(1)).unwrap();
            transport.streams(&create_peer(replacement)).unwrap();
        }

        let channels = transport.shared.channels.lock_anyway();
        assert_eq!(Vec::from_iter(channels.keys().map(|(id, ..)| id.0)), [1, 9]);
    }
}
