//! Serves the connections of clients: accepts and limits them, detects their protocol, and closes those that do not
//! read. Passes each request to [`request`](super::request).

pub(super) mod client_limits;
pub(super) mod connection;
pub(super) mod head_timer;
mod idle_deadlines;
pub(super) mod preface;
pub(super) mod stream_counts;
pub(super) mod streams;
pub(super) mod write_timeout;
