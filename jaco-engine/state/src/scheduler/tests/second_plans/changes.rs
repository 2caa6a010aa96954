//! Finds the change by a first plan that makes a step of the second one possible.
//!
//! Each check compares the states before and after the first plan, for the service, node, volume or address of the
//! step.

use std::sync::Arc;

use jaco_model::model::{
    DeploymentName, Intent, NodeId, Replica, ReplicaId, ServiceDefinition, ServiceName, Slot,
    Timestamp,
};

use super::{EnablingChange, PlanPair};
use crate::{
    command::{Action, Reconcile, RolloutEnd},
    scheduler::{
        Readings, input::ServiceInput, may_replace_outdated, pass::Pass,
        rollout::count_replacements,
    },
    state::{RolloutFloor, State, rollout_floor},
};

impl PlanPair<'_> {
    /// Returns the change by the first plan that makes a step of the second one possible.
    pub(super) fn enabled_by_first(
        &self,
        batch: &Reconcile,
        action: &Action,
    ) -> Option<EnablingChange> {
        let first = self.first.batches.iter().find(|first| first.deployment == batch.deployment);
        let first = first.map(|first| first.actions.as_slice()).unwrap_or_default();
        if only_gives_up(first) {
            return Some(EnablingChange::RolloutGivenUp);
        }
        if self.follows_release_by_client(batch, action) {
            return Some(EnablingChange::OldClientReleased);
        }
        let step = SecondStep {
            before: self.before,
            between: self.between,
            now: self.now,
            first,
            action,
            deployment: &batch.deployment,
            service: service_of_replica(batch, action)?,
        };
        let checks = [
            (EnablingChange::RolloutEnded, step.was_needed_by_rollout()),
            (EnablingChange::WatchEnded, step.follows_end_of_watch()),
            (EnablingChange::RollbackEnded, step.follows_end_of_rollback()),
            (EnablingChange::RestartReachedService, step.counts_since_restart()),
            (EnablingChange::AddressesChanged, step.waited_for_addresses()),
            (EnablingChange::VolumeCreated, step.follows_new_volume()),
            (EnablingChange::MemoryReleased, step.takes_released_memory()),
            (EnablingChange::SuccessorWaits, step.takes_kept_memory()),
            (EnablingChange::CountsChanged, step.counts_again()),
        ];
        checks.into_iter().find_map(|(change, holds)| holds.then_some(change))
    }

    /// Returns whether a step removes a replica that only old clients needed, or follows from that removal.
    fn follows_release_by_client(&self, batch: &Reconcile, action: &Action) -> bool {
        let is_unplaced = |state: &State, client: &Replica| {
            state
                .deployment(&batch.deployment)
                .is_some_and(|d| d.unplaced.contains_key(&client.id.service))
        };
        let removes_server = |action: &Action| {
            let Action::Remove { replica } = action else { return false };
            let all = self.before.replicas_of(&batch.deployment);
            let old = all.filter(|r| r.id.service != replica.service && !self.before.is_current(r));
            let mut clients = old.filter_map(|r| self.between.replica(&r.id));
            self.before.replica(replica).is_some_and(|r| self.before.has_dropped_endpoint(r))
                && clients.any(|r| {
                    self.between.is_current(r)
                        || (is_unplaced(self.between, r) && !is_unplaced(self.before, r))
                })
        };
        let mut servers = batch.actions.iter().filter(|a| removes_server(a)).filter_map(removed);
        match action {
            Action::EndRollout(_) => servers.next().is_some(),
            Action::Unplaced { service, reason: None } => servers.any(|r| r.service == *service),
            _ => removes_server(action),
        }
    }
}

/// A step of the second plan, with what the checks need.
struct SecondStep<'a> {
    before: &'a State,
    between: &'a State,
    now: Timestamp,
    /// The steps of the first plan for the same deployment.
    first: &'a [Action],
    action: &'a Action,
    deployment: &'a DeploymentName,
    service: &'a ServiceName,
}

