//! Decides what a cluster does while a member is older than the oldest supported release.
//!
//! Only the state machine still knows the rules of such a member. Admission, the scheduler and the
//! nodes assume later rules, such as the trash, so the cluster only keeps serving until the member
//! is upgraded or removed.

use std::{collections::BTreeMap, fmt, sync::Arc};

use jaco_model::{
    error::{ApiError, ErrorCode},
    model::{
        Assignment, Availability, DeploymentName, Intent, Node, NodeId, NodeName, NodeVersion,
        ReplicaId, Timestamp,
    },
};

use super::describe_version;
use crate::{
    command::{Action, Command, Reconcile, SetAvailability},
    scheduler::drain::remaining_replicas,
    state::{Rules, State},
};

/// The members that count as older than the oldest supported release. There is at least one.
#[derive(Debug, Clone)]
pub struct OutdatedMembers(Vec<Arc<Node>>);

impl OutdatedMembers {
    /// Returns the outdated members of a cluster, if it has any.
    #[must_use]
    pub fn find(state: &State) -> Option<Self> {
        Self::find_among(state.members())
    }

    /// Returns the members that prevent the upgrade of `node` to this version, if there are any. A
    /// held member that runs this version does not: its hold ends only after all are upgraded.
    #[must_use]
    pub fn find_before_upgrade(state: &State, node: NodeId) -> Option<Self> {
        let others = state.members().filter(|member| member.id != node);
        Self::find_among(others.filter(|member| read_running_rules(member) < Rules::CURRENT))
    }

    fn find_among<'a>(members: impl Iterator<Item = &'a Arc<Node>>) -> Option<Self> {
        let outdated: Vec<_> = members.filter(|node| is_outdated(node)).cloned().collect();
        (!outdated.is_empty()).then_some(Self(outdated))
    }

    /// Returns what the operator must do.
    #[must_use]
    pub fn advise(&self) -> String {
        const FINISH: &str = "finish the upgrade with `jaco cluster upgrade finish`";

        let oldest = Rules::OLDEST_SUPPORTED;
        let old = self.0.iter().filter(|node| read_running_rules(node) < oldest);
        let old: Vec<_> = old.map(|node| &node.name).collect();
        let is_held = self.0.iter().any(|node| is_held(node));
        let removal = |name: &NodeName| format!("remove it with `jaco node remove {name}`");
        match old.as_slice() {
            [] => FINISH.to_owned(),
            [name] if !is_held => format!("upgrade {name} to {oldest}, or {}", removal(name)),
            [name, ..] => format!(
                "upgrade every older node to {oldest} and {FINISH}; if {name} is gone for good, {}",
                removal(name)
            ),
        }
    }
}

impl fmt::Display for OutdatedMembers {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let versions: Vec<_> = self.0.iter().map(|node| describe_version(node)).collect();
        let oldest = Rules::OLDEST_SUPPORTED;
        write!(f, "every node needs JACO {oldest} or later, but {}", versions.join("; "))
    }
}

impl From<OutdatedMembers> for ApiError {
    fn from(members: OutdatedMembers) -> Self {
        let message = format!("the cluster accepts no changes: {members}");
        Self::new(ErrorCode::VersionMismatch, message).with("hint", members.advise())
    }
}

fn is_outdated(node: &Node) -> bool {
    Rules::from_node(node) < Rules::OLDEST_SUPPORTED
}

/// Returns the rules of the binary that a node runs, whether it is held or not.
fn read_running_rules(node: &Node) -> Rules {
    Rules::from_version(&NodeVersion::from(node.facts.version.as_str()).version)
}

fn is_held(node: &Node) -> bool {
    NodeVersion::from(node.facts.version.as_str()).held.is_some()
}

/// Returns whether a member counts as older than the oldest supported release.
#[must_use]
pub fn has_outdated_member(state: &State) -> bool {
    !state.follows(Rules::OLDEST_SUPPORTED)
}

