//! Defines why a request to a store has failed.

use std::error::Error;

/// The reason why a request to a store has failed.
#[derive(Debug, thiserror::Error)]
pub enum StoreError {
    #[error("the store {0} cannot be called")]
    Request(String, #[source] Box<dyn Error + Send + Sync>),
    #[error("the store {0} did not respond in time")]
    TimedOut(String),
    #[error("the store {store} refuses to {operation}: {status} {reason}")]
    Refused { store: String, operation: &'static str, status: http::StatusCode, reason: String },
    #[error("the store {0} returns another file than it has received")]
    Changed(String),
}
