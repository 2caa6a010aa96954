//! Sends heartbeats to the leader every second. The answers extend this node's lease.
//!
//! This node measures the lease with its own monotonic clock from the time of the heartbeat's sending. The
//! leader measures it from the arrival, so a lease never ends earlier for the leader than for the node.

use std::{
    collections::BTreeMap,
    net::{IpAddr, SocketAddr},
    sync::Arc,
    time::Duration,
};

use futures::{StreamExt as _, future::join_all, stream::FuturesUnordered};
use jaco_control::{
    control::{HEARTBEAT, Lease},
    rpc::Membership,
};
use jaco_model::{error::ApiError, model::NodeName, pb, sync::replace_if_different};
use jaco_raft::raft::{Member, Peer, PeerAnswer, PeerQuery};
use tokio::{
    sync::watch,
    time::{Instant, MissedTickBehavior},
};

use super::restart::RestartAnnouncement;
use crate::node::{monitoring::traffic::HeartbeatReporter, watchdog::LoopProbe};

/// Maximum time for an answer to a heartbeat.
const HEARTBEAT_TIMEOUT: Duration = Duration::from_millis(900);

/// Number of members that are called at the same time while the leader does not answer.
const CALLED_AT_ONCE: usize = 3;

/// The reason why the membership ends while the daemon runs.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum MembershipEnd {
    /// The cluster has removed this node.
    Removed,
    /// Another host runs as this node, at this address.
    OtherHost(String),
}

/// Creates a heartbeat of the daemon `start` with its addresses: operator API and raft.
pub(super) fn heartbeat(
    start: u64,
    (api_addr, raft_addr): (SocketAddr, SocketAddr),
    load: Option<pb::NodeLoad>,
) -> pb::HeartbeatRequest {
    let api_addr = api_addr.to_string();
    let raft_addr = raft_addr.to_string();
    pb::HeartbeatRequest { load, start, api_addr, raft_addr, ..Default::default() }
}

/// Sends the heartbeats of a member.
pub(crate) struct HeartbeatSender {
    pub(crate) membership: Arc<Membership>,
    /// The random number of this daemon.
    pub(crate) start: u64,
    /// The present addresses of this node: operator API and raft.
    pub(crate) addresses: watch::Receiver<(SocketAddr, SocketAddr)>,
    /// Addresses of other nodes from the configuration. They are tried if the known ones do not answer.
    pub(crate) peers: BTreeMap<NodeName, IpAddr>,
    pub(crate) lease: Arc<watch::Sender<Lease>>,
    /// Receives the addresses under which the leader has accepted this node. `None` while another host may run as this
    /// node.
    pub(crate) accepted: watch::Sender<Option<(SocketAddr, SocketAddr)>>,
    pub(crate) end: watch::Sender<Option<MembershipEnd>>,
    pub(crate) restart: RestartAnnouncement,
    pub(in crate::node) reporter: HeartbeatReporter,
}

impl HeartbeatSender {
    /// Sends heartbeats until the node stops or restarts, or learns that its membership has ended.
    pub(crate) async fn run(
        mut self,
        load: watch::Receiver<pb::NodeLoad>,
        add_confirmations: impl Fn(pb::NodeLoad) -> pb::NodeLoad,
        mut probe: LoopProbe,
    ) {
        let _announcing = self.restart.sender_token();
        let mut interval = tokio::time::interval(HEARTBEAT);
        interval.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let mut failures = 0_usize;
        loop {
            // The leader learns of another address at once.
            tokio::select! {
                _ = probe.respond_during(interval.tick()) => {}
                Ok(()) = self.addresses.changed() => {}
                () = self.restart.planned() => {
                    let load = add_confirmations(load.borrow().clone());
                    return self.announce_restart(load).await;
                }
            }
            let sent = Instant::now();
            let addresses = *self.addresses.borrow_and_update();
            let load = add_confirmations(load.borrow().clone());
            let mut heartbeat = heartbeat(self.start, addresses, Some(load));
            self.reporter.add_reports(&mut heartbeat);
            let heartbeat = PeerQuery::Heartbeat(heartbeat);
            let calls =
                (self.send(failures, heartbeat.clone()), self.call_moved_members(heartbeat));
            let (answer, ()) = tokio::join!(calls.0, calls.1);
            match answer {
                Ok(PeerAnswer::Heartbeat(reply)) => {
                    if let Some(end) = membership_end(&reply) {
                        self.end.send_replace(Some(end));
                        return;
                    }
                    if reply.members.is_empty() {
                        failures = 0;
                        self.lease.send_replace(Lease { granted: sent, commit: reply.commit });
                        let accepted = (!reply.unconfirmed).then_some(addresses);
                        self.accepted
                            .send_if_modified(|known| replace_if_different(known, accepted));
                    } else {
                        failures = failures.wrapping_add(1);
                        self.membership.raft.learn_addresses(reply.members);
                        self.learn_configured_addresses();
                    }
                }
                Ok(_) => {}
                Err(error) => {
                    failures = failures.wrapping_add(1);
                    self.learn_configured_addresses();
                    tracing::debug!(%error, "a heartbeat was not answered");
                }
            }
        }
    }

