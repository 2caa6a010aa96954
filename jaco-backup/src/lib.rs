#![doc = include_str!("../README.md")]
#![deny(missing_docs)]
#![forbid(unsafe_code)]

mod archive;
mod error;
mod keys;
mod output;
mod staged;

#[cfg(feature = "testing")]
pub use archive::testing;
pub use archive::{
    BackupArchive, BackupMeta, BackupPart, BackupWriter, FORMAT, check_archive, write_backup,
};
pub use error::BackupError;
pub use keys::{DataKeys, InvalidRecoveryKey, RecoveryKey, RecoverySecret, SealedKeys};
pub use output::OutputFile;
pub use staged::{RestoreOrder, StagedRestore, check_directory};
