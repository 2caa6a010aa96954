//! Summarizes one deployment with its services, and the reason if it is not `active`.

use std::collections::BTreeMap;

use jaco_model::model::{
    CronSchedule, Deployment, DeploymentPhase, DeploymentState, DeploymentStatus, Intent, Mode,
    Replica, ReplicaState, RevisionOrigin, RolloutPhase, RolloutStatus, RouteDefinition,
    ServiceName, ServiceStatus,
};

use super::{cron, listeners, replica::shown_state, updates::describe_activity};
use crate::{
    scheduler::{self, MAX_PULL_FAILURES, find_misplacement, may_replace_outdated, stays_on_node},
    state::{State, StoredService, UndoneUpdate},
};

/// Returns the status of a deployment.
pub(super) fn status(state: &State, row: &Deployment) -> DeploymentStatus {
    let revision = state.stored_revision(&row.name, row.revision);
    let mut replicas: BTreeMap<&ServiceName, Vec<&Replica>> = BTreeMap::new();
    for replica in state.replicas_of(&row.name) {
        replicas.entry(&replica.id.service).or_default().push(replica);
    }
    let services: Vec<_> = revision
        .iter()
        .flat_map(|r| &r.services)
        .map(|(name, planned)| {
            let own = replicas.get(name).map(Vec::as_slice).unwrap_or_default();
            service(state, row, name, planned, own)
        })
        .collect();
    let (shown, reason) = overall(state, row, &services);
    let maintenance = if state.maintenance(&row.name).is_some() {
        Some("in maintenance".to_owned())
    } else {
        state.awaits_recovery(&row.name).then(|| "in maintenance until its data is back".to_owned())
    };
    let preview = state
        .preview(&row.name)
        .map(|lease| format!("preview of {} until {}", lease.of, lease.expires_at));
    let notes = [maintenance, reason, listeners::why_unbound(state, row), preview];
    let reason = notes.into_iter().flatten().reduce(|all, next| format!("{all}; {next}"));
    DeploymentStatus {
        name: row.name.clone(),
        revision: row.revision,
        state: shown,
        reason,
        services,
        rollout: row.rollout.as_ref().map(|r| RolloutStatus {
            from: r.from,
            to: r.to,
            phase: r.phase.clone(),
            reason: r.reason.clone().or_else(|| describe_activity(state, &row.name)),
        }),
        routes: revision
            .iter()
            .flat_map(|r| r.routes.iter().cloned())
            .map(RouteDefinition::hidden)
            .collect(),
        created_at: row.created_at,
        updated_at: revision.map_or(row.created_at, |r| r.at),
    }
}

/// Returns whether a rollout is running.
pub(crate) fn is_rolling_out(row: &Deployment) -> bool {
    row.rollout
        .as_ref()
        .is_some_and(|r| matches!(r.phase, RolloutPhase::Rolling | RolloutPhase::RollingBack))
}

/// Derives the deployment's state from its phase, its rollout and its services.
fn overall(
    state: &State,
    row: &Deployment,
    services: &[ServiceStatus],
) -> (DeploymentState, Option<String>) {
    // A stopped deployment keeps its stored runs.
    let deleting = matches!(row.phase, DeploymentPhase::Deleting { .. });
    let left =
        || state.replicas_of(&row.name).filter(|r| deleting || !is_kept(state, row, r)).count();
    match row.phase {
        DeploymentPhase::Deleting { .. } => {
            let reason = match left() {
                0 => "its volumes are still being removed".to_owned(),
                1 => "1 replica is still there".to_owned(),
                n => format!("{n} replicas are still there"),
            };
            return (DeploymentState::Deleting, Some(reason));
        }
        DeploymentPhase::Stopped => {
            let reason = match left() {
                0 => "stopped; `jaco start` runs it again".to_owned(),
                1 => "1 replica is still stopping".to_owned(),
                n => format!("{n} replicas are still stopping"),
            };
            return (DeploymentState::Stopped, Some(reason));
        }
        DeploymentPhase::Running => {}
    }
    if let Some(activity) = describe_activity(state, &row.name) {
        return (DeploymentState::Updating, Some(activity));
    }
    let worst = [
        DeploymentState::Failed,
        DeploymentState::Degraded,
        DeploymentState::Pending,
        DeploymentState::Updating,
    ];
    let first = worst.iter().find_map(|w| services.iter().find(|s| s.state == *w));
    let of_service = |s: &ServiceStatus| {
        s.reason.as_ref().map_or_else(|| s.name.to_string(), |r| format!("{}: {r}", s.name))
    };
    if let Some(rollout) = row.rollout.as_ref() {
        match rollout.phase {
            RolloutPhase::Rolling => {
                let progress = format!("revision {} replaces {}", rollout.to, rollout.from);
                let reason = match services.iter().find(|s| s.reason.is_some()) {
                    Some(service) => format!("{progress}; {}", of_service(service)),
                    None => progress,
                };
                return (DeploymentState::Updating, Some(reason));
            }
            RolloutPhase::RollingBack => {
                let cause = rollout.reason.as_deref().unwrap_or("the rollout failed");
                return (DeploymentState::Updating, Some(format!("rolls back: {cause}")));
            }
            RolloutPhase::Paused if first.is_none() => {
                let cause = rollout.reason.as_deref().unwrap_or("a step failed");
                let reason = format!("the rollout is paused: {cause}");
                return (DeploymentState::Degraded, Some(reason));
            }
            RolloutPhase::Paused | RolloutPhase::Completed | RolloutPhase::Failed => {}
        }
    }
    match first {
        Some(service) => (service.state, Some(of_service(service))),
        None => match listeners::why_closed(state, row) {
            Some(reason) => (DeploymentState::Degraded, Some(reason)),
            None => {
                let has_failed =
                    |s: &&ServiceStatus| s.cron.as_ref().and_then(cron::last_failure).is_some();
                let failed_run = services.iter().find(has_failed).map(of_service);
                (DeploymentState::Active, failed_run.or_else(|| describe_rollback(state, row)))
            }
        },
    }
}

