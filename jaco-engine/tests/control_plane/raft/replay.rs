//! The log of one node gives the same state as its state machine, and more if the majority is lost.

use std::{sync::Arc, time::Duration};

use bytes::Bytes;
use jaco_model::{error::ErrorCode, model::NodeId};
use jaco_raft::raft::{
    GrpcTransport, MemoryStorage, RaftError, RaftStorage as _, RaftTiming,
    testing::{apply_rest, read_stopped, state_with_rest_of_log},
};
use jaco_state::state::{State, snapshot};

use super::nodes::{Nodes, init, mark, marks, member, start, write};

#[tokio::test]
async fn the_log_of_a_stopped_node_gives_the_state_of_its_state_machine() {
    let storage = MemoryStorage::default();
    let timing = RaftTiming { snapshot_every: 10, keep: 3, ..RaftTiming::default() };
    let raft = start(1, Arc::new(storage.clone()), Arc::new(GrpcTransport::new()), timing).await;
    raft.initialize(member(1)).await.unwrap();
    write(&raft, init()).await.unwrap();
    for n in 0..35 {
        write(&raft, mark(n)).await.unwrap();
    }
    raft.status().wait_for(|s| s.snapshot >= 20).await.unwrap();
    let state = raft.state().newest();
    let term = raft.status().borrow().term;
    raft.shutdown(Duration::from_secs(10)).await.unwrap();

    let (stopped, last_term) = read_stopped(&storage).unwrap();
    assert_eq!(snapshot::write(&stopped), snapshot::write(&state));
    assert_eq!((marks(&stopped).len(), last_term), (35, term));
    // Without the snapshot, the purged entries are missing.
    let error = apply_rest(&State::default(), &storage).unwrap_err();
    assert!(matches!(error, RaftError::Missing { first: 1, .. }), "{error}");
}

#[tokio::test(start_paused = true)]
async fn a_write_that_no_majority_has_confirmed_is_in_the_rest_of_the_log() {
    let nodes = Nodes::three(RaftTiming::default()).await;
    let leader = nodes.raft(1);
    write(leader, mark("confirmed")).await.unwrap();
    nodes.network.isolate(NodeId(1));
    let error = write(leader, mark("unconfirmed")).await.unwrap_err();
    assert_eq!(error.code, ErrorCode::QuorumLost);
    assert_eq!(marks(&leader.state().newest()), ["confirmed"]);
    let all = state_with_rest_of_log(leader).await.unwrap();
    assert_eq!(marks(&all), ["confirmed", "unconfirmed"]);
    assert_eq!(marks(&leader.state().newest()), ["confirmed"], "the state machine is unchanged");
}

#[tokio::test]
async fn entries_that_a_snapshot_has_just_replaced_are_waited_for() {
    let storage = MemoryStorage::default();
    let stored = Arc::new(storage.clone());
    let transport = Arc::new(GrpcTransport::new());
    let raft = start(1, stored, transport, RaftTiming::default()).await;
    raft.initialize(member(1)).await.unwrap();
    write(&raft, init()).await.unwrap();
    // The log is ahead of the state machine, which is about to follow.
    storage.purge(raft.state().newest().index() + 2, Bytes::new());
    let follow = async {
        for n in 0..2 {
            write(&raft, mark(n)).await.unwrap();
        }
    };
    let (all, ()) = tokio::join!(state_with_rest_of_log(&raft), follow);
    assert_eq!(marks(&all.unwrap()), ["0", "1"]);
}
