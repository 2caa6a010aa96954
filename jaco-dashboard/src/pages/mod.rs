//! The pages. Each reads what it shows through the visitor's client.

mod deployment;
mod logs;
mod nodes;
mod overview;
mod revisions;
mod routes;
mod timeline;
mod volumes;

use futures::FutureExt as _;
use jaco_client::Error;
use maud::html;

use crate::{
    actions,
    html::{layout::Page, prose},
    visit::{Visit, link},
};

pub(crate) async fn render(visit: &Visit) -> Result<Page, Error> {
    match &*visit.page {
        "" => overview::render(visit).boxed(),
        "deployment" => deployment::render(visit).boxed(),
        "revisions" => revisions::render(visit).boxed(),
        "explain" => explain(visit).boxed(),
        "logs" => logs::render(visit).boxed(),
        "nodes" => nodes::render(visit).boxed(),
        "volumes" => volumes::render(visit).boxed(),
        "backups" => volumes::render_backups(visit).boxed(),
        "routes" => routes::render(visit).boxed(),
        "timeline" => timeline::render(visit).boxed(),
        _ => actions::preview(visit).boxed(),
    }
    .await
}

async fn explain(visit: &Visit) -> Result<Page, Error> {
    let name = visit.fields.text("name");
    let all = visit.client.explain(name).await?;
    let has_logs = all
        .iter()
        .any(|text| !text.subject.starts_with("route ") && !text.subject.starts_with("volume "));
    let body = html! {
        @for text in &all {
            h2 { "About the " (text.subject) }
            dl.card {
                dt { "State" } dd { (prose(&text.state)) }
                @for (heading, lines) in text.sections() { dt { (heading) } dd { @for line in lines { p { (prose(line)) } } } }
            }
        }
    };
    Ok(Page::new(
        name,
        html! { @if has_logs { a.button href=(link("logs", &[("name", name)])) { "Logs" } } },
        body,
    ))
}
