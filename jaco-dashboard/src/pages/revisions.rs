//! Shows the revisions of a deployment, and what one of them has changed.

use jaco_client::{Error, model::DeploymentName};
use maud::html;

use crate::{
    actions::Action,
    html::{badge, differences, layout::Page, plain, table, time},
    visit::{Visit, link},
};

pub(super) async fn render(visit: &Visit) -> Result<Page, Error> {
    let name: DeploymentName = visit.fields.require("name")?;
    let chosen: Option<u64> = visit.fields.parse("revision")?;
    let mut history = visit.client.history(&name).await?;
    history.sort_by_key(|revision| std::cmp::Reverse(revision.number));
    let changes = match history
        .array_windows()
        .find(|[new, _]| chosen.is_none_or(|chosen| chosen == new.number))
    {
        Some([new, old]) => {
            Some((new.number, visit.client.diff_revisions(&name, old.number, new.number).await?))
        }
        None => None,
    };
    let rows = history.iter().map(|revision| {
        let number = revision.number.to_string();
        let rollback = if revision.in_force {
            badge("active")
        } else {
            Action::RollBack.button_with(visit, &[("name", name.as_str()), ("to", &number)])
        };
        [
            html! { a.name href=(visit.link_with("revision", &number)) { "Revision " (number) } },
            plain(&revision.origin),
            plain(&revision.actor.identity),
            time(visit.now, revision.at),
            rollback,
        ]
    });
    let body = html! {
        @if let Some((number, changes)) = changes { section { h2 { "Changes in revision " (number) } (differences(&changes)) } }
        section { h2 { "Revisions" } (table(["Revision", "Origin", "By", "Created", "Actions"], rows, "There are no revisions.")) }
    };
    let tools = html! { a.button href=(link("deployment", &[("name", name.as_str())])) { "Back to " (name) } };
    Ok(Page { tools, ..Page::fixed(format!("History of {name}"), body) })
}
