//! Addresses of members that the raft log does not contain yet.
//!
//! A member that has another address usually writes it to the log. If several members have moved, there may be no leader
//! for that. Therefore members tell each other where they are, and an operator can do so, too. Such an address is used
//! when the member does not answer at the one in the log. TLS checks who answers.

use std::{
    collections::BTreeMap,
    net::SocketAddr,
    sync::{Arc, Mutex},
    time::Duration,
};

use jaco_model::{model::NodeId, sync::LockExt as _};
use tokio::time::Instant;

use super::types::{Member, Peer};

/// Time without an answer after which another address of a member is tried.
const MAX_SILENCE: Duration = Duration::from_secs(4);
/// Time for which an address is tried before the next one.
const TRY_TIME: Duration = Duration::from_secs(2);

/// Maximum number of learned addresses of a member.
const MAX_ADDRESSES: usize = 4;

/// The learned addresses by member. Clones share them.
#[derive(Debug, Clone, Default)]
pub(super) struct LearnedAddresses {
    known: Arc<Mutex<BTreeMap<NodeId, MemberAddresses>>>,
}

/// The addresses of one member: first those in the log, then the learned ones.
#[derive(Debug)]
struct MemberAddresses {
    all: Vec<Member>,
    /// Index of the one that is used now.
    turn: usize,
    /// Time since when it is used.
    since: Instant,
}

impl LearnedAddresses {
    /// Records the addresses of a member. `logged` is the member in the log.
    pub(super) fn learn(
        &self,
        id: NodeId,
        logged: &Member,
        api_addr: SocketAddr,
        raft_addr: SocketAddr,
    ) {
        if (api_addr, raft_addr) == (logged.api_addr, logged.raft_addr) {
            return;
        }
        let mut known = self.known.lock_anyway();
        let new = || MemberAddresses { all: vec![logged.clone()], turn: 0, since: Instant::now() };
        let addresses = known.entry(id).or_insert_with(new);
        if addresses.all[0] != *logged {
            // The log has caught up, so what was learned before is obsolete.
            *addresses = new();
        }
        let member = Member { api_addr, raft_addr, ..logged.clone() };
        if !addresses.all.contains(&member) && addresses.all.len() <= MAX_ADDRESSES {
            addresses.all.push(member);
        }
    }

    /// Returns a member with the addresses at which it is called now. `logged` is the member in the log.
    pub(super) fn current(&self, logged: &Peer) -> Peer {
        let known = self.known.lock_anyway();
        let learned = known.get(&logged.id).filter(|addresses| addresses.all[0] == logged.member);
        let member = learned.map_or(&logged.member, |addresses| &addresses.all[addresses.turn]);
        Peer { id: logged.id, member: member.clone() }
    }

    /// Changes to the next address of a member that has not answered since `silent_since`.
    pub(super) fn record_silence(&self, member: NodeId, silent_since: Option<Instant>) {
        let mut known = self.known.lock_anyway();
        let Some(addresses) = known.get_mut(&member) else { return };
        let is_silent = silent_since.is_some_and(|since| since.elapsed() >= MAX_SILENCE);
        if is_silent && addresses.since.elapsed() >= TRY_TIME {
            addresses.turn = (addresses.turn + 1) % addresses.all.len();
            addresses.since = Instant::now();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn address(port: u16) -> SocketAddr {
        SocketAddr::from(([127, 0, 0, 1], port))
    }

    fn peer(port: u16) -> Peer {
        let member =
            Member { api_addr: address(port), raft_addr: address(port + 1), ..Member::default() };
        Peer { id: NodeId(2), member }
    }

    #[tokio::test(start_paused = true)]
    async fn a_learned_address_is_tried_when_the_logged_one_is_silent() {
        let known = LearnedAddresses::default();
        let logged = peer(7000);
        let moved = peer(8000);
        let start = Instant::now();
        known.learn(logged.id, &logged.member, address(8000), address(8001));
        known.record_silence(logged.id, Some(start));
        assert_eq!(known.current(&logged), logged, "it may answer again");
        tokio::time::advance(MAX_SILENCE).await;
        known.record_silence(logged.id, Some(start));
        assert_eq!(known.current(&logged), moved);
        // Learning the same again changes nothing.
        known.learn(logged.id, &logged.member, address(8000), address(8001));
        known.record_silence(logged.id, Some(start));
        assert_eq!(known.current(&logged), moved);
        tokio::time::advance(TRY_TIME).await;
        known.record_silence(logged.id, None);
        assert_eq!(known.current(&logged), moved, "it answers there");
        known.record_silence(logged.id, Some(start));
        assert_eq!(known.current(&logged), logged, "it does not answer there either");
        // The log has caught up.
        assert_eq!(known.current(&peer(9000)), peer(9000));
    }
}
