//! Turns Traefik's labels into routes.
//!
//! A route must never serve a request that Traefik refuses, nor send one to another service. So an
//! HTTP router that cannot be translated is an error: without its route, its paths would fall to a
//! shorter prefix that may lack its protection.
//!
//! ```text
//! proxy, shared ─► settings ─┐
//! containers ─► objects ─────┴─ router ─► candidates ─ priority ─► routes
//! ```

mod containers;
mod default_rule;
mod entry;
mod expression;
mod label_set;
mod messages;
mod middleware;
mod objects;
mod options;
mod priority;
mod proxy;
mod replaced;
mod router;
mod routes;
mod rule;
mod service;
mod shared;
mod translation;
mod unused;
mod vocabulary;

use jaco_model::model::ServiceName;

pub(super) use self::proxy::{attach_mount, is_traefik, runs_traefik};
pub use self::shared::{check_traefik_config, mask_traefik_config};
use self::{messages::LabelReport, translation::translate_labels, unused::warn_unused};
use crate::{compose::ComposeDraft, jaco::JacoDraft, report::ProblemList, yaml::YamlNode};

/// What the labels are translated with, besides the drafts of both files.
#[derive(Clone, Copy)]
pub(super) struct LabelContext<'a> {
    /// The resolved compose document.
    pub(super) root: &'a YamlNode,
    /// The cluster's setting `traefik_config`.
    pub(super) setting: Option<&'a str>,
}

/// Adds the routes of the labels if jaco.yaml asks for them, and otherwise warns about labels that
/// route nothing.
pub(super) fn add_routes(
    jaco: &mut JacoDraft,
    compose: &mut ComposeDraft,
    context: LabelContext<'_>,
    report: &mut ProblemList<'_>,
) {
    let named = jaco.list_named_services();
    let proxies = compose.services.iter().filter(|(name, draft)| {
        is_traefik(draft) && (draft.profiles.is_empty() || named.contains(name.as_str()))
    });
    let proxies: Vec<_> = proxies.map(|(name, _)| name.clone()).collect();

    let Some(mark) = jaco.routes_from_labels else {
        if proxies.is_empty() {
            warn_unused(jaco, compose, &mut LabelReport::new(compose, report));
        }
        return;
    };

    let mut messages = LabelReport::new(compose, report);
    replaced::warn_about_replaced_guards(jaco, compose, &mut messages);
    let routes = translate_labels(jaco, compose, context, mark, &mut messages);
    if let Some(proxy) = proxies.iter().find(|proxy| named.contains(proxy.as_str())) {
        messages.refuse_named_proxy(proxy);
    } else {
        for proxy in &proxies {
            messages.announce_left_out(proxy);
        }
        for proxy in &proxies {
            leave_out(compose, proxy);
        }
    }

    compose.has_label_routes = !routes.is_empty();
    jaco.routes.extend(routes);
}

/// Removes Traefik's service, and the references to it.
fn leave_out(compose: &mut ComposeDraft, proxy: &ServiceName) {
    compose.services.remove(proxy);
    for service in compose.services.values_mut() {
        service.depends_on.retain(|dependency| dependency.service != proxy.as_str());
        service.links.retain(|link| link.service != proxy.as_str());
    }
}
