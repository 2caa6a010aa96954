//! Shows the audit log, the events of replicas and the problems in one list.

use std::{collections::BTreeSet, ops::Range};

use futures::TryStreamExt as _;
use jaco_client::{
    AuditQuery, Error, EventQuery, StatusQuery, StatusView,
    model::{
        AuditRecord, AuditType, ClusterProblem, DeploymentName, ReplicaEvent, ReplicaId,
        ReplicaState, Timestamp, units,
    },
};
use maud::{Html, html};

use crate::{
    html::{
        badge,
        layout::{Page, Refresh},
        note, periods, plain,
        problems::{link_incident, rate_problem, render_cause},
        select, table, time,
    },
    visit::Visit,
};

const MAX_ROWS: usize = 100;
/// The number of changes that an incident shows from before its beginning, and from after it.
const MAX_CHANGES: usize = 5;
const MAX_VALUE_CHARS: usize = 200;
/// The entries of a payload that can name the subject of an event, the most specific first.
const SUBJECT_KEYS: [&str; 5] = ["volume", "replica", "deployment", "node", "domain"];

enum TimelineEntry {
    Audit(AuditRecord),
    Replica(ReplicaEvent),
    Problem(Box<ClusterProblem>),
}

impl TimelineEntry {
    fn at(&self) -> Timestamp {
        match self {
            Self::Audit(record) => record.at,
            Self::Replica(event) => event.at,
            Self::Problem(problem) => problem.since,
        }
    }

    /// Returns whether it is one of the many routine steps that would bury the other entries.
    fn is_routine(&self, status: &StatusView) -> bool {
        use ReplicaState::{Completed, Pending, Pulling, Running, Starting, Stopping};

        match self {
            Self::Audit(record) => is_bookkeeping(record),
            Self::Replica(event) => match event.state {
                Pending | Pulling | Starting | Stopping => true,
                Running | Completed => is_scheduled(status, &event.replica),
                _ => false,
            },
            Self::Problem(_) => false,
        }
    }

    fn render(&self, now: Timestamp) -> [Html; 5] {
        match self {
            Self::Audit(record) => list_audit_record(record, now),
            Self::Replica(event) => list_replica_event(event, now),
            Self::Problem(problem) => list_problem(problem, now),
        }
    }
}

fn is_scheduled(status: &StatusView, replica: &ReplicaId) -> bool {
    let mut services =
        status.deployment(&replica.deployment).into_iter().flat_map(|row| &row.services);
    services.any(|service| service.name == replica.service && service.cron.is_some())
}

pub(super) async fn render(visit: &Visit) -> Result<Page, Error> {
    let since = visit.since()?;
    let deployment = visit.fields.parse("name")?;
    let before = visit.fields.parse("before")?.unwrap_or(Timestamp(u64::MAX));

    let mut entries = read_entries(visit, since, deployment).await?;
    let status = visit.client.status(&StatusQuery::default()).await?;

    entries.retain(|entry| !entry.is_routine(&status) && (since..before).contains(&entry.at()));
    entries.sort_by_key(TimelineEntry::at);
    entries.reverse();

    // The next page begins before a time, so this page must have all entries of its oldest time.
    let oldest = entries.get(MAX_ROWS).map(TimelineEntry::at);
    if let Some(oldest) = oldest {
        entries.retain(|entry| entry.at() >= oldest);
    }

    let deployments = status.deployments().map(|deployment| &deployment.name);
    let list = table(
        ["Subject", "Event", "Time", "By", "Details"],
        entries.iter().map(|entry| entry.render(visit.now)),
        "Nothing has happened in this period.",
    );

    let body = html! {
        form.filter action="./timeline" {
            (select("Deployment", "name", visit.fields.text("name"), Some("All"), deployments))
            input type="hidden" name="period" value=(visit.fields.text("period"));
            button { "Show" }
        }
        (list)
        @if let Some(oldest) = oldest {
            p { a.button href=(visit.link_with("before", &oldest.to_string())) { "Older entries" } }
        }
    };
    Ok(Page::new("Timeline", body).with_tools(periods(visit)).with_refresh(Refresh::Slow))
}

