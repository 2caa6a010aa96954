//! The leader's view of the members that is not part of the state: their lag, last heartbeat and load.

use std::{collections::BTreeMap, time::Duration};

use jaco_model::{model::NodeId, pb};
use jaco_raft::raft::{PeerAnswer, PeerQuery};

use crate::rpc::Membership;

/// Time limit for the leader's answer. Callers show the rest without it.
const ANSWER_TIMEOUT: Duration = Duration::from_millis(500);

/// The leader's view of each member.
pub(crate) type MemberViews = BTreeMap<NodeId, pb::MemberView>;

/// Asks the leader. Returns an empty map when it does not answer.
pub(crate) async fn fetch(membership: &Membership) -> MemberViews {
    match membership.raft.ask_leader(PeerQuery::Overview, ANSWER_TIMEOUT).await {
        Ok(PeerAnswer::Overview(reply)) => {
            reply.members.into_iter().map(|view| (NodeId(view.id), view)).collect()
        }
        Ok(_) => MemberViews::new(),
        Err(error) => {
            tracing::debug!(%error, "the leader did not report its view of the members");
            MemberViews::new()
        }
    }
}
