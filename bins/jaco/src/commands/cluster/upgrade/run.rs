//! Upgrades the nodes of a cluster one after the other. Asks all nodes, takes the next step, and begins again.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use jaco_client::{Client, Release};
use jaco_model::{
    build,
    error::ErrorCode,
    model::{NodeName, UpgradeMode},
};
use serde::Serialize;
use tokio::time::Instant;

use super::{
    observe::{ObservedNode, observe_nodes},
    packages::PendingHosts,
    plan::{UPGRADE_TIMEOUT, UpgradeStep, UpgradingNode, next_step},
    progress::{NodeUpgradeProgress, UpgradeExecutor, UpgradeGoal},
};
use crate::{error::Error, output::Output};

/// Interval between two looks at the nodes.
const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// Time limit for the node that answers to come back from its own restart, or from two if its new version does not start.
const RECONNECT_TIMEOUT: Duration = Duration::from_secs(4 * 60);

/// Something that happened during an upgrade.
#[derive(Clone, Copy, Serialize)]
#[serde(rename_all = "snake_case")]
enum UpgradeEventKind {
    /// A node begins to upgrade itself.
    Upgrading,
    /// The operator has to upgrade a node.
    OperatorNeeded,
    /// Another node leads.
    LeaderChanged,
    /// Something is not as it must be before the next node.
    Waiting,
    /// A node runs the intended version.
    Upgraded,
}

#[derive(Serialize)]
struct UpgradeEvent<'a> {
    event: UpgradeEventKind,
    node: &'a NodeName,
    message: &'a str,
}

/// An upgrade of the cluster that this command carries out.
pub(super) struct ClusterUpgrade<'a> {
    client: &'a Client,
    goal: UpgradeGoal,
    hosts: PendingHosts,
    /// The nodes as they were at the last look.
    nodes: Vec<ObservedNode>,
    asked: BTreeMap<NodeName, UpgradeExecutor>,
    /// The nodes for which the command has printed what the operator has to do.
    instructed: BTreeSet<NodeName>,
    /// The nodes for which the command has printed that they have the intended version.
    upgraded: BTreeSet<NodeName>,
    /// The node for which the command waits, at most for this time, and since when.
    waiting: Option<(NodeName, Duration, Instant)>,
}

impl<'a> ClusterUpgrade<'a> {
    pub(super) fn new(client: &'a Client, goal: UpgradeGoal) -> Self {
        Self {
            client,
            goal,
            nodes: Vec::new(),
            asked: BTreeMap::new(),
            instructed: BTreeSet::new(),
            upgraded: BTreeSet::new(),
            waiting: None,
            hosts: PendingHosts::new(),
        }
    }

    pub(super) fn with_packages(client: &'a Client, hosts: PendingHosts) -> Self {
        let goal = UpgradeGoal::Packages(hosts.keys().cloned().collect());
        Self { hosts, ..Self::new(client, goal) }
    }

    /// Upgrades all nodes.
    ///
    /// # Errors
    /// When a node could not be upgraded, something is not ready in time, or an operator stops the upgrade.
    pub(super) async fn run(mut self, out: &mut Output) -> Result<(), Error> {
        let interrupted = tokio::select! {
            ended = self.take_steps(out) => return ended,
            interrupted = tokio::signal::ctrl_c() => interrupted,
        };
        interrupted.map_err(Error::Terminal)?;
        Err(incomplete("the command was interrupted", &self.nodes))
    }

