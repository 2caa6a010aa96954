//! Classifies the replicas of a service for one call of `plan`.

use std::collections::BTreeSet;

use jaco_model::model::{
    Deployment, Intent, Mode, Node, Placement, Replica, ReplicaId, Rollout, RolloutPhase,
    ServiceDefinition, ServiceName, Slot, Span, StorageName, Timestamp, UpdateConfig,
};

use super::{
    Readings,
    filter::{Pin, PlacementRequirements, find_expulsion},
    lost::{self, Fate},
    pass::Pass,
    restart::{ReplicaProgress, serves},
    rollout::may_replace_outdated,
    watch::VersionWatch,
};
use crate::state::{State, StoredRevision, StoredService, is_cut_off};

/// A service of the revision in force with its replicas.
pub(super) struct ServiceInput<'a> {
    pub(super) deployment: &'a Deployment,
    pub(super) revision: &'a StoredRevision,
    pub(super) name: &'a ServiceName,
    pub(super) planned: &'a StoredService,
    pub(super) placement: &'a Placement,
    /// Replicas with the current content on nodes where they may stay.
    pub(super) current: Vec<&'a Replica>,
    /// Replicas to replace: they have other content or are on the wrong node.
    pub(super) outgoing: Vec<OutgoingReplica<'a>>,
    /// Replicas whose lost node is not waited for any longer. They are replaced at once, and stay
    /// where they are only while no other node can take their successors, or while they may still
    /// serve clients and their successors have not started.
    pub(super) lost: Vec<&'a Replica>,
    /// Replicas that are already being removed.
    pub(super) leaving: Vec<&'a Replica>,
    /// Replicas to remove at once: their node is no longer a member, or operators gave them up with
    /// it.
    pub(super) given_up: Vec<&'a Replica>,
    /// Sidecars that have lost their main replica.
    pub(super) orphans: Vec<&'a Replica>,
    /// Sidecars whose main replica has another container than the one they were created for, or
    /// whose volumes must be placed.
    pub(super) detached: Vec<&'a Replica>,
    /// True if the running rollout changes the content of this service.
    pub(super) changed: bool,
    /// True if the running rollout replaces replicas of this service: because it changes the content, or because an
    /// earlier rollout or restart has not replaced them all.
    pub(super) rolled: bool,
    /// Number of replicas that must be gone before their successors are created.
    pub(super) blocking: u32,
    /// The time at which a lost replica is replaced. No report announces this change.
    pub(super) wake_at: Option<Timestamp>,
    /// The watch over its new version, during a rollout.
    pub(super) watch: Option<VersionWatch>,
    /// The old replicas of which one must stay for the old replicas of other services.
    pub(super) for_old_clients: Vec<&'a Replica>,
}

/// A replica that is to be replaced.
#[derive(Clone, Copy)]
pub(super) struct OutgoingReplica<'a> {
    pub(super) replica: &'a Replica,
    /// True if it cannot stay on its node.
    pub(super) moves: bool,
    /// True if it does not have the current content.
    pub(super) outdated: bool,
    /// True if it is given up when it cannot move: operators drain its node by force.
    pub(super) forced: bool,
    /// True if its node is lost.
    pub(super) lost: bool,
}

impl<'a> ServiceInput<'a> {
    pub(super) fn new(
        pass: &Pass<'a>,
        deployment: &'a Deployment,
        revision: &'a StoredRevision,
        name: &'a ServiceName,
        planned: &'a StoredService,
    ) -> Self {
        let state = pass.state;
        let placement =
            planned.schedule.placement.as_ref().unwrap_or(&state.settings().default_placement);
        let changed = is_changed(state, deployment, name, planned);
        let is_active = active_rollout(deployment).is_some();
        let mut service = Self {
            deployment,
            revision,
            name,
            planned,
            placement,
            current: Vec::new(),
            outgoing: Vec::new(),
            lost: Vec::new(),
            leaving: Vec::new(),
            given_up: Vec::new(),
            orphans: Vec::new(),
            detached: Vec::new(),
            changed,
            rolled: changed
                || (is_active && outdated(state, deployment, name, planned).next().is_some()),
            blocking: 0,
            wake_at: None,
            watch: None,
            for_old_clients: Vec::new(),
        };
        if let Some(main) = &planned.schedule.beside {
            for replica in state.replicas_of_service(&deployment.name, name) {
                service.classify_sidecar(state, main, replica);
            }
            service.watch = VersionWatch::find(&service);
            return service;
        }
        let timed = planned.schedule.cron.is_some();
        for replica in state.replicas_of_service(&deployment.name, name) {
            // Replicas of the other kind do not belong to the service any more. Runs are neither
            // replaced nor moved.
            match (timed, replica.tick) {
                (false, None) => service.classify(pass, replica),
                (true, Some(_)) if replica.takes_room() => service.current.push(replica),
                _ => {}
            }
        }
        if timed {
            return service;
        }
        service.resolve_moves(pass);
        service.count_blocking(pass);
        service.watch = VersionWatch::find(&service);
        service
    }

