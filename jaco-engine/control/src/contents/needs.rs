//! Computes which contents a node must have. Pure.

use std::collections::BTreeSet;

use jaco_model::model::{Digest, Intent, NodeId};
use jaco_state::state::State;

use super::{copies, holders};

/// The contents in the newest state, from the view of one node.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Needs {
    /// The contents of every stored revision: no member deletes them.
    pub named: BTreeSet<Digest>,
    /// The contents that this node must have: for its replicas, and for the cluster.
    pub here: BTreeSet<Digest>,
}

/// Returns the contents of all deployments.
pub(crate) fn named(state: &State) -> BTreeSet<Digest> {
    state.deployments().flat_map(|deployment| state.contents_of(&deployment.name)).collect()
}

/// Computes the contents that `node` needs, with these voters.
pub fn needs(state: &State, node: NodeId, voters: &BTreeSet<NodeId>) -> Needs {
    let named = named(state);
    if named.is_empty() {
        return Needs::default();
    }
    let replicas = state.replicas_on(node).filter(|replica| replica.intent == Intent::Run);
    let mounted = replicas.filter_map(|replica| state.service_of_replica(replica));
    let mut here: BTreeSet<Digest> = mounted.flat_map(|s| s.schedule.contents()).collect();
    let keeps = |digest: &Digest| {
        holders(digest, voters).iter().take(copies(voters.len())).any(|holder| *holder == node)
    };
    here.extend(named.iter().copied().filter(keeps));
    Needs { named, here }
}
