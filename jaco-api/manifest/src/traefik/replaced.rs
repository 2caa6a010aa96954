//! Warns if the routes in jaco.yaml lack the guards of the routers that they replace.

use std::collections::BTreeSet;

use super::{messages::LabelReport, options::split_list};
use crate::{
    compose::{ComposeDraft, ServiceDraft},
    jaco::JacoDraft,
};

/// The types of middlewares that admit every client.
const OPEN_TYPES: [&str; 12] = [
    "addprefix",
    "buffering",
    "compress",
    "errors",
    "headers",
    "ratelimit",
    "redirectregex",
    "redirectscheme",
    "replacepath",
    "replacepathregex",
    "retry",
    "stripprefix",
];

/// Reads the labels as plain text, because the usual reason to replace them is that they are invalid.
pub(super) fn warn_about_replaced_guards(
    jaco: &JacoDraft,
    compose: &ComposeDraft,
    messages: &mut LabelReport<'_, '_>,
) {
    let open = list_open_middlewares(compose);
    let is_open = |reference: &str| {
        let name = reference.split_once('@').map_or(reference, |(name, _)| name);
        open.contains(&name.to_ascii_lowercase())
    };

    let routed = jaco.list_routed_services();
    for (name, draft) in compose.services.iter().filter(|(name, _)| routed.contains(name.as_str()))
    {
        let mut routes = jaco.routes.iter().filter(|route| {
            route.service.as_ref().is_some_and(|(service, _)| service == name.as_str())
        });
        // Limits and `deny` still admit strangers.
        let is_guarded = routes.any(|route| {
            let options = &route.options;
            !options.basic_auth.is_empty() || options.auth.is_some() || !options.allow.is_empty()
        });
        if is_guarded {
            continue;
        }

        let lists = list_labels(draft).filter(|(key, _)| {
            key.starts_with("traefik.http.routers.") && key.ends_with(".middlewares")
        });
        let mut used = lists.flat_map(|(_, list)| split_list(list));
        if let Some(middleware) = used.find(|middleware| !is_open(middleware)) {
            messages.warn_about_replaced_guard(name, middleware);
        }
    }
}

/// Lists the labels of a service, with their keys in lower case.
fn list_labels(draft: &ServiceDraft) -> impl Iterator<Item = (String, &str)> {
    let labels = draft.spec.labels.iter().chain(&draft.deploy.labels);
    labels.map(|(key, value)| (key.to_ascii_lowercase(), value.as_str()))
}

/// Lists the middlewares that the labels define as admitting every client.
fn list_open_middlewares(compose: &ComposeDraft) -> BTreeSet<String> {
    let find_name = |key: &str| {
        let mut parts = key.strip_prefix("traefik.http.middlewares.")?.split('.');
        let name = parts.next()?;
        OPEN_TYPES.contains(&parts.next()?).then(|| name.to_owned())
    };
    let labels = compose.services.values().flat_map(list_labels);
    labels.filter_map(|(key, _)| find_name(&key)).collect()
}