impl<'a> SecondStep<'a> {
    /// Returns the schedule of a service of the deployment.
    fn schedule_of(&self, service: &ServiceName) -> Option<&'a ServiceDefinition> {
        self.between.active_service(self.deployment, service).map(|planned| &planned.schedule)
    }

    /// Returns whether the service had no node in the first plan.
    fn had_no_node(&self) -> bool {
        let deployment = self.between.deployment(self.deployment);
        deployment.is_some_and(|row| row.unplaced.contains_key(self.service))
    }

    /// Returns whether too few replicas of a global service would have run without this one while the rollout lasted.
    fn was_needed_by_rollout(&self) -> bool {
        let Some(replica) = removed(self.action) else { return false };
        let has_ended = matches!(self.first.last(), Some(Action::EndRollout(_)));
        let is_global = self.schedule_of(self.service).is_some_and(ServiceDefinition::is_global);
        let runs = self.between.replica(replica).is_some_and(|row| row.is_running());
        let floor = rollout_floor(self.between, self.deployment, self.service);
        let is_needed = floor.is_some_and(|RolloutFloor { running, floor }| match replica.slot {
            // The minimum depends on the number of nodes that have a replica. This node will have none.
            Slot::Node(_) => running < floor,
            Slot::Index(_) => running <= floor,
        });
        has_ended && is_global && runs && is_needed
    }

    /// Returns whether a replica goes, or is replaced, because more of them count as settled since the end of the rollout.
    fn follows_end_of_watch(&self) -> bool {
        let has_ended = matches!(self.first.last(), Some(Action::EndRollout(_)));
        let settled = |state| count_settled(state, self.deployment, self.service, self.now);
        has_ended && settled(self.before) < settled(self.between)
    }

    /// Returns whether the service no longer needs a node for an old replica, because a rollback has ended.
    fn follows_end_of_rollback(&self) -> bool {
        let Some(schedule) = self.schedule_of(self.service) else { return false };
        let may_replace = |state: &State| {
            let deployment = state.deployment(self.deployment);
            deployment.is_some_and(|deployment| may_replace_outdated(deployment, schedule))
        };
        let waits = |replica: &Arc<Replica>| {
            let node = self.between.node(replica.node);
            replica.intent == Intent::Run
                && !self.between.is_current(replica)
                && node.is_some_and(|node| !node.condition.holds_replicas())
        };
        matches!(self.action, Action::Unplaced { reason: None, .. })
            && may_replace(self.before)
            && !may_replace(self.between)
            && self.between.replicas_of_service(self.deployment, self.service).any(waits)
    }

    /// Returns whether the running restart counts the failures of the service only since the first plan.
    fn counts_since_restart(&self) -> bool {
        let counts = match self.action {
            Action::CountFailure { .. } => true,
            Action::EndRollout(end) => *end != RolloutEnd::Completed,
            _ => false,
        };
        let is_rolled = |state| is_rolled(state, self.deployment, self.service);
        counts && !is_rolled(self.before) && is_rolled(self.between)
    }

    /// Returns whether the service lacked virtual addresses, and the first plan has released or assigned some.
    fn waited_for_addresses(&self) -> bool {
        let changes = || self.before.virtual_addresses.diff(&self.between.virtual_addresses);
        let is_released = || changes().any(|change| change.new.is_none());
        let lacks = |state| lacks_addresses(state, self.deployment, self.service);
        let mut replicas = self.between.replicas_of_service(self.deployment, self.service);
        match self.action {
            // Only the first replica waits for addresses.
            Action::Create { .. } => {
                replicas.next().is_none() && lacks(self.between) && is_released()
            }
            Action::Address { .. } => lacks(self.between) && is_released(),
            Action::Unplaced { .. } => {
                (lacks(self.before) || lacks(self.between)) && changes().next().is_some()
            }
            _ => false,
        }
    }

    /// Returns whether the service uses a volume that the first plan has created. It decides the node of new replicas, and
    /// replicas without it do not have the data.
    fn follows_new_volume(&self) -> bool {
        let volumes = self.schedule_of(self.service).map(|s| s.volumes.as_slice());
        let created = volumes.unwrap_or_default().iter();
        let created = created.filter(|volume| self.before.volume(volume).is_none());
        let nodes: Vec<NodeId> =
            created.filter_map(|name| self.between.volume(name)).map(|row| row.node).collect();
        match self.action {
            Action::Create { node, .. } => nodes.contains(node),
            Action::Unplaced { .. } => !nodes.is_empty(),
            action => {
                let replica = removed(action).and_then(|id| self.between.replica(id));
                !nodes.is_empty() && replica.is_some_and(|row| !self.between.is_current(row))
            }
        }
    }

    /// Returns whether the service had no node, and the first plan has released memory on one.
    fn takes_released_memory(&self) -> bool {
        let is_released = |node: NodeId| {
            // New replicas may have taken some of it again.
            let new =
                self.between.replicas_on(node).filter(|r| self.before.replica(&r.id).is_none());
            let taken = new.filter_map(|replica| self.between.service_of_replica(replica));
            let taken: u64 = taken.map(|service| service.schedule.reserved_memory_bytes).sum();
            reserved_memory(self.between, node) < reserved_memory(self.before, node) + taken
        };
        let takes = match self.action {
            Action::Create { node, .. } => is_released(*node),
            // An old replica can be replaced now, or the reason is gone.
            Action::Remove { .. } | Action::Evict { .. } | Action::Unplaced { .. } => {
                self.between.nodes().any(|node| is_released(node.id))
            }
            _ => false,
        };
        takes && self.had_no_node()
    }

    /// Returns whether the service had no node, and memory is kept for the successor of a replica of another service that must
    /// stop first.
    fn takes_kept_memory(&self) -> bool {
        let is_awaited = |stopped: &ReplicaId| {
            let Some(schedule) = self.schedule_of(&stopped.service) else { return false };
            let rows = self.between.replicas_of_service(self.deployment, &stopped.service);
            let present = rows.filter(|row| row.intent == Intent::Run).count();
            stopped.service != *self.service
                && schedule.reserved_memory_bytes > 0
                && (schedule.never_runs_twice() || !schedule.volumes.is_empty())
                && !schedule.is_global()
                && present < schedule.replicas as usize
        };
        let takes = matches!(self.action, Action::Create { .. } | Action::Unplaced { .. })
            || removed(self.action).is_some();
        let mut replicas = self.between.replicas_of(self.deployment);
        let is_kept = replicas.any(|row| row.intent == Intent::Remove && is_awaited(&row.id));
        takes && self.had_no_node() && is_kept
    }

    /// Returns whether the first plan has changed what the reason for a missing node counts: the replicas of the service, or
    /// the memory that a replaced replica reserves.
    fn counts_again(&self) -> bool {
        let is_counted = |action: &Action| match action {
            Action::Advance { replica } => {
                let node = self.between.replica(replica).map(|row| row.node);
                let reserved = |state| node.map(|node| reserved_memory(state, node));
                replica.service == *self.service || reserved(self.before) != reserved(self.between)
            }
            action => removed(action).is_some_and(|replica| replica.service == *self.service),
        };
        matches!(self.action, Action::Unplaced { reason: Some(_), .. })
            && self.first.iter().any(is_counted)
    }
}

