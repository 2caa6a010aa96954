//! Summarizes scheduled services: the next run and the results of earlier ones.

use std::{collections::BTreeMap, time::Duration};

use jaco_model::model::{
    CronSchedule, CronStatus, Deployment, DeploymentName, DeploymentPhase, DeploymentState,
    Replica, ReplicaState, Run, RunFate, RunHistory, RunState, RunStatus, ServiceName, Span,
    Timestamp, Timetable,
};

use super::replica::shown_state;
use crate::state::State;

/// Returns the schedule of a service with its runs, the newest first.
pub(super) fn status(
    state: &State,
    row: &Deployment,
    name: &ServiceName,
    cron: &CronSchedule,
    replicas: u32,
) -> CronStatus {
    let history = row.ticks.get(name).cloned().unwrap_or_default();
    let waits = row.unplaced.get(name);
    let active = row.phase == DeploymentPhase::Running && replicas > 0;
    let next = active.then(|| Timetable::of(cron)?.next_after(history.last)).flatten();
    CronStatus {
        expression: cron.expression.clone(),
        timezone: cron.timezone.clone(),
        concurrency: cron.concurrency,
        next,
        runs: history.runs.iter().rev().map(|run| summarize_run(state, run, waits)).collect(),
    }
}

/// Returns how many runs have not ended, and how many of them are running.
pub(super) fn open(state: &State, history: Option<&RunHistory>) -> (u32, u32) {
    let open = history.iter().flat_map(|t| &t.runs).filter(|run| state.is_open(run));
    let replica = |run| state.replica_of_run(run).is_some_and(|r| r.is_running());
    open.fold((0, 0), |(all, running), run| (all + 1, running + u32::from(replica(run))))
}

/// Returns the state of the service. It is `scheduled`, regardless of the result of its last run, which is in the
/// reason. It is `pending` if a run finds no node.
pub(super) fn service_state(
    row: &Deployment,
    name: &ServiceName,
    replicas: u32,
    cron: &CronStatus,
) -> (DeploymentState, Option<String>) {
    match row.phase {
        DeploymentPhase::Stopped => return (DeploymentState::Stopped, None),
        DeploymentPhase::Deleting { .. } => return (DeploymentState::Deleting, None),
        DeploymentPhase::Running => {}
    }
    if let Some(reason) = row.unplaced.get(name) {
        return (DeploymentState::Pending, Some(reason.clone()));
    }
    let mut parts = Vec::new();
    for run in &cron.runs {
        match run.state {
            RunState::Running => parts.push(format!("the run of {} goes on", run.tick)),
            RunState::Pending => parts.push(format!("the run of {} is about to start", run.tick)),
            RunState::Lost => parts.push(format!("the run of {} is lost", run.tick)),
            _ => {}
        }
    }
    if let Some(run) = last_failure(cron) {
        let why = run.reason.as_deref().unwrap_or("no reason was reported");
        parts.push(format!("the run of {} failed: {why}", run.tick));
    }
    parts.push(match cron.next {
        Some(next) => format!("next at {next}"),
        None if replicas == 0 => "suspended: it is scaled to 0".to_owned(),
        None => "this version cannot read its schedule".to_owned(),
    });
    (DeploymentState::Scheduled, Some(parts.join("; ")))
}

/// Returns the last run that has ended, if it has failed.
pub(super) fn last_failure(cron: &CronStatus) -> Option<&RunStatus> {
    let has_ended = |run: &&RunStatus| matches!(run.state, RunState::Completed | RunState::Failed);
    cron.runs.iter().find(has_ended).filter(|run| run.state == RunState::Failed)
}

/// Returns for each scheduled service whether its last run that has ended has failed.
#[must_use]
pub fn last_run_failures(state: &State) -> BTreeMap<(DeploymentName, ServiceName), bool> {
    let services =
        state.deployments().flat_map(|row| row.ticks.keys().map(move |name| (row, name)));
    let results = services.filter_map(|(row, name)| {
        let cron = state.active_service(&row.name, name)?.schedule.cron.as_ref()?;
        let has_failed = last_failure(&status(state, row, name, cron, 0)).is_some();
        Some(((row.name.clone(), name.clone()), has_failed))
    });
    results.collect()
}

fn summarize_run(state: &State, run: &Run, waits: Option<&String>) -> RunStatus {
    let replica = state.replica_of_run(run).map(|r| &**r);
    let (shown, reason) = match &run.fate {
        RunFate::Skipped => (RunState::Skipped, Some("an earlier run had not ended".to_owned())),
        RunFate::Missed => {
            (RunState::Missed, Some(explain_missed_run(run.decided_at.since(run.tick))))
        }
        RunFate::Cancelled(reason) => (RunState::Cancelled, Some(reason.clone())),
        RunFate::Wanted => match (replica, &run.replica) {
            (Some(replica), _) => of_replica(state, replica),
            (None, Some(_)) => (RunState::Lost, Some("its node has left the cluster".to_owned())),
            (None, None) => {
                let reason = waits.cloned().unwrap_or_else(|| "waits for the scheduler".to_owned());
                (RunState::Pending, Some(reason))
            }
        },
    };
    let seen = replica.map(|r| &r.observed);
    let ended = replica.filter(|r| r.has_ended());
    RunStatus {
        tick: run.tick,
        state: shown,
        replica: run.replica.clone(),
        node: run.node.map(|node| match &run.replica {
            Some(replica) => state.node_name_of(replica, node),
            None => state.node_name(node),
        }),
        started_at: replica.and_then(|r| r.observed.started_at.or(r.starting_at)),
        ended_at: ended.map(|r| r.observed_at),
        exit_code: seen.and_then(|seen| seen.exit_code),
        reason,
    }
}

fn explain_missed_run(by: Duration) -> String {
    let whole = Span::secs(by.as_secs());
    format!("could not start in time: it was {whole} late")
}

/// Returns the state of a run, derived from its replica.
fn of_replica(state: &State, replica: &Replica) -> (RunState, Option<String>) {
    use ReplicaState as R;
    let schedule = state.service_of_replica(replica).map(|s| &s.schedule);
    let (shown, reason) = shown_state(state, replica, schedule);
    let run = match shown {
        R::Pending | R::Pulling | R::Starting | R::Updating => RunState::Pending,
        R::Running | R::Degraded => RunState::Running,
        R::Completed => RunState::Completed,
        R::Failed => RunState::Failed,
        R::Lost => RunState::Lost,
        R::Stopping | R::Stopped => RunState::Cancelled,
    };
    (run, reason.map(|r| r.to_string()))
}

/// Returns the reason why the replica of a run is being stopped.
pub(super) fn why_it_goes(state: &State, replica: &Replica, scheduled_at: Timestamp) -> String {
    let history =
        state.deployment(&replica.id.deployment).and_then(|d| d.ticks.get(&replica.id.service));
    match history.and_then(|t| t.run(scheduled_at)).map(|run| &run.fate) {
        Some(RunFate::Cancelled(why)) => format!("being stopped: {why}"),
        Some(RunFate::Wanted) => "being stopped: the run was started again elsewhere".to_owned(),
        _ => "being removed: its run is no longer kept".to_owned(),
    }
}
