//! Handles of volumes and transfers, against the fake cluster.

use std::{io, time::Duration};

use bytes::Bytes;
use futures::{Stream, TryStreamExt as _, stream};
use jaco_client::{
    ApiError, CloneOptions, CopyId, Error, ErrorCode, ErrorSubcode, EvacuateOptions, ExportOptions,
    ImportOptions, MoveOptions, PromoteOptions, RestoreOptions, StartedTransfer, VolumeId,
    model::{NodeName, TransferPhase},
    testing::{FakeCluster, pb},
};
use tokio::time::Instant;

const TIMEOUT: Duration = Duration::from_secs(600);
const COPY: &str = "5f2c01d9a7e3";

/// Returns a cluster in which `shop/data` is on `node-a`, and has a copy on `node-b`.
fn cluster_with_volume() -> FakeCluster {
    let volume = pb::VolumeSummary {
        id: "shop/data".into(),
        name: "jaco_shop_data".into(),
        deployment: "shop".into(),
        node: "node-a".into(),
        ..Default::default()
    };
    let copy = pb::VolumeCopy {
        id: COPY.into(),
        role: "standing".into(),
        node: "node-b".into(),
        consistency: "pause".into(),
        ..Default::default()
    };

    let fake = FakeCluster::default();
    fake.edit(|tables| tables.volumes.push(volume));
    fake.edit_transfers(|tables| {
        tables.copies.push(copy);
        tables.archives.insert("shop/data".into(), b"old".into());
    });
    fake
}

fn archive() -> impl Stream<Item = io::Result<Bytes>> {
    stream::iter([Ok(Bytes::from("new"))])
}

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
        assert_eq!(done.destination.unwrap().id.clone(), *staging.id());
    }
}

#[tokio::test]
async fn a_dry_run_changes_nothing() {
    let fake = cluster_with_volume();
    let client = fake.client();
    let volume = client.volume("shop/data");
    let staging = client.volume("staging/data");

    volume.plan_move(&MoveOptions::new()).await.unwrap();
    client.plan_evacuation(&"node-a".parse().unwrap(), &EvacuateOptions::new()).await.unwrap();
    staging.plan_clone_from("shop/data", &CloneOptions::new()).await.unwrap();
    volume.plan_import(&ImportOptions::new()).await.unwrap();
    volume.plan_restore(&RestoreOptions::new()).await.unwrap();
    volume.plan_promotion(&PromoteOptions::new()).await.unwrap();

    fake.edit_transfers(|tables| {
        assert_eq!(tables.transfers, []);
        assert_eq!(tables.archives["shop/data"], b"old");
    });
}

#[tokio::test]
async fn a_source_node_that_lacks_the_selected_copy_is_refused() {
    let client = cluster_with_volume().client();
    let node = |name| NodeName::new(name).unwrap();
    let clone = CloneOptions::new().with_copy(CopyId::from(COPY)).with_source_node(node("node-c"));
    let export_from =
        |name| ExportOptions::new().with_copy(CopyId::from(COPY)).with_source_node(node(name));
    let volume = client.volume("shop/data");

    for error in [
        client.volume("staging/data").start_clone_from("shop/data", &clone).await.unwrap_err(),
        volume.start_export(&export_from("node-c")).await.unwrap_err(),
    ] {
        assert_eq!(error.code(), Some(ErrorCode::ValidationFailed));
        assert!(error.to_string().contains("`from`"), "{error}");
    }
    assert!(volume.start_export(&export_from("node-b")).await.is_ok());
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
async fn a_wait_reports_each_phase() {
    let fake = cluster_with_volume();
    let started = start_held_move(&fake).await;

    let mut seen = Vec::new();
    let waiting = started.wait_with_progress(TIMEOUT, |transfer| {
        seen.push(transfer.phase);
        let next = if transfer.phase == TransferPhase::Queued { "copying" } else { "done" };
        fake.edit_transfers(|tables| tables.transfers[0].phase = next.into());
    });

    assert_eq!(waiting.await.unwrap().phase, TransferPhase::Done);
    assert_eq!(seen, [TransferPhase::Queued, TransferPhase::Copying]);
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
    let fake = cluster_with_volume();

    let began = Instant::now();
    let error = fake.client().transfer("mistyped").wait().await.unwrap_err();

    assert_eq!(error.code(), Some(ErrorCode::VolumeNotFound));
    assert_eq!(error.subcode(), Some(ErrorSubcode::TransferNotFound));
    assert!(began.elapsed() < Duration::from_secs(1), "{:?}", began.elapsed());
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
