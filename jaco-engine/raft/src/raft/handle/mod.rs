//! The raft group as one member takes part in it: start, initialisation, status, membership changes and shutdown.

mod voter_change;

use std::{
    collections::{BTreeMap, BTreeSet},
    fmt,
    sync::{Arc, OnceLock, atomic::AtomicUsize},
    time::Duration,
};

use futures::FutureExt as _;
use jaco_model::{
    error::{ApiError, ErrorCode},
    model::NodeId,
    pb,
};
use jaco_state::state::State;
use openraft::{
    ChangeMembers, ReadPolicy,
    errors::{
        ClientWriteError, InitializeError, LinearizableReadError, RaftError as OpenraftError,
    },
};
use tokio::{sync::watch, task::JoinHandle, time::Instant};
use tokio_util::task::AbortOnDropHandle;

use super::{
    addresses::LearnedAddresses,
    contacts::Contacts,
    digests::{CheckpointSlot, StateDigester},
    error::RaftError,
    follow::{StatusSource, follow_status},
    hand_over::hand_over_while_blocked,
    log_store::LogStore,
    machine::StateMachine,
    network::PeerNetwork,
    options::RaftOptions,
    peer_requests::{PeerAnswer, PeerQuery, PeerRequestHandler},
    replay,
    service::PeerService,
    status::RaftStatus,
    storage::{RaftStorage, run_blocking},
    transport::{PeerReply, PeerRequest, TransportError},
    types::{C, Member, Peer},
    writer::RaftLogWriter,
};
use crate::{clock::Clock, opaque::Opaque, submit::Submitter, watch::StateWatch};

/// openraft's handle.
pub(crate) type OpenraftHandle = openraft::Raft<C, StateMachine>;

/// Time limit for the leader to confirm that it leads.
const READ_INDEX_TIMEOUT: Duration = Duration::from_secs(3);
/// Time limit for the state machine to install a snapshot that has replaced entries of the log.
const SNAPSHOT_TIMEOUT: Duration = Duration::from_secs(10);

/// The raft group as one member takes part in it. Clones share it.
#[derive(Clone)]
pub struct Raft {
    inner: Opaque<RaftParts>,
}

struct RaftParts {
    id: NodeId,
    group: OpenraftHandle,
    network: PeerNetwork,
    storage: Arc<dyn RaftStorage>,
    writer: Arc<RaftLogWriter>,
    clock: Arc<dyn Clock>,
    state: StateWatch,
    checkpoint: CheckpointSlot,
    status: watch::Receiver<RaftStatus>,
    status_task: JoinHandle<()>,
    _hand_over_task: AbortOnDropHandle<()>,
    request_handler: Arc<dyn PeerRequestHandler>,
}

impl fmt::Debug for Raft {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Raft({})", self.inner.id)
    }
}

impl Drop for RaftParts {
    fn drop(&mut self) {
        self.status_task.abort();
    }
}

impl Raft {
    /// Starts raft with the content of the storage. If the storage is empty, the node waits to be
    /// [initialised](Self::initialize), or for a call from a leader that has added it.
    ///
    /// # Errors
    /// [`RaftError`] when the storage holds something this version cannot read.
    pub async fn start(options: RaftOptions) -> Result<Self, RaftError> {
        let RaftOptions { id, storage, transport, clock, timing, desk: request_handler } = options;
        let config = Arc::new(timing.config()?);
        let loading = storage.clone();
        let (machine, state) = run_blocking(storage.clone(), move |_| StateMachine::load(loading))
            .await
            .map_err(|e| RaftError::Stopped(e.into()))??;
        let halt = machine.halt();
        let checkpoint = machine.checkpoint();
        let known = Arc::new(OnceLock::new());
        let contacts = Contacts::default();
        let learned = LearnedAddresses::default();
        let network = PeerNetwork { me: id, transport, contacts, learned, group: known.clone() };
        let log = LogStore::new(storage.clone());
        let group = OpenraftHandle::new(id.0, config, network.clone(), log, machine)
            .boxed()
            .await
            .map_err(|e| RaftError::Stopped(e.into()))?;
        let source = StatusSource {
            metrics: group.metrics(),
            lease: timing.election.1,
            halt: halt.clone(),
            storage: storage.clone(),
        };
        let (status, status_task) = follow_status(source);
        known.get_or_init(|| status.clone());
        let hand_over = tokio::spawn(hand_over_while_blocked(id, status.clone(), group.clone()));
        let writer = Arc::new(RaftLogWriter {
            raft: group.clone(),
            network: network.clone(),
            storage: storage.clone(),
            state: state.clone(),
            halt,
            clock: clock.clone(),
            request_handler: request_handler.clone(),
            turn: AtomicUsize::new(0),
        });
        let inner = RaftParts {
            id,
            group,
            network,
            storage,
            writer,
            clock,
            state,
            checkpoint,
            status,
            status_task,
            _hand_over_task: AbortOnDropHandle::new(hand_over),
            request_handler,
        };
        let raft = Self { inner: Opaque::new(inner) };
        raft.elect_if_alone().await?;
        Ok(raft)
    }

