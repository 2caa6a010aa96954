//! Decides whether a node can do its work. Pure.

use jaco_model::model::{Node, NodeCondition};
use jaco_raft::raft::{RaftError, RaftStatus};

use crate::node::status::readiness::Readiness;

/// The reason why a node is not ready, as text for operators.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum NotReady {
    /// The node is not a member of a cluster.
    #[error("the node does not belong to a cluster")]
    NoCluster,
    /// Raft has failed and does not write or apply anything until a restart.
    #[error("jacod must be restarted: {0}")]
    Fault(String),
    /// Raft cannot write for now, for example because the disk is full. It continues by itself.
    #[error("{0}")]
    Blocked(String),
    /// The node has not finished its start.
    #[error("the node is not ready yet: {0}")]
    Waiting(String),
    /// The node has no contact with a leader, so its state may be out of date.
    #[error("the node has no contact with a leader")]
    NoLeader,
    /// The node cannot run containers.
    #[error(
        "the node is {condition}{}",
        .reason.as_deref().map(|r| format!(": {r}")).unwrap_or_default()
    )]
    Condition {
        /// The condition of the node.
        condition: &'static str,
        /// The reason for the condition.
        reason: Option<String>,
    },
}

/// Everything that decides whether a node is ready.
pub(super) struct ReadinessInputs<'s> {
    /// Progress of the node since its start.
    pub(super) start: &'s Readiness,
    pub(super) raft: &'s RaftStatus,
    /// The node in the replicated state.
    pub(super) node: Option<&'s Node>,
    /// True while the lease from the leader is valid.
    pub(super) has_lease: bool,
}

/// Checks a member. It is ready if it has finished its start, has contact with the leader, and can run
/// containers. Its availability does not matter: a cordoned node still does its work.
pub(super) fn check(inputs: &ReadinessInputs<'_>) -> Result<(), NotReady> {
    if let Some(fault) = &inputs.raft.fault {
        let passes = matches!(&**fault, RaftError::Storage(error) if error.passes());
        return Err(if passes { NotReady::Blocked } else { NotReady::Fault }(fault.to_string()));
    }
    match inputs.start {
        Readiness::Alone => return Err(NotReady::NoCluster),
        Readiness::Waiting(what) => return Err(NotReady::Waiting(what.clone())),
        Readiness::Ready => {}
    }
    if !inputs.has_lease || inputs.raft.leader.is_none() {
        return Err(NotReady::NoLeader);
    }
    let Some(node) = inputs.node else {
        let reason = "the replicated state does not contain the node yet";
        return Err(NotReady::Waiting(reason.to_owned()));
    };
    let condition = match node.condition {
        NodeCondition::Ready => return Ok(()),
        NodeCondition::Joining => "joining",
        NodeCondition::Degraded => "degraded",
        NodeCondition::IsolationUnavailable => "isolation_unavailable",
        NodeCondition::Down => "down",
    };
    Err(NotReady::Condition { condition, reason: node.reason.clone() })
}

#[cfg(test)]
mod tests {
    use jaco_model::model::{Availability, NodeId};

    use super::*;
    use crate::testing::builders::node;

    /// Returns the result for a node that is ready except for this change.
    fn check_with(
        change: impl FnOnce(&mut Readiness, &mut RaftStatus, &mut Option<Node>, &mut bool),
    ) -> Result<(), String> {
        let mut raft = RaftStatus { leader: Some(NodeId(2)), ..RaftStatus::default() };
        let ready = Node { condition: NodeCondition::Ready, reason: None, ..node(1) };
        let mut start = Readiness::Ready;
        let mut row = Some(ready);
        let mut has_lease = true;
        change(&mut start, &mut raft, &mut row, &mut has_lease);
        let inputs = ReadinessInputs { start: &start, raft: &raft, node: row.as_ref(), has_lease };
        check(&inputs).map_err(|why| why.to_string())
    }

    #[test]
    fn a_node_is_ready_when_it_can_do_its_work() {
        assert_eq!(check_with(|_, _, _, _| {}), Ok(()));
        let cordoned = check_with(|_, _, row, _| {
            row.as_mut().unwrap().availability = Availability::Cordoned;
        });
        assert_eq!(cordoned, Ok(()));
    }

    #[test]
    fn a_full_disk_is_named_and_needs_no_restart() {
        let source = std::io::ErrorKind::StorageFull.into();
        let full =
            jaco_raft::raft::storage::StorageError::DiskFull { path: "raft/log".into(), source };
        let result =
            check_with(|_, raft, _, _| raft.fault = Some(RaftError::Storage(full.into()).into()));
        let expected = "the disk of the data directory is full: no space is left to write raft/log";
        assert_eq!(result.unwrap_err().to_string(), expected);
    }

    #[test]
    fn whatever_is_in_the_way_is_said() {
        let message = |result: Result<(), String>| result.unwrap_err();
        let fault = |raft: &mut RaftStatus| raft.fault = Some(RaftError::AlreadyInitialized.into());
        assert!(
            message(check_with(|_, raft, _, _| fault(raft))).starts_with("jacod must be restarted")
        );
        assert_eq!(
            message(check_with(|start, _, _, _| *start = Readiness::Alone)),
            "the node does not belong to a cluster"
        );
        assert_eq!(
            message(check_with(|start, _, _, _| {
                *start = Readiness::Waiting("no way to b".to_owned());
            })),
            "the node is not ready yet: no way to b"
        );
        let unknown = check_with(|_, _, row, _| *row = None);
        assert!(message(unknown).contains("does not contain the node"));
        let no_leader = "the node has no contact with a leader";
        assert_eq!(message(check_with(|_, raft, _, _| raft.leader = None)), no_leader);
        assert_eq!(message(check_with(|_, _, _, has_lease| *has_lease = false)), no_leader);
        let broken = check_with(|_, _, row, _| {
            let row = row.as_mut().unwrap();
            row.condition = NodeCondition::Degraded;
            row.reason = Some("the engine does not answer".to_owned());
        });
        assert_eq!(message(broken), "the node is degraded: the engine does not answer");
    }
}
