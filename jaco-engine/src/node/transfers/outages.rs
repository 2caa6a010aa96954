//! Measures for how long this node has known of outages. The clocks of other nodes must not shorten
//! the wait for a failover.

use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex},
    time::Duration,
};

use jaco_model::sync::LockExt as _;
use jaco_raft::clock::Clock;
use jaco_state::{
    scheduler::failover::{Outage, list_outages},
    state::State,
};

pub(super) struct OutageTimers {
    clock: Arc<dyn Clock>,
    /// The uptime at the first sight of each outage.
    first_seen: Mutex<BTreeMap<Outage, Duration>>,
}

impl OutageTimers {
    pub(super) fn new(clock: Arc<dyn Clock>) -> Self {
        Self { clock, first_seen: Mutex::default() }
    }

    /// Starts and ends timers. Returns whether any runs.
    pub(super) fn update(&self, state: &State) -> bool {
        let now = self.clock.uptime();
        let mut first_seen = self.first_seen.lock_anyway();
        let timers = list_outages(state).into_iter().map(|outage| {
            let since = first_seen.get(&outage).copied().unwrap_or(now);
            (outage, since)
        });

        *first_seen = timers.collect();
        !first_seen.is_empty()
    }

    pub(super) fn measure(&self, outage: &Outage) -> Duration {
        let since = self.first_seen.lock_anyway().get(outage).copied();
        since.map_or(Duration::ZERO, |since| self.clock.uptime().saturating_sub(since))
    }
}
