//! Decides the changes of the raft group's members. Pure.
//!
//! In: the nodes of the state, the group as the leader sees it, and which nodes are reachable. Out: the next change, in
//! a deterministic order. A cluster of 1 or 2 nodes has 1 voter, one of 3 or 4 nodes has 3, one of 5 or 6 nodes has 5,
//! and a larger one has 7 voters. A new node starts as a learner and gets a vote when its log has caught up. The leader
//! never removes its own vote while it leads.

use std::collections::BTreeSet;

use jaco_model::model::{Availability, NodeCondition, NodeId, RaftRole};
use jaco_state::state::State;

use super::{
    status::RaftStatus,
    types::{Member, Peer},
};

/// Maximum number of entries that a learner may be behind to count as caught up.
const MAX_LAG: u64 = 64;

/// The reachability and the progress of nodes, as the leader knows them.
#[derive(Debug, Clone, Default)]
pub struct Reach {
    /// Nodes that have been reachable for a while.
    pub steady: BTreeSet<NodeId>,
    /// Voters that have been down for so long that they are replaced.
    pub given_up: BTreeSet<NodeId>,
    /// Leaving nodes that have nothing left to move.
    pub emptied: BTreeSet<NodeId>,
}

/// One change of the group.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Change {
    /// Adds a node of the state as a learner.
    Follow(Peer),
    /// Updates the addresses of a member.
    Relocate(Peer),
    /// Replaces the set of voters.
    Vote(BTreeSet<NodeId>),
    /// Removes a learner from the group.
    Drop(NodeId),
    /// Transfers leadership to this voter, because this node leads and is leaving or a witness.
    HandOver(NodeId),
    /// Removes a node from the cluster after it has left the group.
    Remove(NodeId),
}

/// Returns the number of voters for a number of nodes.
#[must_use]
pub fn voters_of(nodes: usize) -> usize {
    match nodes {
        0..=2 => 1,
        3..=4 => 3,
        5..=6 => 5,
        _ => 7,
    }
}

/// Returns the next change, if one is due.
#[must_use]
pub fn next(state: &State, group: &RaftStatus, me: NodeId, reach: &Reach) -> Option<Change> {
    let view = GroupView { state, group, me, reach };
    view.add_new_node()
        .or_else(|| view.update_moved_member())
        .or_else(|| view.relieve_witness())
        .or_else(|| view.change_voters())
        .or_else(|| view.remove_leaving_node())
        .or_else(|| view.drop_non_member())
}

struct GroupView<'a> {
    state: &'a State,
    group: &'a RaftStatus,
    me: NodeId,
    reach: &'a Reach,
}

