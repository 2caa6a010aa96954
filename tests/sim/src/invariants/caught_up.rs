//! Checks that a node changes nothing on its engine until it has applied everything that was committed when it
//! started. There are four exceptions: a node without a lease kills singletons, a removed node cleans up, a node
//! that has waited in vain for a quorum restarts the containers of its services, and a node opens its store of copies
//! for another one, which creates that volume unless it exists.

use std::time::Duration;

use jaco_engine::testing::engine::Act;
use jaco_model::model::COPIES_VOLUME_PREFIX;

use super::{Broken, Invariant};
use crate::world::{World, observer::ObservedAct};

/// A node waits ten seconds for a quorum. The observer learns of its start up to a step later.
const MIN_QUORUM_WAIT: Duration = Duration::from_secs(9);

pub(super) struct CaughtUp;

impl Invariant for CaughtUp {
    fn name(&self) -> &'static str {
        "nodes act only when caught up"
    }

    fn observe_act(&mut self, seen: &ObservedAct, world: &World) -> Result<(), Broken> {
        let kills = matches!(seen.act, Act::Remove(_));
        let clears_up = || {
            let removed = seen.member.is_some_and(|id| world.replay.newest().node(id).is_none());
            removed && matches!(seen.act, Act::Stop(_) | Act::RemoveNetwork(_))
        };
        let resumes = seen.restarts_service && seen.uptime >= MIN_QUORUM_WAIT;
        let opens_store =
            matches!(&seen.act, Act::CreateVolume(name) if name.starts_with(COPIES_VOLUME_PREFIX));
        match seen.caught_up {
            _ if opens_store => Ok(()),
            Some(false) if !seen.done && !kills && !resumes && !clears_up() => {
                Err(format!("{} did {:?} before it had caught up", seen.host, seen.act))
            }
            _ => Ok(()),
        }
    }
}