    /// Returns the update settings that apply to the revision in force.
    pub(super) fn update(&self) -> &'a UpdateConfig {
        self.planned.schedule.update_for(self.revision.origin)
    }

    /// Returns the number of the `desired` replicas that a rollout must keep running.
    pub(super) fn floor(&self, desired: u32) -> u32 {
        self.planned.schedule.floor(desired, self.revision.origin)
    }

    /// Returns the time that a replica must run until it is stable; zero for a job.
    pub(super) fn monitor(&self) -> Span {
        monitor(self.planned, self.revision)
    }

    fn classify(&mut self, pass: &Pass<'_>, replica: &'a Replica) {
        if replica.intent == Intent::Remove {
            return self.leaving.push(replica);
        }
        let outdated = !self.has_current_content(replica);
        // A completed job stays completed, wherever it ran.
        let done = replica.is_completed() && !outdated && !self.has_other_slot(replica);
        let Some(node) = pass.state.node(replica.node) else {
            let stays = if done { &mut self.current } else { &mut self.given_up };
            return stays.push(replica);
        };
        if done {
            return self.current.push(replica);
        }
        let forced = node.gives_up_replicas();
        if forced && self.cannot_move(replica) {
            return self.given_up.push(replica);
        }
        let moves = self.must_move(replica, node)
            || (outdated && pass.lacks_volume(replica))
            || pass.must_follow_sidecar(replica, self.planned);
        let lost = !node.condition.holds_replicas();
        let is_due = lost && (self.is_free_of_node(replica) || self.is_due(pass, replica, node));
        if is_due && (self.may_roll() || !outdated) {
            return self.lost.push(replica);
        }
        if outdated || moves {
            self.outgoing.push(OutgoingReplica { replica, moves, outdated, forced, lost });
        } else {
            self.current.push(replica);
        }
    }

    /// Returns whether the node of a replica has been lost for longer than the service tolerates.
    fn is_due(&mut self, pass: &Pass<'_>, replica: &Replica, node: &Node) -> bool {
        match lost::planned_fate(pass, replica, &self.planned.schedule, self.placement, node) {
            Some(Fate::Moves(at)) if at <= pass.now => true,
            Some(Fate::Moves(at)) => {
                self.wake(at);
                false
            }
            Some(Fate::Waits(_)) | None => false,
        }
    }

    fn wake(&mut self, at: Timestamp) {
        self.wake_at = Some(self.wake_at.map_or(at, |present| present.min(at)));
    }

    /// Replaces each replica for which a successor was created. If the successor fails, it is given
    /// up instead, as long as the replica that it should replace exists.
    fn resolve_moves(&mut self, pass: &Pass<'_>) {
        if self.current.iter().all(|r| r.replaces.is_none()) {
            return;
        }
        let ids: BTreeSet<&ReplicaId> = self.current.iter().map(|r| &r.id).collect();
        let mut replaced = BTreeSet::new();
        let mut failed = BTreeSet::new();
        for replica in &self.current {
            let Some(old) = replica.replaces.as_ref().filter(|old| ids.contains(old)) else {
                continue;
            };
            match self.progress(pass, replica) {
                ReplicaProgress::Failed(_) | ReplicaProgress::Lost => failed.insert(&replica.id),
                ReplicaProgress::Settled | ReplicaProgress::UnderWay(_) => replaced.insert(old),
            };
        }
        for replica in std::mem::take(&mut self.current) {
            if failed.contains(&replica.id) {
                self.given_up.push(replica);
            } else if replaced.contains(&replica.id) {
                let moves = true;
                let outdated = false;
                let forced = false;
                let lost = false;
                self.outgoing.push(OutgoingReplica { replica, moves, outdated, forced, lost });
            } else {
                self.current.push(replica);
            }
        }
    }

    /// Returns whether replicas with old content may be replaced.
    pub(super) fn may_roll(&self) -> bool {
        may_replace_outdated(self.deployment, &self.planned.schedule)
    }

    /// Returns whether the successor of a replica must wait until the replica is gone. In a global
    /// service, it waits only for the replica on its own node.
    pub(super) fn is_exclusive(&self) -> bool {
        is_exclusive(&self.planned.schedule)
    }

    /// Counts the replicas that are being removed and block the creation of their successors.
    fn count_blocking(&mut self, pass: &Pass<'_>) {
        let going = self.leaving.iter().chain(&self.given_up).copied();
        let going = going.chain(self.leaving_orphans(pass.state));
        let blocks: Vec<_> = going.filter_map(|r| self.blocks_successor(pass, r)).collect();
        self.blocking = u32::try_from(blocks.len()).unwrap_or(u32::MAX);
        for until in blocks.into_iter().flatten() {
            self.wake(until);
        }
    }

    /// Returns whether a replica must be gone before its successor is created. Returns the latest time of
    /// that if it is known.
    ///
    /// Two replicas never share data, and a singleton or job never runs twice. A lost node cannot
    /// confirm that it has stopped a replica, so its successor waits until the node has stopped it
    /// by itself. A replica that lacks a volume of the service has none of the data.
    pub(super) fn blocks_successor(
        &self,
        pass: &Pass<'_>,
        replica: &Replica,
    ) -> Option<Option<Timestamp>> {
        let schedule = &self.planned.schedule;
        let settings = pass.state.settings();
        let node = pass.state.node(replica.node)?;
        // Its anonymous volumes pass to the successor only when it is gone.
        let sidecars = pass.state.sidecars_of(&replica.id);
        let mut holders = sidecars.iter().map(|sidecar| &sidecar.id).chain([&replica.id]);
        let has_volumes = holders.any(|id| pass.state.volumes_of_replica(id).next().is_some());
        if has_volumes && !schedule.is_global() {
            return Some(None);
        }
        if !self.is_exclusive() {
            return None;
        }
        if schedule.local_volumes().next().is_some() && !pass.lacks_volume(replica) {
            return Some(None);
        }
        let is_available = node.condition.holds_replicas();
        if !is_available && schedule.mode == Mode::Job && schedule.has_ended(replica) {
            return None;
        }
        let alone = schedule.never_runs_twice();
        if alone && is_cut_off(pass.state, replica.node) {
            let until = lost::cut_off_until(node, schedule, settings, pass.readings);
            return (until > pass.now).then_some(Some(until));
        }
        (alone || is_available).then_some(None)
    }

    /// Returns whether a replica has the current content of this service.
    pub(super) fn has_current_content(&self, replica: &Replica) -> bool {
        replica.container == self.planned.container && replica.epoch == self.planned.epoch
    }

    /// Returns whether a replica is named after its node although the service is not global, or the
    /// reverse.
    fn has_other_slot(&self, replica: &Replica) -> bool {
        matches!(replica.id.slot, Slot::Node(_)) != self.planned.schedule.is_global()
    }

    /// Returns whether a replica gets its next generation instead of a successor. A job does, because two versions of it must
    /// not run at once.
    pub(super) fn replaces_in_place(&self) -> bool {
        let schedule = &self.planned.schedule;
        schedule.replaces_in_place() || schedule.mode == Mode::Job
    }

    /// Returns whether a replica must never move: data stays where it is, and a job is interrupted only by its next version.
    pub(super) fn cannot_move(&self, replica: &Replica) -> bool {
        let schedule = &self.planned.schedule;
        let is_running_job = schedule.mode == Mode::Job && self.has_current_content(replica);
        !schedule.is_global()
            && !self.has_other_slot(replica)
            && (schedule.is_tied() || is_running_job)
    }

    /// Returns whether a job has ended in an earlier version and can run anywhere. Then its next version does not wait for the
    /// node of the earlier one.
    fn is_free_of_node(&self, replica: &Replica) -> bool {
        let schedule = &self.planned.schedule;
        schedule.mode == Mode::Job
            && !self.has_current_content(replica)
            && schedule.has_ended(replica)
            && !schedule.is_tied()
            && !matches!(self.placement, Placement::Hosts(_) | Placement::Global)
    }

    /// Returns whether a replica cannot stay on its node.
    fn must_move(&self, replica: &Replica, node: &Node) -> bool {
        self.has_other_slot(replica)
            || (!self.cannot_move(replica)
                && find_expulsion(&self.requirements(&[]), node).is_some())
    }

    /// Returns the requirements for its nodes.
    pub(super) fn requirements<'b>(&'b self, pins: &'b [Pin]) -> PlacementRequirements<'b> {
        PlacementRequirements { schedule: &self.planned.schedule, placement: self.placement, pins }
    }

    /// Returns whether a replica does the work of the service.
    pub(super) fn serves(&self, replica: &Replica) -> bool {
        serves(replica, &self.planned.schedule)
    }

    /// Returns all replicas that must run at the moment.
    pub(super) fn present(&self) -> impl Iterator<Item = &'a Replica> + use<'a, '_> {
        self.current.iter().copied().chain(self.outgoing.iter().map(|o| o.replica))
    }

    /// Returns the number of desired replicas.
    pub(super) fn desired(&self, state: &State) -> u32 {
        if self.planned.schedule.beside.is_some() {
            return count_desired_replicas(state, self.deployment, self.name, self.planned);
        }
        if !self.planned.schedule.is_global() {
            return self.planned.schedule.replicas;
        }
        u32::try_from(self.global_nodes(state).len()).unwrap_or(u32::MAX)
    }

    /// Returns the nodes of a global service: those that can take it, and those that have it and may keep
    /// it.
    pub(super) fn global_nodes(&self, state: &'a State) -> Vec<&'a Node> {
        let requirements = self.requirements(&[]);
        let has = |node: &Node| {
            self.present().any(|r| r.node == node.id && matches!(r.id.slot, Slot::Node(_)))
        };
        state
            .nodes()
            .map(|node| &**node)
            .filter(|node| match super::filter::find_refusal(&requirements, node) {
                None => true,
                Some(_) => has(node) && find_expulsion(&requirements, node).is_none(),
            })
            .collect()
    }
}

