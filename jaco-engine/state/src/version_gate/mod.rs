//! Decides which entries may enter the log while members run earlier versions. Pure.
//!
//! In: the state, and an entry that is about to be proposed. Out: nothing, or its refusal. The
//! writer of the log calls [`check_entry`] for every entry, so no other code checks versions.
//! `State::apply` must never call this module: it has to replay whatever a log contains.
//!
//! | lowest member | the log accepts |
//! |---|---|
//! | this version | everything |
//! | the oldest supported release | what the pinned schema of that release contains |
//! | an earlier, *outdated* release | reports, audit events and the removal of nodes |

mod outdated;
mod schema;
#[cfg(test)]
mod tests;

use jaco_model::{
    error::{ApiError, ErrorCode},
    model::{Node, NodeVersion},
};
pub use outdated::{
    OutdatedMembers, awaits_own_report, has_outdated_member, plan_removals,
    postpone_volume_removals,
};

use crate::{
    command::{AdmitNode, Command},
    state::{Rules, State},
};

/// Checks that a command may enter the log. `encoded` is its whole entry.
///
/// # Errors
/// `version_mismatch`, which names the nodes that are too old and what to do about them.
pub fn check_entry(state: &State, command: &Command, encoded: &[u8]) -> Result<(), ApiError> {
    if let Some(members) = OutdatedMembers::find(state) {
        outdated::check_command(state, command, members)?;
    }
    if let Command::AdmitNode(admission) = command {
        check_join(state, admission)?;
    }
    if state.follows(Rules::CURRENT) {
        return Ok(());
    }

    match schema::find_addition(encoded) {
        Some(addition) => Err(refuse_addition(state, &addition)),
        None => Ok(()),
    }
}

/// Refuses a node that could not read the log, and would put earlier rules back into force.
fn check_join(state: &State, admission: &AdmitNode) -> Result<(), ApiError> {
    let AdmitNode { name, facts, .. } = admission;
    let needed = state.rules();
    if Rules::from_version(&facts.version) >= needed {
        return Ok(());
    }

    let version = NodeVersion::from(facts.version.as_str()).describe();
    let message = format!("{name} runs JACO {version}, but this cluster needs {needed} or later");
    let hint = format!("upgrade JACO on {name}, then join again with the same token");
    Err(ApiError::new(ErrorCode::VersionMismatch, message).with("hint", hint))
}

fn refuse_addition(state: &State, addition: &str) -> ApiError {
    let needed = Rules::CURRENT;
    let earlier = state.members().filter(|node| Rules::from_node(node) < needed);
    let earlier: Vec<_> = earlier.map(|node| describe_version(node)).collect();
    let message =
        format!("this change needs JACO {needed} on every node, but {}", earlier.join("; "));
    ApiError::new(ErrorCode::VersionMismatch, message)
        .with("cause", format!("JACO {} cannot read {addition}", Rules::OLDEST_SUPPORTED))
        .with("hint", "upgrade every node, then run `jaco cluster upgrade finish`")
}

/// Returns a phrase such as `b runs 0.1.4, held at 0.1.3`.
fn describe_version(node: &Node) -> String {
    let version = NodeVersion::from(node.facts.version.as_str());
    format!("{} runs {}", node.name, version.describe())
}
