//! The HTTP/1.1 client for replicas (RFC 9112). Clients of the ingress are served by hyper.
//!
//! An exchange runs in the task that handles the client's request: nothing is passed between tasks, and an idle
//! connection has no task. The formats are encoded and decoded without I/O, in `request`, `response` and `decoder`.

pub(super) mod body;
pub(super) mod connection;
pub(super) mod decoder;
pub(super) mod header_cache;
pub(super) mod request;
pub(super) mod response;
pub(super) mod stream;
pub(super) mod upload;

pub(crate) use body::Http1Body;
pub(crate) use connection::{Http1Connection, StartedResponse, exchange};
#[cfg(feature = "testing")]
pub(crate) use decoder::Decoded;
#[cfg(feature = "testing")]
pub(crate) use header_cache::HeadCache;
pub(crate) use request::RequestHead;
#[cfg(feature = "testing")]
pub(crate) use response::read;
pub(crate) use upload::Upload;

use crate::proxy::request::body::BodyFault;

/// The reason for which an exchange failed.
#[derive(Debug, thiserror::Error)]
pub(crate) enum Http1Error {
    #[error("the connection to the replica failed")]
    Connection(#[from] std::io::Error),
    #[error("the replica closed the connection before its response was complete")]
    Closed,
    #[error("invalid response from the replica: {0}")]
    Malformed(&'static str),
    #[error(transparent)]
    Request(#[from] BodyFault),
}
