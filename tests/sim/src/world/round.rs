//! Records what has happened since the workloads were last at rest.

use std::collections::BTreeSet;

use jaco_model::model::ReplicaId;

use crate::fault::Fault;

/// A change after which a workload may no longer find what it has set up.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Upheaval {
    /// The cluster was restored from a backup that lacks nothing.
    Restore,
    /// All clocks were set forward by hours or weeks.
    Leap,
    /// A rollout may have been undone, because the clocks leapt or a fault struck its container.
    DisturbedRollout,
    /// A node has left, data was destroyed, or an old backup of the cluster was restored.
    Loss,
}

/// The faults of one round.
#[derive(Debug, Default)]
pub struct Round {
    pub(crate) faults: Vec<Fault>,
    pub(crate) upheavals: BTreeSet<Upheaval>,
    /// True if all members had the current version at its start.
    pub(crate) has_begun_upgraded: bool,
    /// The replicas whose containers a fault has struck.
    pub(crate) struck: Vec<ReplicaId>,
    /// The fault, if nothing else has disturbed the round. Only then does timing count.
    pub(crate) incident: Option<Fault>,
}
