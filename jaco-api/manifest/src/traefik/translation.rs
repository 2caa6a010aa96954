//! Runs the steps of the translation, checks its limits, and reports what fails.

use std::collections::BTreeSet;

use super::{
    LabelContext,
    containers::has_labels,
    label_set::LabelSet,
    messages::LabelReport,
    objects::TraefikObject,
    options::Refusal,
    priority::{Candidate, ChosenRoute, HostIndex},
    proxy::{ProxyConfig, is_traefik},
    router::{MAX_COPIED_BYTES, Translator, describe_copy_limit},
    routes,
    shared::SharedConfig,
};
use crate::{compose::ComposeDraft, jaco::JacoDraft, report::Mark, route::RouteDraft};

const MAX_ROUTES: usize = 1000;
/// A route may come from a router for HTTP and one for HTTPS, each on two entry points.
const MAX_CANDIDATES: usize = 4 * MAX_ROUTES;
/// The limit of the candidates of all hosts, where one without a host counts for each host.
const MAX_PAIRS: usize = 4 * MAX_CANDIDATES;

/// Returns the routes of the labels. `mark` is the position of `routes_from_labels`.
pub(super) fn translate_labels(
    jaco: &JacoDraft,
    compose: &ComposeDraft,
    context: LabelContext<'_>,
    mark: Mark,
    messages: &mut LabelReport<'_, '_>,
) -> Vec<RouteDraft> {
    let routed = jaco.list_routed_services();
    let mut unrouted: Vec<_> = compose.services.iter().collect();
    unrouted.retain(|(name, draft)| !is_traefik(draft) && !routed.contains(name.as_str()));

    // Traefik's options need not be understood if there is nothing to translate.
    if !unrouted.iter().any(|(_, draft)| has_labels(draft)) {
        if routed.is_empty() {
            messages.warn_about_no_routers();
        }
        return Vec::new();
    }

    let Some(proxy) = find_proxy_config(compose, context, messages) else { return Vec::new() };
    let labels = LabelSet::read(jaco, compose, &proxy);
    for (name, reason) in &labels.invalid {
        messages.refuse_labels(name, reason);
    }

    let translator = Translator::new(&proxy, &labels.objects, &labels.containers);
    let routers: Vec<_> =
        labels.list_routers().filter(|router| !translator.is_irrelevant(router)).collect();
    let candidates = list_candidates(&translator, &routers, messages);
    let routes = choose_routes(&candidates, jaco, mark, messages);
    if messages.has_refused() {
        return routes;
    }

    let served: BTreeSet<_> =
        routes.iter().filter_map(|route| Some(&*route.service.as_ref()?.0)).collect();
    let has_default_route =
        proxy.settings.default_rule.is_some() && proxy.settings.is_exposed_by_default == Some(true);
    for (name, draft) in unrouted {
        if labels.exposed.contains(name) && !served.contains(translator.find_listener(name)) {
            messages.warn_about_no_route(name);
        } else if has_default_route && !has_labels(draft) && draft.profiles.is_empty() {
            messages.warn_about_unlabelled(name);
        }
    }
    if labels.exposed.is_empty() && routed.is_empty() {
        messages.warn_about_no_routers();
    }
    routes
}