    async fn take_steps(&mut self, out: &mut Output) -> Result<(), Error> {
        let mut lost_since = None;
        loop {
            match self.take_step(out).await {
                Ok(true) => return Ok(()),
                Ok(false) => lost_since = None,
                // The node that answers restarts, too.
                Err(Error::Client(error)) if !self.nodes.is_empty() && may_pass(&error) => {
                    let since = *lost_since.get_or_insert_with(Instant::now);
                    if since.elapsed() > RECONNECT_TIMEOUT {
                        return Err(error.into());
                    }
                }
                Err(error) => return Err(error),
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }

    /// Takes one step. Returns true when all nodes are upgraded.
    async fn take_step(&mut self, out: &mut Output) -> Result<bool, Error> {
        self.nodes = observe_nodes(self.client).await?;
        let nodes: Vec<_> = self.nodes.iter().map(|node| self.judge(node)).collect();
        self.print_upgraded(&nodes, out)?;
        match next_step(&nodes, &self.goal) {
            UpgradeStep::Finish => return Ok(true),
            UpgradeStep::Stop(mode) => {
                let decision = if mode == UpgradeMode::Aborted { "aborted" } else { "paused" };
                return Err(incomplete(&format!("an operator has {decision} it"), &self.nodes));
            }
            UpgradeStep::Fail { node, reason } => {
                return Err(incomplete(&format!("{node}: {reason}"), &self.nodes));
            }
            UpgradeStep::Wait { node, reason, limit } => match self.waiting_since(&node, limit) {
                Some(since) if since.elapsed() > limit => {
                    return Err(incomplete(&format!("{node}: {reason}"), &self.nodes));
                }
                Some(_) => {}
                None => {
                    let message = format!("waiting for {node}: {reason}");
                    print(UpgradeEventKind::Waiting, &node, &message, out)?;
                    self.waiting = Some((node, limit, Instant::now()));
                }
            },
            UpgradeStep::WaitForOperator(node) => {
                if self.instructed.insert(node.clone()) {
                    let message = self.instruct_operator(&node);
                    print(UpgradeEventKind::OperatorNeeded, &node, &message, out)?;
                }
                self.waiting = None;
            }
            UpgradeStep::TransferLeader { to } => {
                let leader = self.client.transfer_leader(Some(&to)).await?;
                let message = format!("{leader} is the leader now");
                print(UpgradeEventKind::LeaderChanged, &leader, &message, out)?;
                self.waiting = None;
            }
            UpgradeStep::Upgrade(node) => self.upgrade(node, out).await?,
        }
        Ok(false)
    }

    /// Returns the time since which the command waits for this node with this limit.
    fn waiting_since(&self, node: &NodeName, limit: Duration) -> Option<Instant> {
        let (waiting_for, longest, since) = self.waiting.as_ref()?;
        (waiting_for == node && *longest == limit).then_some(*since)
    }

    fn judge(&self, node: &ObservedNode) -> UpgradingNode {
        let ObservedNode { upgrade, role, answers, .. } = node;
        UpgradingNode {
            name: upgrade.node.clone(),
            role: *role,
            progress: self.goal.progress(upgrade, self.asked.get(&upgrade.node)),
            not_ready: upgrade.not_ready.clone(),
            mode: upgrade.mode,
            answers: *answers,
        }
    }

    fn find(&self, name: &NodeName) -> Option<&ObservedNode> {
        self.nodes.iter().find(|node| node.upgrade.node == *name)
    }

    /// Prints each node once when it has the intended version.
    fn print_upgraded(&mut self, nodes: &[UpgradingNode], out: &mut Output) -> Result<(), Error> {
        for UpgradingNode { name, progress, .. } in nodes {
            if *progress != NodeUpgradeProgress::Done {
                self.upgraded.remove(name);
            } else if self.upgraded.insert(name.clone()) {
                let version = self.find(name).map(|node| node.upgrade.version.describe());
                let message = format!("{name} runs {}", version.unwrap_or_default());
                print(UpgradeEventKind::Upgraded, name, &message, out)?;
            }
        }
        Ok(())
    }

    /// Has a node upgrade itself.
    async fn upgrade(&mut self, name: NodeName, out: &mut Output) -> Result<(), Error> {
        let Some(node) = self.find(&name) else { return Ok(()) };
        let last = node.upgrade.last.clone();
        let platform = node.platform.clone();
        let (started, message) = match &mut self.goal {
            UpgradeGoal::Packages(pending) => {
                let (shell, package) = &self.hosts[&name];
                package.install(shell, out).await?;
                shell.run("waiting for jacod", &["start_daemon"], &[], out).await?;
                pending.retain(|other| *other != name);
                self.waiting = None;
                return Ok(());
            }
            UpgradeGoal::Release { url, allow_downgrade } => {
                let url = url.for_platform(&platform).expose();
                let release = Release { url, allow_downgrade: *allow_downgrade };
                let started = self.client.start_upgrade(&name, &release).await;
                (started, format!("{name} upgrades itself"))
            }
            UpgradeGoal::VersionBefore => {
                let started = self.client.revert_upgrade(&name).await;
                (started, format!("{name} returns to the version before"))
            }
        };
        if let Err(error) = started {
            match error.code() {
                Some(ErrorCode::UpgradeUnavailable) => {
                    self.waiting = None;
                    self.asked.insert(name, UpgradeExecutor::Operator);
                    return Ok(());
                }
                // The node may have begun: it can restart before its answer arrives.
                Some(ErrorCode::NodeUnreachable) => {}
                None if !is_unsent(&error) => {}
                _ => return Err(error.into()),
            }
        }
        print(UpgradeEventKind::Upgrading, &name, &message, out)?;
        self.waiting = Some((name.clone(), UPGRADE_TIMEOUT, Instant::now()));
        self.asked.insert(name, UpgradeExecutor::Node(last));
        Ok(())
    }

    /// Returns the command that upgrades a node by hand.
    fn instruct_operator(&self, node: &NodeName) -> String {
        let arguments = match &self.goal {
            UpgradeGoal::Release { url, .. } => {
                let platform = self.find(node).map_or("", |node| node.platform.as_str());
                format!("--url {} --hold", url.for_platform(platform))
            }
            UpgradeGoal::Packages(_) => unreachable!("this command installs packages itself"),
            UpgradeGoal::VersionBefore => "--back".to_owned(),
        };
        format!(
            "{node} cannot upgrade itself: on its host, run this as root with jaco {} or later: \
             jaco self-upgrade {arguments}",
            build::VERSION
        )
    }
}

/// Returns the error of an upgrade that has not reached all nodes. It tells where each of them stands.
pub(super) fn incomplete(reason: &str, nodes: &[ObservedNode]) -> Error {
    let describe = |node: &ObservedNode| {
        format!("{} runs {}", node.upgrade.node, node.upgrade.version.describe())
    };
    Error::UpgradeIncomplete {
        reason: reason.to_owned(),
        nodes: nodes.iter().map(describe).collect(),
    }
}

fn print(
    event: UpgradeEventKind,
    node: &NodeName,
    message: &str,
    out: &mut Output,
) -> Result<(), Error> {
    out.item(&UpgradeEvent { event, node, message }, |out| out.line(message))
}

/// Returns whether an error may be due to the restart of the node that answers.
fn may_pass(error: &jaco_client::Error) -> bool {
    let is_starting =
        |code| matches!(code, ErrorCode::NodeUnreachable | ErrorCode::ClusterUninitialized);
    error.is_transient()
        || error.code().is_some_and(is_starting)
        || matches!(error, jaco_client::Error::Timeout { .. })
}

/// Returns whether no node has received the request.
const fn is_unsent(error: &jaco_client::Error) -> bool {
    matches!(error, jaco_client::Error::Connect { .. } | jaco_client::Error::NoServer { .. })
}
