//! Shows the revisions of a deployment, and what one of them has changed.

use std::cmp::Reverse;

use jaco_client::{
    Error, RevisionSummary,
    model::{DeploymentName, GitCommit},
};
use maud::{Html, html};

use super::updates::{read_updates, render_safety_points};
use crate::{
    actions::Action,
    html::{Tone, differences, layout::Page, note, plain, table, time},
    visit::{Visit, link_to},
};

pub(super) async fn render(visit: &Visit) -> Result<Page, Error> {
    let name: DeploymentName = visit.fields.require("name")?;
    let chosen: Option<u64> = visit.fields.parse("revision")?;

    let mut history = visit.client.history(&name).await?;
    history.sort_by_key(|revision| Reverse(revision.number));

    let changes = render_changes(visit, &name, &history, chosen).await?;
    let updates = read_updates(visit, &name).await?;
    let commits = visit.client.commits(&name).await?;
    let list = table(
        ["Revision", "Origin", "By", "Created", "Actions"],
        history
            .iter()
            .map(|revision| list_revision(visit, &name, revision, commits.get(&revision.number))),
        "There are no revisions.",
    );

    let body = html! {
        (changes)
        section { h2 { "Revisions" } (list) }
        (render_safety_points(visit, &updates))
    };
    let tools = html! {
        a.button href=(link_to("deployment", name.as_str())) { "Back to " (name) }
    };
    Ok(Page::fixed(format!("History of {name}"), body).with_tools(tools))
}

/// Compares the chosen revision, or else the newest, with its predecessor in the history.
async fn render_changes(
    visit: &Visit,
    name: &DeploymentName,
    history: &[RevisionSummary],
    chosen: Option<u64>,
) -> Result<Html, Error> {
    let mut pairs = history.array_windows();
    let Some([new, old]) = pairs.find(|[new, _]| chosen.is_none_or(|chosen| chosen == new.number))
    else {
        return Ok(html! {});
    };

    let changes = visit.client.diff_revisions(name, old.number, new.number).await?;
    Ok(html! {
        section {
            h2 { "Changes in revision " (new.number) }
            (differences(&changes))
        }
    })
}

fn list_revision(
    visit: &Visit,
    name: &DeploymentName,
    revision: &RevisionSummary,
    commit: Option<&GitCommit>,
) -> [Html; 5] {
    let number = revision.number.to_string();
    let rollback = if revision.in_force {
        Tone::Good.badge("active")
    } else {
        Action::RollBack.button_with(visit, &[("name", name.as_str()), ("to", &number)])
    };

    [
        html! { a.name href=(visit.link_with("revision", &number)) { "Revision " (number) } },
        html! { (revision.origin) (note(commit)) },
        plain(&revision.actor.identity),
        time(visit.now, revision.at),
        rollback,
    ]
}
