//! Transfers leadership to another voter.

use std::time::Duration;

use jaco_model::{
    error::{ApiError, ErrorCode},
    model::{NodeId, NodeName, RaftRole},
};
use jaco_raft::raft::{PeerAnswer, PeerQuery};

use crate::rpc::Membership;

/// Time limit for another voter to take over.
const TRANSFER_TIMEOUT: Duration = Duration::from_secs(10);

/// Asks the leader to transfer leadership to this voter, or to the most up-to-date one if `to` is empty. Waits until
/// that voter leads.
pub(crate) async fn transfer(membership: &Membership, to: &str) -> Result<NodeName, ApiError> {
    let state = membership.state.newest();
    let status = membership.raft.status().borrow().clone();
    let wanted = match to {
        "" => None,
        name => {
            let node = name.parse::<NodeName>().ok().and_then(|n| state.node_named(&n).cloned());
            let unknown =
                || ApiError::new(ErrorCode::UnknownNode, format!("there is no node {name}"));
            Some(node.ok_or_else(unknown)?.id)
        }
    };
    let successor = match wanted {
        Some(id) if state.is_witness(id) => {
            let message = format!("{to} is a witness, which leads only while no server can");
            return Err(ApiError::new(ErrorCode::Conflict, message).with("hint", "name a server"));
        }
        Some(id) if status.leader == Some(id) => return name_of(membership, id),
        Some(id) if status.members.get(&id).is_some_and(|m| m.role == RaftRole::Voter) => id,
        Some(id) => {
            let message = format!("{} does not vote, so it cannot lead", name_of(membership, id)?);
            return Err(ApiError::new(ErrorCode::Conflict, message)
                .with("hint", "`jaco cluster status` shows the voters"));
        }
        None => status
            .members
            .iter()
            .filter(|(id, m)| m.role == RaftRole::Voter && !state.is_witness(**id))
            .min_by_key(|(id, m)| (state.is_down(&m.member.name), m.lag.unwrap_or(u64::MAX), **id))
            .map(|(id, _)| *id)
            .ok_or_else(|| ApiError::new(ErrorCode::Conflict, "no other node votes"))?,
    };
    let answer =
        membership.raft.ask_leader(PeerQuery::HandOver(successor), TRANSFER_TIMEOUT).await?;
    if !matches!(answer, PeerAnswer::HandingOver) {
        return Err(ApiError::new(ErrorCode::Internal, "the response does not match the request"));
    }
    let mut status = membership.raft.status();
    let leads = status.wait_for(|s| s.leader == Some(successor));
    match tokio::time::timeout(TRANSFER_TIMEOUT, leads).await {
        Ok(Ok(_)) => name_of(membership, successor),
        _ => Err(ApiError::new(
            ErrorCode::NoLeader,
            format!("{} did not become the leader in time", name_of(membership, successor)?),
        )),
    }
}

fn name_of(membership: &Membership, id: NodeId) -> Result<NodeName, ApiError> {
    let state = membership.state.newest();
    let unknown = || ApiError::new(ErrorCode::UnknownNode, format!("there is no node {id}"));
    state.node(id).map(|n| n.name.clone()).ok_or_else(unknown)
}
