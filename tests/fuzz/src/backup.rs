//! Target for backups and the keys that open them.

use std::io::Cursor;

use jaco_backup::{BackupArchive, BackupError, RecoveryKey, check_archive, testing::frame_tar};
use jaco_model::error::ErrorCode;

/// Reads archives and recovery keys. The first byte selects the kind. Tar files get the frame of a backup here, because
/// a fuzzer does not find its digest.
pub(crate) fn backup(data: &[u8]) {
    let Some((kind, rest)) = data.split_first() else { return };
    match kind % 3 {
        0 => archive(rest),
        1 => archive(&frame_tar(rest).expect("memory can be written")),
        _ => key(rest),
    }
}

/// Checks that an archive is only opened without damage, and has exactly the files that it names.
fn archive(data: &[u8]) {
    match (check_archive(data), BackupArchive::open(Cursor::new(data))) {
        (Ok(bytes), Ok(mut backup)) => {
            assert_eq!(backup.bytes(), bytes);
            let mut contents = Vec::new();
            let read = backup.read_contents(|content, _| {
                contents.push(*content);
                Ok::<_, BackupError>(())
            });
            read.expect("it was read before");
            assert_eq!(contents, backup.meta().contents);
        }
        (Ok(_), Err(refused)) => assert_eq!(refused.code(), Some(ErrorCode::RestoreInvalid)),
        (Err(damage), opened) => {
            let refused = opened.expect_err("a damaged archive is not opened");
            assert_eq!(refused.code(), damage.code());
        }
    }
}

/// Parses a recovery key. It must be equal when it is written and parsed again.
fn key(data: &[u8]) {
    let Some(Ok(key)) = super::text(data).map(str::parse::<RecoveryKey>) else { return };
    let again: RecoveryKey = key.to_text().parse().expect("what is written is read");
    assert_eq!(again.recipient(), key.recipient());
}