    /// Starts an election at once if this node is the only voter, because no other vote is needed.
    async fn elect_if_alone(&self) -> Result<(), RaftError> {
        let me = self.inner.id.0;
        let alone = self.inner.group.with_raft_state(move |state| {
            state.membership_state.effective().voter_ids().collect::<Vec<_>>() == [me]
        });
        if alone.boxed().await.map_err(|e| RaftError::Stopped(e.into()))? {
            let elected = self.inner.group.trigger().elect(false).boxed().await;
            elected.map_err(|e| RaftError::Stopped(e.into()))?;
        }
        Ok(())
    }

    /// Forms a group of this node alone. Does nothing if the node belongs to a group already.
    ///
    /// # Errors
    /// [`RaftError::Stopped`].
    pub async fn initialize(&self, me: Member) -> Result<(), RaftError> {
        match self.inner.group.initialize(BTreeMap::from([(self.inner.id.0, me)])).boxed().await {
            Ok(()) | Err(OpenraftError::APIError(InitializeError::NotAllowed(_))) => Ok(()),
            Err(OpenraftError::APIError(e)) => Err(RaftError::Membership(e.into())),
            Err(OpenraftError::Fatal(e)) => Err(RaftError::Stopped(e.into())),
        }
    }

    /// Returns the id of this node.
    #[must_use]
    pub fn id(&self) -> NodeId {
        self.inner.id
    }

    /// Returns a subscription to the newest state on this node.
    #[must_use]
    pub fn state(&self) -> StateWatch {
        self.inner.state.subscribe()
    }

    /// Creates the source of the digests that this node reports. A node must have only one.
    #[doc(hidden)]
    #[must_use]
    pub fn create_digester(&self) -> StateDigester {
        StateDigester::new(self.inner.storage.clone(), self.state(), self.inner.checkpoint.clone())
    }

    /// Returns a subscription to this node's view of the group.
    #[must_use]
    pub fn status(&self) -> watch::Receiver<RaftStatus> {
        self.inner.status.clone()
    }

    /// Returns a submitter, which writes commands.
    #[must_use]
    pub fn submitter(&self) -> Submitter {
        Submitter::new(self.inner.writer.clone(), self.inner.clock.clone(), self.state())
    }

    /// Returns the service that answers calls of other members.
    #[must_use]
    pub fn service(&self) -> PeerService {
        let inner = &self.inner;
        PeerService {
            raft: inner.group.clone(),
            writer: inner.writer.clone(),
            request_handler: inner.request_handler.clone(),
            state: self.state(),
            status: self.status(),
        }
    }

    /// Sends a question to a member. Answers it here if the member is this node.
    ///
    /// # Errors
    /// `peer_unreachable`, or the member's refusal.
    pub async fn ask(
        &self,
        peer: &Peer,
        ask: PeerQuery,
        timeout: Duration,
    ) -> Result<PeerAnswer, ApiError> {
        if peer.id != self.inner.id {
            return self.ask_at(peer, ask, timeout).await;
        }
        into_answer(self.service().handle(peer.id, PeerRequest::Ask(ask)).await?)
    }

    /// Sends a question to the addresses of a member, even if it is this node: another host may answer there.
    pub async fn ask_at(
        &self,
        peer: &Peer,
        ask: PeerQuery,
        timeout: Duration,
    ) -> Result<PeerAnswer, ApiError> {
        match self.inner.network.call(peer, PeerRequest::Ask(ask), timeout).await {
            Ok(reply) => into_answer(reply),
            Err(TransportError::Refused { source, .. }) => Err(source),
            Err(error) => Err(ApiError::new(ErrorCode::PeerUnreachable, error.to_string())),
        }
    }

    /// Records addresses of other members, which are tried when a member does not answer at those in the log.
    pub fn learn_addresses(&self, addresses: Vec<pb::MemberAddress>) {
        self.inner.network.learn(addresses);
    }

    /// Sends a question to the present leader.
    ///
    /// # Errors
    /// `no_leader` when none is known; else as [`Self::ask`].
    pub async fn ask_leader(
        &self,
        ask: PeerQuery,
        timeout: Duration,
    ) -> Result<PeerAnswer, ApiError> {
        let leader = self.leader().ok_or_else(no_leader)?;
        self.ask(&leader, ask, timeout).await
    }

