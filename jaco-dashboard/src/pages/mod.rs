//! The pages. Each reads what it shows through the user's client.

mod backups;
mod deployment;
mod edge;
mod explain;
mod incident;
mod incidents;
pub(crate) mod logs;
mod manifest;
mod nodes;
mod overview;
mod recovery;
mod replicas;
mod repos;
mod revisions;
mod routes;
mod search;
mod terminal;
mod timeline;
pub(crate) mod updates;
mod volumes;

use futures::FutureExt as _;
use jaco_client::Error;
use maud::html;

use crate::{actions, html::layout::Page, visit::Visit};

pub(crate) async fn render(visit: &Visit) -> Result<Page, Error> {
    let page = match visit.page.as_str() {
        "" => overview::render(visit).boxed(),
        "deployment" => deployment::render(visit).boxed(),
        "revisions" => revisions::render(visit).boxed(),
        "build" => repos::render_build(visit).boxed(),
        "explain" => explain::render(visit).boxed(),
        "logs" => logs::render(visit).boxed(),
        "nodes" => nodes::render(visit).boxed(),
        "volumes" => volumes::render(visit).boxed(),
        "backups" => backups::render(visit).boxed(),
        "routes" => routes::render(visit).boxed(),
        "timeline" => timeline::render(visit).boxed(),
        "incident" => incident::render(visit).boxed(),
        "incidents" => incidents::render(visit).boxed(),
        "manifest" => manifest::render(visit).boxed(),
        "search" => search::render(visit).boxed(),
        "terminal" => terminal::render(visit).boxed(),
        // Pages that do not update themselves poll this one for their title and their icon.
        "pulse" => return Ok(Page::fixed("", html! {})),
        _ => actions::preview(visit).boxed(),
    };
    page.await
}
