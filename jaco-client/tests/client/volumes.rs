//! Handles of volumes and transfers, against the fake cluster.

use std::time::Duration;

use futures::TryStreamExt as _;
use jaco_client::{
    ApiError, CloneOptions, Error, ErrorCode, ErrorSubcode, ExportOptions, ImportOptions,
    MoveOptions, RestoreOptions, StartedTransfer, VolumeId, model::TransferPhase,
    testing::FakeCluster,
};
use tokio::time::Instant;

use super::transfer_options::{COPY, archive, cluster_with_volume};

const TIMEOUT: Duration = Duration::from_secs(600);

/// Starts a move that stays queued.
async fn start_held_move(fake: &FakeCluster) -> StartedTransfer {
    fake.edit_transfers(|tables| tables.holds_transfers = true);
    fake.client().volume("shop/data").start_move(&MoveOptions::new()).await.unwrap()
}

fn refuse_watch(fake: &FakeCluster, code: ErrorCode) {
    fake.edit_transfers(|tables| tables.watch_refusals.push_back(ApiError::new(code, "refused")));
}

#[tokio::test]
async fn a_clone_and_a_restore_replace_the_volume_of_the_handle() {
    let staging = cluster_with_volume().client().volume("staging/data");
    let restore = RestoreOptions::new().with_backup_of(VolumeId::from("shop/data"));

    for started in [
        staging.start_clone_from("shop/data", &CloneOptions::new()).await,
        staging.start_restore(&restore).await,
    ] {
        let done = started.unwrap().wait().await.unwrap();
        assert_eq!(done.volumes[0].id, "shop/data");
        assert_eq!(done.destination.unwrap().volume_id(), *staging.id());
    }
}

#[tokio::test]
async fn an_export_returns_what_an_import_has_stored() {
    let volume = cluster_with_volume().client().volume("shop/data");
    volume.start_import(archive(), &ImportOptions::new()).await.unwrap().wait().await.unwrap();

    let export = volume.start_export(&ExportOptions::new()).await.unwrap();
    let chunks: Vec<_> = export.download().await.unwrap().try_collect().await.unwrap();
    assert_eq!(chunks.concat(), b"new");
}

#[tokio::test(start_paused = true)]
async fn a_wait_reports_each_phase_also_with_a_node_that_can_only_list_transfers() {
    for is_old_node in [false, true] {
        let fake = cluster_with_volume();
        let started = start_held_move(&fake).await;
        if is_old_node {
            refuse_watch(&fake, ErrorCode::VersionMismatch);
        }

        let mut seen = Vec::new();
        let waiting = started.wait_with_progress(TIMEOUT, |transfer| {
            seen.push(transfer.phase);
            let next = if transfer.phase == TransferPhase::Queued { "copying" } else { "done" };
            fake.edit_transfers(|tables| tables.transfers[0].phase = next.into());
        });

        assert_eq!(waiting.await.unwrap().phase, TransferPhase::Done);
        assert_eq!(seen, [TransferPhase::Queued, TransferPhase::Copying]);
    }
}

#[tokio::test(start_paused = true)]
async fn a_transfer_outlasts_the_time_limit_of_a_wait_until_it_is_cancelled() {
    let started = start_held_move(&cluster_with_volume()).await;

    let late = started.wait_at_most(TIMEOUT).await.unwrap_err();
    assert!(matches!(late, Error::TransferNotInTime { after: TIMEOUT, .. }), "{late}");
    assert_eq!(started.status().await.unwrap().phase, TransferPhase::Queued);

    started.cancel().await.unwrap();
    let cancelled = started.wait().await.unwrap_err();
    assert_eq!(cancelled.code(), Some(ErrorCode::TransferFailed));
    assert_eq!(cancelled.subcode(), Some(ErrorSubcode::TransferAborted));
}

#[tokio::test(start_paused = true)]
async fn a_wait_retries_only_errors_that_can_pass() {
    for (code, can_pass) in [
        (ErrorCode::NoLeader, true),
        (ErrorCode::QuorumLost, true),
        (ErrorCode::TokenRevoked, false),
        (ErrorCode::PermissionDenied, false),
    ] {
        let fake = cluster_with_volume();
        let volume = fake.client().volume("shop/data");
        let started = volume.start_move(&MoveOptions::new()).await.unwrap();
        // The refusals last longer than a single call is retried.
        for _ in 0..20 {
            refuse_watch(&fake, code);
        }

        let result = started.wait().await;
        assert_eq!(result.is_ok(), can_pass, "{code}: {result:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_wait_for_an_unknown_transfer_fails_soon() {
    for (is_old_node, seconds) in [(false, 1), (true, 10)] {
        let fake = cluster_with_volume();
        if is_old_node {
            refuse_watch(&fake, ErrorCode::VersionMismatch);
        }

        let began = Instant::now();
        let error = fake.client().transfer("mistyped").wait().await.unwrap_err();

        assert_eq!(error.code(), Some(ErrorCode::VolumeNotFound));
        assert_eq!(error.subcode(), Some(ErrorSubcode::TransferNotFound));
        assert!(began.elapsed() < Duration::from_secs(seconds), "{:?}", began.elapsed());
    }
}

#[tokio::test]
async fn the_removal_of_a_copy_never_removes_a_volume() {
    let client = cluster_with_volume().client();

    let error = client.remove_copy("shop/data").await.unwrap_err();
    assert_eq!(error.subcode(), Some(ErrorSubcode::CopyNotFound));

    client.remove_copy(COPY).await.unwrap();
    assert_eq!(client.volume_copies().await.unwrap(), []);
    assert_eq!(client.volume("shop/data").details().await.unwrap().len(), 1);
}
