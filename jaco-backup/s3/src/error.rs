//! Defines why a request to a store has failed.

use std::error::Error;

use http::StatusCode;

use crate::{request::Operation, responses::Refusal};

/// The errors of a server that do not pass by themselves. MinIO reports a full disk as the second.
const FINAL_SERVER_ERRORS: [StatusCode; 2] =
    [StatusCode::NOT_IMPLEMENTED, StatusCode::INSUFFICIENT_STORAGE];

/// The reason why a request to a store has failed. It contains no secret.
#[derive(Debug, thiserror::Error)]
#[error(transparent)]
pub struct StoreError(#[from] pub(crate) StoreFailure);

#[derive(Debug, thiserror::Error)]
pub(crate) enum StoreFailure {
    #[error("the store {store} cannot be called")]
    Request { store: String, source: Box<dyn Error + Send + Sync> },
    #[error("the store {store} did not respond in time")]
    TimedOut { store: String },
    #[error(
        "the store {store} refuses to {operation}: {status} {refusal}{}",
        suggest_remedy(*operation, *status, refusal)
    )]
    Refused { store: String, operation: Operation, status: StatusCode, refusal: Refusal },
    #[error("the store {store} returns another file than it has received")]
    Changed { store: String },
}

fn suggest_remedy(operation: Operation, status: StatusCode, refusal: &Refusal) -> &'static str {
    if refusal.code == "ExpiredToken" {
        "; store new credentials in the secret that `backup_credentials` names"
    } else if operation == Operation::List && status == StatusCode::NOT_FOUND {
        "; write the target as s3://<host>/<bucket>, without the bucket in the host name"
    } else {
        ""
    }
}

impl StoreError {
    /// Returns whether the file does not exist. A bucket that does not exist is a different error.
    #[must_use]
    pub fn is_missing_file(&self) -> bool {
        matches!(&self.0, StoreFailure::Refused { refusal, .. } if refusal.code == "NoSuchKey")
    }

    /// Returns whether the request should be repeated after a short delay.
    #[must_use]
    pub fn is_transient(&self) -> bool {
        match &self.0 {
            StoreFailure::Request { .. } | StoreFailure::TimedOut { .. } => true,
            StoreFailure::Refused { status, refusal, .. } => {
                // AWS reports a stalled upload with the status 400.
                (status.is_server_error() && !FINAL_SERVER_ERRORS.contains(status))
                    || [StatusCode::REQUEST_TIMEOUT, StatusCode::TOO_MANY_REQUESTS].contains(status)
                    || refusal.code == "RequestTimeout"
            }
            StoreFailure::Changed { .. } => false,
        }
    }

    /// Returns whether the connection has failed, or the response was not that of a store.
    #[must_use]
    pub fn is_unreachable(&self) -> bool {
        matches!(self.0, StoreFailure::Request { .. })
    }

    /// Returns whether the store has refused the request with this status.
    pub(crate) fn has_status(&self, expected: StatusCode) -> bool {
        matches!(&self.0, StoreFailure::Refused { status, .. } if *status == expected)
    }
}
