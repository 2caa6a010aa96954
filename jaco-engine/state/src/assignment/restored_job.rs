//! Finds the jobs that a rollback does not run again.
//!
//! In: the state and a replica. Out: the observation that its node starts with. A rollback restores content whose jobs
//! ran when it was new, so the node reports such a job as completed without a container. For the services that depend on
//! it, it has completed even if no node can take it.

use jaco_model::model::{
    DeploymentName, Intent, Mode, Observation, Reason, Replica, ReplicaId, ReplicaState,
    RevisionOrigin, Rollout, ServiceName,
};

use super::depend::has_started;
use crate::state::{State, StoredRevision, StoredService};

/// Returns the last observation of a replica, or its completion if it is a job that must not run again.
pub(super) fn observed(state: &State, replica: &Replica) -> Observation {
    let is_new = replica.observed.state == ReplicaState::Pending && !has_started(replica);
    match restored_revision(state, replica).filter(|_| is_new) {
        None => replica.observed.clone(),
        Some(revision) => Observation {
            generation: replica.generation,
            state: ReplicaState::Completed,
            // The observation of the node has no reason, so it reports the difference.
            reason: Some(Reason { code: None, message: format!("it ran in revision {revision}") }),
            ..Observation::default()
        },
    }
}

/// Returns whether a job has run in the content that a rollback has restored with this revision, although its replicas still have
/// that of the revision that failed. They may be on lost nodes, and are not replaced after the rollback.
pub(super) fn has_run(
    state: &State,
    deployment: &DeploymentName,
    job: &ServiceName,
    revision: &StoredRevision,
) -> bool {
    let Some(planned) = revision.services.get(job).filter(|service| is_job(service)) else {
        return false;
    };
    let replicas = state.replicas_of_service(deployment, job);
    let mut left = replicas.filter(|replica| replica.intent == Intent::Run).peekable();
    // A replica with the same container was restarted, so the job runs again.
    let ran = |replica: &Replica| {
        replica.container != planned.container && !has_never_completed(state, &replica.id)
    };
    find_rollback(state, deployment, revision.number).is_some()
        && left.peek().is_some()
        && left.all(|replica| ran(replica))
}

/// Returns the revision in which a job ran, if a rollback to it has created this replica.
fn restored_revision(state: &State, replica: &Replica) -> Option<u64> {
    let ReplicaId { deployment, service, .. } = &replica.id;
    let rollback = find_rollback(state, deployment, replica.revision)?;
    let rollout = state.deployment(deployment)?.rollout.as_ref()?;
    let job = state.stored_revision(deployment, replica.revision)?.services.get(service)?;
    let ran = is_job(job) && !has_never_completed(state, &replica.id);
    (ran && is_created_by(replica, rollout, &rollback)).then_some(rollback.restored)
}

/// A rollback and the revision that it has restored.
struct Rollback {
    revision: u64,
    restored: u64,
}

/// Returns the rollback that has brought the content of a revision. It may have been scaled since.
fn find_rollback(state: &State, deployment: &DeploymentName, number: u64) -> Option<Rollback> {
    let unscaled = state.revision_before_scaling(deployment, number)?;
    match unscaled.origin {
        RevisionOrigin::Rollback(restored) | RevisionOrigin::AutoRollback(restored) => {
            Some(Rollback { revision: unscaled.number, restored })
        }
        RevisionOrigin::Apply | RevisionOrigin::Scale => None,
    }
}

/// Returns whether a service is a job without a schedule.
fn is_job(service: &StoredService) -> bool {
    service.schedule.mode == Mode::Job && service.schedule.cron.is_none()
}

/// Returns whether the rollback has created this generation. A later start or restart of the same revision runs its jobs.
fn is_created_by(replica: &Replica, rollout: &Rollout, rollback: &Rollback) -> bool {
    rollout.from < rollback.revision
        && replica.created_at >= rollout.started_at
        && rollout.ended_at.is_none_or(|end| replica.created_at <= end)
}

/// Returns whether a job has failed in every version so far, as after a first deployment that never worked.
fn has_never_completed(state: &State, job: &ReplicaId) -> bool {
    let mut events = state.events_of(job).peekable();
    let is_whole_history =
        events.peek().is_some_and(|first| state.is_first_generation(first.generation));
    is_whole_history && events.all(|event| event.state != ReplicaState::Completed)
}
