//! The pages. Each reads what it shows through the user's client.

mod backups;
mod deployment;
mod edge;
mod explain;
mod logs;
mod nodes;
mod overview;
mod repos;
mod revisions;
mod routes;
mod timeline;
pub(crate) mod updates;
mod volumes;

use futures::FutureExt as _;
use jaco_client::Error;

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
        _ => actions::preview(visit).boxed(),
    };
    page.await
}
