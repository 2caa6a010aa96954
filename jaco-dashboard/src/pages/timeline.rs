//! Shows the audit log and the events of replicas in one list.

use futures::{TryStreamExt as _, future::Either};
use jaco_client::{
    AuditQuery, Error, EventQuery, StatusQuery,
    model::{AuditRecord, AuditType, DeploymentName, ReplicaEvent, ReplicaState, Timestamp},
};
use maud::{Markup, html};

use crate::{
    html::{badge, layout::Page, note, periods, plain, select, table, time},
    visit::Visit,
};

const MAX_ROWS: usize = 100;

pub(super) async fn render(visit: &Visit) -> Result<Page, Error> {
    let client = &visit.client;
    let since = visit.since()?;
    let deployment = visit.fields.parse::<DeploymentName>("name")?;
    let name = visit.fields.text("name");
    let before = visit.fields.parse("before")?.unwrap_or(Timestamp(u64::MAX));
    let mut audit: Vec<_> =
        client.audit_log(&AuditQuery::default().since(since)).await?.try_collect().await?;
    let mut events: Vec<_> =
        client.events(&EventQuery { deployment, follow: false }).await?.try_collect().await?;
    let status = client.status(&StatusQuery::default()).await?;
    // Routine steps would bury the rest.
    audit.retain(|event| {
        !matches!(event.exact_type, AuditType::SubnetAllocated | AuditType::SubnetReleased)
            && (name.is_empty() || event.payload.get("deployment").is_some_and(|own| own == name))
    });
    events.retain(|event| {
        !matches!(
            event.state,
            ReplicaState::Pending
                | ReplicaState::Pulling
                | ReplicaState::Starting
                | ReplicaState::Stopping
        )
    });
    let all = audit
        .iter()
        .map(|event| (event.at, Either::Left(event)))
        .chain(events.iter().map(|event| (event.at, Either::Right(event))));
    let mut all: Vec<_> = all.filter(|(at, _)| (since..before).contains(at)).collect();
    all.sort_by_key(|(at, _)| *at);
    let oldest = all.iter().nth_back(MAX_ROWS).map(|(at, _)| *at);
    let rows = all.iter().rev().take_while(|(at, _)| Some(*at) >= oldest).map(|(at, entry)| {
        let [subject, what, by, details] = match entry {
            Either::Left(event) => describe_audit(event),
            Either::Right(ReplicaEvent { replica, state, node, reason, .. }) => [
                plain(replica),
                badge(state),
                plain(node),
                note(reason.as_ref().map(|reason| &reason.message)),
            ],
        };
        [subject, what, time(visit.now, *at), by, details]
    });
    let body = html! {
        form.filter action="./timeline" {
            (select("Deployment", "name", name, Some("All"), status.deployments().map(|deployment| &deployment.name)))
            input type="hidden" name="period" value=(visit.fields.text("period"));
            button { "Show" }
        }
        (table(["Subject", "Event", "Time", "By", "Details"], rows, "Nothing has happened in this period."))
        @if let Some(oldest) = oldest { p { a.button href=(visit.link_with("before", &oldest.to_string())) { "Older entries" } } }
    };
    Ok(Page { refresh: Some(10), ..Page::new("Timeline", periods(visit), body) })
}

fn describe_audit(record: &AuditRecord) -> [Markup; 4] {
    let mut facts = record.details();
    let subject = ["volume", "replica", "deployment", "node", "domain"]
        .into_iter()
        .find_map(|key| facts.remove(key));
    if facts.remove("transfer").is_some() {
        facts.remove("backup");
        facts.remove("deployment");
    }
    let details =
        Vec::from_iter(facts.iter().map(|(key, value)| format!("{key}: {value:.200}"))).join(" · ");
    [
        plain(subject.as_deref().unwrap_or("cluster")),
        badge(&record.exact_type),
        plain(&record.actor.identity),
        note(Some(details)),
    ]
}
