//! One node on disk.

use std::{sync::Arc, time::Duration};

use jaco_model::error::ErrorCode;
use jaco_raft::raft::{DiskStorage, GrpcTransport, Raft, RaftError, RaftTiming};
use jaco_state::state::{State, snapshot};
use jaco_test_machine::{SmallDisk, Stopwatch};

use super::nodes::{init, mark, marks, member, start, write};

const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(10);

fn timing() -> RaftTiming {
    RaftTiming::default()
}

async fn open(dir: &tempfile::TempDir, timing: RaftTiming) -> Raft {
    let storage = Arc::new(DiskStorage::open(dir.path()).unwrap());
    start(1, storage, Arc::new(GrpcTransport::new()), timing).await
}

#[tokio::test]
async fn everything_acknowledged_is_there_after_a_restart_and_the_node_leads_within_a_second() {
    let dir = tempfile::tempdir().unwrap();
    let raft = open(&dir, timing()).await;
    assert!(!raft.status().borrow().initialized);
    raft.initialize(member(1)).await.unwrap();
    raft.initialize(member(1)).await.unwrap();
    write(&raft, init()).await.unwrap();
    for n in 0..20 {
        write(&raft, mark(n)).await.unwrap();
    }
    let before = raft.state().newest();
    raft.shutdown(SHUTDOWN_TIMEOUT).await.unwrap();
    assert!(write(&raft, mark("late")).await.is_err());

    let began = Stopwatch::start();
    let seconds = Duration::from_secs;
    let slow = RaftTiming { heartbeat: seconds(1), election: (seconds(5), seconds(6)), ..timing() };
    let raft = open(&dir, slow).await;
    raft.caught_up().await.unwrap();
    raft.status().wait_for(|s| s.is_leader).await.unwrap();
    assert!(began.elapsed() < Duration::from_secs(1), "{:?}", began.elapsed());
    let after = raft.present().await.unwrap();
    assert_eq!(marks(&after).len(), 20);
    let same = |state| snapshot::write(state);
    assert_eq!(same(&before.at_index(0)), same(&after.at_index(0)));
    raft.shutdown(SHUTDOWN_TIMEOUT).await.unwrap();
}

#[tokio::test]
async fn snapshots_and_purges_leave_the_same_state() {
    let dir = tempfile::tempdir().unwrap();
    let timing = RaftTiming { snapshot_every: 10, keep: 3, ..timing() };
    let raft = open(&dir, timing.clone()).await;
    raft.initialize(member(1)).await.unwrap();
    write(&raft, init()).await.unwrap();
    for n in 0..55 {
        write(&raft, mark(n)).await.unwrap();
    }
    raft.status().wait_for(|s| s.snapshot >= 40).await.unwrap();
    raft.shutdown(SHUTDOWN_TIMEOUT).await.unwrap();
    let raft = open(&dir, timing).await;
    let state = present_soon(&raft).await;
    let expected: Vec<String> = (0..55).map(|n| n.to_string()).collect();
    assert_eq!(marks(&state), expected);
    raft.shutdown(SHUTDOWN_TIMEOUT).await.unwrap();
}

#[tokio::test]
async fn a_node_that_belongs_to_no_group_says_no_leader() {
    let dir = tempfile::tempdir().unwrap();
    let raft = open(&dir, timing()).await;
    assert_eq!(raft.read_index().await.unwrap_err().code, ErrorCode::NoLeader);
    raft.shutdown(SHUTDOWN_TIMEOUT).await.unwrap();
}

/// Returns the present state once the node leads again.
async fn present_soon(raft: &Raft) -> Arc<State> {
    raft.caught_up().await.unwrap();
    raft.present().await.unwrap()
}

/// Uses a file system that really fills up, which needs the right to mount. Without it, `disk::tests` covers the same
/// with a simulated full disk.
#[tokio::test]
async fn a_node_on_a_full_disk_refuses_writes_and_goes_on_by_itself() {
    let dir = tempfile::tempdir().unwrap();
    let Some(_disk) = SmallDisk::mount(dir.path(), 256) else { return };
    let raft = open(&dir, timing()).await;
    raft.initialize(member(1)).await.unwrap();
    write(&raft, init()).await.unwrap();
    write(&raft, mark("kept")).await.unwrap();
    let ballast = dir.path().join("ballast");
    std::fs::write(&ballast, vec![0; 1 << 20]).unwrap_err();

    let stuck = tokio::spawn({
        let raft = raft.clone();
        async move { write(&raft, mark("z".repeat(8_000))).await }
    });
    raft.status().wait_for(|s| s.fault.is_some() || s.applied > 4).await.unwrap();
    let fault = loop {
        if let Some(fault) = raft.status().borrow().fault.clone() {
            break fault;
        }
        tokio::task::yield_now().await;
    };
    assert!(matches!(&*fault, RaftError::Storage(e) if e.passes()), "{fault:?}");
    let error = write(&raft, mark("refused")).await.unwrap_err();
    assert!(error.message.contains("no space is left"), "{error}");
    assert_eq!(marks(&raft.state().newest()), ["kept"], "reading goes on");

    std::fs::remove_file(&ballast).unwrap();
    stuck.await.unwrap().unwrap();
    raft.status().wait_for(|s| s.fault.is_none() && s.is_leader).await.unwrap();
    write(&raft, mark("after")).await.unwrap();
    raft.shutdown(SHUTDOWN_TIMEOUT).await.unwrap();
    let raft = open(&dir, timing()).await;
    let state = present_soon(&raft).await;
    assert_eq!(marks(&state).len(), 3);
    assert_eq!(marks(&state)[2], "after");
    raft.shutdown(SHUTDOWN_TIMEOUT).await.unwrap();
}

#[tokio::test]
async fn a_snapshot_that_does_not_fit_on_the_disk_waits_for_space() {
    let dir = tempfile::tempdir().unwrap();
    let Some(_disk) = SmallDisk::mount(dir.path(), 512) else { return };
    let timing = RaftTiming { snapshot_every: 10, keep: 3, ..timing() };
    let raft = open(&dir, timing.clone()).await;
    raft.initialize(member(1)).await.unwrap();
    write(&raft, init()).await.unwrap();
    for _ in 0..6 {
        write(&raft, mark("z".repeat(8_000))).await.unwrap();
    }
    // The log finds room for small entries, but a snapshot has all 48 kB of the state.
    let ballast = dir.path().join("ballast");
    std::fs::write(&ballast, vec![0; 1 << 20]).unwrap_err();
    let full = std::fs::File::options().write(true).open(&ballast).unwrap();
    full.set_len(full.metadata().unwrap().len() - (24 << 10)).unwrap();
    drop(full);
    let before = raft.status().borrow().snapshot;
    for n in 0..30 {
        write(&raft, mark(n)).await.unwrap();
    }
    assert_eq!(raft.status().borrow().snapshot, before, "there was no room for another one");

    std::fs::remove_file(&ballast).unwrap();
    raft.status().wait_for(|s| s.snapshot > before).await.unwrap();
    write(&raft, mark("after")).await.unwrap();
    raft.shutdown(SHUTDOWN_TIMEOUT).await.unwrap();
    let raft = open(&dir, timing).await;
    assert_eq!(marks(&*present_soon(&raft).await).len(), 37);
    raft.shutdown(SHUTDOWN_TIMEOUT).await.unwrap();
}
