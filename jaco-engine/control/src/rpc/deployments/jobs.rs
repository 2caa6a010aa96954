//! Handles the running jobs that an apply has changed: reports that the rollout waits for them, or interrupts them.

use std::collections::{BTreeMap, BTreeSet};

use jaco_manifest::Diagnostic;
use jaco_model::{
    error::{ApiError, ErrorCode},
    model::{DeploymentName, Principal, ReplicaId},
};
use jaco_state::{
    command::{Action, Command, Reconcile},
    state::State,
};

use crate::rpc::Membership;

/// Number of attempts to interrupt jobs while the scheduler changes the same deployment.
const MAX_ATTEMPTS: u32 = 10;

fn list_awaited<'a>(
    state: &'a State,
    deployment: &'a DeploymentName,
) -> impl Iterator<Item = &'a ReplicaId> {
    state
        .replicas_of(deployment)
        .filter(|replica| state.is_awaited_job(replica))
        .map(|replica| &replica.id)
}

/// Lists the jobs that keep the rollout from updating other services, each with these services.
fn list_blocking<'a>(
    state: &'a State,
    deployment: &'a DeploymentName,
) -> BTreeMap<&'a ReplicaId, BTreeSet<&'a str>> {
    let mut jobs = BTreeMap::<_, BTreeSet<_>>::new();
    for (job, held) in state.list_blocking_jobs(deployment) {
        jobs.entry(&job.id).or_default().insert(held.id.service.as_str());
    }
    jobs
}

/// Returns a warning for each job that the rollout waits for.
pub(super) fn warn_about_waits<'a>(
    state: &'a State,
    deployment: &'a DeploymentName,
) -> impl Iterator<Item = Diagnostic> {
    let awaited = list_awaited(state, deployment).map(|job| {
        let outcome = match state.active_service(deployment, &job.service) {
            Some(_) => "its new version waits for it",
            None => "is removed when it ends",
        };
        format!("the job {job} is still running, and {outcome}")
    });
    let blocking = list_blocking(state, deployment).into_iter().map(|(job, services)| {
        let services = Vec::from_iter(services).join(", ");
        format!("the update of {services} waits for the job {job}, which depends on it")
    });

    awaited.chain(blocking).map(|message| {
        Diagnostic::of_data(
            message,
            Some("to stop it now, apply again with `--allow job-interrupted`".to_owned()),
        )
    })
}

/// Stops the jobs that an apply waits for, and starts their new versions.
pub(super) async fn interrupt(
    membership: &Membership,
    who: &Principal,
    deployment: &DeploymentName,
) -> Result<(), ApiError> {
    let mut attempt = 1;
    loop {
        let state = membership.state.newest();
        let stop = |job: &ReplicaId| match state.active_service(deployment, &job.service) {
            Some(_) => Action::Advance { replica: job.clone() },
            None => Action::Remove { replica: job.clone() },
        };
        let mut jobs: BTreeSet<_> = list_awaited(&state, deployment).collect();
        jobs.extend(list_blocking(&state, deployment).into_keys());
        let actions: Vec<_> = jobs.into_iter().map(stop).collect();
        if actions.is_empty() {
            return Ok(());
        }
        let Some(row) = state.deployment(deployment) else {
            return Ok(());
        };
        let batch = Reconcile { deployment: deployment.clone(), version: row.version, actions };
        match membership.submit(who, "", Command::Reconcile(batch)).await {
            Err(error) if error.code == ErrorCode::Conflict && attempt < MAX_ATTEMPTS => {
                attempt += 1
            }
            result => return result.map(drop),
        }
    }
}
