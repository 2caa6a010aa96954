//! Decides if the rollout of a deployment continues, has ended or has failed.
//!
//! In: the services with their replicas and the progress of these. Out: counted failures and, if it is due, the end
//! of the rollout. A rollout fails if more than `max_failure_ratio` of a service's replacements failed. The first
//! deployment is not a rollout and never fails here.

use jaco_model::model::{
    Deployment, FailureAction, Mode, Replica, ReplicaId, Rollout, RolloutPhase, ServiceDefinition,
    Timestamp, UpdateOrder,
};

use super::{
    input::{ServiceInput, active_rollout, may_roll, outdated},
    pass::Pass,
    restart::ReplicaProgress,
};
use crate::{
    command::{Action, RolloutEnd},
    state::{State, StoredService, was_rolled_back},
};

/// Returns whether replicas of a service with old content may be replaced.
///
/// After a rollout that was given up, their successors would run the revision that failed. A completed rollback has
/// restored one that ran, so replicas that it left on lost nodes are replaced later. Jobs are not: they would run again,
/// because only the rollback itself restores them as completed.
pub(crate) fn may_replace_outdated(deployment: &Deployment, schedule: &ServiceDefinition) -> bool {
    // A rollout that was given up has at least one failure, and a completed rollback has none.
    let is_rolled_back =
        |rollout: &Rollout| rollout.phase == RolloutPhase::Failed && rollout.failures.is_empty();
    may_roll(deployment)
        || (schedule.mode == Mode::Service
            && deployment.rollout.as_ref().is_some_and(is_rolled_back))
}

/// The replacements of a service by their progress.
#[derive(Debug, Default)]
pub(super) struct ReplacementCounters<'a> {
    /// Replacements that have not settled.
    pub(super) under_way: Vec<&'a Replica>,
    /// Replacements that have settled and serve.
    pub(super) settled: u32,
    /// Replacements whose node is lost.
    pub(super) lost: Vec<&'a Replica>,
    /// The reason of each failed replacement.
    pub(super) failures: Vec<String>,
    /// The next time at which one of them settles or times out.
    pub(super) next: Option<Timestamp>,
}

/// Counts the replicas with a service's current content by their progress. Includes failures to fetch the image for
/// the replicas that follow.
pub(super) fn count_replacements<'a>(
    pass: &Pass<'_>,
    service: &ServiceInput<'a>,
) -> ReplacementCounters<'a> {
    let mut counters = ReplacementCounters::default();
    for replica in &service.current {
        match service.progress(pass, replica) {
            ReplicaProgress::Settled => counters.settled += u32::from(service.serves(replica)),
            ReplicaProgress::Failed(reason) => counters.failures.push(reason),
            ReplicaProgress::Lost => counters.lost.push(replica),
            ReplicaProgress::UnderWay(until) => {
                counters.under_way.push(replica);
                counters.next = counters.next.into_iter().chain(until).min();
            }
        }
    }
    for outgoing in &service.outgoing {
        if let Some(reason) = preparation_failed(outgoing.replica, service.planned) {
            counters.failures.push(reason);
        }
    }
    counters
}

/// Returns the reason if the image of the current content cannot be fetched for a replica that still runs.
pub(super) fn preparation_failed(replica: &Replica, planned: &StoredService) -> Option<String> {
    let preparation = replica.preparation.as_ref()?;
    match &preparation.result {
        Some(Err(reason)) if preparation.container == planned.container => {
            Some(format!("{}: {reason}", replica.id))
        }
        _ => None,
    }
}

/// Returns the failures that were not counted yet, and the end of the rollout if there are too many.
pub(super) fn failures(
    pass: &Pass<'_>,
    deployment: &Deployment,
    services: &[(ServiceInput<'_>, ReplacementCounters<'_>)],
) -> (Vec<Action>, Option<RolloutEnd>) {
    let mut actions = Vec::new();
    let Some(rollout) = active_rollout(deployment) else { return (actions, None) };
    for (service, counters) in services.iter().filter(|(s, _)| s.rolled) {
        // This concerns the whole version, so `max_failure_ratio` does not apply. A lost node may
        // be the reason why its replicas have not responded.
        if let Some(reason) = service.find_failed_trial(pass).filter(|_| counters.lost.is_empty()) {
            let end = give_up(pass, service, rollout, &reason);
            actions.push(Action::CountFailure { service: service.name.clone(), reason });
            return (actions, end);
        }

        let counted = rollout.failures.get(service.name).copied().unwrap_or(0);
        let seen = u32::try_from(counters.failures.len()).unwrap_or(u32::MAX);
        let Some(reason) = counters.failures.last() else { continue };
        for fresh in counters.failures.iter().skip(counted as usize) {
            actions.push(Action::CountFailure {
                service: service.name.clone(),
                reason: fresh.clone(),
            });
        }
        let update = service.update();
        let tolerated =
            u64::from(service.desired(pass.state)) * u64::from(update.max_failure_permille) / 1000;
        // During a rollback, only the failures of the rollback count.
        let judged = if rollout.phase == RolloutPhase::Rolling { seen.max(counted) } else { seen };
        if u64::from(judged) <= tolerated {
            continue;
        }
        if let Some(end) = give_up(pass, service, rollout, reason) {
            return (actions, Some(end));
        }
    }
    (actions, None)
}

