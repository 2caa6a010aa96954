//! Calls the nodes that have not joined since the cluster was restored, and records which of them answer.
//!
//! It decides nothing: [`FormerHosts`] tells the scheduler how long to wait for them. A call also tells the node that the
//! cluster continues elsewhere.

use std::{sync::Arc, time::Duration};

use async_trait::async_trait;
use futures::future::join_all;
use jaco_model::{
    error::ApiError,
    model::{Node, NodeId, Timestamp},
    pb,
};
use jaco_raft::{
    clock::Clock,
    raft::{Member, Peer},
};
use jaco_state::state::State;
use tokio::time::Instant;

use super::super::{
    driver::Task,
    former_hosts::{CALL_INTERVAL, FormerHosts},
    group::Group,
};

/// Calls the former members.
pub(in crate::control) struct FormerMembers {
    me: NodeId,
    group: Arc<dyn Group>,
    hosts: FormerHosts,
    clock: Arc<dyn Clock>,
    next_call: Instant,
}

impl FormerMembers {
    pub(in crate::control) fn new(
        me: NodeId,
        group: Arc<dyn Group>,
        hosts: FormerHosts,
        clock: Arc<dyn Clock>,
    ) -> Self {
        Self { me, group, hosts, clock, next_call: Instant::now() }
    }

    async fn call(&self, node: &Node, heartbeat: pb::HeartbeatRequest) {
        let called = Instant::now();
        let peer = Peer { id: node.id, member: Member::of(node) };
        let answered = self.group.answers(&peer, heartbeat).await;
        self.hosts.record(node.id, called, answered);
    }
}

/// Returns the call of the restored cluster's leader.
fn heartbeat(state: &State, leader: &Node) -> pb::HeartbeatRequest {
    pb::HeartbeatRequest {
        api_addr: leader.facts.api_addr.to_string(),
        raft_addr: leader.facts.raft_addr.to_string(),
        incarnation: state.incarnation(),
        node: leader.name.to_string(),
        ..pb::HeartbeatRequest::default()
    }
}

#[async_trait]
impl Task for FormerMembers {
    fn name(&self) -> &'static str {
        "former_members"
    }

    async fn pass(&mut self, state: Arc<State>) -> Result<Option<Timestamp>, ApiError> {
        let former: Vec<_> = state.nodes().filter(|n| state.is_former_member(n.id)).collect();
        if former.is_empty() {
            return Ok(None);
        }
        let Some(leader) = state.node(self.me) else {
            return Ok(None);
        };
        // Changes of the state must not cause further calls.
        if Instant::now() >= self.next_call {
            self.next_call = Instant::now() + CALL_INTERVAL;
            let call = heartbeat(&state, leader);
            join_all(former.iter().map(|node| self.call(node, call.clone()))).await;
        }
        let left = self.next_call.saturating_duration_since(Instant::now());
        Ok(Some(self.clock.now().after(left + Duration::from_millis(1))))
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Mutex;

    use jaco_model::model::{Availability, NodeName};
    use jaco_raft::{
        raft::{RaftStatus, voters::Change},
        testing::{
            ManualClock,
            world::{World, name},
        },
    };

    use super::*;

    /// A group in which only these hosts answer. Records the calls.
    #[derive(Default)]
    struct Hosts {
        running: Vec<NodeName>,
        calls: Mutex<Vec<(NodeName, pb::HeartbeatRequest)>>,
    }

    #[async_trait]
    impl Group for Hosts {
        fn status(&self) -> RaftStatus {
            RaftStatus::default()
        }
        fn former_leader(&self) -> Option<(NodeId, Instant)> {
            None
        }
        async fn change(&self, change: Change) -> Result<(), ApiError> {
            panic!("nothing is to change: {change:?}")
        }
        async fn answers(&self, peer: &Peer, heartbeat: pb::HeartbeatRequest) -> bool {
            self.calls.lock().unwrap().push((peer.member.name.clone(), heartbeat));
            self.running.contains(&peer.member.name)
        }
    }

    #[tokio::test(start_paused = true)]
    async fn former_members_are_called_every_two_seconds_while_there_are_any() {
        let mut world = World::new(&["a", "b", "c"]);
        world.restore_on("a");
        let b = world.node_id("b");
        let c = world.node_id("c");
        let group = Arc::new(Hosts { running: vec![name("b")], ..Hosts::default() });
        let hosts = FormerHosts::new();
        let clock = Arc::new(ManualClock::at(world.now()));
        let me = world.node_id("a");
        let mut task = FormerMembers::new(me, group.clone(), hosts.clone(), clock);
        for _ in 0..8 {
            let due = task.pass(world.state().clone()).await.unwrap();
            assert!(due.is_some_and(|due| due > world.now()));
            tokio::time::advance(Duration::from_secs(1)).await;
        }
        let calls = std::mem::take(&mut *group.calls.lock().unwrap());
        let called: Vec<&str> = calls.iter().map(|(name, _)| name.as_str()).collect();
        assert_eq!(called, ["b", "c"].repeat(4));
        let (_, call) = &calls[0];
        assert_eq!((call.incarnation, call.node.as_str()), (world.state().incarnation(), "a"));
        let is_lost = |host| hosts.lost_since(host, world.now()) <= world.now();
        assert!(!is_lost(b) && is_lost(c));

        for former in ["b", "c"] {
            world.node_availability(former, Availability::Leaving, true);
            world.remove_node(former);
        }
        tokio::time::advance(CALL_INTERVAL).await;
        assert_eq!(task.pass(world.state().clone()).await.unwrap(), None);
        assert!(group.calls.lock().unwrap().is_empty());
    }
}
