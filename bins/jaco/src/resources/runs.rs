//! Implements `jaco get schedules` and `jaco get runs`: services with a schedule and their runs.

use std::collections::BTreeSet;

use clap::Args;
use jaco_client::{Client, StatusQuery, StatusView};
use jaco_model::{
    error::{ApiError, ErrorCode},
    model::{
        Concurrency, DeploymentName, DeploymentStatus, RunState, RunStatus, ServiceName, Timestamp,
    },
};
use serde::Serialize;

use crate::{
    args::{complete, target::Target},
    error::Error,
    output::{
        Output,
        style::{span, upper},
        table::{Field, Table},
    },
};

/// The arguments of `jaco get schedules` and `jaco get runs`.
#[derive(Debug, Args)]
pub struct RunsArgs {
    /// Filter by deployment or service.
    #[arg(value_name = "DEPLOYMENT[/SERVICE]", add = complete::targets())]
    pub target: Option<Target>,
}

/// A scheduled run with its deployment and service.
#[derive(Debug, Serialize)]
pub(crate) struct RunRow<'a> {
    /// The deployment.
    pub deployment: &'a DeploymentName,
    /// The service.
    pub service: &'a ServiceName,
    /// The run.
    #[serde(flatten)]
    pub run: &'a RunStatus,
}

/// A schedule with its deployment and service.
#[derive(Debug, Serialize)]
pub(crate) struct ScheduleRow<'a> {
    /// The deployment.
    pub deployment: &'a DeploymentName,
    /// The service.
    pub service: &'a ServiceName,
    /// The cron expression.
    pub expression: &'a str,
    /// The time zone of the expression.
    pub timezone: &'a str,
    /// The policy for a scheduled run while an earlier one has not ended.
    pub concurrency: Concurrency,
    /// The time of the next scheduled run; absent while the schedule is suspended.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub next: Option<Timestamp>,
    /// The newest stored run.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub last: Option<&'a RunStatus>,
}

/// Returns the runs of the deployments, for each service the newest first.
pub(crate) fn rows<'a>(
    deployments: impl Iterator<Item = &'a DeploymentStatus>,
    service: Option<&ServiceName>,
) -> Vec<RunRow<'a>> {
    let mut rows = Vec::new();
    for d in deployments {
        for s in d.services.iter().filter(|s| service.is_none_or(|name| s.name == *name)) {
            let runs = s.cron.iter().flat_map(|cron| &cron.runs);
            rows.extend(runs.map(|run| RunRow { deployment: &d.name, service: &s.name, run }));
        }
    }
    rows
}

/// Builds the table of runs.
#[must_use]
pub(crate) fn table(rows: &[RunRow<'_>], now: Timestamp) -> Table {
    let mut table =
        Table::new(&["SERVICE", "TICK", "STATE", "NODE", "TOOK", "EXIT", "REPLICA", "REASON"])
            .with_optional(&["REPLICA", "NODE", "TOOK"]);
    for RunRow { deployment, service, run } in rows {
        table.row([
            format!("{deployment}/{service}").into(),
            format_scheduled_time(run.tick).into(),
            Field::state(upper(&run.state)),
            run.node.as_ref().map(ToString::to_string).unwrap_or_default().into(),
            format_run_time(run, now).into(),
            run.exit_code.map(|code| code.to_string()).unwrap_or_default().into(),
            run.replica.as_ref().map(ToString::to_string).unwrap_or_default().into(),
            run.reason.clone().unwrap_or_default().into(),
        ]);
    }
    table
}

/// Returns how long a run took, or has taken so far.
fn format_run_time(run: &RunStatus, now: Timestamp) -> String {
    let until = match run.state {
        RunState::Running => Some(now),
        _ => run.ended_at,
    };
    match (run.started_at, until) {
        (Some(from), Some(until)) => span(until.since(from)),
        _ => String::new(),
    }
}

/// Formats the time of a scheduled run, which is a whole second.
fn format_scheduled_time(time: Timestamp) -> String {
    time.to_string().replace(".000Z", "Z")
}

/// Implements `jaco get runs`.
///
/// # Errors
/// `deployment_not_found`, `service_not_found`.
pub(crate) async fn runs(args: &RunsArgs, client: &Client, out: &mut Output) -> Result<(), Error> {
    let view = view(args, client).await?;
    let rows = rows(view.deployments(), args.service());
    out.result(&rows, |out| {
        let text = table(&rows, out.now()).render(out);
        out.text(&text)
    })
}

/// Implements `jaco get schedules`.
///
/// # Errors
/// `deployment_not_found`, `service_not_found`.
pub(crate) async fn schedules(
    args: &RunsArgs,
    client: &Client,
    out: &mut Output,
) -> Result<(), Error> {
    let view = view(args, client).await?;
    let service = args.service();
    let mut rows = Vec::new();
    for d in view.deployments() {
        for s in d.services.iter().filter(|s| service.is_none_or(|name| s.name == *name)) {
            rows.extend(s.cron.as_ref().map(|cron| ScheduleRow {
                deployment: &d.name,
                service: &s.name,
                expression: &cron.expression,
                timezone: &cron.timezone,
                concurrency: cron.concurrency,
                next: cron.next,
                last: cron.runs.first(),
            }));
        }
    }
    out.result(&rows, |out| {
        let text = schedule_table(&rows).render(out);
        out.text(&text)
    })
}

fn schedule_table(rows: &[ScheduleRow<'_>]) -> Table {
    let mut table =
        Table::new(&["SERVICE", "SCHEDULE", "TIMEZONE", "CONCURRENCY", "NEXT", "LAST", "STATE"])
            .with_optional(&["CONCURRENCY", "TIMEZONE"]);
    for row in rows {
        table.row([
            format!("{}/{}", row.deployment, row.service).into(),
            row.expression.into(),
            row.timezone.into(),
            upper(&row.concurrency).into(),
            row.next.map_or_else(|| "SUSPENDED".to_owned(), format_scheduled_time).into(),
            row.last.map(|run| format_scheduled_time(run.tick)).unwrap_or_default().into(),
            row.last.map_or_else(|| "".into(), |run| Field::state(upper(&run.state))),
        ]);
    }
    table
}

impl RunsArgs {
    fn service(&self) -> Option<&ServiceName> {
        self.target.as_ref().and_then(|t| t.service.as_ref())
    }
}

/// Fetches the status of the requested deployments. A named deployment or service must exist.
async fn view(args: &RunsArgs, client: &Client) -> Result<StatusView, Error> {
    let deployment = args.target.as_ref().map(|t| t.deployment.clone());
    let view = client.status(&StatusQuery { deployment, ..StatusQuery::default() }).await?;
    let Some(Target { deployment, service }) = &args.target else { return Ok(view) };
    let missing =
        |code, what: String| Err(jaco_client::Error::Api(ApiError::new(code, what)).into());
    let Some(found) = view.deployment(deployment) else {
        let what = format!("there is no deployment {deployment}");
        return missing(ErrorCode::DeploymentNotFound, what);
    };
    let known: BTreeSet<_> = found.services.iter().map(|s| &s.name).collect();
    match service {
        Some(service) if !known.contains(service) => {
            let what = format!("deployment {deployment} has no service {service}");
            missing(ErrorCode::ServiceNotFound, what)
        }
        _ => Ok(view),
    }
}
