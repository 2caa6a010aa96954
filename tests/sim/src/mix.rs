//! Chooses the workloads of a seed and the hosts that they need. Pure.

use std::time::Duration;

use jaco_raft::raft::RaftTiming;
use rand::{RngExt as _, rngs::StdRng, seq::IndexedRandom as _};
use strum::VariantArray as _;

use crate::{
    scenario::Scenario,
    site::{SitePlan, VolumeSupport},
    upgrade::UpgradePlan,
};

/// The number of rounds in which several workloads meet.
const MIXED_ROUNDS: u32 = 4;

/// The kinds of [workloads](crate::workloads). Each is also a preset, in which it runs alone.
#[derive(
    Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, strum::IntoStaticStr, strum::VariantArray,
)]
#[strum(serialize_all = "lowercase")]
pub enum WorkloadKind {
    /// Deployments of all kinds, under overlapping operations and faults.
    Services,
    /// Everything that an operator can do to volumes.
    Ledger,
    /// A database that fails over.
    Failover,
    /// An incident, and an operator who knows only what the cluster reports.
    Reports,
    /// A floating address and DNS records.
    Edge,
    /// Commits to a Git repository, and changes by hand.
    Repos,
    /// Good and harmful updates of images.
    Updates,
}

impl WorkloadKind {
    /// Returns its name, which is also the option for its preset.
    #[must_use]
    pub fn name(self) -> &'static str {
        self.into()
    }

    /// Returns the number of rounds of its preset, and their usual length in seconds.
    const fn measure_preset(self) -> (u32, u64) {
        match self {
            Self::Services => (1, 120),
            Self::Ledger => (1, 80),
            Self::Failover => (2, 80),
            Self::Reports => (1, 200),
            Self::Edge => (3, 80),
            Self::Repos => (5, 450),
            Self::Updates => (5, 180),
        }
    }
}

/// What a seed runs.
#[derive(Debug)]
pub(crate) struct Mix {
    pub(crate) workloads: Vec<WorkloadKind>,
    pub(crate) rounds: u32,
    pub(crate) plan: SitePlan,
    /// The operations and faults of [`WorkloadKind::Services`].
    pub(crate) scenario: Scenario,
}

impl Mix {
    /// Mixes two or three workloads, unless a preset names one.
    pub(crate) fn draw(rng: &mut StdRng, seed: u64, preset: Option<WorkloadKind>) -> Self {
        if preset == Some(WorkloadKind::Services) {
            return Self::of_scenario(Scenario::of(seed));
        }

        let count = rng.random_range(2..=3);
        // The ledger's operator uses most features.
        let weigh = |kind: &WorkloadKind| if *kind == WorkloadKind::Ledger { 3 } else { 1 };
        let mixed = WorkloadKind::VARIANTS.sample_weighted(rng, count, weigh);
        let mut mixed = Vec::from_iter(mixed.expect("the weights are positive").copied());
        // It may change the hosts while it sets up, so it goes first.
        mixed.sort_by_key(|kind| *kind != WorkloadKind::Ledger);
        let workloads = preset.map_or(mixed, |kind| vec![kind]);
        let (rounds, seconds) = preset.map_or((MIXED_ROUNDS, 400), WorkloadKind::measure_preset);

        let mut plan = SitePlan::new(seed, UpgradePlan::draw(seed, Duration::from_secs(seconds)));
        plan.has_edge = workloads.contains(&WorkloadKind::Edge);
        plan.has_forge =
            workloads.contains(&WorkloadKind::Repos) || workloads.contains(&WorkloadKind::Ledger);
        plan.has_traffic = workloads.contains(&WorkloadKind::Reports);
        let scenario = Scenario::for_hosts(seed, plan.hosts);
        Self { workloads, rounds, plan, scenario }
    }

    /// Lets a scenario choose the hosts. Without real files, its seed repeats exactly.
    fn of_scenario(scenario: Scenario) -> Self {
        let Scenario { seed, hosts, members, delay, snapshots: (snapshot_every, keep), .. } =
            scenario;
        let plan = SitePlan {
            hosts,
            members,
            delay,
            timing: RaftTiming { snapshot_every, keep, ..RaftTiming::default() },
            volumes: if scenario.is_of_data {
                VolumeSupport::Inventories
            } else {
                VolumeSupport::Names
            },
            ..SitePlan::new(seed, UpgradePlan::draw(seed, scenario.length))
        };
        Self { workloads: vec![WorkloadKind::Services], rounds: 1, plan, scenario }
    }
}
