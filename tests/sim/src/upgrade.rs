//! Lets a run begin in the middle of an upgrade from the last release, and finishes that upgrade.
//!
//! The first members are held at that release, as after `jaco cluster upgrade --hold`. Each hold
//! ends at a time of its own through the node's API, whatever else happens to the cluster then.

use std::{collections::BTreeMap, fmt, sync::Mutex, time::Duration};

use jaco_engine::testing::{Cluster, cluster::host_name};
use jaco_model::{build, sync::LockExt as _};
use jaco_state::state::State;
use rand::{RngExt as _, SeedableRng as _, rngs::StdRng};
use tokio::time::Instant;

/// The release at which nodes are held.
const LAST_RELEASE: &str = "0.1.3";
/// Separates these choices from the others of a seed, which must stay what they are.
const RANDOM_STREAM: u64 = 0x7570_6772_6164_6521;
/// The time after which a node that is still held is asked again.
const RETRY_DELAY: Duration = Duration::from_secs(2);

/// The choices of a seed about the upgrade. By default, all nodes start at the current version.
#[derive(Debug, Clone, Copy, Default)]
pub enum UpgradePlan {
    /// No node is held.
    #[default]
    Finished,
    /// The first members are held.
    Held {
        /// The seed of the times at which their holds end.
        seed: u64,
        /// The time since the start by which the last hold is due to end.
        deadline: Duration,
    },
}

impl UpgradePlan {
    /// Holds the nodes of every other seed, for a random part of a run of about this length.
    #[must_use]
    pub fn draw(seed: u64, run_time: Duration) -> Self {
        let mut rng = StdRng::seed_from_u64(seed ^ RANDOM_STREAM);
        if rng.random() {
            return Self::Finished;
        }
        Self::Held { deadline: run_time.mul_f64(rng.random()), seed: rng.random() }
    }
}

/// The upgrade of one run.
pub(crate) struct Upgrade {
    began: Instant,
    /// The holds by host.
    holds: Mutex<BTreeMap<usize, Hold>>,
}

/// The times of a hold, since the start of the run.
struct Hold {
    next_request_at: Duration,
    ended_at: Option<Duration>,
}

impl Upgrade {
    /// Holds the first `members` hosts if the plan says so. Their nodes must not have started.
    pub(crate) fn begin(plan: UpgradePlan, cluster: &mut Cluster, members: usize) -> Self {
        let mut holds = BTreeMap::new();
        if let UpgradePlan::Held { seed, deadline } = plan {
            let mut rng = StdRng::seed_from_u64(seed);
            for at in 0..members {
                cluster.hold_version(at, LAST_RELEASE);
                let next_request_at = deadline.mul_f64(rng.random());
                holds.insert(at, Hold { next_request_at, ended_at: None });
            }
        }
        Self { began: Instant::now(), holds: Mutex::new(holds) }
    }

    /// Asks the nodes whose time has come to finish their upgrade. It does not wait for them.
    pub(crate) fn advance(&self, cluster: &Cluster) {
        let now = self.began.elapsed();
        let mut holds = self.holds.lock_anyway();
        for (at, hold) in holds.iter_mut().filter(|(_, hold)| hold.ended_at.is_none()) {
            let host = cluster.host(*at);
            // A hold also ends when its node leaves the cluster, or loses its disk.
            if !host.is_held() {
                hold.ended_at = Some(now);
            } else if now >= hold.next_request_at && host.is_alive() {
                hold.next_request_at = now + RETRY_DELAY;
                let client = cluster.client(*at);
                let node = host.name().clone();
                tokio::spawn(async move { client.finish_upgrade(&node).await });
            }
        }
    }

    /// Makes all remaining holds due.
    pub(crate) fn hurry(&self) {
        for hold in self.holds.lock_anyway().values_mut() {
            hold.next_request_at = Duration::ZERO;
        }
    }
}

impl fmt::Display for Upgrade {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let holds = self.holds.lock_anyway();
        if holds.is_empty() {
            return write!(f, "no node was held");
        }

        write!(f, "held at {LAST_RELEASE}:")?;
        for (at, hold) in holds.iter() {
            match hold.ended_at {
                Some(time) => write!(f, " {} until {time:.1?};", host_name(*at))?,
                None => write!(f, " {} still;", host_name(*at))?,
            }
        }
        Ok(())
    }
}

/// Describes the members that the cluster does not know at the current version.
pub(crate) fn list_outdated(state: &State) -> Vec<String> {
    let outdated = state.members().filter(|node| node.facts.version != build::full_version());
    outdated.map(|node| format!("{} has not finished its upgrade", node.name)).collect()
}
