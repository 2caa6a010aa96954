//! A cluster that was restored from a backup, and nodes of the former one.

use std::sync::Arc;

use bytes::Bytes;
use jaco_control::control::Group as _;
use jaco_engine::testing::{
    SimulatedNetwork,
    world::{World, name},
};
use jaco_model::{
    error::{ApiError, ErrorCode},
    model::{Actor, NodeId, Timestamp},
    pb,
};
use jaco_raft::{
    clock::SystemClock,
    raft::{
        Member, MemoryStorage, PeerAnswer, PeerQuery, PeerRequest, PeerRequestHandler, Raft,
        RaftOptions, RaftStatus, RaftStorage, RaftTiming, testing::seed_storage,
    },
};
use jaco_state::{
    command::{self, Envelope},
    state::State,
};

use super::nodes::{init, mark, member, peer, start, write};

/// Starts the only member of a restored cluster. Node 2 has not joined it.
async fn restored(network: &SimulatedNetwork) -> Raft {
    let mut world = World::new(&["a", "b"]);
    world.restore_on("a");
    let state = world.state();
    let node = state.node(world.node_id("a")).unwrap();
    let storage: Arc<dyn RaftStorage> = Arc::new(MemoryStorage::default());
    let term = state.incarnation();
    let first = Arc::clone(state);
    seed_storage(Arc::clone(&storage), node.id, Member::of(node), term, first).await.unwrap();
    start(node.id.0, storage, network.transport(node.id), RaftTiming::default()).await
}

#[tokio::test(start_paused = true)]
async fn former_members_are_told_of_the_restoration_and_not_that_they_were_removed() {
    let raft = restored(&SimulatedNetwork::default()).await;
    let heartbeat = PeerRequest::Ask(PeerQuery::Heartbeat(pb::HeartbeatRequest::default()));
    for request in [heartbeat, PeerRequest::ReadIndex, PeerRequest::Vote(Bytes::new())] {
        // Node 9 joined the former cluster after the backup.
        for caller in [2, 9] {
            let refusal = raft.service().admit(NodeId(caller), &name("b"), &request).unwrap_err();
            assert_eq!(refusal.code, ErrorCode::ClusterRestored, "{request:?}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_former_member_runs_if_it_answers_or_refuses() {
    let network = SimulatedNetwork::default();
    let leader = restored(&network).await;
    let storage = Arc::new(MemoryStorage::default());
    let transport = network.transport(NodeId(2));
    let former = start(2, storage, transport, RaftTiming::default()).await;
    let runs = async || leader.answers(&peer(2), pb::HeartbeatRequest::default()).await;
    assert!(!runs().await);
    network.plug(NodeId(2), former.service());
    assert!(runs().await);
    network.unplug(NodeId(2));
    assert!(!runs().await);
}

/// Knows that the cluster continues elsewhere.
struct FormerMember;

impl PeerRequestHandler for FormerMember {
    fn answer(
        &self,
        _: NodeId,
        _: PeerQuery,
        _: &State,
        _: &RaftStatus,
    ) -> Result<PeerAnswer, ApiError> {
        Err(ApiError::new(ErrorCode::Internal, "no question is expected"))
    }
    fn explain_missing_leader(&self) -> Option<ApiError> {
        Some(ApiError::new(ErrorCode::ClusterRestored, "it continues elsewhere"))
    }
}

#[tokio::test(start_paused = true)]
async fn a_write_without_a_leader_fails_with_the_reason_that_the_node_knows() {
    let options = RaftOptions {
        id: NodeId(1),
        storage: Arc::new(MemoryStorage::default()),
        transport: SimulatedNetwork::default().transport(NodeId(1)),
        clock: Arc::new(SystemClock),
        timing: RaftTiming::default(),
        desk: Arc::new(FormerMember),
    };
    let raft = Raft::start(options).await.unwrap();
    let error = write(&raft, mark("own")).await.unwrap_err();
    assert_eq!(error.code, ErrorCode::ClusterRestored);
    // Another member that writes through this one may still find a leader.
    let envelope = Envelope {
        at: Timestamp(0),
        actor: Actor::system(None),
        request_id: None,
        command: mark("relayed"),
    };
    let request =
        PeerRequest::Propose { envelope: command::encode(&envelope).into(), relayed: true };
    let refusal = raft.service().handle(NodeId(2), request).await.unwrap_err();
    assert_eq!(refusal.code, ErrorCode::NoLeader);
    // With a majority, the former cluster goes on.
    raft.initialize(member(1)).await.unwrap();
    write(&raft, init()).await.unwrap();
}
