//! Decides the next step of an upgrade of the cluster. Pure.
//!
//! In: all nodes as they are now. Out: one step. The command takes it and looks again, so it can be stopped at any time.

use std::time::Duration;

use jaco_model::model::{NodeName, RaftRole, UpgradeMode};

use super::progress::{NodeUpgradeProgress, UpgradeGoal};

/// Time limit for a node to download a release, start it, and return to the version before if it does not become ready.
pub(super) const UPGRADE_TIMEOUT: Duration = Duration::from_secs(15 * 60);
/// Time limit for nodes to become ready, and for the cluster to have enough voters.
const READY_TIMEOUT: Duration = Duration::from_secs(60);

/// A node during an upgrade of its cluster.
#[derive(Debug, Clone)]
pub(super) struct UpgradingNode {
    pub(super) name: NodeName,
    pub(super) role: RaftRole,
    pub(super) progress: NodeUpgradeProgress,
    /// The reason why it cannot do its work now.
    pub(super) not_ready: Option<String>,
    pub(super) mode: UpgradeMode,
    /// True for the node that passes the requests of the command on.
    pub(super) answers: bool,
}

/// The next step of an upgrade.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum UpgradeStep {
    /// Has the node upgrade itself.
    Upgrade(NodeName),
    /// Makes this node the leader, because the present one is next.
    TransferLeader { to: NodeName },
    /// Waits until this reason is gone, at most for this time.
    Wait { node: NodeName, reason: String, limit: Duration },
    /// Waits until the operator has upgraded the node.
    WaitForOperator(NodeName),
    /// Ends the command: an operator has paused or aborted the upgrade.
    Stop(UpgradeMode),
    /// Ends the command: the upgrade of a node has failed.
    Fail { node: NodeName, reason: String },
    /// Ends the command: every node runs the intended version.
    Finish,
}

/// Returns the next step. Only one node is upgraded at a time, while all others are ready.
pub(super) fn next_step(nodes: &[UpgradingNode], goal: &UpgradeGoal) -> UpgradeStep {
    for node in nodes {
        let name = node.name.clone();
        match &node.progress {
            NodeUpgradeProgress::Failed(reason) => {
                return UpgradeStep::Fail { node: name, reason: reason.clone() };
            }
            NodeUpgradeProgress::Running => {
                let reason = "its upgrade has not ended".to_owned();
                return UpgradeStep::Wait { node: name, reason, limit: UPGRADE_TIMEOUT };
            }
            NodeUpgradeProgress::Open | NodeUpgradeProgress::Manual | NodeUpgradeProgress::Done => {
            }
        }
    }
    let stops = |mode| match goal {
        UpgradeGoal::Release { .. } | UpgradeGoal::Packages(_) => mode != UpgradeMode::Normal,
        UpgradeGoal::VersionBefore => mode == UpgradeMode::Paused,
    };
    if let Some(node) = nodes.iter().find(|node| stops(node.mode)) {
        return UpgradeStep::Stop(node.mode);
    }
    let mut others = nodes.iter().filter(|node| node.progress != NodeUpgradeProgress::Manual);
    if let Some((node, reason)) = others.find_map(|node| Some((node, node.not_ready.clone()?))) {
        return UpgradeStep::Wait { node: node.name.clone(), reason, limit: READY_TIMEOUT };
    }
    if let Some(node) = nodes.iter().find(|node| node.progress == NodeUpgradeProgress::Manual) {
        return UpgradeStep::WaitForOperator(node.name.clone());
    }
    let open = nodes.iter().filter(|node| node.progress == NodeUpgradeProgress::Open);
    match open.min_by_key(|&node| rank(node, goal)) {
        Some(next) => upgrade(next, nodes),
        None => UpgradeStep::Finish,
    }
}

/// Returns the place of a node in the order. The leader is last, so that leadership moves once.
///
/// A node whose version does not know upgrades passes no requests on. So the node that answers the command is the first to
/// get a new version, and the last to return to the one before.
fn rank<'a>(node: &'a UpgradingNode, goal: &UpgradeGoal) -> (bool, bool, bool, &'a NodeName) {
    let leads = node.role == RaftRole::Leader;
    let answers = node.answers;
    match goal {
        UpgradeGoal::Release { .. } | UpgradeGoal::Packages(_) => {
            (false, leads, !answers, &node.name)
        }
        UpgradeGoal::VersionBefore => (answers, leads, false, &node.name),
    }
}

