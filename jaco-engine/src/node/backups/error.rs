//! Defines why a scheduled backup was not written.

use std::{
    error::Error,
    io,
    path::{Path, PathBuf},
};

use jaco_backup::BackupError;
use jaco_control::mount_table::PathRestriction;
use jaco_model::error::{ApiError, ErrorCode};

use crate::node::optional::OptionalPart;

/// The reason why a target has no new backup, or why old ones were not deleted.
#[derive(Debug, thiserror::Error)]
pub(crate) enum TargetError {
    #[error("`backup_target` is not set")]
    NoTarget,
    #[error(
        "{} is in the data directory, which a recovery deletes; choose another one",
        .0.display()
    )]
    InDataDirectory(PathBuf),
    #[error(
        "{} {}; set `backup_target` to a directory such as /var/backups/jaco",
        .0.display(),
        PathRestriction::PrivateTmp
    )]
    InPrivateTmp(PathBuf),
    #[error(transparent)]
    Backup(#[from] BackupError),
    #[error("cannot {operation} {}", path.display())]
    File { operation: &'static str, path: PathBuf, source: io::Error },
    #[cfg(feature = "s3")]
    #[error(transparent)]
    Credentials(#[from] super::bucket::CredentialsError),
    #[cfg(feature = "s3")]
    #[error(transparent)]
    Store(#[from] jaco_s3::StoreError),
    #[error(transparent)]
    LeftOut(#[from] OptionalPart),
}

impl TargetError {
    /// Returns a function that adds an operation and its file to an error of the operating system.
    pub(super) fn file(
        operation: &'static str,
        path: &Path,
    ) -> impl FnOnce(io::Error) -> Self + use<> {
        let path = path.to_owned();
        move |source| Self::File { operation, path, source }
    }
}

impl From<TargetError> for ApiError {
    fn from(error: TargetError) -> Self {
        let mut message = error.to_string();
        let mut cause = error.source();
        while let Some(inner) = cause {
            message = format!("{message}: {inner}");
            if let Some(inner) = inner.downcast_ref::<io::Error>()
                && inner.kind() == io::ErrorKind::ReadOnlyFilesystem
            {
                message += "; under systemd, `ReadWritePaths` allows other directories";
            }
            cause = inner.source();
        }
        Self::new(ErrorCode::BackupFailed, message)
    }
}
