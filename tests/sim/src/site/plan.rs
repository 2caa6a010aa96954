//! Describes the hosts of a run.

use std::time::Duration;

use jaco_engine::testing::network::NetworkConditions;
use jaco_raft::raft::RaftTiming;

use crate::upgrade::UpgradePlan;

/// What nodes can do with their volumes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum VolumeSupport {
    /// Volumes are only names, and nodes have no streams to one another.
    Names,
    /// Nodes also ask one another for their volumes, and send the files of manifests.
    Inventories,
    /// Volumes are also real directories. Nodes copy them on real threads, so a seed no longer
    /// repeats every detail.
    Files,
}

/// The hosts of a run, and their equipment.
#[derive(Debug, Clone)]
pub struct SitePlan {
    /// The seed of the network and the disks.
    pub seed: u64,
    /// The number of hosts.
    pub hosts: usize,
    /// The number of hosts whose nodes form the first cluster.
    pub members: usize,
    /// The nodes that begin at the last release.
    pub upgrade: UpgradePlan,
    /// The timing of the log.
    pub timing: RaftTiming,
    /// The minimum and maximum delay of messages without faults.
    pub delay: (Duration, Duration),
    /// What nodes can do with their volumes.
    pub volumes: VolumeSupport,
    /// True if the nodes reach the Git server.
    pub has_forge: bool,
    /// True if the nodes have an ingress, the LAN and the DNS provider.
    pub has_edge: bool,
    /// True if the nodes report the requests that a workload counts for them.
    pub has_traffic: bool,
}

impl SitePlan {
    /// Plans three members with real volumes, or four for every fourth seed.
    #[must_use]
    pub fn new(seed: u64, upgrade: UpgradePlan) -> Self {
        let hosts = if seed.is_multiple_of(4) { 4 } else { 3 };
        Self {
            seed,
            hosts,
            members: hosts,
            upgrade,
            timing: RaftTiming::default(),
            delay: NetworkConditions::default().delay,
            volumes: VolumeSupport::Files,
            has_forge: false,
            has_edge: false,
            has_traffic: false,
        }
    }
}
