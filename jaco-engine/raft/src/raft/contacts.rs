//! Records which members answered recently, and which one led.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{Arc, Mutex, MutexGuard},
    time::Duration,
};

use jaco_model::{model::NodeId, sync::LockExt as _};
use tokio::time::Instant;

/// The results of recent calls from and to members. Clones share them.
#[derive(Debug, Clone, Default)]
pub(super) struct Contacts {
    known: Arc<Mutex<ContactTable>>,
}

#[derive(Debug, Default)]
struct ContactTable {
    members: BTreeMap<NodeId, Contact>,
    led: Option<(NodeId, Instant)>,
}

/// The results of calls to one member.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct Contact {
    /// Time of its last answer.
    pub(super) answered: Option<Instant>,
    /// Start of the first unanswered call since its last answer; `None` for a member that was never called.
    pub(super) silent_since: Option<Instant>,
}

impl Contacts {
    pub(super) fn record_answer(&self, peer: NodeId) {
        let contact = Contact { answered: Some(Instant::now()), silent_since: None };
        self.lock().members.insert(peer, contact);
    }

    /// Records that `peer` did not answer a call that began at `called`. The answer to a later call outweighs it.
    pub(super) fn record_silence(&self, peer: NodeId, called: Instant) {
        let mut known = self.lock();
        let contact = known.members.entry(peer).or_default();
        if contact.answered.is_none_or(|answered| answered <= called) {
            contact.silent_since.get_or_insert(called);
        }
    }

    /// Records a call from a member that acts as the leader.
    pub(super) fn record_leader(&self, leader: NodeId) {
        self.lock().led = Some((leader, Instant::now()));
    }

    /// Returns the member that last called as the leader, and the time of that call.
    pub(super) fn last_leader(&self) -> Option<(NodeId, Instant)> {
        self.lock().led
    }

    /// Returns true if a member answered, or called as the leader, within this time.
    pub(super) fn answered_within(&self, peer: NodeId, time: Duration) -> bool {
        let led = self.last_leader().filter(|(leader, _)| *leader == peer).map(|(_, at)| at);
        self.of(peer).answered.max(led).is_some_and(|at| at.elapsed() < time)
    }

    pub(super) fn of(&self, peer: NodeId) -> Contact {
        self.lock().members.get(&peer).copied().unwrap_or_default()
    }

    /// Returns the time since which too few of `voters` answer to form a majority with `me`. Returns `None` while
    /// enough of them answer or have not been called yet.
    pub(super) fn minority_since(&self, voters: &BTreeSet<u64>, me: NodeId) -> Option<Instant> {
        let others = voters.iter().filter(|voter| **voter != me.0);
        let mut silent: Vec<Instant> =
            others.filter_map(|voter| self.of(NodeId(*voter)).silent_since).collect();
        silent.sort();
        // When this many voters are silent, the others are not a majority.
        let too_many = voters.len().div_ceil(2);
        too_many.checked_sub(1).and_then(|last| silent.get(last)).copied()
    }

    fn lock(&self) -> MutexGuard<'_, ContactTable> {
        self.known.lock_anyway()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_minority_counts_from_the_call_that_lost_the_majority() {
        let contacts = Contacts::default();
        let me = NodeId(1);
        let voters = BTreeSet::from([1, 2, 3]);
        let pairs = BTreeSet::from([1, 2]);
        assert_eq!(contacts.minority_since(&voters, me), None, "no member was called");
        assert_eq!(contacts.minority_since(&BTreeSet::from([1]), me), None);

        let first = Instant::now();
        contacts.record_silence(NodeId(2), first);
        assert_eq!(contacts.minority_since(&voters, me), None, "two of three are left");
        assert_eq!(contacts.minority_since(&pairs, me), Some(first), "one of two is not enough");

        tokio::time::advance(Duration::from_secs(1)).await;
        let second = Instant::now();
        contacts.record_silence(NodeId(3), second);
        tokio::time::advance(Duration::from_secs(1)).await;
        contacts.record_silence(NodeId(3), Instant::now());
        assert_eq!(contacts.minority_since(&voters, me), Some(second));

        contacts.record_answer(NodeId(2));
        assert_eq!(contacts.minority_since(&voters, me), None);
        contacts.record_silence(NodeId(2), second);
        assert_eq!(contacts.minority_since(&voters, me), None, "it has answered since");
    }

    #[tokio::test(start_paused = true)]
    async fn who_is_no_voter_counts_every_voter() {
        let contacts = Contacts::default();
        let learner = NodeId(9);
        let voters = BTreeSet::from([1, 2, 3]);
        let now = Instant::now();
        contacts.record_silence(NodeId(1), now);
        assert_eq!(contacts.minority_since(&voters, learner), None);
        contacts.record_silence(NodeId(2), now);
        assert_eq!(contacts.minority_since(&voters, learner), Some(now));
    }
}
