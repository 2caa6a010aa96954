//! Decides whether this node has the floating address.
//!
//! A node that is in contact with the leader follows the assignment. Any other node follows the
//! network: it gives way to every machine that answers for the address, and takes an address for
//! which none answers. The site therefore stays up without a quorum, even if the holder is lost.

use std::time::Duration;

use jaco_model::model::NodeId;

use crate::state::{AddressTenure, State};

/// The longest wait for the previous holder to finish its requests.
const HANDOVER_TIMEOUT: Duration = Duration::from_millis(1_500);
/// The time after which another machine with the address is not a node that is about to give way,
/// or to be assigned the address.
pub const RIVAL_GRACE: Duration = Duration::from_secs(5);
/// The shortest time without an answer after which a node takes an address that is not its own.
const MIN_VACANCY: Duration = Duration::from_millis(1_500);
/// Nodes take a vacant address in turns, one second apart. Larger clusters share these turns.
const MAX_TURNS: usize = 8;

/// A node's right to the floating address.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum AddressClaim {
    /// It has none.
    Absent,
    /// It is the next holder, and waits for its predecessor.
    Incoming,
    /// It must carry out the assignment with this epoch.
    Fresh(u64),
    /// It has carried out the assignment with this epoch.
    Confirmed(u64),
    /// Another node is about to take the address.
    Outgoing,
    /// Its state may be outdated. It may take an address that has been vacant for this time.
    Unknown(Option<Duration>),
}

/// The facts that a node has besides the state.
#[derive(Debug, Clone, Copy, Default)]
pub struct ClaimFacts {
    /// True if its state is known to be current.
    pub is_current: bool,
    /// True if it can ask the network who has the address. It cannot ask a provider.
    pub can_probe: bool,
    /// True if its daemon is stopping.
    pub is_departing: bool,
    /// True if it has begun to hand the address over.
    pub has_yielded: bool,
    /// The time for which it has known the assignment.
    pub assignment_age: Duration,
}

/// The answers to a node's recent probes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ProbeHistory {
    /// No other machine has answered for this time.
    Silent(Duration),
    /// Another machine has answered for this time.
    Answered(Duration),
}

/// The next step of a node.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum AddressStep {
    /// Add or renew the address, and announce it.
    Hold,
    /// Finish the open requests, and renew the address without announcing it.
    Yield,
    /// Remove the address, or leave it absent.
    Release,
}

impl AddressClaim {
    /// Returns a node's claim.
    #[must_use]
    pub fn find(state: &State, node: NodeId, facts: ClaimFacts) -> Self {
        let edge = state.edge();
        let Some(assignment) = edge.assignment else { return Self::Absent };

        if assignment.node == node {
            let is_busy =
                |id| matches!(edge.tenure(id), AddressTenure::Interim | AddressTenure::Assigned(_));
            let must_wait = assignment.predecessor.is_some_and(is_busy)
                && facts.assignment_age < HANDOVER_TIMEOUT;
            return if !facts.is_current {
                Self::Unknown(Some(Duration::ZERO))
            } else if assignment.is_confirmed {
                Self::Confirmed(assignment.epoch)
            } else if must_wait {
                Self::Incoming
            } else {
                Self::Fresh(assignment.epoch)
            };
        }

        if facts.is_current {
            return if !assignment.is_confirmed {
                Self::Outgoing
            } else if facts.can_probe && !facts.has_yielded {
                // After the return of the quorum, the assigned node may turn out to be lost.
                Self::Unknown(None)
            } else {
                Self::Absent
            };
        }
        if !facts.can_probe || facts.is_departing {
            return Self::Unknown(None);
        }

        let mut others: Vec<_> =
            state.servers().filter(|server| server.id != assignment.node).collect();
        others.sort_by_key(|server| server.is_being_emptied());
        let turn = others.iter().position(|server| server.id == node);
        Self::Unknown(turn.map(|turn| MIN_VACANCY + Duration::from_secs((turn % MAX_TURNS) as u64)))
    }

    /// Returns whether the next step depends on the network's answer.
    #[must_use]
    pub const fn needs_probe(self, has_address: bool) -> bool {
        match self {
            Self::Confirmed(_) | Self::Unknown(Some(_)) => true,
            Self::Unknown(None) => has_address,
            Self::Absent | Self::Incoming | Self::Fresh(_) | Self::Outgoing => false,
        }
    }

    /// Returns the next step.
    #[must_use]
    pub fn decide(self, has_address: bool, probes: ProbeHistory) -> AddressStep {
        let holds = match (self, probes) {
            (Self::Outgoing, _) if has_address => return AddressStep::Yield,
            (Self::Absent | Self::Outgoing, _) => false,
            (Self::Incoming, _) => has_address,
            (Self::Fresh(_), _) | (Self::Confirmed(_), ProbeHistory::Silent(_)) => true,
            // Another node may have taken over while this one was away.
            (Self::Confirmed(_), ProbeHistory::Answered(time)) => {
                has_address || time >= RIVAL_GRACE
            }
            (Self::Unknown(_), ProbeHistory::Answered(_)) => false,
            (Self::Unknown(delay), ProbeHistory::Silent(time)) => {
                has_address || delay.is_some_and(|delay| time >= delay)
            }
        };
        if holds { AddressStep::Hold } else { AddressStep::Release }
    }
}
