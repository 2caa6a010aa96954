//! Connects the relay services of the nodes, through which a node asks the others for their volumes and sends them files.
//!
//! A node serves other members only on its TLS port. Each simulated node therefore gets a second server with the real
//! services, over the same membership, container engine and files. Streams have no delay, but partitions cut them.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{Arc, Mutex},
    time::Duration,
};

use async_trait::async_trait;
use jaco_control::{
    contents::ContentStore,
    rpc::{self, Api, ClusterInit, CreatedCluster, Joined, Membership, Peers, Server},
};
use jaco_engine::{
    node::testing::{HostServices, member_server},
    testing::Host,
};
use jaco_model::{
    error::{ApiError, ErrorCode},
    model::{Identity, Node, NodeName, Principal},
    sync::LockExt as _,
};
use jaco_raft::{
    pki::{JoinSecret, PeerIdentity},
    raft::PeerServer,
};
use tokio::sync::{mpsc, watch};
use tokio_util::{sync::CancellationToken, task::TaskTracker};
use tonic::transport::Channel;

use super::{breakable::BreakableData, inventory::RelayedStorage};

/// The time after which a connection across a partition fails.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);

/// The streams between all hosts. Clones share them.
#[derive(Clone, Default)]
pub struct Streams(Arc<Mutex<StreamState>>);

#[derive(Default)]
struct StreamState {
    members: BTreeMap<NodeName, (Arc<Membership>, Server)>,
    /// The directions in which the network loses all messages.
    cut: BTreeSet<(NodeName, NodeName)>,
    /// Breaks the open streams of volumes when a partition changes or a member stops.
    disturbed: CancellationToken,
}

impl Streams {
    /// Returns the connections of a host to the others.
    pub fn peers_of(&self, host: &NodeName) -> Arc<dyn Peers> {
        Arc::new(HostStreams { host: host.clone(), streams: self.clone() })
    }

    /// Follows the memberships of the hosts and the partitions between them.
    pub fn update(&self, hosts: &[Host], cut: BTreeSet<(NodeName, NodeName)>) {
        let mut state = self.0.lock_anyway();
        let has_stopped =
            |host: &Host| host.membership().is_none() && state.members.contains_key(host.name());
        if state.cut != cut || hosts.iter().any(has_stopped) {
            std::mem::take(&mut state.disturbed).cancel();
        }
        state.cut = cut;
        for host in hosts {
            let known = state.members.remove(host.name());
            let Some(membership) = host.membership() else { continue };
            let known = known.filter(|(known, _)| Arc::ptr_eq(known, &membership));
            let member =
                known.or_else(|| Some((membership.clone(), self.serve(host, membership)?)));
            state.members.extend(member.map(|member| (host.name().clone(), member)));
        }
    }

    /// Returns a token that the next fault cancels.
    pub(super) fn watch_faults(&self) -> CancellationToken {
        self.0.lock_anyway().disturbed.clone()
    }

    fn serve(&self, host: &Host, membership: Arc<Membership>) -> Option<Server> {
        let contents = Arc::new(ContentStore::new(host.data_dir().join("contents")));
        let runtime = host.node_runtime()?;
        let services = HostServices::new(host.name(), runtime, contents.clone());
        let data = Arc::new(BreakableData { streams: self.clone(), own: host.volume_data()? });
        let storage = RelayedStorage { own: host.containers()?, contents, data };
        let peers = PeerServer::new(&membership.raft, membership.cluster, Arc::new(|_| None));
        let api = Api {
            node: host.name().clone(),
            version: env!("CARGO_PKG_VERSION"),
            membership: watch::channel(Some(membership)).1,
            founder: Arc::new(AlreadyMember),
            logs: services.logs,
            containers: Arc::new(storage),
            doctor: services.doctor,
            mesh: services.mesh,
            serving: services.serving,
            peers: self.peers_of(host.name()),
            clock: Arc::new(host.clock().clone()),
            stopping: CancellationToken::new(),
            streams: TaskTracker::new(),
            attempts: Mutex::default(),
        };
        Some(member_server(Arc::new(api), &peers))
    }
}

struct HostStreams {
    host: NodeName,
    streams: Streams,
}

impl Peers for HostStreams {
    fn channel(&self, to: &Node) -> Result<Channel, ApiError> {
        let state = self.streams.0.lock_anyway();
        let (dial, mut incoming) = mpsc::channel(1);
        let from = &self.host;
        let to = &to.name;
        if [(from, to), (to, from)]
            .iter()
            .any(|&(a, b)| state.cut.contains(&(a.clone(), b.clone())))
        {
            tokio::spawn(async move {
                let _unanswered = incoming.recv().await;
                tokio::time::sleep(CONNECT_TIMEOUT).await;
            });
        } else if let (Some((caller, _)), Some((_, server))) =
            (state.members.get(from), state.members.get(to))
        {
            let identity =
                PeerIdentity { cluster: caller.cluster, node: from.clone(), member: caller.id };
            let incoming = rpc::from_member(incoming, identity);
            tokio::spawn(server.clone().serve(incoming, CancellationToken::new()));
        }
        Ok(rpc::client(dial))
    }
}

/// Refuses to create or join a cluster. Other members never ask for that.
struct AlreadyMember;

#[async_trait]
impl ClusterInit for AlreadyMember {
    async fn found(&self, _: &Principal, _: Identity) -> Result<CreatedCluster, ApiError> {
        Err(ApiError::new(ErrorCode::ClusterAlreadyInitialized, "this node is a member"))
    }
    async fn join(&self, _: String, _: JoinSecret) -> Result<Joined, ApiError> {
        Err(ApiError::new(ErrorCode::ClusterAlreadyInitialized, "this node is a member"))
    }
}
