//! The errors of transfers. The place where one arises decides whether another attempt can help.

use std::io;

use jaco_model::{
    error::{ApiError, ErrorCode},
    model::NodeName,
};
use jaco_runtime::{container::RuntimeError, reconcile::PauseError};
use jaco_volumes::CopyError;

use super::restore_plan::MalformedRestore;
use crate::node::containers::api::convert_runtime_error;

/// The reason why a step has failed, with the error that clients see.
///
/// There is deliberately no conversion from [`ApiError`], so that `?` cannot skip the decision.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub(super) enum TransferError {
    /// The cause may pass, such as an unreachable node or engine.
    #[error(transparent)]
    Retry(ApiError),
    /// Another attempt would fail too.
    #[error(transparent)]
    Fail(ApiError),
}

impl TransferError {
    pub(super) fn retry(code: ErrorCode, message: impl Into<String>) -> Self {
        Self::Retry(ApiError::new(code, message))
    }

    pub(super) fn fail(message: impl ToString) -> Self {
        Self::Fail(ApiError::new(ErrorCode::TransferFailed, message.to_string()))
    }

    /// Converts the error of a call to a node. Between nodes, the code carries the decision.
    pub(super) fn from_peer(error: ApiError) -> Self {
        match error.code {
            ErrorCode::TransferFailed | ErrorCode::DiskFull => Self::Fail(error),
            _ => Self::Retry(error),
        }
    }

    /// Converts the error of a proposal. Only a rejection by the state machine can be final: a log
    /// that refuses this entry, for example on a full disk, would refuse the failure too.
    pub(super) fn from_proposal(error: ApiError) -> Self {
        match error.code {
            ErrorCode::TransferFailed => Self::Fail(error),
            _ => Self::Retry(error),
        }
    }

    /// Converts the error of a file operation on a node.
    pub(super) fn from_copy(node: &NodeName, error: CopyError) -> Self {
        let message = format!("{node}: {error}");
        match error {
            CopyError::Busy | CopyError::Cancelled => Self::retry(ErrorCode::Conflict, message),
            _ if error.is_disk_full() => Self::Fail(ApiError::new(ErrorCode::DiskFull, message)),
            _ if is_read_only(&error) => Self::fail(format!(
                "{message}; the daemon must be able to write to the volumes of the container \
                 engine and to the target: unless `dmesg` shows that the disk has failed, add \
                 their directories to `ReadWritePaths` of the systemd unit"
            )),
            _ => Self::fail(message),
        }
    }

    /// Insists on another attempt, because giving up now would do more harm than the error.
    pub(super) fn into_retry(self) -> Self {
        Self::Retry(self.into())
    }

    pub(super) fn message(&self) -> &str {
        let (Self::Retry(error) | Self::Fail(error)) = self;
        &error.message
    }
}

fn is_read_only(error: &CopyError) -> bool {
    let (CopyError::File { source, .. } | CopyError::Io(source)) = error else { return false };
    source.kind() == io::ErrorKind::ReadOnlyFilesystem
}

impl From<TransferError> for ApiError {
    fn from(error: TransferError) -> Self {
        let (TransferError::Retry(error) | TransferError::Fail(error)) = error;
        error
    }
}

impl From<RuntimeError> for TransferError {
    fn from(error: RuntimeError) -> Self {
        Self::Retry(convert_runtime_error(error))
    }
}

impl From<PauseError> for TransferError {
    fn from(error: PauseError) -> Self {
        match error {
            PauseError::Engine(error) => error.into(),
            other => Self::fail(other),
        }
    }
}

impl From<MalformedRestore> for TransferError {
    fn from(error: MalformedRestore) -> Self {
        Self::fail(error)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_error_of_the_target_keeps_its_decision_on_the_source() {
        let node = "b".parse().unwrap();
        let of_copy = |error| TransferError::from_copy(&node, error);
        let cases = [
            (of_copy(CopyError::Busy), true),
            (of_copy(CopyError::Cancelled), true),
            (of_copy(CopyError::Mismatch), false),
            (of_copy(CopyError::Io(io::ErrorKind::StorageFull.into())), false),
            (PauseError::Expired.into(), false),
            (MalformedRestore::NoBackup.into(), false),
        ];

        for (error, is_retried) in cases {
            assert_eq!(matches!(error, TransferError::Retry(_)), is_retried, "{error}");
            assert_eq!(TransferError::from_peer(error.clone().into()), error);
        }
    }

    #[test]
    fn a_read_only_directory_is_reported_with_its_remedy() {
        let cause = || io::Error::from(io::ErrorKind::ReadOnlyFilesystem);
        let of_file = CopyError::File { path: "./table".to_owned(), source: cause() };
        for error in [of_file, CopyError::Io(cause())] {
            let error = TransferError::from_copy(&"b".parse().unwrap(), error);
            assert!(error.message().contains("`ReadWritePaths`"), "{error}");
        }
    }

    #[test]
    fn only_a_final_rejection_ends_a_transfer() {
        for code in ErrorCode::ALL {
            let error = TransferError::from_proposal(ApiError::new(*code, "refused"));
            let is_final = matches!(error, TransferError::Fail(_));
            assert_eq!(is_final, *code == ErrorCode::TransferFailed, "{code}");
        }
    }
}