/// Applies the failure action. Returns `None` if the rollout continues.
fn give_up(
    pass: &Pass<'_>,
    service: &ServiceInput<'_>,
    rollout: &Rollout,
    reason: &str,
) -> Option<RolloutEnd> {
    let reason = reason.to_owned();
    let deployment = service.deployment;
    // The failure action of an update applies to a rollback only if the manifest has settings for
    // rollbacks.
    let holds =
        rollout.phase == RolloutPhase::Rolling || service.planned.schedule.rollback.is_some();
    // If operators apply the restored revision again, the rollout of the rollback goes on. It began at the one that failed.
    let can_go_back = rollout.phase == RolloutPhase::Rolling
        && rollout.from != 0
        && rollout.from != rollout.to
        && pass.state.stored_revision(&deployment.name, rollout.from).is_some()
        && !was_rolled_back(pass.state, &deployment.name, rollout.from);
    match service.update().failure_action {
        FailureAction::Continue if holds => None,
        FailureAction::Pause if rollout.phase == RolloutPhase::Rolling => {
            Some(RolloutEnd::Paused { reason })
        }
        FailureAction::Rollback if can_go_back => Some(RolloutEnd::RolledBack { reason }),
        _ => Some(RolloutEnd::Failed { reason }),
    }
}

/// The progress of one service in a rollout, after the steps of this call.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum RolloutProgress {
    /// Every replica is current and has settled, or has failed.
    Done,
    /// More will change.
    Working,
    /// Some replicas cannot be replaced without going below the minimum.
    Stuck,
}

/// Returns the end of a rollout if nothing is left to do. It is complete if all replicas are current and those of
/// the changed services have settled, and failed if the others cannot be replaced. `actions` are the steps of this call.
pub(super) fn completion(
    state: &State,
    deployment: &Deployment,
    services: &[(ServiceInput<'_>, ReplacementCounters<'_>)],
    progress: &[RolloutProgress],
    actions: &[Action],
) -> Option<RolloutEnd> {
    active_rollout(deployment)?;
    let mut stuck = None;
    let is_awaited =
        |service: &ServiceInput<'_>| service.changed || keeps_outdated(state, service, actions);
    let services = services.iter().zip(progress);
    for ((service, counters), progress) in services.filter(|((service, _), _)| is_awaited(service))
    {
        match progress {
            RolloutProgress::Working => return None,
            RolloutProgress::Done if lacks_replacement(state, service) => return None,
            RolloutProgress::Done => {}
            RolloutProgress::Stuck => stuck = Some(counters.failures.last().cloned().or(stuck)?),
        }
    }
    Some(match stuck {
        None => RolloutEnd::Completed,
        Some(reason) => RolloutEnd::Failed { reason },
    })
}

/// Returns whether replicas of a service have other content than planned also after these actions.
fn keeps_outdated(state: &State, service: &ServiceInput<'_>, actions: &[Action]) -> bool {
    let changes = |id: &ReplicaId| {
        actions.iter().any(|action| match action {
            Action::Advance { replica }
            | Action::Remove { replica }
            | Action::Evict { replica, .. } => replica == id,
            _ => false,
        })
    };
    let ServiceInput { deployment, name, planned, .. } = service;
    outdated(state, deployment, name, planned).any(|replica| {
        // A sidecar changes together with its main replica.
        let main = replica.beside.as_ref().map(|attached_to| &attached_to.replica);
        !changes(&replica.id) && !main.is_some_and(changes)
    })
}

/// Returns whether a replica belongs to a removed service, and keeps serving until the rollout has ended. An added service may be
/// the same one under a new name, so a replica that must not run beside its successor stops first.
pub(super) fn outlasts_its_service(state: &State, replica: &Replica) -> bool {
    let deployment = &replica.id.deployment;
    let Some(active) = state.active_revision(deployment) else { return false };
    let may_stay = |old: &StoredService| {
        let has_successor =
            || active.services.keys().any(|name| state.is_being_added(deployment, name));
        let stops_first = old.schedule.update.order == UpdateOrder::StopFirst;
        !(old.schedule.has_data() || (stops_first && has_successor()))
    };
    !active.services.contains_key(&replica.id.service)
        && replica.is_running()
        && state.service_of_replica(replica).is_some_and(may_stay)
}

/// Returns whether a service that may replace a removed one has found no node. The removed one serves until it has.
fn lacks_replacement(state: &State, service: &ServiceInput<'_>) -> bool {
    let deployment = &service.deployment.name;
    service.deployment.rollout.as_ref().is_some_and(|r| r.phase == RolloutPhase::Rolling)
        && service.current.is_empty()
        && service.desired(state) > 0
        && state.is_being_added(deployment, service.name)
        && state.replicas_of(deployment).any(|replica| outlasts_its_service(state, replica))
}