/// Returns whether the only outdated member is `me`, which runs this version and merely has not
/// reported that yet.
#[must_use]
pub fn awaits_own_report(state: &State, me: NodeId) -> bool {
    let is_unreported = |node: &Arc<Node>| node.id == me && !is_held(node);
    OutdatedMembers::find(state).is_some_and(|members| members.0.iter().all(is_unreported))
}

/// Refuses everything but what keeps the cluster serving, and what removes a node. All of these
/// commands are as old as the first release.
pub(super) fn check_command(
    state: &State,
    command: &Command,
    members: OutdatedMembers,
) -> Result<(), ApiError> {
    let is_allowed = match command {
        // Routes and names follow the reports about replicas.
        Command::Report(_) | Command::RecordAudit(_) | Command::RemoveNode(_) => true,
        Command::UpdateNode(update) => update.closed_listeners.is_none(),
        Command::SetAvailability(change) => return check_availability(state, change, members),
        Command::Reconcile(batch) => batch.actions.iter().all(
            |action| matches!(action, Action::Remove { replica } if is_given_up(state, replica)),
        ),
        _ => false,
    };
    if is_allowed { Ok(()) } else { Err(members.into()) }
}

/// Allows the removal of a node, and its cancellation. Without the scheduler, no replica can move.
fn check_availability(
    state: &State,
    change: &SetAvailability,
    members: OutdatedMembers,
) -> Result<(), ApiError> {
    let Some(node) = state.node(change.node) else { return Ok(()) };
    let is_cancelled =
        node.availability == Availability::Leaving && change.availability == Availability::Active;
    if change.availability != Availability::Leaving && !is_cancelled {
        return Err(members.into());
    }
    if is_cancelled || change.forced || list_running(state, node.id).is_empty() {
        return Ok(());
    }

    let name = &node.name;
    let message = format!("the replicas of {name} cannot move: {members}");
    let hint = format!(
        "`jaco node remove {name} --force` gives up its replicas and volumes; \
         the replicas start elsewhere once no outdated node is left"
    );
    Err(ApiError::new(ErrorCode::VersionMismatch, message).with("hint", hint))
}

fn is_removed_by_force(node: &Node) -> bool {
    node.availability == Availability::Leaving && node.forced
}

fn is_given_up(state: &State, replica: &ReplicaId) -> bool {
    let node = state.replica(replica).and_then(|replica| state.node(replica.node));
    node.is_some_and(|node| is_removed_by_force(node))
}

/// Lists the replicas that are meant to run on a node, and that its removal waits for.
fn list_running(state: &State, node: NodeId) -> Vec<ReplicaId> {
    // The time matters only for replicas that are being removed.
    let mut remaining = remaining_replicas(state, node, Timestamp(0));
    remaining.retain(|id| state.replica(id).is_some_and(|replica| replica.intent == Intent::Run));
    remaining
}

/// Plans the removal of the replicas whose nodes are removed by force, in place of the scheduler.
/// Plans nothing unless a member is outdated.
#[must_use]
pub fn plan_removals(state: &State) -> Vec<Reconcile> {
    if !has_outdated_member(state) {
        return Vec::new();
    }

    let mut actions: BTreeMap<DeploymentName, Vec<Action>> = BTreeMap::new();
    for node in state.nodes().filter(|node| is_removed_by_force(node)) {
        for replica in list_running(state, node.id) {
            actions.entry(replica.deployment.clone()).or_default().push(Action::Remove { replica });
        }
    }

    let into_batch = |(deployment, actions)| {
        let version = state.deployment(&deployment)?.version;
        Some(Reconcile { deployment, version, actions })
    };
    actions.into_iter().filter_map(into_batch).collect()
}

/// Takes the removal of volumes out of an assignment while a member is outdated. Its rules mark
/// volumes without a trash. Containers still follow the log, so that no singleton runs twice.
pub fn postpone_volume_removals(state: &State, assignment: &mut Assignment) {
    if has_outdated_member(state) {
        assignment.remove_volumes.clear();
    }
}
