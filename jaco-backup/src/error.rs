//! Defines the errors of backups.

use std::{
    io,
    path::{Path, PathBuf},
};

use jaco_model::error::ErrorCode;

use crate::archive::FORMAT;

/// The reason why a backup cannot be written, read or restored.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum BackupError {
    /// The archive cannot be read.
    #[error("cannot read the backup")]
    Read(#[from] io::Error),
    /// The file is something else.
    #[error("the file is not a backup of JACO")]
    NotABackup,
    /// The end of the archive is missing.
    #[error("the backup is incomplete: its end is missing")]
    Truncated,
    /// Some of its bytes have changed.
    #[error("the backup is damaged: it has changed since it was written")]
    Damaged,
    /// A newer version has written the archive in another format.
    #[error(
        "the backup has format {found}; this version of JACO reads up to {FORMAT}: upgrade it first"
    )]
    NewerFormat {
        /// Its format.
        found: u8,
    },
    /// A newer version has written the backup.
    #[error("JACO {found} has written the backup; this is version {own}: upgrade it first")]
    NewerVersion {
        /// The version that has written it.
        found: String,
        /// The version of this program.
        own: String,
    },
    /// The content of the archive cannot be unpacked, although no byte has changed.
    #[error("the backup cannot be unpacked")]
    Unpack(#[source] io::Error),
    /// The archive has other files than a backup.
    #[error("the backup contains {found}, which does not belong there")]
    Unexpected {
        /// The file.
        found: String,
    },
    /// There is no recovery key, so nobody could restore the backup.
    #[error("there is no recovery key, so the backup could never be restored")]
    NoRecipient,
    /// The recovery key or passphrase is not one of the backup's.
    #[error("the recovery key does not open this backup; it was written for {expected}")]
    WrongKey {
        /// The public halves of the keys that open it.
        expected: String,
    },
    /// The archive is encrypted, and was not unlocked with its keys.
    #[error("the backup is encrypted, and its key was not given")]
    Locked,
    /// The data keys cannot be encrypted.
    #[error("cannot encrypt the data keys")]
    Seal(#[source] rustls::Error),
    /// The daemon uses the data directory.
    #[error("a daemon uses {path}", path = path.display())]
    DaemonRuns {
        /// The data directory.
        path: PathBuf,
    },
    /// The data directory has data of a cluster, or of something else.
    #[error("{path} is not empty: it has {entry}", path = path.display())]
    NotEmpty {
        /// The data directory.
        path: PathBuf,
        /// The first file or directory that must not be there.
        entry: String,
    },
    /// A file or directory cannot be used.
    #[error("cannot {operation} {path}", path = path.display())]
    File {
        /// The operation that failed.
        operation: &'static str,
        /// The file or directory.
        path: PathBuf,
        /// The cause.
        source: io::Error,
    },
}

impl BackupError {
    /// Returns the stable code. Errors of the operating system have none.
    #[must_use]
    pub fn code(&self) -> Option<ErrorCode> {
        Some(match self {
            Self::Read(_) | Self::File { .. } | Self::Seal(_) => return None,
            Self::NotABackup | Self::Unpack(_) | Self::Unexpected { .. } => {
                ErrorCode::RestoreInvalid
            }
            Self::Truncated => ErrorCode::BackupTruncated,
            Self::Damaged => ErrorCode::BackupDamaged,
            Self::NewerFormat { .. } | Self::NewerVersion { .. } => ErrorCode::VersionMismatch,
            Self::NoRecipient => ErrorCode::RecoveryKeyMissing,
            Self::WrongKey { .. } | Self::Locked => ErrorCode::RecoveryKeyWrong,
            Self::DaemonRuns { .. } => ErrorCode::DaemonRunning,
            Self::NotEmpty { .. } => ErrorCode::DataDirectoryNotEmpty,
        })
    }

    /// Returns a function that adds an operation and its file to an error of the operating system.
    pub(crate) fn file(
        operation: &'static str,
        path: &Path,
    ) -> impl FnOnce(io::Error) -> Self + use<> {
        let path = path.to_owned();
        move |source| Self::File { operation, path, source }
    }
}
