//! Summarizes one replica: its node, its state and, unless it simply runs, the reason.

use jaco_model::{
    error::ErrorCode,
    model::{
        DeploymentPhase, Health, Intent, OperatorAction, Reason, Replica, ReplicaState,
        ReplicaStatus, RolloutPhase, ServiceDefinition,
    },
};

use super::{
    cron,
    lost::{why_it_leaves, why_lost},
};
use crate::{assignment, scheduler::find_misplacement, state::State};

/// Returns the status of a replica.
pub(super) fn status(state: &State, replica: &Replica) -> ReplicaStatus {
    let schedule = state.service_of_replica(replica).map(|s| &s.schedule);
    let (shown, reason) = shown_state(state, replica, schedule);
    let seen = &replica.observed;
    ReplicaStatus {
        id: replica.id.clone(),
        node: state.node_name_of(&replica.id, replica.node),
        state: shown,
        health: seen.health,
        reason,
        generation: replica.generation,
        revision: replica.revision,
        image: schedule.map(|s| s.image.clone()).unwrap_or_default(),
        container: seen.container.clone(),
        restarts: seen.restarts,
        exit_code: seen.exit_code,
        oom_killed: seen.oom_killed,
        started_at: seen.started_at,
        since: replica.observed_at.max(replica.created_at),
        log_tail: Vec::new(),
        tick: replica.tick,
    }
}

/// Returns the state to show, and the reason if it is not simply `running`.
pub(super) fn shown_state(
    state: &State,
    replica: &Replica,
    schedule: Option<&ServiceDefinition>,
) -> (ReplicaState, Option<Reason>) {
    if let Some(reason) = why_lost(state, replica) {
        return (ReplicaState::Lost, wait(reason));
    }
    let seen = &replica.observed;
    if replica.intent == Intent::Remove {
        return match (seen.state, seen.reason.clone()) {
            // If a stop takes long, the agent's own reason is more precise.
            (ReplicaState::Stopping, Some(reason)) => (ReplicaState::Stopping, Some(reason)),
            _ => (ReplicaState::Stopping, wait(why_it_goes(state, replica))),
        };
    }
    if let Some(reason) = being_replaced(state, replica) {
        return (ReplicaState::Updating, wait(reason));
    }
    match seen.state {
        ReplicaState::Running => {
            let leaves = why_it_leaves(state, replica).and_then(wait);
            let lost_data = || {
                state
                    .describe_failover(replica)
                    .or_else(|| state.why_began_empty(replica))
                    .and_then(wait)
            };
            (seen.state, leaves.or_else(lost_data).or_else(|| seen.reason.clone()))
        }
        ReplicaState::Completed => (seen.state, None),
        ReplicaState::Pending => pending(state, replica),
        shown => {
            let words = || Reason { code: None, message: explain(shown, seen.health, schedule) };
            (shown, Some(seen.reason.clone().unwrap_or_else(words)))
        }
    }
}

fn wait(message: String) -> Option<Reason> {
    Some(Reason { code: None, message })
}

/// Returns the reason why a replica is being stopped.
fn why_it_goes(state: &State, replica: &Replica) -> String {
    let id = &replica.id;
    let Some(deployment) = state.deployment(&id.deployment) else {
        return "being stopped".to_owned();
    };
    if state.task(id).is_some() {
        return "being stopped".to_owned();
    }
    let drained = state.node(replica.node).filter(|n| n.is_being_emptied());
    let service = state.active_service(&id.deployment, &id.service);
    if let Some(scheduled_at) = replica.tick
        && state.runs_at_times(&id.deployment, &id.service)
    {
        return cron::why_it_goes(state, replica, scheduled_at);
    }
    match deployment.phase {
        DeploymentPhase::Stopped => "being stopped: the deployment is stopped",
        DeploymentPhase::Deleting { .. } => "being stopped: the deployment is deleted",
        DeploymentPhase::Running if service.is_none() => {
            "being stopped: the service is no longer in the manifest"
        }
        DeploymentPhase::Running if !state.is_current(replica) => "being stopped: it was replaced",
        DeploymentPhase::Running if drained.is_some() => "being stopped: its node is being drained",
        DeploymentPhase::Running => {
            match service.and_then(|s| find_misplacement(state, &s.schedule, replica)) {
                Some(cause) => return format!("being stopped: {cause}"),
                None => "being stopped: it is no longer wanted",
            }
        }
    }
    .to_owned()
}

