//! Replaces replicas start-first: creates a new replica, and removes an old one when the new one has settled.

use std::{cmp::Reverse, collections::BTreeSet};

use jaco_model::model::{NodeId, Replica};

use super::{Steps, awaits_reports, count};
use crate::scheduler::{
    input::OutgoingReplica, pass::Pass, restart::is_reachable, scale_down::scale_down_order,
};

impl<'a> Steps<'_, 'a> {
    /// Removes surplus replicas: first those that clients cannot reach, then those that are not
    /// healthy, then those in the largest group, then the youngest.
    pub(super) fn drop_surplus_current(&mut self, pass: &Pass<'_>) {
        let surplus = count(self.service.current.len()).saturating_sub(self.desired);
        if surplus == 0 || awaits_reports(pass.state, self.service.current.iter().copied()) {
            return;
        }
        let worth = |r: &Replica| (self.service.serves(r), is_reachable(r));
        let order =
            scale_down_order(pass.state, self.service.planned, &self.service.current, worth);
        for replica in order.into_iter().take(surplus as usize) {
            self.remove(&replica.id);
        }
    }

    /// Creates up to `parallelism` new replicas at a time, and removes old ones when new ones have
    /// settled.
    pub(super) fn replace_by_new(&mut self, pass: &mut Pass<'a>) {
        let service = self.service;
        let current = count(service.current.len()).min(self.desired);
        let outgoing = count(service.outgoing.len());
        let missing = self.desired.saturating_sub(count(service.present().count()).max(current));
        // Replicas that must be gone first use up the places of their successors.
        let room = self.desired.saturating_sub(current + service.blocking);
        self.waiting |= service.blocking > 0 && current < self.desired;
        let mut created = self.create(pass, missing.min(room));
        let may_replace =
            service.outgoing.iter().any(|o| service.may_roll() || (o.moves && !o.outdated));
        let replacements = (self.desired - current)
            .saturating_sub(missing)
            .min(outgoing)
            .min(room - created)
            .min(self.parallelism().saturating_sub(self.under_way() + created));
        if may_replace
            && replacements > 0
            && self.unplaced.is_none()
            && (!self.keeps_outdated(current + created) || self.may_take_step(pass))
        {
            created += self.create_replacements(pass, replacements);
        }
        self.drop_replaced(current + created);
        self.waiting |= !service.for_old_clients.is_empty();
        let comes = created > 0 || self.under_way() > 0 || service.wake_at.is_some();
        if !comes && !self.waiting {
            let given_up = self.give_up_forced();
            // If they were not to be replaced, as after a rollout that was given up, they are
            // missing from now on.
            let present = count(service.present().count()).saturating_sub(given_up);
            let missing = self.desired.saturating_sub(present.max(current));
            if given_up > 0 && self.unplaced.is_none() {
                self.create(pass, missing.min(room));
            }
        }
    }

    /// Creates up to `max` replicas that replace old ones.
    fn create_replacements(&mut self, pass: &mut Pass<'a>, max: u32) -> u32 {
        let schedule = &self.service.planned.schedule;
        if schedule.stateful {
            return self.create_on_old_nodes(pass, max);
        }
        // An old container may just have written to a sent file, which only its node has then.
        let has_files = schedule.file_volumes().next().is_some();
        let beside_old = if has_files { self.create_beside_outdated(pass, max) } else { 0 };
        beside_old + self.create(pass, max - beside_old)
    }

    /// Creates up to `max` replicas on the nodes of outdated ones that have no successor there, as far as they have room.
    fn create_beside_outdated(&mut self, pass: &mut Pass<'a>, max: u32) -> u32 {
        let service = self.service;
        let has_successor = |node| service.current.iter().any(|replica| replica.node == node);
        let old = service
            .outgoing
            .iter()
            .filter(|o| !o.lost && !o.moves && !has_successor(o.replica.node));
        let nodes: BTreeSet<NodeId> = old.map(|o| o.replica.node).collect();
        let unplaced = self.unplaced.clone();
        let created =
            nodes.into_iter().filter(|node| self.create_on(pass, *node)).take(max as usize).count();
        self.unplaced = unplaced;
        count(created)
    }

    /// Creates up to `max` replicas on the nodes of old ones, because the host paths that they
    /// mount are there.
    fn create_on_old_nodes(&mut self, pass: &mut Pass<'a>, max: u32) -> u32 {
        let service = self.service;
        // All replicas run where the volumes of the service are.
        let pins = pass.pins(service.planned);
        let has_volumes = |node: &NodeId| pins.iter().all(|pin| pin.node == *node);
        let old = service.outgoing.iter().filter(|o| !o.lost && !o.moves);
        let mut nodes: Vec<NodeId> = old.map(|o| o.replica.node).filter(has_volumes).collect();
        if nodes.is_empty() {
            return self.create(pass, max);
        }
        let next = service.current.len() % nodes.len();
        nodes.rotate_left(next);
        if pins.len() < service.planned.schedule.local_volumes().count() {
            // The first replica with a new volume decides its node, and the others follow.
            nodes.truncate(1);
        }
        let mut created = 0;
        for node in nodes.into_iter().cycle().take(max as usize) {
            if self.create_on(pass, node) {
                created += 1;
            }
        }
        created
    }

    /// Removes the replicas that operators gave up and that nothing will replace. Returns their
    /// number.
    fn give_up_forced(&mut self) -> u32 {
        let mut given_up = 0;
        for outgoing in self.service.outgoing.iter().filter(|o| o.forced) {
            if !self.is_removed(outgoing.replica) {
                given_up += 1;
                self.left -= 1;
                self.remove(&outgoing.replica.id);
            }
        }
        given_up
    }

    /// Returns whether replicas with old content stay when there are `current` replicas with the current
    /// content. The delay between two steps of a rollout applies only then: a replica that only
    /// moves is not updated, and the rollout may end before it has moved.
    fn keeps_outdated(&self, current: u32) -> bool {
        let outgoing = &self.service.outgoing;
        let count_outdated =
            |all: &[OutgoingReplica<'_>]| all.iter().filter(|o| o.outdated).count();
        // Mostly, no replica moves. Then those that wait for a successor have old content.
        outgoing.iter().all(|o| o.outdated)
            || count_outdated(&self.find_replaced(current)) < count_outdated(outgoing)
    }

    /// Removes old replicas that are not needed any more.
    fn drop_replaced(&mut self, current: u32) {
        for outgoing in self.find_replaced(current) {
            self.left -= 1;
            self.remove(&outgoing.replica.id);
        }
    }

    /// Returns the old replicas that are not needed any more when there are `current` replicas with
    /// the current content. Those that do not serve go when there is a replacement. Those that
    /// serve, or may serve when their node is back, go when enough others run.
    fn find_replaced(&self, current: u32) -> Vec<OutgoingReplica<'a>> {
        let service = self.service;
        let mut excess = (current + count(service.outgoing.len())).saturating_sub(self.desired);
        let serving = count(service.outgoing.iter().filter(|o| service.serves(o.replica)).count());
        let settled = self.counters.settled.min(self.desired);
        // Replicas that are given up with their node cannot stand in for a lost one.
        let staying = service.outgoing.iter().filter(|o| !o.forced && service.serves(o.replica));
        let enough = settled + count(staying.count()) >= self.desired;
        let mut spare = (settled + serving).saturating_sub(self.desired);
        if !service.for_old_clients.is_empty() {
            spare = spare.min(serving.saturating_sub(1));
        }
        let mut candidates = service.outgoing.clone();
        let replicas_on_node = |o: &OutgoingReplica<'_>| {
            service.present().filter(|r| r.node == o.replica.node).count()
        };
        candidates.sort_by_key(|o| {
            (
                service.serves(o.replica),
                o.replica.is_running(),
                service.for_old_clients.iter().any(|kept| kept.id == o.replica.id),
                !o.forced,
                !o.moves,
                Reverse(replicas_on_node(o)),
                Reverse(o.replica.id.slot.clone()),
            )
        });
        let mut replaced = Vec::new();
        for outgoing in candidates {
            let serves = service.serves(outgoing.replica);
            if excess == 0 || (serves && spare == 0) {
                break;
            }
            if outgoing.lost && !enough {
                continue;
            }
            excess -= 1;
            spare -= u32::from(serves);
            replaced.push(outgoing);
        }
        replaced
    }
}
