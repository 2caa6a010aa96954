//! Decides what a node tells the health checks of a load balancer.

use std::collections::BTreeSet;

use jaco_model::model::{Node, NodeId, TrafficExclusion};

use super::{SteadyTimes, find_exclusion, list_alternatives, reach::reaches_nothing};
use crate::{scheduler::standby::Departure, state::State};

/// The facts that a node has besides the state.
#[derive(Debug, Clone, Copy)]
pub struct HealthFacts<'a> {
    /// True if its state is known to be current.
    pub is_current: bool,
    /// Present if its daemon is stopping, even if it cannot report that.
    pub departure: Option<Departure>,
    /// The time for which each node has or has not been excluded.
    pub steady: &'a SteadyTimes,
    /// The nodes that have not responded to it over the mesh for a while.
    pub silent: &'a BTreeSet<NodeId>,
}

/// Returns the reason why a node must fail its health checks.
#[must_use]
pub fn judge_health(
    state: &State,
    node: &Node,
    facts: HealthFacts<'_>,
) -> Option<TrafficExclusion> {
    use TrafficExclusion::{CutOff, Draining, NotReady, Restarting, Stopping, Witness};

    let exclusion = match (find_exclusion(state, node), facts.departure) {
        (Some(Witness), _) => return Some(Witness),
        (_, Some(Departure::Restart)) => Restarting,
        (_, Some(_)) => Stopping,
        _ if !facts.is_current && reaches_nothing(state, facts.silent) => return Some(CutOff),
        // Without a quorum, a node cannot report that it is back, and may be the only one left.
        (Some(CutOff | NotReady | Restarting | Stopping), None) if !facts.is_current => {
            return None;
        }
        (exclusion, None) => exclusion?,
    };

    // Planned work waits until the load balancer has noticed a node that has just returned.
    let is_planned = exclusion == Draining || facts.departure.is_some();
    let delay = state.edge().settings.load_balancer_delay.to_std();
    let is_in_use = |other: &Node| facts.steady.get(&other.id).is_some_and(|time| *time >= delay);
    let has_relief = list_alternatives(state, node.id).any(|other| !is_planned || is_in_use(other));
    has_relief.then_some(exclusion)
}
