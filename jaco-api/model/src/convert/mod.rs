//! Converts between protobuf messages and values of the model. `TryFrom` checks a message: if it breaks a rule
//! of the model, the error names the field.

mod actions;
mod audit;
mod certificates;
mod cluster;
mod cron;
mod deployment;
mod diagnostic;
mod doctor;
mod edge;
mod enums;
#[cfg(feature = "grpc")]
mod error;
mod exec;
mod exposure;
mod file;
mod images;
mod mesh;
mod monitoring;
mod network;
mod registry;
mod replica;
mod repos;
mod resource;
mod route;
#[cfg(feature = "grpc")]
mod rpc_status;
mod serving;
mod token;
mod transfer;
mod updates;
mod upgrades;
mod usage;
mod volume_backup;

use std::fmt;

#[cfg(feature = "grpc")]
pub use error::has_error_code;
pub use images::parse_digest;

use crate::{
    error::{ApiError, ErrorCode},
    model::{InvalidName, Timestamp},
};

/// The error for a message that breaks a rule of the model.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("field {field}: {problem}")]
pub struct InvalidMessage {
    /// The field, as named in the `.proto` file.
    pub field: &'static str,
    /// The problem, as the end of a sentence.
    pub problem: String,
}

impl InvalidMessage {
    /// Creates the error for one field.
    pub fn new(field: &'static str, problem: impl fmt::Display) -> Self {
        Self { field, problem: problem.to_string() }
    }
}

impl From<InvalidMessage> for ApiError {
    fn from(e: InvalidMessage) -> Self {
        Self::new(ErrorCode::ValidationFailed, e.to_string())
    }
}

impl From<InvalidName> for ApiError {
    fn from(e: InvalidName) -> Self {
        Self::new(ErrorCode::ValidationFailed, e.to_string())
    }
}

/// Parses one text field of a message into a name, address or number of the model.
///
/// # Errors
/// [`InvalidMessage`] with the name of the field.
pub fn parse<T: std::str::FromStr<Err: fmt::Display>>(
    field: &'static str,
    text: &str,
) -> Result<T, InvalidMessage> {
    text.parse().map_err(|e| InvalidMessage::new(field, e))
}

/// Converts each item of a list, such as names to strings.
pub fn convert_all<A, B: From<A>>(items: impl IntoIterator<Item = A>) -> Vec<B> {
    items.into_iter().map(B::from).collect()
}

/// Converts each key and each value of a map.
pub fn convert_entries<A, B, K: From<A> + Ord, V: From<B>>(
    entries: impl IntoIterator<Item = (A, B)>,
) -> std::collections::BTreeMap<K, V> {
    entries.into_iter().map(|(key, value)| (key.into(), value.into())).collect()
}

/// Parses a repeated text field.
///
/// # Errors
/// [`InvalidMessage`] with the name of the field.
#[doc(hidden)]
pub fn parse_all<T: std::str::FromStr<Err: fmt::Display> + Ord>(
    field: &'static str,
    texts: &[String],
) -> Result<std::collections::BTreeSet<T>, InvalidMessage> {
    texts.iter().map(|text| parse(field, text)).collect()
}

fn required<T>(field: &'static str, value: Option<T>) -> Result<T, InvalidMessage> {
    value.ok_or_else(|| InvalidMessage::new(field, "is missing"))
}

fn millis(t: Option<Timestamp>) -> Option<u64> {
    t.map(|t| t.0)
}