/// Shows the last changes before an incident, and those during it. Without `deployments`, all count.
pub(super) async fn render_changes(
    visit: &Visit,
    period: Range<Timestamp>,
    began: Timestamp,
    deployments: &BTreeSet<DeploymentName>,
) -> Result<Html, Error> {
    let mut query = AuditQuery::default().with_since(period.start);
    query.until = Some(period.end);
    let mut records: Vec<_> = visit.client.audit_log(&query).await?.try_collect().await?;
    records.retain(|record| {
        let owner = find_deployment(record).filter(|_| !deployments.is_empty());
        !is_bookkeeping(record)
            && owner.is_none_or(|owner| deployments.iter().any(|name| name.as_str() == owner))
    });
    let (earlier, later): (Vec<_>, Vec<_>) =
        records.iter().rev().partition(|record| record.at < began);

    let list = |records: &[&AuditRecord]| {
        let rows = records.iter().take(MAX_CHANGES).map(|record| {
            let [subject, event, _, author, details] = list_audit_record(record, visit.now);
            let distance = if record.at < began {
                format!("{} before", units::age(began, record.at))
            } else {
                format!("{} later", units::age(record.at, began))
            };
            [subject, event, html! { time datetime=(record.at) { (distance) } }, author, details]
        });
        table(
            ["Subject", "Event", "Time", "By", "Details"],
            rows,
            "The audit log has no change in the hour before.",
        )
    };
    Ok(html! {
        h2 { "What changed just before" }
        (list(&earlier))
        @if !later.is_empty() { h2 { "What happened next" } (list(&later)) }
    })
}

/// Returns the deployment that a record is about. Some records name only a replica.
fn find_deployment(record: &AuditRecord) -> Option<&str> {
    let name = record.payload.get("deployment").or(record.payload.get("replica"))?;
    name.split('.').next()
}

fn is_bookkeeping(record: &AuditRecord) -> bool {
    matches!(record.exact_type, AuditType::SubnetAllocated | AuditType::SubnetReleased)
}

/// Reads the entries of one deployment, or of everything that the user may see.
async fn read_entries(
    visit: &Visit,
    since: Timestamp,
    deployment: Option<DeploymentName>,
) -> Result<Vec<TimelineEntry>, Error> {
    let mut entries = Vec::new();

    for problem in visit.list_incidents() {
        if deployment.as_ref().is_none_or(|chosen| problem.deployments.contains(chosen)) {
            entries.push(TimelineEntry::Problem(Box::new(problem.clone())));
        }
    }

    let mut records = visit.client.audit_log(&AuditQuery::default().with_since(since)).await?;
    while let Some(record) = records.try_next().await? {
        let owner = find_deployment(&record);
        if deployment.as_ref().is_none_or(|chosen| owner == Some(chosen.as_str())) {
            entries.push(TimelineEntry::Audit(record));
        }
    }

    let mut events = visit.client.events(&EventQuery { deployment, follow: false }).await?;
    while let Some(event) = events.try_next().await? {
        entries.push(TimelineEntry::Replica(event));
    }

    Ok(entries)
}

fn list_audit_record(record: &AuditRecord, now: Timestamp) -> [Html; 5] {
    let mut facts = record.details();
    let subject = SUBJECT_KEYS.into_iter().find_map(|key| facts.remove(key));

    // The ids of a transfer and of its backup are too long for a row, and the name of its volume
    // already has the deployment.
    if facts.remove("transfer").is_some() {
        facts.remove("backup");
        facts.remove("deployment");
    }

    facts.retain(|_, value| !matches!(value.as_str(), "" | "false"));
    let details: Vec<_> = facts
        .iter()
        .map(|(key, value)| format!("{}: {value:.MAX_VALUE_CHARS$}", key.replace('_', " ")))
        .collect();

    [
        plain(subject.as_deref().unwrap_or("cluster")),
        badge(&record.exact_type),
        time(now, record.at),
        plain(&record.actor.identity),
        note(Some(details.join(" · "))),
    ]
}

fn list_replica_event(event: &ReplicaEvent, now: Timestamp) -> [Html; 5] {
    [
        plain(&event.replica),
        badge(&event.state),
        time(now, event.at),
        plain(&event.node),
        note(event.reason.as_ref().map(|reason| &reason.message)),
    ]
}

fn list_problem(problem: &ClusterProblem, now: Timestamp) -> [Html; 5] {
    let (tone, label) = rate_problem(problem);
    let duration = units::span(problem.measure_duration(now));
    let is_over = problem.recovered_at.or(problem.ended_at).is_some();
    let course = if is_over { "lasted" } else { "for" };

    [
        html! { a.name href=(link_incident(problem)) { (problem.title) } },
        tone.badge(label),
        time(now, problem.since),
        html! {},
        html! { small { (course) " " (duration) " · " (render_cause(problem)) } },
    ]
}
