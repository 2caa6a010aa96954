//! Builds the tables of deployments, services and replicas.

use jaco_client::{ErrorCode, StatusView};
use jaco_model::model::{
    DeploymentState, DeploymentStatus, ReplicaState, ReplicaStatus, RolloutPhase, RolloutStatus,
    ServiceName, ServiceStatus, Timestamp,
};

use crate::output::{
    Output,
    style::{age, upper},
    table::{Field, Table},
};

/// Exit code of a process that was ended by SIGKILL.
const SIGKILL_EXIT_CODE: i64 = 137;

/// Builds the table of deployments.
pub(crate) fn deployment_table<'a>(
    rows: impl IntoIterator<Item = &'a DeploymentStatus>,
    now: Timestamp,
) -> Table {
    let mut table = Table::new(&[
        "DEPLOYMENT",
        "REVISION",
        "STATE",
        "SERVICES",
        "REPLICAS",
        "ROLLOUT",
        "UPDATED",
        "REASON",
    ])
    .with_optional(&["SERVICES", "UPDATED", "REVISION"]);
    for d in rows {
        let (running, desired) =
            d.services.iter().fold((0, 0), |(r, n), s| (r + s.running, n + s.desired));
        table.row([
            d.name.as_str().into(),
            d.revision.to_string().into(),
            Field::observed(upper(&d.state)),
            d.services.len().to_string().into(),
            format!("{running}/{desired}").into(),
            d.rollout.as_ref().map(|r| rollout(d, r)).unwrap_or_default().into(),
            age(now, d.updated_at).into(),
            deployment_reason(d).into(),
        ]);
    }
    table
}

fn rollout(d: &DeploymentStatus, r: &RolloutStatus) -> String {
    // An active deployment repeats the cause of a failed rollout only if that was rolled back.
    let reasons = d.reason.as_ref().zip(r.reason.as_ref());
    let is_restored = d.state == DeploymentState::Active
        && reasons.is_some_and(|(reason, cause)| reason.ends_with(cause));
    match r.from {
        failed if is_restored => format!("{failed} ROLLED_BACK"),
        0 => format!("{} {}", r.to, upper(&r.phase)),
        from => format!("{from}→{} {}", r.to, upper(&r.phase)),
    }
}

fn deployment_reason(d: &DeploymentStatus) -> String {
    let failed = d
        .rollout
        .as_ref()
        .filter(|r| matches!(r.phase, RolloutPhase::Failed | RolloutPhase::Paused))
        .and_then(|r| r.reason.clone());
    d.reason.clone().or(failed).unwrap_or_default()
}

/// Builds the table of services.
pub(crate) fn service_table<'a>(rows: impl IntoIterator<Item = &'a ServiceStatus>) -> Table {
    let mut table =
        Table::new(&["SERVICE", "IMAGE", "STATE", "RUNNING", "UPDATED", "DESIRED", "REASON"])
            .with_optional(&["UPDATED", "IMAGE"]);
    for s in rows {
        table.row([
            s.name.as_str().into(),
            s.image.as_str().into(),
            Field::observed(upper(&s.state)),
            s.running.to_string().into(),
            s.updated.to_string().into(),
            s.desired.to_string().into(),
            s.reason.clone().unwrap_or_default().into(),
        ]);
    }
    table
}

/// Builds the table of replicas. Each replica that is not running has a reason.
pub(crate) fn replica_table<'a>(
    rows: impl IntoIterator<Item = &'a ReplicaStatus>,
    now: Timestamp,
) -> Table {
    let mut table = Table::new(&[
        "REPLICA", "NODE", "STATE", "HEALTH", "REVISION", "RESTARTS", "SINCE", "REASON",
    ])
    .with_optional(&["REVISION", "SINCE", "RESTARTS"]);
    for r in rows {
        table.row([
            r.id.to_string().into(),
            r.node.as_str().into(),
            Field::observed(upper(&r.state)),
            // The last report from a lost replica says nothing about its health now.
            if r.state == ReplicaState::Lost {
                "".into()
            } else {
                Field::observed(upper(&r.health))
            },
            r.revision.to_string().into(),
            r.restarts.to_string().into(),
            age(now, r.since).into(),
            reason(r).into(),
        ]);
    }
    table
}

/// Returns the reason why a replica is not running.
#[must_use]
pub(crate) fn reason(r: &ReplicaStatus) -> String {
    if let Some(reason) = &r.reason {
        return reason.to_string();
    }
    let text = match r.state {
        ReplicaState::Running => "",
        ReplicaState::Completed => "completed",
        ReplicaState::Pending => "its node has not started it yet",
        ReplicaState::Pulling => "pulling the image",
        ReplicaState::Starting => "waiting for the health check",
        ReplicaState::Updating => "being replaced",
        ReplicaState::Stopping => "being stopped",
        ReplicaState::Stopped => "was stopped",
        ReplicaState::Lost => "its node is down or its container engine does not answer",
        ReplicaState::Degraded | ReplicaState::Failed => match r.exit_code {
            Some(code @ SIGKILL_EXIT_CODE) if r.oom_killed => {
                return format!("exited with code {code}, killed for lack of memory");
            }
            Some(code) => return format!("exited with code {code}"),
            None => "not running",
        },
    };
    text.to_owned()
}

/// Prints what to do about the replicas that wait for a missing volume, if there are any.
pub(crate) fn explain_missing_volumes<'a>(
    replicas: impl IntoIterator<Item = &'a ReplicaStatus>,
    out: &Output,
) {
    let code = ErrorCode::VolumeMissing;
    let waiting: Vec<_> = replicas
        .into_iter()
        .filter(|replica| replica.reason.as_ref().is_some_and(|reason| reason.code == Some(code)))
        .map(|replica| replica.id.to_string())
        .collect();
    if !waiting.is_empty() {
        out.hint(&format!("a volume of {} is missing: {}", waiting.join(", "), code.hint()));
    }
}

/// Returns the replicas in the view, or only those of the given service.
pub(crate) fn replicas_of<'a>(
    view: &'a StatusView,
    service: Option<&'a ServiceName>,
) -> impl Iterator<Item = &'a ReplicaStatus> {
    view.replicas().filter(move |r| service.is_none_or(|s| r.id.service == *s))
}
