//! Decides how long the leader of a restored cluster waits for hosts of the former one.
//!
//! In: the results of calls to them. Out: the time since which each of them counts as lost. Containers run on a host
//! that answers, and an operator may be about to let it join again. Then its replicas must not run elsewhere already.

use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex},
    time::Duration,
};

use jaco_model::{
    model::{NodeId, Timestamp},
    sync::LockExt as _,
};
use tokio::time::Instant;

use super::sessions::LEASE;

/// Interval between two calls to a host.
pub(super) const CALL_INTERVAL: Duration = Duration::from_secs(2);
/// Time for which the leader waits for hosts that answer but do not join.
const JOIN_TIMEOUT: Duration = Duration::from_secs(600);

/// The hosts of the former cluster, as this leader knows them. Clones share what they know.
#[derive(Debug, Clone)]
pub(super) struct FormerHosts {
    /// Start of this leader's term.
    began: Instant,
    /// Time of the last answer of each host that was called, or of the first call.
    heard: Arc<Mutex<BTreeMap<NodeId, Instant>>>,
}

impl FormerHosts {
    /// Creates the hosts of a term that begins now.
    pub(super) fn new() -> Self {
        Self { began: Instant::now(), heard: Arc::default() }
    }

    /// Records the result of a call that began at `called`.
    pub(super) fn record(&self, host: NodeId, called: Instant, answered: bool) {
        let mut heard = self.heard.lock_anyway();
        if answered {
            heard.insert(host, Instant::now());
        } else {
            heard.entry(host).or_insert(called);
        }
    }

    /// Returns the time since which a host counts as lost, relative to the caller's `now`. It is in the future while the
    /// leader waits for the host.
    pub(super) fn lost_since(&self, host: NodeId, now: Timestamp) -> Timestamp {
        let instant = Instant::now();
        let heard = self.heard.lock_anyway().get(&host).copied();
        let silent_since = heard.map(|heard| heard + LEASE).filter(|since| *since <= instant);
        let lost = silent_since.unwrap_or(instant + CALL_INTERVAL).min(self.began + JOIN_TIMEOUT);
        let ago = instant.saturating_duration_since(lost).as_millis();
        let ago = u64::try_from(ago).unwrap_or(u64::MAX);
        Timestamp(now.after(lost.saturating_duration_since(instant)).0.saturating_sub(ago))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const HOST: NodeId = NodeId(1);
    const NOW: Timestamp = Timestamp(1_000_000);

    /// Returns the milliseconds since which the host has been lost; negative while it is waited for.
    fn lost_for(hosts: &FormerHosts) -> i64 {
        i64::try_from(NOW.0).unwrap() - i64::try_from(hosts.lost_since(HOST, NOW).0).unwrap()
    }

    async fn pass(seconds: u64) {
        tokio::time::advance(Duration::from_secs(seconds)).await;
    }

    #[tokio::test(start_paused = true)]
    async fn a_host_that_answers_is_waited_for_but_not_forever() {
        let hosts = FormerHosts::new();
        assert_eq!(lost_for(&hosts), -2_000, "it was not called yet");
        for _ in 0..598 {
            pass(1).await;
            hosts.record(HOST, Instant::now(), true);
            assert_eq!(lost_for(&hosts), -2_000);
        }
        pass(7).await;
        hosts.record(HOST, Instant::now(), true);
        assert_eq!(lost_for(&hosts), 5_000);
    }

    #[tokio::test(start_paused = true)]
    async fn a_host_that_is_silent_for_as_long_as_a_lease_is_lost() {
        let hosts = FormerHosts::new();
        let first = Instant::now();
        pass(1).await;
        hosts.record(HOST, first, false);
        assert_eq!(lost_for(&hosts), -2_000, "one call may have failed");
        pass(4).await;
        hosts.record(HOST, Instant::now(), false);
        assert_eq!(lost_for(&hosts), 1_000);
        hosts.record(HOST, Instant::now(), true);
        assert_eq!(lost_for(&hosts), -2_000, "it is back");
        pass(10).await;
        assert_eq!(lost_for(&hosts), 6_000);
    }
}
