//! Detects that this node has no contact with a leader, so that what it knows may be outdated.
//!
//! Every answer to an operator says so in its metadata, because every command may show something old.

use std::time::Duration;

use http::{HeaderValue, Response};
use jaco_api::pb;
use tokio::time::Instant;

use crate::rpc::Membership;

/// Changes an answer before it is sent.
pub(in crate::rpc) type Mark<B> = Box<dyn FnOnce(Response<B>) -> Response<B> + Send>;

/// Returns the time since the last contact with a leader that a majority follows. Returns `None` while this node has
/// contact, and for the few seconds of an election.
#[must_use]
pub fn silent_for(membership: &Membership) -> Option<Duration> {
    let lease = *membership.lease.borrow();
    let is_over = Instant::now() >= lease.fence_at();
    (is_over && !membership.raft.status().borrow().is_leader).then(|| lease.granted.elapsed())
}

/// Returns a function that marks an answer if this node has no contact with a leader now.
pub(in crate::rpc) fn mark<B>(membership: Option<&Membership>) -> Mark<B> {
    let silent_for = membership.and_then(silent_for);
    let value =
        silent_for.and_then(|time| HeaderValue::try_from(time.as_millis().to_string()).ok());
    Box::new(move |mut response| {
        if let Some(value) = value {
            response.headers_mut().insert(pb::OUTDATED_HEADER, value);
        }
        response
    })
}