/// Describes the current automatic rollback, if any.
fn describe_rollback(state: &State, row: &Deployment) -> Option<String> {
    let UndoneUpdate { revision, reason } = state.find_undone_update(row)?;
    let applied = state.revision_before_scaling(&row.name, row.revision)?;
    let RevisionOrigin::AutoRollback(restored) = applied.origin else { return None };
    Some(format!("revision {revision} failed, and {restored} was restored: {reason}"))
}

fn service(
    state: &State,
    row: &Deployment,
    name: &ServiceName,
    planned: &StoredService,
    replicas: &[&Replica],
) -> ServiceStatus {
    if let Some(cron) = &planned.schedule.cron {
        return scheduled(state, row, name, planned, cron);
    }
    let wanted: Vec<_> = replicas.iter().copied().filter(|r| r.intent == Intent::Run).collect();
    let is_current = |r: &Replica| r.container == planned.container && r.epoch == planned.epoch;
    let updated = count(wanted.iter().filter(|r| is_current(r)).count());
    let running = count(wanted.iter().filter(|r| does_its_work(state, r)).count());
    let desired = match row.phase {
        DeploymentPhase::Running => scheduler::count_desired_replicas(state, row, name, planned),
        DeploymentPhase::Stopped | DeploymentPhase::Deleting { .. } => 0,
    };
    let (shown, reason) = service_state(state, row, name, planned, &wanted, desired);
    let image = planned.schedule.image.clone();
    let cron = None;
    let name = name.clone();
    ServiceStatus { name, image, desired, running, updated, state: shown, reason, cron }
}

/// Summarizes a scheduled service. Its desired replicas are the runs that have not ended.
fn scheduled(
    state: &State,
    row: &Deployment,
    name: &ServiceName,
    planned: &StoredService,
    schedule: &CronSchedule,
) -> ServiceStatus {
    let replicas = planned.schedule.replicas;
    let (desired, running) = cron::open(state, row.ticks.get(name));
    let status = cron::status(state, row, name, schedule, replicas);
    let (shown, reason) = cron::service_state(row, name, replicas, &status);
    ServiceStatus {
        name: name.clone(),
        image: planned.schedule.image.clone(),
        desired,
        running,
        updated: running,
        state: shown,
        reason,
        cron: Some(status),
    }
}

