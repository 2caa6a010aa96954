//! Makes every call about volumes.

use std::{fs, path::PathBuf};

use bytes::Bytes;
use futures::{TryStreamExt as _, stream};
use jaco_client::{
    Client, Error, ErrorCode, TransferOptions,
    model::{
        BackedUpVolume, CopyRole, ProtectionGap, TransferKind, TransferPhase, VolumeDetails,
        VolumeKind, VolumeRef, VolumeState, VolumeTransfer, VolumeUser,
    },
};

use crate::{Host, Outcome};

const VOLUME: &str = "shop/data";

pub(crate) async fn check(client: &Client, hosts: &[Host; 2]) -> Outcome {
    let details = find_volume(client, VOLUME).await?;
    let user = VolumeUser { deployment: "shop".parse()?, service: "db".parse()?, writes: true };
    assert_eq!(details.kind, VolumeKind::Named);
    assert_eq!(details.state, VolumeState::InUse);
    assert_eq!(details.users, [user]);

    let [first, second] = hosts;
    let (home, other) =
        if *first.node.name() == details.summary.node { (first, second) } else { (second, first) };
    fs::write(locate_rows(home), "first")?;

    move_there_and_back(client, home, other).await?;
    back_up_and_restore(client, home).await?;
    export_and_import(client, home).await?;
    clone_and_remove(client, home).await?;
    check_refusals(client).await;
    Ok(())
}

fn locate_rows(host: &Host) -> PathBuf {
    host.volumes.join("jaco_shop_data/rows")
}

fn describe_volume() -> Outcome<VolumeRef> {
    Ok(VolumeRef {
        id: VOLUME.to_owned(),
        name: "jaco_shop_data".to_owned(),
        deployment: "shop".parse()?,
    })
}

async fn find_volume(client: &Client, id: &str) -> Outcome<VolumeDetails> {
    let volumes = client.volume_details(true).await?;
    Ok(volumes.into_iter().find(|volume| volume.id == id).ok_or("the volume is not listed")?)
}

async fn finish(client: &Client, started: VolumeTransfer) -> Outcome<VolumeTransfer> {
    let id: String = started.id;
    let report = |now: &VolumeTransfer| println!("{} {}: {}", now.kind, now.id, now.phase);
    let done = client.wait_for_transfer(&id, report).await?;
    assert!(done.has_succeeded(), "{done:?}");
    Ok(done)
}

async fn move_there_and_back(client: &Client, home: &Host, other: &Host) -> Outcome {
    let mut options = TransferOptions::with_target(other.node.name().clone());
    options.from = Some(home.node.name().clone());
    options.dry_run = true;
    let plan = client.move_volume(VOLUME, &options).await?;
    assert_eq!(plan.kind, TransferKind::Move);
    assert_eq!(plan.volumes, [describe_volume()?]);
    assert_eq!(plan.services, ["shop/db"]);
    assert_eq!(client.transfers().await?, []);

    options.dry_run = false;
    let moved = finish(client, client.move_volume(VOLUME, &options).await?).await?;
    assert_eq!(moved.phase, TransferPhase::Done);
    assert_eq!(&moved.to, other.node.name());
    assert_eq!(fs::read_to_string(locate_rows(other))?, "first");

    let copies = client.volume_copies().await?;
    let previous = copies.iter().find(|copy| copy.id == moved.id).ok_or("no previous data")?;
    assert_eq!(previous.role, CopyRole::Previous);
    client.remove_volume(&previous.id, false).await?;

    for started in client.move_volumes_from(other.node.name(), &TransferOptions::default()).await? {
        finish(client, started).await?;
    }
    assert_eq!(fs::read_to_string(locate_rows(home))?, "first");
    Ok(())
}

async fn back_up_and_restore(client: &Client, home: &Host) -> Outcome {
    let gap = ProtectionGap { volume: describe_volume()?, problem: None };
    assert_eq!(client.protection_gaps().await?, [gap]);
    assert!(!client.test_backup_targets().await?.is_empty());

    let done = finish(client, client.back_up_volume(VOLUME).await?).await?;
    let backup = done.backup.ok_or("the transfer names no backup")?;
    let content = BackedUpVolume { volume: describe_volume()?, path: "data".to_owned(), bytes: 5 };
    assert_eq!(backup.volumes, [content]);
    assert_eq!(client.volume_backups(Some(VOLUME)).await?.backups[0].id, backup.id);

    fs::write(locate_rows(home), "second")?;
    let mut options = TransferOptions::default();
    options.at = Some(backup.taken_at);
    options.partial = true;
    finish(client, client.restore_volume(VOLUME, None, &options).await?).await?;
    assert_eq!(fs::read_to_string(locate_rows(home))?, "first");
    Ok(())
}

async fn export_and_import(client: &Client, home: &Host) -> Outcome {
    let options = TransferOptions::default();
    let archive: Vec<Bytes> =
        client.export_volume(VOLUME, &options, |_| ()).await?.try_collect().await?;

    fs::write(locate_rows(home), "third")?;
    let archive = stream::iter(archive.into_iter().map(Ok));
    let imported = finish(client, client.import_volume(VOLUME, &options, archive).await?).await?;
    assert_eq!(fs::read_to_string(locate_rows(home))?, "first");

    // The replaced data is a copy with the id of the transfer.
    let mut undo = TransferOptions::default();
    undo.copy = Some(imported.id);
    finish(client, client.clone_volume(VOLUME, VOLUME, &undo).await?).await?;
    assert_eq!(fs::read_to_string(locate_rows(home))?, "third");
    Ok(())
}

async fn clone_and_remove(client: &Client, home: &Host) -> Outcome {
    let node = home.node.name();
    let options = TransferOptions::with_target(node.clone());
    finish(client, client.clone_volume(VOLUME, "staging/data", &options).await?).await?;
    assert_eq!(fs::read_to_string(home.volumes.join("jaco_staging_data/rows"))?, "third");
    client.remove_volume_from("staging/data", node, true).await?;

    finish(client, client.restore_volume(VOLUME, Some("drill/data"), &options).await?).await?;
    assert_eq!(fs::read_to_string(home.volumes.join("jaco_drill_data/rows"))?, "first");
    client.forget_volume("drill/data", Some(node)).await?;

    client.adopt_volumes(&[VOLUME], node).await?;
    Ok(())
}

fn read_code<T>(result: Result<T, Error>) -> Option<ErrorCode> {
    result.err().and_then(|error| error.code())
}

/// Checks the codes that the documentation of 0.1.2 promises.
async fn check_refusals(client: &Client) {
    let options = TransferOptions::default();
    let unknown = client.move_volume("shop/unknown", &options).await;
    assert_eq!(read_code(unknown), Some(ErrorCode::VolumeNotFound));

    let without_dump = client.read_dump(VOLUME, None).await;
    assert_eq!(read_code(without_dump), Some(ErrorCode::TransferFailed));

    let without_standing_copy = client.promote_volume(VOLUME, &options).await;
    assert_eq!(read_code(without_standing_copy), Some(ErrorCode::TransferFailed));

    assert!(client.cancel_transfer(VOLUME).await.is_err(), "no transfer is running");
}
