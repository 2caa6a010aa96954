//! Errors of the raft group on this node.

use std::{io, sync::Arc};

use jaco_model::model::NodeId;
use jaco_state::{command::DecodeError, state::snapshot::SnapshotError};

use super::storage::StorageError;

/// The reason why raft cannot start, continue or execute a request on this node.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum RaftError {
    /// The log cannot be written or read.
    #[error("{}", describe_storage_fault(.0))]
    Storage(#[from] Arc<StorageError>),
    /// The log contains an entry that cannot be decoded.
    #[error("the raft log contains unreadable data")]
    Format(#[from] FormatError),
    /// This version cannot apply an entry.
    #[error("entry {index} cannot be applied")]
    Entry {
        /// Its index in the log.
        index: u64,
        /// The cause.
        source: DecodeError,
    },
    /// The log does not follow the state that it continues.
    #[error("entries {first} to {last} of the raft log are missing")]
    Missing {
        /// First missing entry.
        first: u64,
        /// Last missing entry.
        last: u64,
    },
    /// This version cannot install a snapshot.
    #[error("cannot install a snapshot")]
    Snapshot(#[from] SnapshotError),
    /// The timing settings contradict each other.
    #[error("the raft settings contradict each other")]
    Settings(#[source] openraft::ConfigError),
    /// The group was formed already.
    #[error("the raft group exists already")]
    AlreadyInitialized,
    /// Only the leader can do this, and this node is not the leader.
    #[error("another node leads")]
    NotLeader {
        /// The leader, if it is known.
        leader: Option<NodeId>,
    },
    /// Another membership change is in progress, or the requested one is not possible.
    #[error("cannot change the members of the raft group now")]
    Membership(#[source] Box<dyn std::error::Error + Send + Sync>),
    /// openraft has stopped.
    #[error("raft has stopped")]
    Stopped(#[source] Box<dyn std::error::Error + Send + Sync>),
    /// An operation did not finish in time.
    #[error("{what} timed out")]
    TimedOut {
        /// The operation.
        what: &'static str,
    },
}

fn describe_storage_fault(fault: &StorageError) -> String {
    match fault {
        StorageError::DiskFull { .. } => format!("the disk of the data directory is full: {fault}"),
        _ if fault.passes() => format!("the raft log cannot be written for now: {fault}"),
        _ => "the raft log has failed".to_owned(),
    }
}

/// An error in stored bytes.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum FormatError {
    /// The bytes do not have the expected format.
    #[error("malformed bytes")]
    Malformed(
        #[source] postcard::DeserializerError<postcard::UnexpectedEnd, std::convert::Infallible>,
    ),
    /// Some voters are not members.
    #[error("the member list does not contain every voter")]
    Members,
}

/// Wraps an error for openraft's storage traits, which return `io::Error`. The cause is kept inside.
pub(super) fn io_error(cause: impl Into<Box<dyn std::error::Error + Send + Sync>>) -> io::Error {
    io::Error::other(cause)
}

impl From<RaftError> for jaco_model::error::ApiError {
    fn from(error: RaftError) -> Self {
        use jaco_model::error::{ApiError, ErrorCode};
        let code = match &error {
            RaftError::NotLeader { .. } | RaftError::Stopped(_) => ErrorCode::NoLeader,
            RaftError::Entry { .. } | RaftError::Snapshot(_) => ErrorCode::VersionMismatch,
            RaftError::Membership(_) => ErrorCode::Conflict,
            _ => ErrorCode::Internal,
        };
        let shown = ApiError::new(code, error.to_string());
        match std::error::Error::source(&error) {
            Some(source) => shown.with("cause", source),
            None => shown,
        }
    }
}
