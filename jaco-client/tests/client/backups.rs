//! Backups: the stream is passed on as it is, and everything that ends it early is an error.

use std::{io, time::Duration};

use jaco_client::{BackupOptions, Error, ErrorCode, testing::FakeCluster};

fn with_backup() -> (FakeCluster, Vec<u8>) {
    let fake = FakeCluster::default();
    let archive: Vec<u8> = (0..100_000_u32).map(|n| (n % 251) as u8).collect();
    fake.edit(|t| t.backup = archive.clone());
    (fake, archive)
}

#[tokio::test]
async fn a_backup_arrives_as_it_was_sent() {
    let (fake, archive) = with_backup();
    let mut options = BackupOptions::default();
    options.stale = true;
    let mut received = Vec::new();
    let write = |piece: &[u8]| {
        received.extend_from_slice(piece);
        Ok(())
    };
    assert_eq!(fake.client().backup(&options, write).await.unwrap(), 100_000);
    assert_eq!(received, archive);
    assert_eq!(fake.calls(), ["backup [] true"]);
}

#[tokio::test(start_paused = true)]
async fn a_backup_that_breaks_off_is_an_error() {
    let (fake, _) = with_backup();
    let options = BackupOptions::default();
    fake.edit(|t| t.stays = true);
    // The connection breaks after the last piece, so only the missing end of the stream shows it.
    let cutter = fake.clone();
    let mut missing = 100_000;
    let write = |piece: &[u8]| {
        missing -= piece.len();
        if missing == 0 {
            cutter.edit(|t| t.cut += 1);
        }
        Ok(())
    };
    let error = fake.client().backup(&options, write).await.unwrap_err();
    assert!(matches!(error, Error::Transport { .. }), "{error:?}");

    // A server that falls silent is not waited for forever.
    let began = tokio::time::Instant::now();
    let error = fake.client().backup(&options, |_| Ok(())).await.unwrap_err();
    assert!(matches!(error, Error::Timeout { .. }), "{error:?}");
    assert!(began.elapsed() >= Duration::from_secs(300), "{:?}", began.elapsed());
}

#[tokio::test]
async fn a_full_disk_and_a_refusal_are_told_apart() {
    let (fake, _) = with_backup();
    let options = BackupOptions::default();
    let full = |_: &[u8]| Err(io::ErrorKind::StorageFull.into());
    let error = fake.client().backup(&options, full).await.unwrap_err();
    assert!(matches!(error, Error::Write { .. }), "{error:?}");
    fake.refuse(jaco_client::ApiError::new(ErrorCode::RecoveryKeyMissing, "no key"));
    let error = fake.client().backup(&options, |_| Ok(())).await.unwrap_err();
    assert_eq!(error.code(), Some(ErrorCode::RecoveryKeyMissing));
}
