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
pub enum Feature {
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

impl Feature {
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
    pub(crate) features: Vec<Feature>,
    pub(crate) rounds: u32,
    pub(crate) plan: SitePlan,
    /// The operations and faults of [`Feature::Services`].
    pub(crate) scenario: Scenario,
}

impl Mix {
    /// Mixes two or three workloads, unless a preset names one.
    pub(crate) fn draw(rng: &mut StdRng, seed: u64, preset: Option<Feature>) -> Self {
        if preset == Some(Feature::Services) {
            return Self::of_scenario(Scenario::of(seed));
        }

        let count = rng.random_range(2..=3);
        let mixed = Feature::VARIANTS.sample(rng, count).copied().collect();
        let features = preset.map_or(mixed, |feature| vec![feature]);
        let (rounds, seconds) = preset.map_or((MIXED_ROUNDS, 400), Feature::measure_preset);

        let mut plan = SitePlan::new(seed, UpgradePlan::draw(seed, Duration::from_secs(seconds)));
        plan.has_edge = features.contains(&Feature::Edge);
        plan.has_forge = features.contains(&Feature::Repos) || features.contains(&Feature::Ledger);
        plan.has_traffic = features.contains(&Feature::Reports);
        let scenario = Scenario::for_hosts(seed, plan.hosts);
        Self { features, rounds, plan, scenario }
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
        Self { features: vec![Feature::Services], rounds: 1, plan, scenario }
    }
}