/// Returns the step that upgrades a node, or the one that must come before.
fn upgrade(next: &UpgradingNode, nodes: &[UpgradingNode]) -> UpgradeStep {
    let votes = |node: &&UpgradingNode| node.role != RaftRole::Learner;
    let voters: Vec<_> = nodes.iter().filter(votes).filter(|node| node.name != next.name).collect();
    if votes(&next) && voters.len() == 1 {
        // A cluster has 1 or at least 3 voters. So this one is just changing them.
        let reason = "without it, the cluster would have no quorum".to_owned();
        return UpgradeStep::Wait { node: next.name.clone(), reason, limit: READY_TIMEOUT };
    }
    let successor =
        voters.into_iter().max_by_key(|node| node.progress == NodeUpgradeProgress::Done);
    match successor.filter(|_| next.role == RaftRole::Leader) {
        Some(successor) => UpgradeStep::TransferLeader { to: successor.name.clone() },
        None => UpgradeStep::Upgrade(next.name.clone()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn name(node: &str) -> NodeName {
        node.parse().unwrap()
    }

    /// Returns ready nodes from their names, roles and progress. The first one answers the command.
    fn cluster(nodes: &[(&str, RaftRole, NodeUpgradeProgress)]) -> Vec<UpgradingNode> {
        let node =
            |(index, (node, role, progress)): (usize, &(&str, RaftRole, NodeUpgradeProgress))| {
                UpgradingNode {
                    name: name(node),
                    role: *role,
                    progress: progress.clone(),
                    not_ready: None,
                    mode: UpgradeMode::Normal,
                    answers: index == 0,
                }
            };
        nodes.iter().enumerate().map(node).collect()
    }

    fn forward() -> UpgradeGoal {
        let url = "https://example.com/jaco-0.1.1-linux-x86_64.tar.gz".parse().unwrap();
        UpgradeGoal::Release { url, allow_downgrade: false }
    }

    /// Takes all steps, and returns them in order.
    fn steps(mut nodes: Vec<UpgradingNode>, goal: &UpgradeGoal) -> Vec<String> {
        let mut steps = Vec::new();
        loop {
            match next_step(&nodes, goal) {
                UpgradeStep::Upgrade(node) => {
                    steps.push(node.to_string());
                    let node = nodes.iter_mut().find(|other| other.name == node).unwrap();
                    node.progress = NodeUpgradeProgress::Done;
                }
                UpgradeStep::TransferLeader { to } => {
                    steps.push(format!("leader {to}"));
                    for node in &mut nodes {
                        match node.role {
                            RaftRole::Leader => node.role = RaftRole::Voter,
                            _ if node.name == to => node.role = RaftRole::Leader,
                            _ => {}
                        }
                    }
                }
                UpgradeStep::Finish => return steps,
                other => panic!("{other:?} after {steps:?}"),
            }
        }
    }

    #[test]
    fn one_node_after_the_other_is_upgraded_and_the_leader_last() {
        use NodeUpgradeProgress::{Done, Open};
        use RaftRole::{Leader, Learner, Voter};
        let all = |nodes: &[(&str, RaftRole, NodeUpgradeProgress)], goal: &UpgradeGoal| {
            steps(cluster(nodes), goal)
        };
        let three = [("b", Leader, Open), ("a", Voter, Open), ("c", Voter, Open)];
        assert_eq!(all(&three, &forward()), ["a", "c", "leader c", "b"]);
        assert_eq!(all(&three, &UpgradeGoal::VersionBefore), ["a", "c", "leader c", "b"]);
        let far = [("b", Voter, Open), ("a", Leader, Open), ("c", Voter, Open)];
        assert_eq!(all(&far, &forward()), ["b", "c", "leader c", "a"]);
        assert_eq!(all(&far, &UpgradeGoal::VersionBefore), ["c", "leader c", "a", "b"]);
        let begun = [("a", Leader, Open), ("b", Voter, Done), ("c", Voter, Open)];
        assert_eq!(all(&begun, &forward()), ["c", "leader c", "a"]);
        assert_eq!(all(&[("a", Leader, Open)], &forward()), ["a"], "nobody else can lead");
        let two = [("a", Leader, Open), ("b", Learner, Open)];
        assert_eq!(all(&two, &forward()), ["b", "a"]);
    }

    #[test]
    fn nothing_begins_before_everything_else_is_in_order() {
        use NodeUpgradeProgress::{Done, Failed, Manual, Open, Running};
        let after = |change: &dyn Fn(&mut [UpgradingNode])| {
            // The first node answers.
            let voters = [("b", Done), ("a", Open), ("c", Open)];
            let voters = voters.map(|(name, progress)| (name, RaftRole::Voter, progress));
            let mut nodes = cluster(&voters);
            nodes.sort_by(|one, other| one.name.cmp(&other.name));
            nodes[2].role = RaftRole::Leader;
            change(&mut nodes);
            [next_step(&nodes, &forward()), next_step(&nodes, &UpgradeGoal::VersionBefore)]
        };
        let both = |step: UpgradeStep| [step.clone(), step];
        let wait = |node, reason: &str, limit| {
            both(UpgradeStep::Wait { node: name(node), reason: reason.to_owned(), limit })
        };
        assert_eq!(after(&|_| ()), both(UpgradeStep::Upgrade(name("a"))));
        let down = after(&|nodes| nodes[1].not_ready = Some("it is down".to_owned()));
        assert_eq!(down, wait("b", "it is down", READY_TIMEOUT));
        let running = after(&|nodes| {
            nodes[0].progress = Running;
            nodes[0].mode = UpgradeMode::Paused;
        });
        assert_eq!(running, wait("a", "its upgrade has not ended", UPGRADE_TIMEOUT));
        let changing = after(&|nodes| nodes[1].role = RaftRole::Learner);
        let no_quorum = "without it, the cluster would have no quorum";
        assert_eq!(changing, wait("a", no_quorum, READY_TIMEOUT));
        let failed = after(&|nodes| nodes[1].progress = Failed("it was not ready".to_owned()));
        let reason = "it was not ready".to_owned();
        assert_eq!(failed, both(UpgradeStep::Fail { node: name("b"), reason }));

        let manual = |nodes: &mut [UpgradingNode]| {
            nodes[0].progress = Manual;
            nodes[0].not_ready = Some("it does not answer".to_owned());
        };
        assert_eq!(after(&manual), both(UpgradeStep::WaitForOperator(name("a"))));
        let paused = after(&|nodes| {
            manual(nodes);
            nodes[1].mode = UpgradeMode::Paused;
        });
        assert_eq!(paused, both(UpgradeStep::Stop(UpgradeMode::Paused)));
        let aborted = after(&|nodes| nodes[2].mode = UpgradeMode::Aborted);
        let stopped = UpgradeStep::Stop(UpgradeMode::Aborted);
        assert_eq!(aborted, [stopped, UpgradeStep::Upgrade(name("a"))]);
    }
}
