//! Gives up leadership while this node cannot write its log, and before it stops.
//!
//! In: the status of this node. Out: a request to lead, to the voter that lacks the fewest entries. Without it, a full
//! disk of one node would keep the whole cluster from writing, and a node that stops would leave it without a leader for
//! some seconds.

use std::time::Duration;

use futures::FutureExt as _;
use jaco_model::model::{NodeId, RaftRole};
use tokio::{sync::watch, time::timeout};

use super::{
    error::RaftError,
    handle::{OpenraftHandle, Raft},
    status::RaftStatus,
};

/// Time for which the log must have been blocked. Also the interval between two requests.
const MIN_BLOCKED_TIME: Duration = Duration::from_secs(1);
/// Time without an answer after which a voter counts as gone. The leader calls each one more often.
const MAX_SILENCE: Duration = Duration::from_secs(1);
/// Time limit for another voter to lead before this node stops. An election would take as long.
const TAKEOVER_TIMEOUT: Duration = Duration::from_secs(2);

impl Raft {
    /// Lets another voter lead, because this node is about to stop. Returns when it does, or after two seconds. Does nothing
    /// if this node does not lead, or if no other voter answers.
    pub async fn hand_over(&self) {
        let me = self.id();
        let mut status = self.status();
        let seen = status.borrow_and_update().clone();
        if seen.leader != Some(me) {
            return;
        }
        let answers = |voter| self.last_contact(voter).is_some_and(|time| time < MAX_SILENCE);
        let state = self.state().newest();
        let server = find_best_voter(&seen, |voter| answers(voter) && !state.is_witness(voter));
        let Some(next) = server.or_else(|| find_best_voter(&seen, answers)) else { return };
        tracing::info!(%next, "this node stops, so another one must lead");
        let has_other_leader = |status: &RaftStatus| status.leader.is_some_and(|id| id != me);
        let takeover = async {
            self.transfer_leader(next).await.ok()?;
            status.wait_for(has_other_leader).await.ok().map(drop)
        };
        if !matches!(timeout(TAKEOVER_TIMEOUT, takeover).await, Ok(Some(()))) {
            tracing::warn!(%next, "no other node leads yet");
        }
    }
}

/// Hands leadership over whenever this node leads and its log is blocked, until raft stops.
pub(super) async fn hand_over_while_blocked(
    me: NodeId,
    mut status: watch::Receiver<RaftStatus>,
    group: OpenraftHandle,
) {
    while status.wait_for(|status| find_successor(status, me).is_some()).await.is_ok() {
        tokio::time::sleep(MIN_BLOCKED_TIME).await;
        let Some(next) = find_successor(&status.borrow(), me) else { continue };
        tracing::warn!(%next, "this node cannot write its raft log, so another one must lead");
        if let Err(error) = group.trigger().transfer_leader(next.0).boxed().await {
            tracing::debug!(%error, "cannot hand over leadership, because raft has stopped");
            return;
        }
    }
}

/// Returns the voter that should lead instead of this node. `None` unless this node leads and its log is blocked.
fn find_successor(status: &RaftStatus, me: NodeId) -> Option<NodeId> {
    let is_blocked = matches!(
        status.fault.as_deref(), Some(RaftError::Storage(error)) if error.passes()
    );
    if status.leader != Some(me) || !is_blocked {
        return None;
    }
    find_best_voter(status, |_| true)
}

/// Returns the voter that lacks the fewest entries, of those that `is_suitable` accepts. The leader is none of them.
fn find_best_voter(status: &RaftStatus, is_suitable: impl Fn(NodeId) -> bool) -> Option<NodeId> {
    let voters = status
        .members
        .iter()
        .filter(|(id, member)| member.role == RaftRole::Voter && is_suitable(**id));
    voters.min_by_key(|(_, member)| member.lag.unwrap_or(u64::MAX)).map(|(id, _)| *id)
}
