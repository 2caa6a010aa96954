//! Replaces replicas in place, for stop-first updates, global services and sidecars. Fetches the image before.

use std::collections::BTreeSet;

use jaco_model::model::{NodeId, Replica};

use super::{Steps, awaits_reports, count, covers, has_node_slot};
use crate::{
    assignment::depend,
    command::Action,
    scheduler::{
        filter::explain, input::OutgoingReplica, pass::Pass, restart::is_reachable,
        rollout::preparation_failed, scale_down::scale_down_order,
    },
};

/// A step of an in-place replacement.
enum InPlaceStep {
    /// Fetch the image.
    PrefetchImage,
    /// Start the next generation.
    ReplaceInPlace,
    /// Remove the replica and create its successor on this node.
    Move(NodeId),
}

/// The decision about a replica.
enum NextStep {
    /// Take this step.
    Now(InPlaceStep),
    /// Wait, and do not give its turn to another replica.
    Wait,
    /// Do nothing.
    Skip,
}

impl<'a> Steps<'_, 'a> {
    /// Removes surplus replicas: first those without anonymous volumes, then those that clients cannot reach, then those
    /// that are not healthy, then those with old content, then those in the largest group, then the youngest.
    pub(super) fn drop_surplus_in_place(&mut self, pass: &Pass<'_>) {
        let present: Vec<_> = self.service.present().collect();
        let surplus = count(present.len()).saturating_sub(self.desired);
        let old: BTreeSet<_> = self.service.outgoing.iter().map(|o| &o.replica.id).collect();
        // Old containers are replaced anyway, so it does not matter which of them run.
        let current = present.iter().copied().filter(|r| !old.contains(&r.id));
        if surplus == 0 || awaits_reports(pass.state, current) {
            return;
        }
        // A start-first update becomes stop-first when its new replica reports a volume, which must not be abandoned.
        let has_data = |r: &Replica| pass.state.volumes_of_replica(&r.id).next().is_some();
        let worth = |r: &Replica| {
            (has_data(r), self.service.serves(r), is_reachable(r), !old.contains(&r.id))
        };
        let order = scale_down_order(pass.state, self.service.planned, &present, worth);
        for replica in order.into_iter().take(surplus as usize) {
            self.left -=
                u32::from(self.service.outgoing.iter().any(|o| o.replica.id == replica.id));
            self.remove(&replica.id);
        }
    }

    pub(super) fn create_missing(&mut self, pass: &mut Pass<'a>) {
        let missing = self.desired.saturating_sub(self.occupied());
        self.waiting |= self.waits_for_predecessor();
        self.create(pass, missing);
    }

    /// Returns the number of replicas that this call creates, or that are created as soon as their data is
    /// free.
    fn coming(&self) -> u32 {
        let creates = |a: &&Action| matches!(a, Action::Create { .. });
        let created = count(self.actions.iter().filter(creates).count());
        let blocked = if self.waits_for_predecessor() {
            self.desired - count(self.service.present().count())
        } else {
            0
        };
        created + blocked
    }

    /// Replaces replicas in place: fetches the image, then starts the next generation of the same
    /// replica.
    pub(super) fn replace_in_place(&mut self, pass: &mut Pass<'a>) {
        let service = self.service;
        // A previous sidecar that is removed as surplus has been counted already.
        let (together, alone): (Vec<&OutgoingReplica<'_>>, Vec<_>) =
            service.outgoing.iter().filter(|o| !self.removed.contains(&o.replica.id)).partition(
                |o| self.follows(o.replica) || self.is_replaced_with_main(pass, o.replica),
            );
        for outgoing in together {
            self.left -= 1;
            if !self.follows(outgoing.replica) {
                self.prepare_with_main(pass, outgoing.replica);
            }
        }
        let mut candidates: Vec<_> = alone
            .into_iter()
            .filter(|o| !self.is_removed(o.replica))
            .filter(|o| service.may_roll() || !o.outdated || o.forced)
            .filter(|o| !(o.moves && service.planned.schedule.is_global()))
            .copied()
            .collect();
        if candidates.is_empty() {
            return;
        }
        candidates
            .sort_by_key(|o| (!o.forced, service.serves(o.replica), o.replica.id.slot.clone()));
        // A global service may still serve on nodes where it does not belong. Its replicas on lost
        // nodes cannot be protected.
        let kept = |r: &&Replica| covers(pass.state, r) && !self.is_removed(r);
        let covered = count(service.present().filter(kept).count());
        let global = service.planned.schedule.is_global();
        let lost = |r: &&Replica| global && has_node_slot(r) && !covers(pass.state, r);
        let desired = self.desired.saturating_sub(count(service.present().filter(lost).count()));
        let floor = service.floor(desired.max(covered));
        let stays = |r: &&Replica| !self.is_removed(r) && !self.follows(r);
        // An old replica that has completed is replaced regardless of the floor.
        let upholds = |r: &Replica| {
            r.is_running() || (pass.state.upholds_floor(r) && pass.state.is_current(r))
        };
        let running = service.present().filter(|r| upholds(r) && stays(r));
        let mut spare = count(running.count()).saturating_sub(floor);
        let is_recreated = |r: &&Replica| self.follows(r) && !self.is_removed(r);
        let recreated = count(service.present().filter(is_recreated).count());
        let busy = self.under_way() + self.coming() + recreated;
        let mut slots = self.parallelism().saturating_sub(busy);
        for outgoing in candidates {
            if slots == 0 {
                self.waiting |= self.under_way() > 0;
                return;
            }
            // Replicas that operators give up with their node are not protected, but fewer run
            // without them.
            let stops = outgoing.replica.is_running();
            match self.next_step(pass, &outgoing) {
                NextStep::Wait => slots -= 1,
                NextStep::Skip if outgoing.forced => {
                    self.left -= 1;
                    spare = spare.saturating_sub(u32::from(stops));
                    self.remove(&outgoing.replica.id);
                }
                NextStep::Skip => {}
                NextStep::Now(step) if stops && spare == 0 && !outgoing.forced => {
                    if let InPlaceStep::Move(node) = step {
                        self.unused_node = Some(node);
                    }
                }
                NextStep::Now(step) => {
                    slots -= 1;
                    // Fetching an image stops nothing.
                    if stops && !matches!(step, InPlaceStep::PrefetchImage) {
                        spare = spare.saturating_sub(1);
                    }
                    self.take_step(pass, outgoing.replica, step);
                }
            }
        }
    }

    /// Decides the next step for a replica with old content.
    fn next_step(&mut self, pass: &mut Pass<'a>, outgoing: &OutgoingReplica<'_>) -> NextStep {
        let replica = outgoing.replica;
        let planned = self.service.planned;
        if pass.state.is_awaited_job(replica) && !outgoing.lost && !outgoing.forced {
            self.waiting = true;
            return NextStep::Wait;
        }
        let lacks_volume = pass.lacks_volume(replica);
        // The replica that is created next needs room on a node, too. Replicas that operators give
        // up with their node do not wait for that, because it may take long.
        let needs_room = lacks_volume || (outgoing.moves && !outgoing.forced);
        if needs_room && self.waits_for_predecessor() {
            self.waiting = true;
            return NextStep::Wait;
        }
        if outgoing.moves || lacks_volume {
            return self.next_of_move(pass);
        }
        if outgoing.lost {
            // It may still serve. Its state is known when its node is back.
            return NextStep::Skip;
        }
        if !self.may_take_step(pass) {
            return NextStep::Wait;
        }
        if let Some(refusal) = pass.blocks.refuse(pass.state, self.service, replica.node) {
            self.unplaced = Some(explain(&[(refusal, 1)].into()));
            return NextStep::Skip;
        }
        pass.blocks.reserve(pass.state, self.service, replica.node);
        let advance = NextStep::Now(InPlaceStep::ReplaceInPlace);
        if !replica.is_running() {
            return advance;
        }
        if preparation_failed(replica, planned).is_some() {
            return NextStep::Skip;
        }
        match replica.preparation.as_ref().filter(|p| p.container == planned.container) {
            None => NextStep::Now(InPlaceStep::PrefetchImage),
            Some(preparation) => {
                let unmet = || depend::list_unmet(pass.state, self.service.revision, &replica.id);
                if preparation.result.is_none() || !unmet().is_empty() {
                    self.waiting = true;
                    return NextStep::Wait;
                }
                self.next_with_sidecars(pass, replica)
            }
        }
    }

    /// Waits for the images of the sidecars, because they are replaced together with their main
    /// container.
    fn next_with_sidecars(&mut self, pass: &Pass<'_>, replica: &Replica) -> NextStep {
        for sidecar in pass.state.sidecars_of(&replica.id) {
            let id = &sidecar.id;
            let Some(planned) = pass.state.active_service(&id.deployment, &id.service) else {
                continue;
            };
            if !sidecar.is_running() || pass.state.is_current(&sidecar) {
                continue;
            }
            if preparation_failed(&sidecar, planned).is_some() {
                return NextStep::Skip;
            }
            let prepared = sidecar.preparation.as_ref();
            let prepared = prepared.filter(|p| p.container == planned.container);
            if prepared.is_none_or(|p| p.result.is_none()) {
                self.waiting = true;
                return NextStep::Wait;
            }
        }
        NextStep::Now(InPlaceStep::ReplaceInPlace)
    }

    /// Finds a node for the successor of a replica that cannot stay. Without one, the replica is
    /// not removed.
    fn next_of_move(&mut self, pass: &mut Pass<'a>) -> NextStep {
        match self.unused_node.take().or_else(|| self.find_node(pass)) {
            Some(node) => NextStep::Now(InPlaceStep::Move(node)),
            None => NextStep::Skip,
        }
    }

    fn take_step(&mut self, pass: &mut Pass<'a>, replica: &Replica, step: InPlaceStep) {
        match step {
            InPlaceStep::PrefetchImage => {
                self.actions.push(Action::Prepare { replica: replica.id.clone() });
            }
            InPlaceStep::ReplaceInPlace => {
                pass.note_advanced(self.service.planned, replica.node);
                self.actions.push(Action::Advance { replica: replica.id.clone() });
            }
            InPlaceStep::Move(node) => {
                self.remove(&replica.id);
                if self.service.blocks_successor(pass, replica).is_some() {
                    self.waiting = true;
                } else {
                    let service = self.service.name.clone();
                    self.actions.push(Action::Create { service, node, slot: None });
                }
            }
        }
    }
}