/// Returns whether the successors of a service's replicas must wait until the replicas are gone.
pub(super) fn is_exclusive(schedule: &ServiceDefinition) -> bool {
    let is_shared = |volume: &StorageName| {
        schedule.network_address(volume).is_none() || schedule.written_data().contains(&volume)
    };
    (schedule.never_runs_twice() || schedule.volumes.iter().any(is_shared)) && !schedule.is_global()
}

/// Returns the number of desired replicas of a service: that of its manifest or, for a `global` service, the number
/// of its nodes. A sidecar has as many as its main service.
#[must_use]
pub fn count_desired_replicas(
    state: &State,
    deployment: &Deployment,
    name: &ServiceName,
    planned: &StoredService,
) -> u32 {
    let main = planned.schedule.beside.as_ref();
    if let Some((main, planned)) =
        main.and_then(|l| Some((l, state.active_service(&deployment.name, l)?)))
    {
        return count_desired_replicas(state, deployment, main, planned);
    }
    if !planned.schedule.is_global() {
        return planned.schedule.replicas;
    }
    let Some(revision) = state.stored_revision(&deployment.name, deployment.revision) else {
        return 0;
    };
    // The replicas of a global service stay with their nodes, so the time does not matter.
    let readings = Readings::default();
    let pass = Pass::new(state, Timestamp(0), &readings);
    ServiceInput::new(&pass, deployment, revision, name, planned).desired(state)
}

