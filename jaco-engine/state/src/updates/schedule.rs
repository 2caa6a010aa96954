//! Decides when the registries are asked, and when scheduled updates start.

use std::{sync::Arc, time::Duration};

use jaco_model::model::{
    CronSchedule, Deployment, DeploymentName, DeploymentPhase, DeploymentState, Digest,
    ProblemKind, Span, Timestamp, Timetable, UpdatePolicy,
};

use crate::{
    state::State,
    summary::{self, is_rolling_out},
};

pub(super) const DAY: Duration = Duration::from_hours(24);
/// The shortest time between an apply or a failed check and the next regular check.
const MIN_CHECK_DELAY: Duration = Duration::from_hours(1);
/// The time after which a scheduled update no longer starts, because users may be back at work.
const WINDOW_LENGTH: Duration = Duration::from_hours(4);

/// The rules of a deployment, with the cluster's settings as defaults.
#[derive(Debug, Clone)]
pub struct EffectiveRules {
    /// The policy.
    pub policy: UpdatePolicy,
    /// The times of [`UpdatePolicy::Schedule`].
    pub timetable: Option<Timetable>,
    /// The minimum age of the images that the schedule installs.
    pub min_age: Span,
}

impl EffectiveRules {
    /// Reads the rules of a deployment.
    #[must_use]
    pub fn new(state: &State, name: &DeploymentName) -> Self {
        let settings = state.update_settings();
        let service =
            state.active_revision(name).and_then(|revision| revision.services.values().next());
        let mut own = service.map(|planned| planned.schedule.updates.clone()).unwrap_or_default();
        if state.preview(name).is_some() {
            own.policy = Some(UpdatePolicy::Off);
            own.schedule = None;
        }

        let expression =
            if own.policy.is_some() { own.schedule } else { settings.schedule.clone() };
        let timetable = expression.and_then(|expression| {
            let timezone = own.timezone.unwrap_or_else(|| settings.timezone.clone());
            Timetable::of(&CronSchedule { timezone, ..CronSchedule::new(expression) })
        });
        Self {
            policy: own.policy.unwrap_or(settings.policy),
            timetable,
            min_age: own.min_age.unwrap_or(settings.min_age),
        }
    }
}

/// Returns the last time of the daily check. Each cluster has its own time of day, so that
/// clusters do not all ask a registry at midnight.
fn find_last_daily_check(state: &State, now: Timestamp) -> Timestamp {
    let id = state.cluster().map(|cluster| cluster.id.to_string()).unwrap_or_default();
    let [a, b, c, d, ..] = Digest::of(id.as_bytes()).0;
    let offset = u64::from(u32::from_be_bytes([a, b, c, d]));
    Timestamp(now.0.saturating_sub((now.0 + offset) % Span::from(DAY).0))
}

/// Discards a time that a clock which was far ahead has recorded.
fn discard_future(at: Timestamp, now: Timestamp) -> Timestamp {
    if at.since(now) > DAY { Timestamp(0) } else { at }
}

/// Returns whether the cluster should ask the registries about a deployment now.
#[must_use]
pub fn is_check_due(state: &State, row: &Deployment, now: Timestamp) -> bool {
    let name = &row.name;
    let is_settled = row.phase == DeploymentPhase::Running && !is_rolling_out(row);
    if !is_settled || EffectiveRules::new(state, name).policy == UpdatePolicy::Off {
        return false;
    }

    let record = state.updates(name);
    let checked_at = record.checked_at.unwrap_or(row.created_at.after(MIN_CHECK_DELAY));
    let checked_at = discard_future(checked_at, now);
    if checked_at < find_last_daily_check(state, now) {
        return true;
    }

    record.findings.iter().any(|(service, finding)| match &finding.failure {
        // The delay doubles with each failure.
        Some(failure) => {
            now.since(checked_at) >= checked_at.since(failure.since).max(MIN_CHECK_DELAY)
        }
        // A change of the service may or may not have installed the newer image.
        None => finding.candidate.is_some() && state.image_finding(name, service).is_none(),
    })
}

/// A time of a deployment's schedule that has not been handled.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct UpdateWindow {
    /// The scheduled time.
    pub opened_at: Timestamp,
    /// True if it is too late to start an update.
    pub is_closed: bool,
}

/// Returns the window that is due for a deployment.
#[must_use]
pub fn find_due_window(state: &State, row: &Deployment, now: Timestamp) -> Option<UpdateWindow> {
    if row.phase != DeploymentPhase::Running {
        return None;
    }
    let timetable = EffectiveRules::new(state, &row.name).timetable?;

    // A schedule begins when it is set, and a restored cluster does not make up for lost time.
    let starts = [
        state.updates(&row.name).last_window,
        state.revision_before_scaling(&row.name, row.revision)?.at,
        state.update_settings().changed_at,
        state.restored_at(),
    ];
    let start = starts.into_iter().map(|start| discard_future(start, now)).max()?;

    let earliest = Timestamp(now.0.saturating_sub(Span::from(WINDOW_LENGTH).0));
    let find = |until| timetable.latest(until).filter(|opened_at| *opened_at > start);
    match find(earliest) {
        Some(opened_at) => Some(UpdateWindow { opened_at, is_closed: true }),
        None => Some(UpdateWindow { opened_at: find(now)?, is_closed: false }),
    }
}

/// Returns the reason why the schedule must not update a deployment now.
#[must_use]
pub fn find_obstacle(state: &State, name: &DeploymentName, now: Timestamp) -> Option<String> {
    // An update that hangs must not keep all other deployments unpatched.
    let is_updating = |row: &&Arc<Deployment>| {
        let rollout =
            row.rollout.as_ref().filter(|rollout| now.since(rollout.started_at) < WINDOW_LENGTH);
        is_rolling_out(row)
            && rollout.is_some()
            && state.find_last_apply(&row.name).is_some_and(|revision| revision.update.is_some())
    };
    if let Some(other) = state.deployments().find(is_updating) {
        // The name may belong to another team.
        let whose = if other.name == *name { "its last" } else { "another" };
        return Some(format!("{whose} update had not ended"));
    }
    if state.maintenance(name).is_some() {
        return Some("it was in maintenance".to_owned());
    }

    // The new images would be blamed for an existing failure, and its data would be saved as good.
    let status = summary::deployment(state, name)?.state;
    let is_healthy = matches!(status, DeploymentState::Active | DeploymentState::Scheduled);
    if !is_healthy {
        return Some(format!("its state was {status}"));
    }
    find_open_failure(state, name).or_else(|| state.find_safety_obstacle(name))
}

/// Describes a failure that the replicas do not show now: a crash loop between two crashes, or a
/// failed version that has run on the data. An update would end its problem before anybody has looked.
fn find_open_failure(state: &State, name: &DeploymentName) -> Option<String> {
    let has_data = state.find_safety_point(name, None).is_some_and(|point| !point.parts.is_empty());
    let problems = state.monitoring().open.values().map(|record| &record.problem);
    let mut own = problems.filter(|problem| problem.deployments.contains(name));
    let failure = own.find(|problem| match problem.kind {
        ProblemKind::CrashLoop => true,
        ProblemKind::RolloutFailed => has_data,
        _ => false,
    })?;
    Some(format!("it had a problem: {}", failure.title))
}
