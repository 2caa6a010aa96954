//! Decides the scheduled runs of services. Each run is decided once, even if it is proposed several times.
//!
//! This module must not evaluate cron expressions: the time zone database differs between versions of JACO, but the
//! result of a log entry must not. A command names the time of its run, and the state holds the latest time that
//! was decided.

use std::time::Duration;

use jaco_model::{
    convert::{InvalidMessage, parse},
    model::{
        Concurrency, CronSchedule, Deployment, DeploymentName, DeploymentPhase, NodeId, Replica,
        Run, RunFate, RunHistory, ServiceName, Timestamp,
    },
    pb,
};

use super::{
    Outcome, content,
    placing::{create, remove},
    reconcile::{deployment, planned},
    rejection::Rejection,
};
use crate::state::{StoredRevision, StoredService, Transaction, row::Row};

/// Maximum number of skipped and missed runs of a service to keep.
const MAX_SKIPPED_RUNS: usize = 10;
/// The time by which the last run may be dated after the clock. Within it, a schedule just waits.
pub(crate) const MAX_SCHEDULE_LEAD: Duration = Duration::from_mins(2);

/// Decides a scheduled run that is due.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StartScheduledRun {
    /// The deployment.
    pub deployment: DeploymentName,
    /// The service.
    pub service: ServiceName,
    /// The revision that defines the schedule. The result is `conflict` if another one is in force.
    pub revision: u64,
    /// The scheduled time. A run is already decided if its time is not later than the last decided
    /// one.
    pub tick: Timestamp,
}

impl StartScheduledRun {
    pub(super) fn apply(&self, tx: &mut Transaction<'_>) -> Result<Outcome, Rejection> {
        let Self { deployment: name, service, revision, tick: scheduled_at } = self;
        let mut row = Deployment::clone(&*content::find_deployment(tx.view(), name)?);
        let Some(history) = row.ticks.get(service).cloned() else {
            return Err(Rejection::conflict(format!("{name}/{service} has no schedule")));
        };
        if *scheduled_at <= history.last {
            return Ok(Outcome::Done);
        }
        if row.revision != *revision {
            let present = row.revision;
            return Err(Rejection::conflict(format!(
                "{name} is at revision {present}, but the run was scheduled by {revision}"
            )));
        }
        let plan = planned(tx, name, service)?;
        let cron = plan.schedule.cron.as_ref();
        let Some(cron) = cron.filter(|_| !is_suspended(&row, &plan)) else {
            return Err(Rejection::conflict(format!(
                "the schedule of {name}/{service} is suspended"
            )));
        };
        if *scheduled_at > tx.at() {
            return Err(Rejection::conflict(format!("the run of {scheduled_at} is in the future")));
        }
        let fate = decide(tx, &mut row, &history, cron, self);
        if let Some(history) = row.ticks.get_mut(service) {
            let decided_at = tx.at();
            let replica = None;
            let node = None;
            history.last = *scheduled_at;
            history.runs.push(Run { tick: *scheduled_at, decided_at, fate, replica, node });
            trim(history);
        }
        tx.put_deployment(row);
        Ok(Outcome::Done)
    }
}

/// Returns whether the schedule of a service is suspended.
fn is_suspended(row: &Deployment, plan: &StoredService) -> bool {
    row.phase != DeploymentPhase::Running || plan.schedule.replicas == 0
}

/// Decides if a run starts. With `replace`, cancels the runs that it replaces.
fn decide(
    tx: &mut Transaction<'_>,
    row: &mut Deployment,
    history: &RunHistory,
    cron: &CronSchedule,
    run: &StartScheduledRun,
) -> RunFate {
    if tx.at().since(run.tick) > cron.starting_deadline.to_std() {
        return RunFate::Missed;
    }
    let open: Vec<_> =
        history.runs.iter().filter(|r| tx.view().is_open(r)).map(|r| r.tick).collect();
    match cron.concurrency {
        Concurrency::Forbid if !open.is_empty() => return RunFate::Skipped,
        Concurrency::Replace => {
            let why = format!("replaced by the run of {}", run.tick);
            for former in open {
                cancel(tx, row, &run.service, former, &why);
            }
        }
        Concurrency::Forbid | Concurrency::Allow => {}
    }
    RunFate::Wanted
}

/// Removes the oldest skipped and missed runs beyond the limit.
fn trim(history: &mut RunHistory) {
    let idle = |r: &Run| matches!(r.fate, RunFate::Skipped | RunFate::Missed);
    let excess = history.runs.iter().filter(|r| idle(r)).count().saturating_sub(MAX_SKIPPED_RUNS);
    let mut left = excess;
    history.runs.retain(|run| {
        let drop = left > 0 && idle(run);
        left -= usize::from(drop);
        !drop
    });
}

/// Cancels a run that has not ended and removes its container.
fn cancel(
    tx: &mut Transaction<'_>,
    row: &mut Deployment,
    service: &ServiceName,
    scheduled_at: Timestamp,
    why: &str,
) {
    let run = row.ticks.get_mut(service).and_then(|t| t.run_mut(scheduled_at));
    let Some(run) = run.filter(|run| tx.view().is_open(run)) else { return };
    run.fate = RunFate::Cancelled(why.to_owned());
    if let Some(replica) = tx.view().replica_of_run(run).cloned() {
        remove(tx, &replica);
    }
}

/// Cancels every run of a deployment that has not ended.
pub(super) fn cancel_all(tx: &mut Transaction<'_>, row: &mut Deployment, why: &str) {
    let all: Vec<_> = row
        .ticks
        .iter()
        .flat_map(|(service, history)| history.runs.iter().map(move |r| (service.clone(), r.tick)))
        .collect();
    for (service, scheduled_at) in all {
        cancel(tx, row, &service, scheduled_at, why);
    }
}

