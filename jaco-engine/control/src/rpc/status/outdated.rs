//! Detects that this node has no contact with a leader, so that what it knows may be outdated.
//!
//! Every answer to an operator says so in its metadata, because every command may show something old.

use std::{sync::Arc, time::Duration};

use http::{HeaderValue, Response};
use jaco_model::pb;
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

/// Returns a function that marks a response if this node has no contact with a leader, either now or when it responds.
pub(in crate::rpc) fn mark<B>(membership: Option<&Arc<Membership>>) -> Mark<B> {
    let before = membership.and_then(|member| silent_for(member));
    let membership = membership.map(Arc::downgrade);
    Box::new(move |mut response| {
        // A request that asks the leader in vain may outlast the lease.
        let after = membership.and_then(|member| silent_for(&*member.upgrade()?));
        let value = after
            .or(before)
            .and_then(|time| HeaderValue::try_from(time.as_millis().to_string()).ok());
        if let Some(value) = value {
            response.headers_mut().insert(pb::OUTDATED_HEADER, value);
        }
        response
    })
}