fn service_state(
    state: &State,
    row: &Deployment,
    name: &ServiceName,
    planned: &StoredService,
    wanted: &[&Replica],
    desired: u32,
) -> (DeploymentState, Option<String>) {
    match row.phase {
        DeploymentPhase::Running => {}
        DeploymentPhase::Stopped => return (DeploymentState::Stopped, None),
        DeploymentPhase::Deleting { .. } => return (DeploymentState::Deleting, None),
    }
    let unplaced = row.unplaced.get(name).cloned();
    let outdated = |r: &&&Replica| r.container != planned.container || r.epoch != planned.epoch;
    let troubled: Vec<_> = wanted.iter().copied().filter(|r| !does_its_work(state, r)).collect();
    let failed = |r: &&Replica| r.observed.state == ReplicaState::Failed;
    // Its node keeps trying to fetch the image, but that will hardly succeed.
    let lacks_image = |r: &&Replica| r.observed.pull_failures >= MAX_PULL_FAILURES;
    let reason = |replica: Option<&&Replica>| {
        let replica = replica?;
        let schedule = state.service_of_replica(replica).map(|s| &s.schedule);
        let (_, reason) = shown_state(state, replica, schedule);
        Some(reason.map_or_else(|| replica.id.to_string(), |r| format!("{}: {r}", replica.id)))
    };
    if desired > 0 && !wanted.is_empty() && wanted.iter().all(|r| failed(r) || lacks_image(r)) {
        return (DeploymentState::Failed, reason(troubled.first()));
    }
    if is_rolling_out(row) && wanted.iter().filter(outdated).count() > 0 {
        let awaited = troubled.first().or_else(|| wanted.iter().find(|r| state.is_awaited_job(r)));
        let why =
            unplaced.or_else(|| reason(awaited)).or_else(|| describe_activity(state, &row.name));
        return (DeploymentState::Updating, why);
    }
    // A replica that ran before, or was given up, makes the service degraded. One that never ran is
    // still starting.
    let fell =
        troubled.iter().find(|r| failed(r) || r.running_since.is_some() || is_lost(state, r));
    if fell.is_some() {
        return (DeploymentState::Degraded, reason(fell));
    }
    // A replica that runs but must leave its node has its own reason.
    if unplaced.is_some() && count(wanted.len() - troubled.len()) < desired {
        return (DeploymentState::Pending, unplaced);
    }
    if !troubled.is_empty() {
        return (DeploymentState::Pending, reason(troubled.first()));
    }
    if count(wanted.len()) < desired {
        return (DeploymentState::Pending, Some(not_created(state, row, name)));
    }
    if let Some(misplaced) = wanted.iter().find(|r| must_move(state, planned, r)) {
        let shown =
            if unplaced.is_some() { DeploymentState::Pending } else { DeploymentState::Updating };
        return (shown, reason(Some(misplaced)));
    }
    if count(wanted.len()) > desired {
        let surplus = count(wanted.len()) - desired;
        let reason = format!("{surplus} surplus replicas will be removed");
        return (DeploymentState::Updating, Some(reason));
    }
    if wanted.iter().any(|r| outdated(&r)) {
        let why = if may_replace_outdated(row, &planned.schedule) {
            "replicas of an earlier revision are not replaced yet"
        } else {
            "replicas of an earlier revision are left from a rollout that was given up"
        };
        return (DeploymentState::Degraded, Some(why.to_owned()));
    }
    let ends = planned.schedule.mode == Mode::Job;
    if let Some(job) = wanted.iter().find(|r| ends && !r.is_completed()) {
        return (DeploymentState::Updating, Some(format!("{} runs to its end", job.id)));
    }
    (DeploymentState::Active, None)
}

/// Returns whether a replica runs on a node that its placement excludes, and can leave it.
fn must_move(state: &State, planned: &StoredService, replica: &Replica) -> bool {
    let schedule = &planned.schedule;
    schedule.beside.is_none()
        && !replica.is_completed()
        && !stays_on_node(schedule, replica)
        && find_misplacement(state, schedule, replica).is_some()
}

/// Returns whether a replica belongs to an ended run that is kept, or is a task that need not stop.
fn is_kept(state: &State, row: &Deployment, replica: &Replica) -> bool {
    (replica.has_ended() && state.is_kept_run(row, replica))
        || (replica.intent == Intent::Run && state.task(&replica.id).is_some())
}

/// Returns the reason why replicas are missing although no node refused them.
fn not_created(state: &State, row: &Deployment, name: &ServiceName) -> String {
    let mut leaving =
        state.replicas_of_service(&row.name, name).filter(|r| r.intent == Intent::Remove);
    match leaving.next() {
        Some(r) if is_lost(state, r) => {
            format!("waits until {}, which is lost, has certainly stopped", r.id)
        }
        Some(r) => format!("waits for {} to stop", r.id),
        None => "waits for the scheduler".to_owned(),
    }
}

fn is_lost(state: &State, replica: &Replica) -> bool {
    state.node(replica.node).is_none_or(|n| !n.condition.holds_replicas())
}

/// Returns whether a replica does its work, on a node that is available.
fn does_its_work(state: &State, replica: &Replica) -> bool {
    (replica.is_running() && !is_lost(state, replica)) || replica.is_completed()
}

fn count(n: usize) -> u32 {
    u32::try_from(n).unwrap_or(u32::MAX)
}
