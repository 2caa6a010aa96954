//! The errors of this crate.

use std::io;

use crate::format::{EntryPath, VERSION};

/// The reason why a copy has failed. Open the source and the mirror again to continue.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum CopyError {
    /// A file of the tree cannot be read or written.
    #[error("cannot copy {path:?}: {source}")]
    File {
        /// Its path within its root.
        path: String,
        /// The cause.
        source: io::Error,
    },
    /// The stream, an index or a journal has failed.
    #[error(transparent)]
    Io(#[from] io::Error),
    /// A message is malformed or out of order.
    #[error("invalid message: {0}")]
    Protocol(&'static str),
    /// The peer uses another version of the wire format.
    #[error("the peer uses version {0} of the wire format instead of {VERSION}")]
    Version(u8),
    /// A tar archive is damaged or unsafe.
    #[error("invalid tar archive: {0}")]
    Archive(String),
    /// The files that the mirror has read back differ from the source.
    #[error("the copy differs from its source after it was written")]
    Mismatch,
    /// The mirror has not finished a copy.
    #[error("the copy is incomplete")]
    Incomplete,
    /// Another source or mirror has the directory open.
    #[error("the copy is in use")]
    Busy,
    /// A part of a backup repository is missing, or differs from what was written.
    #[error("{0} of the repository is damaged or missing")]
    Damaged(String),
    /// A store has accepted a file of a backup, but does not return it.
    #[error("the store does not return {0} as it was written")]
    NotStored(String),
    /// Another process has locked a backup repository.
    #[error("{0} has locked the repository; if it has crashed, its lock expires within 30 minutes")]
    Locked(String),
    /// The work was cancelled, or its time limit has expired.
    #[error("the copy was cancelled")]
    Cancelled,
}

pub(crate) type Result<T, E = CopyError> = std::result::Result<T, E>;

impl CopyError {
    /// Returns whether a disk has too little free space.
    #[must_use]
    pub fn is_disk_full(&self) -> bool {
        let (Self::File { source, .. } | Self::Io(source)) = self else { return false };
        matches!(source.kind(), io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded)
    }

    /// Returns a function that adds a file's path to an error.
    pub(crate) fn at(path: &EntryPath) -> impl FnOnce(io::Error) -> Self {
        move |source| Self::File { path: path.within_root().display().to_string(), source }
    }
}