    /// Returns the leader, if this node knows it.
    #[must_use]
    pub fn leader(&self) -> Option<Peer> {
        let status = self.inner.status.borrow();
        let id = status.leader?;
        let member = status.members.get(&id)?.member.clone();
        Some(Peer { id, member })
    }

    /// Returns the time since a member last answered this node. Only leaders and candidates call members.
    #[must_use]
    pub fn last_contact(&self, peer: NodeId) -> Option<Duration> {
        let answered = self.inner.network.contacts.of(peer).answered?;
        Some(Instant::now().saturating_duration_since(answered))
    }

    /// Returns the member that last called this node as the leader, and the time of that call.
    #[must_use]
    pub fn former_leader(&self) -> Option<(NodeId, Instant)> {
        self.inner.network.contacts.last_leader()
    }

    /// Returns the log index that a state must have reached to include everything that was committed before this call.
    /// The leader confirms that it leads; a follower asks the leader.
    ///
    /// # Errors
    /// `no_leader` when no leader confirms it.
    pub async fn read_index(&self) -> Result<u64, ApiError> {
        match self.leader() {
            Some(leader) if leader.id != self.inner.id => self.ask_read_index(&leader).await,
            Some(_) => leader_read_index(&self.inner.group).await,
            None => Err(no_leader()),
        }
    }

    async fn ask_read_index(&self, leader: &Peer) -> Result<u64, ApiError> {
        let request = PeerRequest::ReadIndex;
        match self.inner.network.call(leader, request, READ_INDEX_TIMEOUT).await {
            Ok(PeerReply::ReadIndex(index)) => Ok(index),
            Ok(_) => {
                Err(ApiError::new(ErrorCode::Internal, "the response does not match the request"))
            }
            Err(TransportError::Refused { source, .. }) => Err(source),
            Err(error) => Err(ApiError::new(ErrorCode::NoLeader, error.to_string())),
        }
    }

    /// Waits until this node's state includes everything that was committed before this call.
    ///
    /// # Errors
    /// `no_leader` when no leader confirms it.
    pub async fn present(&self) -> Result<Arc<State>, ApiError> {
        let index = self.read_index().await?;
        let mut state = self.state();
        let stopped = |_| ApiError::new(ErrorCode::NoLeader, "raft has stopped on this node");
        state.wait_for_index(index).await.map_err(stopped)
    }

    /// Returns the state after every entry in the log of this node, including entries that no leader has confirmed.
    ///
    /// # Errors
    /// [`RaftError`] when the log cannot be read or applied.
    pub async fn state_with_rest_of_log(&self) -> Result<Arc<State>, RaftError> {
        let mut states = self.state();
        let mut state = states.newest();
        loop {
            let apply = move |storage: &dyn RaftStorage| replay::apply_rest(&state, storage);
            let applied = run_blocking(self.inner.storage.clone(), apply).await;
            let (first, last) = match applied.map_err(|e| RaftError::Stopped(e.into()))? {
                Err(RaftError::Missing { first, last }) => (first, last),
                applied => return applied.map(Arc::new),
            };
            // A snapshot has just replaced these entries, so a state with all of them is about to follow.
            let newer = tokio::time::timeout(SNAPSHOT_TIMEOUT, states.wait_for_index(last)).await;
            state = match newer {
                Ok(Ok(newer)) => newer,
                _ => return Err(RaftError::Missing { first, last }),
            };
        }
    }

    /// Returns the term of an entry in the log of this node.
    ///
    /// # Errors
    /// [`RaftError`] when the log cannot be read.
    pub async fn term_of(&self, index: u64) -> Result<u64, RaftError> {
        let find = move |storage: &dyn RaftStorage| replay::term_of(index, storage);
        let found = run_blocking(self.inner.storage.clone(), find).await;
        found.map_err(|e| RaftError::Stopped(e.into()))?
    }

    /// Waits until everything that was committed when this node started is applied.
    ///
    /// # Errors
    /// [`RaftError::Stopped`] when raft stops before that.
    pub async fn caught_up(&self) -> Result<(), RaftError> {
        let mut status = self.status();
        let reached = status.wait_for(|s| s.caught_up).await;
        reached.map(drop).map_err(|e| RaftError::Stopped(e.into()))
    }

    /// Adds a learner. It catches up in the background; its lag shows the progress.
    ///
    /// # Errors
    /// [`RaftError::NotLeader`], or [`RaftError::Membership`] while another change is under way.
    pub async fn add_learner(&self, peer: Peer) -> Result<(), RaftError> {
        let added = self.inner.group.add_learner(peer.id.0, peer.member, false).boxed().await;
        added.map(drop).map_err(membership_error)
    }

    /// Replaces the set of voters. Former voters stay as learners.
    ///
    /// # Errors
    /// As [`Self::add_learner`].
    pub async fn set_voters(&self, voters: BTreeSet<NodeId>) -> Result<(), RaftError> {
        let voters: BTreeSet<u64> = voters.into_iter().map(|id| id.0).collect();
        let changed = self.inner.group.change_membership(voters, true).boxed().await;
        changed.map(drop).map_err(membership_error)
    }