/// Describes a replica whose current generation has no container yet.
fn pending(state: &State, replica: &Replica) -> (ReplicaState, Option<Reason>) {
    let waiting_on = assignment::waiting_on(state, replica);
    if !waiting_on.is_empty() {
        let reason = format!("waits for {}", waiting_on.join(", "));
        return (ReplicaState::Pending, wait(reason));
    }
    if let Some(message) = super::protection::describe_missing_data(state, replica) {
        return (
            ReplicaState::Pending,
            Some(Reason { code: Some(ErrorCode::VolumeMissing), message }),
        );
    }
    if let Some(mut reason) = replica.observed.reason.clone() {
        // A new host with the name of a lost one knows only that it lacks the volume.
        let deployment = &replica.id.deployment;
        if reason.code == Some(ErrorCode::VolumeMissing) && state.awaits_recovery(deployment) {
            let restore = OperatorAction::RestoreLost { deployment: deployment.clone() };
            // A promotion is offered only if its copy is at least as new as the backup.
            let mut actions = super::protection::list_recoveries(state, replica)
                .into_iter()
                .map(|remedy| remedy.action);
            let promotion = actions.find(|action| matches!(action, OperatorAction::Promote { .. }));
            reason.message += &format!("; `{}` brings it back", promotion.unwrap_or(restore));
        }
        return (ReplicaState::Pending, Some(reason));
    }
    if !state.is_first_generation(replica.generation) {
        let reason =
            format!("its container is being replaced by generation {}", replica.generation);
        return (ReplicaState::Updating, wait(reason));
    }
    (ReplicaState::Pending, wait("its node has not picked it up yet".to_owned()))
}

/// Returns the progress of the replacement if the running rollout is going to replace a running replica.
fn being_replaced(state: &State, replica: &Replica) -> Option<String> {
    if !replica.is_running() || replica.tick.is_some() || state.is_current(replica) {
        return None;
    }
    let rollout = state.deployment(&replica.id.deployment)?.rollout.as_ref()?;
    if !matches!(rollout.phase, RolloutPhase::Rolling | RolloutPhase::RollingBack) {
        return None;
    }
    let to = rollout.to;
    if state.is_awaited_job(replica) {
        return Some(format!(
            "revision {to} waits for this job to end; `jaco apply --allow job-interrupted` stops it"
        ));
    }
    if let Some(job) = state.find_blocking_job(replica) {
        return Some(format!("revision {to} waits for the job {}, which depends on it", job.id));
    }
    Some(match replica.preparation.as_ref().map(|p| &p.result) {
        Some(None) => {
            format!("still running the old revision: pulling the image for revision {to}")
        }
        Some(Some(Err(reason))) => {
            format!(
                "still running the old revision: cannot pull the image for revision {to}: {}",
                reason.message
            )
        }
        Some(Some(Ok(()))) => format!("about to be replaced by revision {to}"),
        None => format!("waits for its turn to be replaced by revision {to}"),
    })
}

/// Describes a state for which the node has reported no reason.
fn explain(state: ReplicaState, health: Health, schedule: Option<&ServiceDefinition>) -> String {
    match (state, health) {
        (ReplicaState::Pulling, _) => {
            format!("fetches {}", schedule.map_or("its image", |s| s.image.as_str()))
        }
        (ReplicaState::Starting, Health::Starting) => "waits for its health check".to_owned(),
        (ReplicaState::Starting, _) => "has just been started".to_owned(),
        (ReplicaState::Degraded, Health::Unhealthy) => "its health check fails".to_owned(),
        (ReplicaState::Degraded, _) => "its container exited and is being restarted".to_owned(),
        (ReplicaState::Stopping, _) => "being stopped".to_owned(),
        (ReplicaState::Failed, _) => "given up until the next apply or restart".to_owned(),
        (other, _) => other.to_string(),
    }
}
