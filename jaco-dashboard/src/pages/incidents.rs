//! Lists the current and the past problems, and the targets that hear of them.

use jaco_client::{
    Error,
    model::{ClusterProblem, NotificationTarget, Role, units},
};
use maud::{Html, html};

use crate::{
    actions::Action,
    html::{
        Tone, clock,
        layout::Page,
        note, plain,
        problems::{link_incident, rate_problem},
        table,
    },
    visit::Visit,
};

pub(super) async fn render(visit: &Visit) -> Result<Page, Error> {
    let mut targets = None;
    if visit.has_role(Role::Admin, None) {
        targets = Some(visit.client.notification_targets().await?);
    }

    let rows = visit.list_incidents().map(|problem| list_incident(visit, problem));
    let body = html! {
        (table(["Incident", "State", "Began", "Duration"], rows, "No incident is on record."))
        @if let Some(targets) = targets {
            section {
                h2 { "Notifications" }
                (table(
                    ["Target", "State", "Kind", "Host", "Actions"],
                    targets.iter().map(|target| list_target(visit, target)),
                    "Nobody is told of incidents. `jaco notify add` adds a target.",
                ))
            }
        }
    };
    Ok(Page::new("Incidents", body))
}

fn list_incident(visit: &Visit, problem: &ClusterProblem) -> [Html; 4] {
    let (tone, label) = rate_problem(problem);
    [
        html! { a.name href=(link_incident(problem)) { (problem.title) } },
        html! { (tone.badge(label)) (note(problem.silenced_until.map(|_| "silenced"))) },
        clock(visit, problem.since),
        plain(units::span(problem.measure_duration(visit.now))),
    ]
}

fn list_target(visit: &Visit, target: &NotificationTarget) -> [Html; 5] {
    let state = match (&target.error, target.pending) {
        (Some(error), _) => html! { (Tone::Bad.badge("failing")) (note(Some(error))) },
        (None, 0) => Tone::Idle.badge("nothing to send"),
        (None, _) => Tone::Busy.badge("sending"),
    };
    [
        plain(&target.name),
        state,
        plain(target.kind),
        plain(&target.host),
        Action::TestTarget.button(visit, &target.name),
    ]
}