    /// Removes a learner from the group.
    ///
    /// # Errors
    /// As [`Self::add_learner`].
    pub async fn remove_learner(&self, id: NodeId) -> Result<(), RaftError> {
        let change = ChangeMembers::RemoveNodes(BTreeSet::from([id.0]));
        let changed = self.inner.group.change_membership(change, false).boxed().await;
        changed.map(drop).map_err(membership_error)
    }

    /// Updates the addresses of a member.
    ///
    /// # Errors
    /// As [`Self::add_learner`].
    pub async fn update_member(&self, peer: Peer) -> Result<(), RaftError> {
        let change = ChangeMembers::SetNodes(BTreeMap::from([(peer.id.0, peer.member)]));
        let changed = self.inner.group.change_membership(change, true).boxed().await;
        changed.map(drop).map_err(membership_error)
    }

    /// Asks a voter to take over leadership. The transfer is complete when the status says so.
    ///
    /// # Errors
    /// [`RaftError::Stopped`].
    pub async fn transfer_leader(&self, to: NodeId) -> Result<(), RaftError> {
        let asked = self.inner.group.trigger().transfer_leader(to.0).boxed().await;
        asked.map_err(|e| RaftError::Stopped(e.into()))
    }

    /// Starts a snapshot in the background, independently of the snapshot policy.
    ///
    /// # Errors
    /// [`RaftError::Stopped`].
    pub async fn take_snapshot(&self) -> Result<(), RaftError> {
        let asked = self.inner.group.trigger().snapshot().boxed().await;
        asked.map_err(|e| RaftError::Stopped(e.into()))
    }

    /// Stops raft on this node. Afterwards nothing is written or answered, and the storage can be opened again. Returns
    /// within `timeout` in any case.
    ///
    /// # Errors
    /// [`RaftError::TimedOut`] when a part is still running.
    pub async fn shutdown(&self, timeout: Duration) -> Result<(), RaftError> {
        let deadline = Instant::now() + timeout;
        // The wait must outlive the time limit. If it were dropped, openraft would never record that
        // it has stopped, and would panic at the next call.
        let group = self.inner.group.clone();
        let stopping = tokio::spawn(async move { group.shutdown().await }.boxed());
        let group = tokio::time::timeout(timeout / 2, stopping).await;
        // Closing ends writes that wait for space on a full disk, which may be what blocks the
        // group.
        let closed = run_blocking(self.inner.storage.clone(), |storage| storage.close());
        let closed = tokio::time::timeout_at(deadline, closed).await;
        self.inner.status_task.abort();
        if group.is_err() || closed.is_err() {
            return Err(RaftError::TimedOut { what: "stopping raft" });
        }
        Ok(())
    }
}

/// Returns the answer to a question of this node.
fn into_answer(reply: PeerReply) -> Result<PeerAnswer, ApiError> {
    match reply {
        PeerReply::Told(answer) => Ok(answer),
        _ => Err(ApiError::new(ErrorCode::Internal, "the response does not match the request")),
    }
}

fn no_leader() -> ApiError {
    ApiError::new(ErrorCode::NoLeader, "this node knows no leader")
}

/// Confirms that this node leads, and returns the read index.
pub(super) async fn leader_read_index(group: &OpenraftHandle) -> Result<u64, ApiError> {
    let no_leader = |why: &str| ApiError::new(ErrorCode::NoLeader, why);
    let confirming = group.ensure_linearizable(ReadPolicy::ReadIndex).boxed();
    match tokio::time::timeout(READ_INDEX_TIMEOUT, confirming).await {
        Ok(Ok(read)) => Ok(read.index()),
        // The library's own message is a dump of the membership.
        Ok(Err(OpenraftError::APIError(LinearizableReadError::QuorumNotEnough(_)))) => {
            let error = no_leader("this node cannot confirm that it leads");
            Err(error.with("cause", "too few voters respond"))
        }
        Ok(Err(error)) => {
            Err(no_leader("this node cannot confirm that it leads").with("cause", error))
        }
        Err(_) => Err(no_leader("no majority confirmed in time that this node leads")),
    }
}

fn membership_error(error: OpenraftError<C, ClientWriteError<C>>) -> RaftError {
    match error {
        OpenraftError::APIError(ClientWriteError::ForwardToLeader(forward)) => {
            RaftError::NotLeader { leader: forward.leader_id.map(NodeId) }
        }
        OpenraftError::APIError(error) => RaftError::Membership(error.into()),
        OpenraftError::Fatal(error) => RaftError::Stopped(error.into()),
    }
}
