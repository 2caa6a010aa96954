//! Shows a terminal into a replica. Only its button starts a shell, so that no link can.

use jaco_client::Error;
use maud::html;

use crate::{
    html::layout::Page,
    terminal::read_replica,
    visit::{Visit, link_to},
};

pub(super) async fn render(visit: &Visit) -> Result<Page, Error> {
    let replica = visit.client.replica(&read_replica(visit)?).await?;
    let socket = link_to("terminal-socket", &replica.id.to_string());

    let body = html! {
        link rel="stylesheet" href="/xterm.css";
        script src="/terminal.js" defer {}
        form #connect.filter data-socket=(socket) data-key=(visit.form_key) {
            label { "Shell" input name="shell" value="sh" autocapitalize="none" required; }
            button.primary { "Connect" }
        }
        p #connection role="status" {
            "The shell runs on " (replica.node) ", and appears in the audit log under your name."
        }
        div.screen { div #terminal {} }
    };
    let tools = html! {
        @let deployment = replica.id.deployment.as_str();
        a.button href=(link_to("deployment", deployment)) { "Back to " (deployment) }
    };
    Ok(Page::fixed(format!("Terminal into {}", replica.id), body).with_tools(tools))
}
