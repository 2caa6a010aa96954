//! Shares code between the commands that change a deployment: `--wait` and the report of the change.

use std::{collections::BTreeMap, pin::pin, sync::Mutex, time::Duration};

use clap::Args;
use jaco_client::{Changed, Client, Goal, StatusView, Wait};
use jaco_model::{
    model::{DeploymentName, DeploymentState, ReplicaState, ReplicaStatus, ServiceName},
    sync::LockExt as _,
};
use serde::Serialize;
use tokio::time::{Instant, interval_at};

use crate::{
    cli::duration,
    error::Error,
    output::{Output, progress::Progress, style::age},
    resources::{replicas::explain_missing_volumes, updates::read_updates},
};

/// Time between two reminders of what a command waits for, if it is not on a terminal.
const REMINDER_INTERVAL: Duration = Duration::from_secs(10);

/// The flag `--wait[=<duration>]`.
#[derive(Debug, Clone, Default, Args)]
pub struct WaitFlag {
    /// Wait for the change to complete (5m unless DURATION is given); on failure or timeout, print
    /// the reasons and exit with status 1.
    #[arg(
        long,
        value_name = "DURATION",
        num_args = 0..=1,
        require_equals = true,
        default_missing_value = "5m",
        value_parser = duration
    )]
    pub wait: Option<Duration>,
}

impl WaitFlag {
    /// Returns the time limit, or `None` if the command must not wait.
    #[must_use]
    pub const fn limit(&self) -> Option<Duration> {
        self.wait
    }
}

/// Builds the wait for a whole deployment.
#[must_use]
pub fn build_wait(
    deployment: &DeploymentName,
    goal: Goal,
    revision: Option<u64>,
    timeout: Duration,
) -> Wait {
    Wait { deployment: deployment.clone(), service: None, goal, revision, timeout }
}

/// Waits, and shows the progress on standard error. Warns if the goal is reached although something is wrong, for example
/// with a published port, and about running replicas that have a reason, for example because they began with empty volumes.
///
/// # Errors
/// When the goal is not reached, with the reasons and the last output of failed replicas.
pub async fn wait(goal: &Wait, client: &Client, out: &Output) -> Result<(), Error> {
    wait_for_replicas(goal, &BTreeMap::new(), client, out).await
}

/// Waits until a new revision runs. If it has a safety point, says how to return to that.
pub(crate) async fn wait_for_version(
    name: &DeploymentName,
    revision: u64,
    limit: Duration,
    client: &Client,
    out: &Output,
) -> Result<(), Error> {
    let mut result =
        wait(&build_wait(name, Goal::Running, Some(revision), limit), client, out).await;
    if !matches!(result, Ok(()) | Err(Error::NotReached { .. } | Error::NotInTime { .. })) {
        return result;
    }

    // The advice must not hide the result.
    let Ok(updates) = read_updates(name, client).await else { return result };
    let Some(point) = updates.safety_points.iter().find(|point| point.is_default) else {
        return result;
    };
    let advice = format!(
        "`jaco rollback {name} --with-data` restores revision {} with its data of {} ago; this \
         safety point expires in {}",
        point.revision,
        age(out.now(), point.taken_at),
        age(point.expires_at, out.now())
    );
    match &mut result {
        Err(Error::NotReached { reasons, .. } | Error::NotInTime { reasons, .. }) => {
            reasons.push(advice)
        }
        _ => out.say(&format!("{advice}.")),
    }
    result
}

/// Waits like [`wait`], and then until these services have no more replicas than that.
///
/// # Errors
/// As [`wait`].
pub async fn wait_for_replicas(
    goal: &Wait,
    replicas: &BTreeMap<ServiceName, u32>,
    client: &Client,
    out: &Output,
) -> Result<(), Error> {
    let progress = Mutex::new(Progress::of(&goal.deployment, out));
    let mut defect = None;
    let mut noteworthy = Vec::new();
    let result = {
        let waiting = client.wait_for_replicas(goal, replicas, |view| {
            progress.lock_anyway().show(view);
            defect = find_defect(goal, view);
            noteworthy = find_replicas_with_reasons(goal, view);
        });
        let mut reminders = interval_at(Instant::now() + REMINDER_INTERVAL, REMINDER_INTERVAL);
        let mut waiting = pin!(waiting);
        loop {
            tokio::select! {
                result = &mut waiting => break result,
                _ = reminders.tick() => progress.lock_anyway().remind(),
            }
        }
    };
    progress.lock_anyway().end();
    for replica in noteworthy.iter().filter(|replica| replica.state == ReplicaState::Running) {
        if let Some(reason) = &replica.reason {
            out.warn(&format!("{}: {reason}", replica.id));
        }
    }
    explain_missing_volumes(&noteworthy, out);
    match result {
        Ok(()) => {
            if let Some(defect) = defect {
                out.warn(&format!("{}: {defect}", goal.deployment));
            }
            Ok(())
        }
        Err(jaco_client::Error::NotReached { what, goal, reasons }) => {
            Err(Error::NotReached { what, goal, reasons })
        }
        Err(jaco_client::Error::NotInTime { what, goal, after, reasons }) => {
            Err(Error::NotInTime { what, goal, after, reasons, follows_change: true })
        }
        Err(error) => Err(error.into()),
    }
}

/// Returns the awaited replicas that have a reason, if they have to run.
fn find_replicas_with_reasons(goal: &Wait, view: &StatusView) -> Vec<ReplicaStatus> {
    let has_to_run = matches!(goal.goal, Goal::Running | Goal::Rollout);
    let replicas = view.replicas_of(&goal.deployment, goal.service.as_ref());
    replicas.filter(|replica| has_to_run && replica.reason.is_some()).cloned().collect()
}

/// Returns the reason why a whole deployment is degraded, if it has to run.
fn find_defect(goal: &Wait, view: &StatusView) -> Option<String> {
    let has_to_run = matches!(goal.goal, Goal::Running | Goal::Rollout) && goal.service.is_none();
    let deployment = view.deployment(&goal.deployment).filter(|_| has_to_run)?;
    let is_degraded = deployment.state == DeploymentState::Degraded;
    deployment.reason.clone().filter(|_| is_degraded)
}

#[derive(Serialize)]
struct ChangeReport<'a> {
    deployment: &'a DeploymentName,
    #[serde(flatten)]
    changed: Changed,
}

/// Prints the result of a change: `done` if anything changed.
///
/// # Errors
/// When standard output is closed.
pub fn report(
    deployment: &DeploymentName,
    changed: Changed,
    done: &str,
    out: &mut Output,
) -> Result<(), Error> {
    out.result(&ChangeReport { deployment, changed }, |out| {
        if changed.changed {
            out.line(&format!("{done} (revision {})", changed.revision))
        } else {
            out.line(&format!("Nothing to change (revision {})", changed.revision))
        }
    })?;
    out.flush()?;
    if changed.changed {
        announce("Changed", deployment, out);
    }
    Ok(())
}

/// Says which deployment on which cluster has changed, if the cluster is known.
pub(crate) fn announce(verb: &str, deployment: &DeploymentName, out: &Output) {
    if out.cluster.is_some() {
        out.say(&format!("{verb} {}.", out.locate(deployment)));
    }
}

/// Lists services with their deployment, or names the deployment if there are none.
pub(crate) fn name_services(deployment: &DeploymentName, services: &[ServiceName]) -> String {
    let names: Vec<_> = services.iter().map(|service| format!("{deployment}/{service}")).collect();
    if names.is_empty() { deployment.to_string() } else { names.join(", ") }
}