/// Returns the time that a replica must run until it is stable; zero for a job.
pub(super) fn monitor(planned: &StoredService, revision: &StoredRevision) -> Span {
    match planned.schedule.mode {
        Mode::Job => Span(0),
        Mode::Service => planned.schedule.update_for(revision.origin).monitor,
    }
}

/// Returns whether the last rollout has neither failed nor been paused.
#[must_use]
pub fn may_roll(deployment: &Deployment) -> bool {
    deployment
        .rollout
        .as_ref()
        .is_none_or(|r| !matches!(r.phase, RolloutPhase::Paused | RolloutPhase::Failed))
}

/// Returns the running rollout, if there is one.
pub(super) fn active_rollout(deployment: &Deployment) -> Option<&Rollout> {
    deployment
        .rollout
        .as_ref()
        .filter(|r| matches!(r.phase, RolloutPhase::Rolling | RolloutPhase::RollingBack))
}

/// Returns whether the running rollout changes the content of this service.
fn is_changed(
    state: &State,
    deployment: &Deployment,
    name: &ServiceName,
    planned: &StoredService,
) -> bool {
    let Some(rollout) = active_rollout(deployment) else { return false };
    if rollout.from == rollout.to {
        // This is a restart: the replicas of the service show if it was restarted.
        let mut replicas = state.replicas_of_service(&deployment.name, name);
        return replicas.any(|replica| {
            replica.created_at >= rollout.started_at
                || (replica.container, replica.epoch) != (planned.container, planned.epoch)
        });
    }
    let before = state.stored_revision(&deployment.name, rollout.from);
    let before = before.and_then(|r| r.services.get(name));
    before.is_none_or(|b| b.container != planned.container || b.epoch != planned.epoch)
}

/// Returns the replicas of a service that must run and have other content than planned.
pub(super) fn outdated<'a>(
    state: &'a State,
    deployment: &'a Deployment,
    name: &'a ServiceName,
    planned: &'a StoredService,
) -> impl Iterator<Item = &'a Replica> {
    let content = (planned.container, planned.epoch);
    let replicas = state.replicas_of_service(&deployment.name, name).map(|replica| &**replica);
    replicas.filter(move |r| {
        r.intent == Intent::Run && r.tick.is_none() && (r.container, r.epoch) != content
    })
}
