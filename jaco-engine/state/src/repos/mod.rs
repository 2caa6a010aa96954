//! Decides what the commits of a Git repository mean for the cluster.
//!
//! In: the state, and what has been read from a commit. Out: the records of its stacks, the node
//! that builds, and the statuses for the forge. Nothing here reads a repository.

mod earlier_digest;
mod reports;
mod stacks;
#[cfg(test)]
pub(crate) mod tests;

use std::sync::Arc;

use jaco_model::model::{BUILDER_LABEL, Digest, Node, NodeId, NodeName, NodeStatus, units};

pub use self::{
    earlier_digest::EarlierDigest,
    reports::{ReportPlan, list_new_successes, plan_reports},
    stacks::{FoundStack, plan_stacks},
};
use crate::state::State;

const MAX_DEPLOYMENT_CHARS: usize = 40;
const HASH_DIGITS: usize = 6;

/// Chooses the node for a build. The `previous` one has the cache, and the leader has other work.
///
/// # Errors
/// The reason why no node can build.
pub fn choose_builder<'a>(
    state: &'a State,
    previous: Option<&NodeName>,
    leader: NodeId,
) -> Result<&'a Arc<Node>, String> {
    let is_alone = state.servers().count() == 1;
    let is_labelled = |node: &Node| {
        node.labels.get(BUILDER_LABEL).is_some_and(|value| value.eq_ignore_ascii_case("true"))
    };
    let mut builders = Vec::from_iter(state.servers().filter(|node| is_alone || is_labelled(node)));
    if builders.is_empty() {
        return Err(format!(
            "no node builds images: run `jaco node label NODE {BUILDER_LABEL}=true`"
        ));
    }

    let names = units::join(builders.iter().map(|node| &node.name));
    builders.retain(|node| can_build(node));
    let rank = |node: &&Arc<Node>| (Some(&node.name) != previous, node.id == leader);
    let chosen = builders.into_iter().min_by_key(rank);
    chosen.ok_or_else(|| format!("every node that builds images is down, drained or full: {names}"))
}

/// Returns whether a node may begin or continue a build. A cordoned node can be reserved for builds.
#[must_use]
pub fn can_build(node: &Node) -> bool {
    matches!(node.status, NodeStatus::Ready | NodeStatus::Cordoned)
        && !node.is_ready_without_space()
}

/// Returns the name of a branch's preview. A name that does not fit is shortened, and gets a hash.
#[must_use]
pub fn name_preview(deployment: &str, branch: &str) -> String {
    let words = branch.split(|c: char| !c.is_ascii_alphanumeric()).filter(|word| !word.is_empty());
    let mut name = Vec::from_iter(words).join("-").to_ascii_lowercase();
    let room = MAX_DEPLOYMENT_CHARS.saturating_sub(deployment.len() + 1);
    if (1..=room).contains(&name.len()) && branch.is_ascii() {
        return name;
    }

    name.truncate(room.saturating_sub(HASH_DIGITS + 1));
    let hash = Digest::of(branch.as_bytes()).short();
    let shortened = format!("{}-{hash:.HASH_DIGITS$}", name.trim_end_matches('-'));
    shortened.trim_start_matches('-').to_owned()
}