    /// Sends a heartbeat to the leader. While the leader does not answer, every second heartbeat goes to some other
    /// members in turn; while no leader is known, all do. This node may have been removed, or may not know the current
    /// leader.
    async fn send(&self, failures: usize, heartbeat: PeerQuery) -> Result<PeerAnswer, ApiError> {
        let raft = &self.membership.raft;
        let knows_leader = raft.leader().is_some();
        if knows_leader && failures.is_multiple_of(2) {
            return raft.ask_leader(heartbeat, HEARTBEAT_TIMEOUT).await;
        }
        let turn = if knows_leader { failures / 2 } else { failures };
        let others = self.other_members();
        let first = turn.wrapping_mul(CALLED_AT_ONCE) % others.len().max(1);
        let called = others.iter().cycle().skip(first).take(others.len().min(CALLED_AT_ONCE));
        let call = |other| raft.ask_at(other, heartbeat.clone(), HEARTBEAT_TIMEOUT);
        let mut answers: FuturesUnordered<_> = called.map(call).collect();
        let mut best = None;
        while let Some(answer) = answers.next().await {
            match &answer {
                Ok(PeerAnswer::Heartbeat(reply)) if reply.members.is_empty() => return answer,
                // It does not lead, but knows addresses.
                Ok(_) => best = Some(answer),
                Err(_) => best = best.or(Some(answer)),
            }
        }
        match best {
            Some(answer) => answer,
            None => raft.ask_leader(heartbeat, HEARTBEAT_TIMEOUT).await,
        }
    }

    /// Tells all other members that this daemon is about to restart: each of them may lead before it is back.
    async fn announce_restart(&self, load: pb::NodeLoad) {
        let addresses = *self.addresses.borrow();
        let heartbeat = heartbeat(self.start, addresses, Some(load));
        let heartbeat = pb::HeartbeatRequest { restarting: true, ..heartbeat };
        let others = self.other_members();
        let raft = &self.membership.raft;
        let announce =
            |other| raft.ask_at(other, PeerQuery::Heartbeat(heartbeat.clone()), HEARTBEAT_TIMEOUT);
        for (other, answer) in others.iter().zip(join_all(others.iter().map(announce)).await) {
            if let Err(error) = answer {
                tracing::debug!(node = %other.member.name, %error, "cannot announce the restart");
            }
        }
    }

    /// Also calls the members whose configured address is not in the log yet. If all hosts have moved, only this one may
    /// know where the others are. They learn its address from the call, and ask it for the rest.
    async fn call_moved_members(&self, heartbeat: PeerQuery) {
        let mut moved = self.configured_members();
        let raft = &self.membership.raft;
        let state = self.membership.state.newest();
        moved
            .retain(|peer| state.node(peer.id).is_some_and(|node| Member::of(node) != peer.member));
        let call = |peer| raft.ask_at(peer, heartbeat.clone(), HEARTBEAT_TIMEOUT);
        join_all(moved.iter().map(call)).await;
    }

    fn learn_configured_addresses(&self) {
        let address = |Peer { id, member }: Peer| pb::MemberAddress {
            id: id.0,
            api_addr: member.api_addr.to_string(),
            raft_addr: member.raft_addr.to_string(),
        };
        let addresses = self.configured_members().into_iter().map(address).collect();
        self.membership.raft.learn_addresses(addresses);
    }

    /// Returns the other members in the configuration at their addresses there, with the known ports.
    fn configured_members(&self) -> Vec<Peer> {
        let state = self.membership.state.newest();
        let member = |(name, ip): (&NodeName, &IpAddr)| {
            let node = state.node_named(name)?;
            let mut member = Member::of(node);
            member.api_addr.set_ip(*ip);
            member.raft_addr.set_ip(*ip);
            Some(Peer { id: node.id, member })
        };
        self.peers.iter().filter_map(member).collect()
    }

    /// Returns the other members from the raft log. Before the log contains members, returns those from the time of
    /// the join: this node may have been removed before a leader reached it. Includes this node if the log has another
    /// address of it, because another host may answer there.
    fn other_members(&self) -> Vec<Peer> {
        let id = self.membership.id;
        let here = self.addresses.borrow().0;
        let status = self.membership.raft.status();
        let status = status.borrow();
        let from_log = status.members.iter().map(|(id, seen)| (*id, seen.member.clone()));
        let from_join = self.membership.others.iter().map(|(id, member)| (*id, member.clone()));
        let all: Vec<_> = if status.initialized { from_log.collect() } else { from_join.collect() };
        let others = all.into_iter().filter(|(other, m)| *other != id || m.api_addr != here);
        others.map(|(id, member)| Peer { id, member }).collect()
    }
}

/// Returns the reason why the membership ends, if an answer contains one.
fn membership_end(reply: &pb::HeartbeatReply) -> Option<MembershipEnd> {
    if reply.removed {
        return Some(MembershipEnd::Removed);
    }
    reply.other_host.clone().map(MembershipEnd::OtherHost)
}
