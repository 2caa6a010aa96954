//! Shows the manifest that a deployment runs. It never asks for the secrets, whatever the role.

use std::fmt::Display;

use jaco_client::{
    Error,
    model::{DeploymentName, ServiceStorage},
};
use maud::{Html, html};
use serde_saphyr::to_string;

use crate::{
    html::{layout::Page, note},
    visit::{Visit, link_to},
};

pub(super) async fn render(visit: &Visit) -> Result<Page, Error> {
    let name: DeploymentName = visit.fields.require("name")?;
    let fetched = visit.client.deployment(&name, None, false).await?;
    // The cluster shows labels to deployers, but proxies read passwords from them.
    let mut document = jaco_manifest::mask_for_viewers(&fetched.document);
    let mut services = std::mem::take(&mut document.services);
    for (schedule, container) in services.values_mut() {
        // These are JACO's own records, which no file has.
        container.references.clear();
        schedule.storage = ServiceStorage::default();
        schedule.sealed_dumps = None;
    }

    let revision = fetched.revision;
    let body = html! {
        (note(Some(format!("Revision {revision}, with its defaults and without its secrets."))))
        @for (service, (schedule, container)) in &services {
            section.card {
                h2 { (service) }
                div.columns {
                    div { small { "Container" } (render_yaml(to_string(container))) }
                    div { small { "Scheduling" } (render_yaml(to_string(schedule))) }
                }
            }
        }
        section.card { h2 { "Routes, networks and volumes" } (render_yaml(to_string(&document))) }
    };
    let tools = html! {
        a.button href=(link_to("deployment", name.as_str())) { "Back to " (name) }
    };
    Ok(Page::fixed(format!("Manifest of {name}"), body).with_tools(tools))
}

/// Shows YAML with its keys in colour. The services have sections of their own.
fn render_yaml(yaml: Result<String, impl Display>) -> Html {
    let yaml = yaml.unwrap_or_else(|error| error.to_string());
    html! {
        pre {
            @for line in yaml.split_inclusive('\n').filter(|line| *line != "services: {}\n") {
                @match line.split_once(": ").or_else(|| line.split_once(":\n")) {
                    Some((key, _)) => { span.ink.busy { (key) } (line[key.len()..]) }
                    None => (line),
                }
            }
        }
    }
}