/// Returns the configuration of the Traefik in the file, or else of the one that the setting
/// describes. Reports the reason if it is not understood.
fn find_proxy_config(
    compose: &ComposeDraft,
    context: LabelContext<'_>,
    messages: &mut LabelReport<'_, '_>,
) -> Option<ProxyConfig> {
    let Ok(shared) = context.setting.map(SharedConfig::parse).transpose() else {
        messages.refuse_all("the cluster's setting `traefik_config` is invalid");
        return None;
    };

    // One in an inactive profile still tells how the labels were served.
    let mut proxies: Vec<_> =
        compose.services.iter().filter(|(_, service)| is_traefik(service)).collect();
    if proxies.iter().any(|(_, service)| service.profiles.is_empty()) {
        proxies.retain(|(_, service)| service.profiles.is_empty());
    }

    let mut config = match proxies[..] {
        [] => ProxyConfig::from_setting(shared.as_ref())
            .inspect_err(|reason| messages.refuse_all(reason))
            .ok()?,
        [(name, _)] => {
            let config = ProxyConfig::from_service(name, compose, context.root, shared.as_ref());
            let config = config.inspect_err(|reason| messages.refuse_proxy(name, reason)).ok()?;
            for warning in &config.warnings {
                messages.warn_about_proxy(name, warning);
            }
            config
        }
        [(first, _), (second, _), ..] => {
            messages.refuse_proxy(second, &format!("`{first}` runs Traefik, too"));
            return None;
        }
    };

    config.objects.extend(shared.iter().flat_map(SharedConfig::list_objects));
    Some(config)
}

/// Translates all routers, and reports those that fail. Returns nothing beyond a limit.
fn list_candidates<'a>(
    translator: &Translator<'a>,
    routers: &[&'a TraefikObject],
    messages: &mut LabelReport<'_, '_>,
) -> Vec<Candidate<'a>> {
    if routers.len() > 2 * MAX_ROUTES {
        messages.refuse_all(&describe_route_limit());
        return Vec::new();
    }

    let mut candidates = translator.list_redirections();
    for router in routers {
        match translator.translate(router) {
            Ok(own) => candidates.extend(own),
            Err(reason) => messages.refuse_router(router, &reason),
        }
        if candidates.len() > MAX_CANDIDATES {
            messages.refuse_all(&describe_route_limit());
        }
        if candidates.len() > MAX_CANDIDATES || translator.is_exhausted() {
            return Vec::new();
        }
    }
    candidates
}

fn describe_route_limit() -> Refusal {
    format!("they have more than {MAX_ROUTES} routes")
}

fn choose_routes(
    candidates: &[Candidate<'_>],
    jaco: &JacoDraft,
    mark: Mark,
    messages: &mut LabelReport<'_, '_>,
) -> Vec<RouteDraft> {
    let index = HostIndex::new(candidates);
    if index.count_pairs() > MAX_PAIRS {
        messages.refuse_all(&describe_route_limit());
        return Vec::new();
    }

    let choice = index.choose_routes();
    for remark in &choice.refusals {
        messages.refuse_router(remark.router, &remark.text);
    }
    for remark in &choice.warnings {
        messages.warn_about_router(remark.router, &remark.text);
    }
    if let Err(reason) = check_size(&choice.routes) {
        messages.refuse_all(&reason);
        return Vec::new();
    }

    let mut entries = choice.routes.iter().filter_map(|route| route.candidate.entry());
    let any_service = entries.find_map(|entry| entry.keys["service"].as_str());
    let mut drafts = Vec::new();
    for place in routes::group(&choice.routes).iter().filter(|place| !place.yields_to(jaco)) {
        let Some(router) = place.first.candidate.router else { continue };
        let decoded = match place.to_entry(any_service) {
            Ok(entry) => messages.at_router(router, |at, report| routes::decode(entry, at, report)),
            Err(reason) => {
                messages.refuse_router(router, &reason);
                continue;
            }
        };
        if let Some(mut draft) = decoded {
            routes::settle(&mut draft, place.first.has_tls, jaco, mark);
            drafts.push(draft);
        }
    }
    drafts
}

/// Checks the limits before a router without a host is copied to each domain.
fn check_size(routes: &[ChosenRoute<'_, '_>]) -> Result<(), Refusal> {
    if routes.len() > MAX_ROUTES {
        return Err(describe_route_limit());
    }
    if routes.iter().map(|route| route.candidate.bytes).sum::<usize>() > MAX_COPIED_BYTES {
        return Err(describe_copy_limit());
    }
    Ok(())
}