impl GroupView<'_> {
    fn voters(&self) -> BTreeSet<NodeId> {
        self.group.voters().collect()
    }

    fn is_leaving(&self, id: NodeId) -> bool {
        self.state.node(id).is_none_or(|n| n.availability == Availability::Leaving)
    }

    /// Adds a node that is not a member of the group yet.
    fn add_new_node(&self) -> Option<Change> {
        let new = |id: &NodeId| {
            let is_member = self.group.members.contains_key(id);
            !is_member && !self.is_leaving(*id) && !self.state.is_former_member(*id)
        };
        let node = self.state.nodes().find(|n| new(&n.id))?;
        Some(Change::Follow(Peer { id: node.id, member: Member::of(node) }))
    }

    /// Updates a member whose addresses differ from those in the group.
    fn update_moved_member(&self) -> Option<Change> {
        self.state.nodes().find_map(|node| {
            let seen = self.group.members.get(&node.id)?;
            let now = Member::of(node);
            (seen.member != now).then_some(Change::Relocate(Peer { id: node.id, member: now }))
        })
    }

    /// Returns true if a learner can get a vote now.
    fn is_ready(&self, id: NodeId) -> bool {
        let Some(member) = self.group.members.get(&id) else { return false };
        let up = self
            .state
            .node(id)
            .is_some_and(|n| !matches!(n.condition, NodeCondition::Down | NodeCondition::Joining));
        up && !self.is_leaving(id)
            && member.role == RaftRole::Learner
            && member.lag.is_some_and(|lag| lag <= MAX_LAG)
            && self.reach.steady.contains(&id)
    }

    /// Lets a server lead instead of this witness. A witness must be able to win an election,
    /// because it may have entries that the remaining server lacks.
    fn relieve_witness(&self) -> Option<Change> {
        if !self.state.is_witness(self.me) {
            return None;
        }

        let voters = self.voters();
        let mut servers = self.state.servers().map(|node| node.id);
        if voters.len() == 1 {
            let successor = servers.find(|id| self.is_ready(*id))?;
            return Some(Change::Vote(BTreeSet::from([self.me, successor])));
        }

        let is_current =
            |id| self.group.members.get(id).is_some_and(|member| member.lag == Some(0));
        let can_lead = |id| !self.is_leaving(id) && self.reach.steady.contains(&id);
        let current: BTreeSet<_> = voters.iter().filter(|id| is_current(id)).collect();
        servers.find(|id| current.contains(id) && can_lead(*id)).map(Change::HandOver)
    }

    fn change_voters(&self) -> Option<Change> {
        let voters = self.voters();
        let stay = self.state.nodes().filter(|n| {
            n.availability != Availability::Leaving && !self.state.is_former_member(n.id)
        });
        let target = voters_of(stay.count());
        let mut ready = self.group.members.keys().filter(|id| self.is_ready(**id)).copied();
        if self.can_leave() {
            // Another voter has to take over, and continues as the leader.
            let successor = ready.next().filter(|_| voters.len() == 1)?;
            return Some(Change::Vote(voters.into_iter().chain([successor]).collect()));
        }
        // A voter that has left or was removed makes room for a learner.
        let gone = |id: &NodeId| {
            *id != self.me
                && (self.is_leaving(*id) && self.reach.emptied.contains(id)
                    || self.state.node(*id).is_none())
        };
        if let Some(out) = voters.iter().find(|id| gone(id)) {
            let mut next = voters.clone();
            next.remove(out);
            next.extend(ready.next());
            return self.reduce(next, target).map(Change::Vote);
        }
        // A voter that is down stays until a learner can replace it: it may come back.
        let given_up = voters.iter().find(|id| self.reach.given_up.contains(id));
        if let Some((out, successor)) = given_up.zip(ready.clone().next()) {
            let next = voters.iter().copied().filter(|id| id != out).chain([successor]);
            return Some(Change::Vote(next.collect()));
        }
        if voters.len() < target {
            let next: BTreeSet<_> = voters.iter().copied().chain(ready).take(target).collect();
            return self.reduce(next, target).filter(|n| n.len() > voters.len()).map(Change::Vote);
        }
        if voters.len() > target {
            return self.reduce(voters.clone(), target).filter(|n| *n != voters).map(Change::Vote);
        }
        None
    }

    /// Reduces the voters to an odd number of at most `target`. Leaving voters go first, then those that are down, then
    /// the newest; never this node.
    fn reduce(&self, mut voters: BTreeSet<NodeId>, target: usize) -> Option<BTreeSet<NodeId>> {
        while voters.len() > target || voters.len() > 1 && voters.len().is_multiple_of(2) {
            let is_down = |id: &NodeId| {
                self.state.node(*id).is_none_or(|n| n.condition == NodeCondition::Down)
            };
            let others = voters.iter().copied().filter(|id| *id != self.me);
            let out = others.max_by_key(|id| (self.is_leaving(*id), is_down(id), *id))?;
            voters.remove(&out);
        }
        (!voters.is_empty()).then_some(voters)
    }

    fn can_leave(&self) -> bool {
        self.is_leaving(self.me) && self.reach.emptied.contains(&self.me)
    }

    /// Removes a leaving node that has nothing left: first its leadership, then its membership in the group, then its
    /// row.
    fn remove_leaving_node(&self) -> Option<Change> {
        let voters = self.voters();
        if self.can_leave() {
            let successor = voters.iter().copied().find(|id| {
                *id != self.me && !self.is_leaving(*id) && self.reach.steady.contains(id)
            })?;
            return Some(Change::HandOver(successor));
        }
        let leaving = self.state.nodes().filter(|n| n.availability == Availability::Leaving);
        leaving.map(|n| n.id).filter(|id| self.reach.emptied.contains(id)).find_map(|id| {
            if self.group.members.contains_key(&id) {
                (!voters.contains(&id)).then_some(Change::Drop(id))
            } else {
                Some(Change::Remove(id))
            }
        })
    }

    /// Removes a learner that is no longer a node of the cluster.
    fn drop_non_member(&self) -> Option<Change> {
        let voters = self.voters();
        let gone = |id: &&NodeId| self.state.node(**id).is_none() && !voters.contains(*id);
        self.group.members.keys().find(gone).map(|id| Change::Drop(*id))
    }
}

#[cfg(test)]
mod tests;