/// Returns whether these steps give a rollout up and do nothing else.
fn only_gives_up(steps: &[Action]) -> bool {
    let Some((Action::EndRollout(end), others)) = steps.split_last() else { return false };
    let counts = |step: &Action| matches!(step, Action::CountFailure { .. });
    *end != RolloutEnd::Completed && others.iter().all(counts)
}

/// Returns the replica that a step removes.
fn removed(action: &Action) -> Option<&ReplicaId> {
    match action {
        Action::Remove { replica } | Action::Evict { replica, .. } => Some(replica),
        _ => None,
    }
}

/// Returns the service that a step concerns. A rollout is given up because of the failure that is counted last.
fn service_of_replica<'a>(batch: &'a Reconcile, action: &'a Action) -> Option<&'a ServiceName> {
    match action {
        Action::Create { service, .. }
        | Action::Address { service }
        | Action::Accompany { service, .. }
        | Action::Unplaced { service, .. }
        | Action::CountFailure { service, .. }
        | Action::StartRun { service, .. }
        | Action::CancelRun { service, .. }
        | Action::DropRun { service, .. } => Some(service),
        Action::Prepare { replica }
        | Action::Advance { replica }
        | Action::Remove { replica }
        | Action::Evict { replica, .. }
        | Action::Move { replica, .. } => Some(&replica.service),
        Action::SafetyPoint(_) | Action::EndRollout(_) => {
            batch.actions.iter().rev().find_map(|action| match action {
                Action::CountFailure { service, .. } => Some(service),
                _ => None,
            })
        }
    }
}

/// Returns a service as a pass of the scheduler sees it.
fn find_input<'a>(
    pass: &Pass<'a>,
    deployment: &DeploymentName,
    service: &ServiceName,
) -> Option<ServiceInput<'a>> {
    let row = pass.state.deployment(deployment)?;
    let revision = pass.state.active_revision(deployment)?;
    let (name, planned) = revision.services.get_key_value(service)?;
    Some(ServiceInput::new(pass, row, revision, name, planned))
}

/// Returns whether the running rollout replaces replicas of a service.
fn is_rolled(state: &State, deployment: &DeploymentName, service: &ServiceName) -> bool {
    let readings = Readings::default();
    let pass = Pass::new(state, Timestamp(0), &readings);
    find_input(&pass, deployment, service).is_some_and(|input| input.rolled)
}

/// Returns the number of a service's current replicas that have settled.
fn count_settled(
    state: &State,
    deployment: &DeploymentName,
    service: &ServiceName,
    now: Timestamp,
) -> u32 {
    let readings = Readings::default();
    let pass = Pass::new(state, now, &readings);
    let input = find_input(&pass, deployment, service);
    input.map_or(0, |input| count_replacements(&pass, &input).settled)
}

/// Returns whether a service lacks virtual addresses, or one of its sidecars does.
fn lacks_addresses(state: &State, deployment: &DeploymentName, service: &ServiceName) -> bool {
    let sidecars = state.sidecar_services(deployment, service);
    std::iter::once(service).chain(&sidecars).any(|name| {
        let planned = state.active_service(deployment, name);
        planned.is_some_and(|planned| {
            state.lacking_addresses(deployment, name, &planned.schedule).next().is_some()
        })
    })
}

/// Returns the memory that the replicas on a node reserve.
fn reserved_memory(state: &State, node: NodeId) -> u64 {
    Pass::new(state, Timestamp(0), &Readings::default()).reserved(node).memory_bytes
}
