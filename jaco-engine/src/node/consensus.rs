//! Starts the raft log of this node and reads it.

use std::{sync::Arc, time::Duration};

use jaco_control::{
    control::{LeaderTaskStatuses, Lease, Sessions},
    rpc::Membership,
};
use jaco_model::{error::ApiError, model::NodeId};
use jaco_raft::{
    raft::{Member, Raft, RaftOptions, RaftStorage},
    retry::Backoff,
};
use jaco_state::{seal::Keyring, state::State};
use tokio::{
    sync::watch,
    time::{Instant, sleep},
};

use super::{
    data_dir::MemberFile,
    dependencies::NodeDependencies,
    error::NodeError,
    membership::{
        peer_requests::NodePeerRequestHandler, starts::DaemonStarts, successor::SuccessorCluster,
    },
};

/// Maximum time until a node that has just started its log has a leader.
const ELECTION_TIMEOUT: Duration = Duration::from_secs(10);

/// The raft log of this node with the keys and sessions that belong to it.
#[derive(Clone)]
pub(crate) struct Consensus {
    pub(crate) raft: Raft,
    pub(crate) keyring: Keyring,
    pub(crate) sessions: Sessions,
    /// A random number that tells this daemon from a former one, and from one on a host with a copy of the data.
    pub(crate) start: u64,
}

impl Consensus {
    /// Starts the raft log from its storage.
    pub(crate) async fn start(
        id: NodeId,
        storage: Arc<dyn RaftStorage>,
        dependencies: &NodeDependencies,
        keyring: Keyring,
    ) -> Result<Self, NodeError> {
        let sessions = Sessions::default();
        let start = rand::random_range(1..=u64::MAX);
        let request_handler = NodePeerRequestHandler {
            id,
            start,
            starts: DaemonStarts::default(),
            keyring: keyring.clone(),
            sessions: sessions.clone(),
            clock: Arc::clone(&dependencies.clock),
            successor: SuccessorCluster::default(),
        };
        let options = RaftOptions {
            id,
            storage,
            transport: dependencies.transport(),
            clock: Arc::clone(&dependencies.clock),
            timing: dependencies.timing.clone(),
            desk: Arc::new(request_handler),
        };
        let raft = Raft::start(options).await.map_err(NodeError::Raft)?;
        Ok(Self { raft, keyring, sessions, start })
    }

    /// Makes this node the only voter of its log. Does nothing if the log already has voters.
    pub(crate) async fn initialize_voter(&self, me: Member) -> Result<(), NodeError> {
        self.raft.initialize(me).await.map_err(NodeError::Raft)
    }

    /// Returns a state that includes everything committed before this call. Waits up to [`ELECTION_TIMEOUT`]
    /// for a leader.
    pub(crate) async fn committed_state(&self) -> Result<Arc<State>, ApiError> {
        let deadline = Instant::now() + ELECTION_TIMEOUT;
        let mut pauses = Backoff::new(Duration::from_millis(10), Duration::from_millis(200));
        loop {
            match self.raft.present().await {
                Err(error) if Instant::now() < deadline => {
                    tracing::debug!(%error, "waiting for a raft leader");
                    sleep(pauses.pause()).await;
                }
                result => return result,
            }
        }
    }

    /// Builds the membership that the API and the node's tasks use.
    pub(crate) fn membership(self, member: &MemberFile) -> Membership {
        let Self { raft, keyring, .. } = self;
        let MemberFile { cluster, node: id, name, others } = member.clone();
        let state = raft.state();
        let submitter = raft.submitter();
        if let Some(cluster) = state.newest().cluster() {
            // If the key is missing, the task in `membership::data_keys` fetches it.
            let _ = keyring.put_in_force(cluster.data_key);
        }
        let statuses = LeaderTaskStatuses::default();
        let lease = Arc::new(watch::Sender::new(Lease::at_start()));
        Membership {
            cluster,
            id,
            name,
            others,
            state,
            submitter,
            raft,
            keyring,
            board: statuses,
            lease,
            unreported: Arc::default(),
        }
    }
}
