//! Tests sequences of commands and mishaps with each kind of storage. The operator confirms no
//! hazard, so a database must run once and on its newest data, or not at all.

mod manifests;
mod play;

use self::{
    manifests::{Edit::*, Storage, Storage::*},
    play::{Play, Step, Step::*},
};

async fn assert_runs(storage: Storage, steps: &[Step]) {
    assert!(Play::start(storage).await.take(steps).await, "{storage:?} waits after {steps:?}");
}

async fn assert_waits(storage: Storage, steps: &[Step]) {
    assert!(!Play::start(storage).await.take(steps).await, "{storage:?} runs after {steps:?}");
}

#[tokio::test(start_paused = true)]
async fn lost_data_is_awaited_beyond_the_deletion_of_its_deployment() {
    for storage in [Volume, Anonymous, Directory] {
        assert_runs(storage, &[GiveUpNode, Delete, ApplyElsewhere, Restore]).await;
    }
    assert_waits(Directory, &[GiveUpNode, Delete, Apply(OtherStorage)]).await;
}

#[tokio::test(start_paused = true)]
async fn what_a_move_has_left_does_not_replace_lost_data() {
    for storage in [External, Directory] {
        let steps = [Move, GiveUpNode, Apply(Unchanged), Apply(RenamedService), Restore];
        assert_runs(storage, &steps).await;
        assert_waits(storage, &[Move, Delete, RemoveNode, Apply(Unchanged)]).await;
    }
    assert_waits(Directory, &[Move, GiveUpNode, Reinstall, Move, Apply(Unchanged)]).await;
}

#[tokio::test(start_paused = true)]
async fn a_database_does_not_become_global() {
    for storage in [Volume, Anonymous, OfSidecar, Directory] {
        assert_runs(storage, &[Move, Apply(Global)]).await;
    }
    assert_runs(Directory, &[GiveUpNode, Apply(Global), Restore]).await;
}

#[tokio::test(start_paused = true)]
async fn a_global_service_stays_on_the_node_of_its_restored_directory() {
    assert_runs(Directory, &[Stop, EmptyDirectory, Apply(Global), Restore]).await;
}

#[tokio::test(start_paused = true)]
async fn data_does_not_become_disposable() {
    assert_runs(Anonymous, &[Apply(Disposable), DrainByForce, Uncordon]).await;
    assert_waits(Directory, &[GiveUpNode, Reinstall, Apply(Disposable), DrainByForce]).await;
}

#[tokio::test(start_paused = true)]
async fn a_replica_gets_the_anonymous_volume_of_its_predecessor() {
    for storage in [Anonymous, OfSidecar] {
        assert_runs(storage, &[Move, Stop, Start]).await;
        assert_runs(storage, &[DrainByForce, Uncordon]).await;
        assert_runs(storage, &[GiveUpNode, Restore]).await;
        assert_runs(storage, &[GiveUpNode, Rejoin]).await;
    }
}

#[tokio::test(start_paused = true)]
async fn no_other_service_starts_in_place_of_the_one_with_an_anonymous_volume() {
    assert_runs(Anonymous, &[Apply(RenamedService)]).await;
    assert_runs(Anonymous, &[Apply(Pinned("a")), Apply(Sidecar)]).await;
    assert_waits(OfSidecar, &[LoseNode, Apply(NoDatabase), Apply(Unchanged)]).await;
}

#[tokio::test(start_paused = true)]
async fn a_database_does_not_return_empty_after_its_unused_volume_has_left() {
    for edit in [Unchanged, RenamedService] {
        assert_waits(Anonymous, &[Delete, RemoveNode, Apply(edit)]).await;
    }
}
