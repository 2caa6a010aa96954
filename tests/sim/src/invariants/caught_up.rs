//! Checks that a node changes nothing on its engine until it has applied everything that was committed when it
//! started. There are four exceptions: a node without a lease kills singletons, a removed node cleans up, a node
//! that has waited in vain for a quorum restarts the containers of its services, and a node opens its store of copies
//! for another one, which creates that volume unless it exists.

use std::{collections::BTreeSet, time::Duration};

use jaco_engine::testing::engine::Act;
use jaco_model::model::COPIES_VOLUME_PREFIX;
use jaco_runtime::container::label;

use super::{Broken, Invariant};
use crate::world::{World, observer::ObservedAct};

/// A node waits ten seconds for a quorum. The observer learns of its start up to a step later.
const MIN_QUORUM_WAIT: Duration = Duration::from_secs(9);

#[derive(Default)]
pub(super) struct CaughtUp {
    /// The host, the name and the generation of each container that was created.
    created: BTreeSet<(String, String, Option<String>)>,
}

impl CaughtUp {
    /// Returns whether a node creates a container that it has had before.
    fn creates_again(&mut self, seen: &ObservedAct) -> bool {
        let Act::Create(name, labels) = &seen.act else { return false };
        let container = (seen.host.clone(), name.clone(), labels.get(label::GENERATION).cloned());
        if seen.done {
            self.created.insert(container);
            return false;
        }
        self.created.contains(&container)
    }
}

impl Invariant for CaughtUp {
    fn name(&self) -> &'static str {
        "nodes act only when caught up"
    }

    fn observe_act(&mut self, seen: &ObservedAct, world: &World) -> Result<(), Broken> {
        let kills = matches!(seen.act, Act::Remove(_));
        let state = world.replay.newest();
        let is_removed = seen.member.is_some_and(|id| state.node(id).is_none());
        let clears_up = is_removed && matches!(seen.act, Act::Stop(_) | Act::RemoveNetwork(_));
        // The observer learns of a new membership only at the end of the step.
        let has_joined_again = is_removed && state.nodes().any(|node| node.name == *seen.host);
        let restarts = self.creates_again(seen) || seen.restarts_service;
        let resumes = restarts && seen.uptime >= MIN_QUORUM_WAIT;
        let opens_store =
            matches!(&seen.act, Act::CreateVolume(name) if name.starts_with(COPIES_VOLUME_PREFIX));
        match seen.caught_up {
            _ if opens_store || has_joined_again => Ok(()),
            Some(false) if !seen.done && !kills && !resumes && !clears_up => {
                Err(format!("{} did {:?} before it had caught up", seen.host, seen.act))
            }
            _ => Ok(()),
        }
    }
}