/// Starts a run on a node. Starts it again if its former node is lost.
pub(super) fn start(
    tx: &mut Transaction<'_>,
    name: &DeploymentName,
    service: &ServiceName,
    scheduled_at: Timestamp,
    node: NodeId,
) -> Result<(), Rejection> {
    let (_, run) = find_run(tx, name, service, scheduled_at)?;
    if run.fate != RunFate::Wanted {
        return Err(Rejection::conflict(format!(
            "the run of {scheduled_at} is not wanted any more"
        )));
    }
    if let Some(former) = tx.view().replica_of_run(&run).cloned() {
        let there = tx.view().node(former.node).is_some_and(|n| n.condition.holds_replicas());
        if there || former.has_ended() {
            return Err(Rejection::conflict(format!("{} is the run of {scheduled_at}", former.id)));
        }
        remove(tx, &former);
    }
    let id = create(tx, name, service, node, None, None)?;
    if let Some(replica) = tx.view().replica(&id).cloned() {
        tx.put_replica(Replica { tick: Some(scheduled_at), ..Replica::clone(&replica) });
    }
    let mut row = deployment(tx, name)?;
    if let Some(run) = row.ticks.get_mut(service).and_then(|t| t.run_mut(scheduled_at)) {
        run.replica = Some(id);
        run.node = Some(node);
    }
    tx.put_deployment(row);
    Ok(())
}

/// Gives up a run that has not ended.
pub(super) fn give_up(
    tx: &mut Transaction<'_>,
    name: &DeploymentName,
    service: &ServiceName,
    scheduled_at: Timestamp,
    why: &str,
) -> Result<(), Rejection> {
    let (mut row, run) = find_run(tx, name, service, scheduled_at)?;
    if !tx.view().is_open(&run) {
        return Err(Rejection::conflict(format!("the run of {scheduled_at} has ended")));
    }
    cancel(tx, &mut row, service, scheduled_at, why);
    tx.put_deployment(row);
    Ok(())
}

/// Deletes a run that has ended, and its container.
pub(super) fn forget(
    tx: &mut Transaction<'_>,
    name: &DeploymentName,
    service: &ServiceName,
    scheduled_at: Timestamp,
) -> Result<(), Rejection> {
    let (mut row, run) = find_run(tx, name, service, scheduled_at)?;
    if tx.view().is_open(&run) {
        return Err(Rejection::conflict(format!("the run of {scheduled_at} has not ended")));
    }
    if let Some(history) = row.ticks.get_mut(service) {
        history.runs.retain(|r| r.tick != scheduled_at);
    }
    let replica = tx.view().replica_of_run(&run).cloned();
    tx.put_deployment(row);
    if let Some(replica) = replica {
        remove(tx, &replica);
    }
    Ok(())
}

fn find_run(
    tx: &Transaction<'_>,
    name: &DeploymentName,
    service: &ServiceName,
    scheduled_at: Timestamp,
) -> Result<(Deployment, Run), Rejection> {
    let row = deployment(tx, name)?;
    match row.ticks.get(service).and_then(|t| t.run(scheduled_at)).cloned() {
        Some(run) => Ok((row, run)),
        None => Err(Rejection::conflict(format!("there is no run of {scheduled_at}"))),
    }
}

/// Adapts the scheduled runs of a deployment to a new revision. Runs that were due before a service had its current
/// schedule are not caught up on.
pub(super) fn update_schedules(
    row: &mut Deployment,
    former: Option<&StoredRevision>,
    services: &std::collections::BTreeMap<ServiceName, StoredService>,
    at: Timestamp,
) {
    let cron = |s: &ServiceName| services.get(s).and_then(|s| s.schedule.cron.as_ref());
    row.ticks.retain(|service, _| cron(service).is_some());
    for (service, planned) in services {
        let Some(present) = &planned.schedule.cron else { continue };
        let before = former.and_then(|r| r.services.get(service)?.schedule.cron.as_ref());
        let history = row.ticks.entry(service.clone()).or_default();
        if !before.is_some_and(|before| before.has_same_times(present)) {
            history.last = history.last.max(at);
        }
    }
}

/// Forgets the runs that are dated after `at`, because a clock was ahead. Their schedules would wait
/// for that date. Only an operator can know that the clock is right now, and that no run repeats.
pub(super) fn rewind_schedules(
    row: &mut Deployment,
    at: Timestamp,
    concerned: impl Fn(&ServiceName) -> bool,
) {
    for (_, history) in row.ticks.iter_mut().filter(|(service, _)| concerned(service)) {
        // No problem has asked the operator to check the clocks, which differ a little anyway.
        if history.last.since(at) <= MAX_SCHEDULE_LEAD {
            continue;
        }
        history.last = at;
        history.runs.retain(|run| run.tick <= at);
    }
}

impl Row for StartScheduledRun {
    type Message = pb::Tick;
    fn write(&self) -> pb::Tick {
        pb::Tick {
            deployment: self.deployment.to_string(),
            service: self.service.to_string(),
            revision: self.revision,
            tick: self.tick.0,
        }
    }
    fn read(m: pb::Tick) -> Result<Self, InvalidMessage> {
        Ok(Self {
            deployment: parse("deployment", &m.deployment)?,
            service: parse("service", &m.service)?,
            revision: m.revision,
            tick: Timestamp(m.tick),
        })
    }
}
