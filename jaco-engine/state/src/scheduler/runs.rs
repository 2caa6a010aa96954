//! Decides which runs of a scheduled service start, are given up or are deleted.
//!
//! In: a scheduled service with its runs. Out: actions. A run is never replaced: it ends with the content that it
//! started with, and rollouts ignore it.

use std::sync::Arc;

use jaco_model::model::{
    Concurrency, CronSchedule, Deployment, Intent, Replica, RestartCondition, Run, RunFate,
    RunHistory, ServiceName,
};

use super::{
    input::ServiceInput,
    lost::{self, Fate},
    pass::Pass,
    place::CandidateNodes,
};
use crate::{command::Action, state::State};

/// The decision about a run that has not ended.
enum RunDecision {
    /// It continues or waits.
    Stays,
    /// It must start, on any node that can take it.
    Starts,
    /// It cannot continue. Contains the reason.
    Ends(String),
}

/// Plans the actions for one scheduled service.
pub(super) fn steps<'a>(pass: &mut Pass<'a>, service: &ServiceInput<'a>) -> Vec<Action> {
    let mut actions = Vec::new();
    let schedule = &service.planned.schedule;
    let (Some(cron), Some(history)) = (&schedule.cron, service.deployment.ticks.get(service.name))
    else {
        return actions;
    };
    let mut unplaced = None;
    let mut nodes = None;
    for run in history.runs.iter().filter(|run| pass.state.is_open(run)) {
        match decide(pass, service, cron, run) {
            RunDecision::Stays => {}
            RunDecision::Ends(reason) => {
                let service = service.name.clone();
                let tick = run.tick;
                actions.push(Action::CancelRun { service, tick, reason });
            }
            RunDecision::Starts => {
                let nodes =
                    nodes.get_or_insert_with(|| CandidateNodes::new(pass, service, |_| true));
                match nodes.take(pass, service) {
                    Ok(node) => {
                        let service = service.name.clone();
                        let tick = run.tick;
                        actions.push(Action::StartRun { service, tick, node });
                    }
                    Err(why) => unplaced = Some(why),
                }
            }
        }
    }
    if service.deployment.unplaced.get(service.name) != unplaced.as_ref() {
        let service = service.name.clone();
        actions.push(Action::Unplaced { service, reason: unplaced });
    }
    actions.extend(delete_surplus(pass.state, service.name, history, cron));
    actions
}

/// Deletes surplus runs of a stopped deployment. Its runs ended when it was stopped.
pub(super) fn steps_of_stopped(state: &State, deployment: &Deployment) -> Vec<Action> {
    let services = deployment.ticks.iter().filter_map(|(name, history)| {
        let planned = state.active_service(&deployment.name, name)?;
        Some((name, history, planned.schedule.cron.as_ref()?))
    });
    services.flat_map(|(name, history, cron)| delete_surplus(state, name, history, cron)).collect()
}

/// Deletes the runs that exceed the configured numbers.
fn delete_surplus<'t>(
    state: &State,
    service: &'t ServiceName,
    history: &'t RunHistory,
    cron: &CronSchedule,
) -> impl Iterator<Item = Action> + use<'t> {
    surplus(state, history, cron)
        .map(move |run| Action::DropRun { service: service.clone(), tick: run.tick })
}

fn decide(
    pass: &mut Pass<'_>,
    service: &ServiceInput<'_>,
    cron: &CronSchedule,
    run: &Run,
) -> RunDecision {
    let state = pass.state;
    let schedule = &service.planned.schedule;
    if run.replica.as_ref().is_some_and(|task| task.service != *service.name) {
        return match state.replica_of_run(run) {
            Some(task) if state.may_still_run(task) => RunDecision::Stays,
            _ => RunDecision::Ends("its task was stopped".to_owned()),
        };
    }
    // A run that must not restart starts at most once, whatever happens to its node.
    let again = |why: &str| match schedule.restart.condition {
        RestartCondition::OnFailure => RunDecision::Starts,
        _ => RunDecision::Ends(why.to_owned()),
    };
    let Some(replica) = state.replica_of_run(run) else {
        return match run.replica {
            Some(_) => again("its node has left the cluster"),
            None if waits_for_stopped_run(state, service, cron) => RunDecision::Stays,
            None => RunDecision::Starts,
        };
    };
    let Some(node) = state.node(replica.node) else {
        return again("its node has left the cluster");
    };
    if node.gives_up_replicas() {
        return RunDecision::Ends(format!("{} was drained by force", node.name));
    }
    match lost::planned_fate(pass, replica, schedule, service.placement, node) {
        Some(Fate::Moves(at)) if at <= pass.now => RunDecision::Starts,
        Some(Fate::Moves(at)) => {
            pass.wake(at);
            RunDecision::Stays
        }
        Some(Fate::Waits(_)) | None => RunDecision::Stays,
    }
}

/// Returns whether a run must wait until a stopped run is gone. A lost node is not waited for, because it cannot report
/// that.
fn waits_for_stopped_run(state: &State, service: &ServiceInput<'_>, cron: &CronSchedule) -> bool {
    let stops = |r: &Arc<Replica>| {
        r.tick.is_some() && r.intent == Intent::Remove && !r.has_ended() && state.may_still_run(r)
    };
    let deployment = &service.deployment.name;
    let name = service.name;
    let manual = state.open_manual_runs(deployment, name);
    cron.concurrency != Concurrency::Allow
        && state.replicas_of_service(deployment, name).chain(manual).any(stops)
}

/// Returns the ended runs that exceed the configured numbers, the oldest of each kind.
fn surplus<'t>(
    state: &State,
    history: &'t RunHistory,
    cron: &CronSchedule,
) -> impl Iterator<Item = &'t Run> + use<'t> {
    let succeeded = |run: &Run| state.replica_of_run(run).is_some_and(|r| r.is_completed());
    let ended = |run: &&Run| match run.fate {
        RunFate::Wanted => !state.is_open(run),
        RunFate::Cancelled(_) => true,
        RunFate::Skipped | RunFate::Missed => false,
    };
    let (well, badly): (Vec<&Run>, Vec<&Run>) = history
        .runs
        .iter()
        .filter(ended)
        .partition(|run| run.fate == RunFate::Wanted && succeeded(run));
    let beyond = |runs: Vec<&'t Run>, kept: u32| {
        let excess = runs.len().saturating_sub(kept as usize);
        runs.into_iter().take(excess)
    };
    beyond(well, cron.keep_succeeded).chain(beyond(badly, cron.keep_failed))
}

/// Removes replicas that their service does not need: those of deleted runs, and those that are left when a service
/// gets or loses a schedule.
pub(super) fn orphans(state: &State, deployment: &Deployment) -> Vec<Action> {
    let is_orphan = |r: &&Arc<Replica>| {
        let Some(service) = state.active_service(&deployment.name, &r.id.service) else {
            return false;
        };
        let timed = service.schedule.cron.is_some();
        timed != r.tick.is_some() || (timed && !state.is_kept_run(deployment, r))
    };
    let replicas = state.replicas_of(&deployment.name).filter(is_orphan).map(|r| &**r);
    super::replace::remove_all(state, replicas)
}
