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
mod messages;
mod middleware;
mod objects;
mod options;
mod priority;
mod proxy;
mod router;
mod routes;
mod rule;
mod service;
mod shared;
mod vocabulary;

use std::collections::{BTreeMap, BTreeSet};

use jaco_model::model::ServiceName;

pub(super) use self::proxy::{attach_mount, is_traefik, runs_traefik};
pub use self::shared::{check_traefik_config, mask_traefik_config};
use self::{
    containers::{ContainerReading, LabelledContainer},
    messages::LabelReport,
    objects::{ObjectKind, ObjectTable, TraefikObject, TraefikProtocol},
    options::Refusal,
    priority::{Candidate, ChosenRoute, HostIndex},
    proxy::ProxyConfig,
    router::{MAX_COPIED_BYTES, Translator, describe_copy_limit},
    shared::SharedConfig,
};
use crate::{
    compose::ComposeDraft,
    jaco::JacoDraft,
    report::{Mark, ProblemList},
    route::RouteDraft,
    yaml::YamlNode,
};

const MAX_ROUTES: usize = 1000;
/// A route may come from a router for HTTP and one for HTTPS, each on two entry points.
const MAX_CANDIDATES: usize = 4 * MAX_ROUTES;
/// The limit of the candidates of all hosts, where one without a host counts for each host.
const MAX_PAIRS: usize = 4 * MAX_CANDIDATES;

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

/// The labels of a compose file, as a Traefik reads them.
struct LabelSet<'a> {
    containers: BTreeMap<&'a ServiceName, LabelledContainer<'a>>,
    objects: ObjectTable,
    /// The services whose labels Traefik uses.
    exposed: BTreeSet<&'a ServiceName>,
    /// The services whose labels cannot be used, with the reason.
    invalid: BTreeMap<&'a ServiceName, Refusal>,
}

impl<'a> LabelSet<'a> {
    fn read(jaco: &'a JacoDraft, compose: &'a ComposeDraft, proxy: &ProxyConfig) -> Self {
        let settings = &proxy.settings;
        let project = jaco.deployment.as_ref().map_or("", |name| name.as_str());
        let named = jaco.list_named_services();
        let mut containers = BTreeMap::new();
        for (name, draft) in &compose.services {
            // Traefik's own labels may define guards, even if a profile keeps it from running.
            if draft.profiles.is_empty() || named.contains(name.as_str()) || is_traefik(draft) {
                containers.insert(name, LabelledContainer::new(name, draft, project, settings));
            }
        }

        let mut objects = ObjectTable::new(settings.provider_suffix);
        objects.extend(proxy.objects.clone());
        let mut exposed = BTreeSet::new();
        let mut invalid = BTreeMap::new();
        let others_opt_in = containers.values().any(LabelledContainer::opts_in);
        for (name, container) in &containers {
            match container.read(settings, others_opt_in) {
                Ok(ContainerReading::Unlabelled | ContainerReading::Hidden) => {}
                Ok(ContainerReading::Exposed(own)) => {
                    objects.extend(own);
                    exposed.insert(*name);
                }
                Err(reason) => drop(invalid.insert(*name, reason)),
            }
        }
        Self { containers, objects, exposed, invalid }
    }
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
    let mut proxies: Vec<_> = compose.services.iter().filter(|(_, own)| is_traefik(own)).collect();
    if proxies.iter().any(|(_, own)| own.profiles.is_empty()) {
        proxies.retain(|(_, own)| own.profiles.is_empty());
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

fn translate_labels(
    jaco: &JacoDraft,
    compose: &ComposeDraft,
    context: LabelContext<'_>,
    mark: Mark,
    messages: &mut LabelReport<'_, '_>,
) -> Vec<RouteDraft> {
    // Routes in jaco.yaml replace the labels of their service.
    let routed = jaco.list_routed_services();
    let mut applications = compose.services.iter().filter(|(_, draft)| !is_traefik(draft));
    if !applications
        .any(|(name, own)| !routed.contains(name.as_str()) && containers::has_labels(own))
    {
        if routed.is_empty() {
            messages.warn_about_no_routers();
        }
        return Vec::new();
    }

    let Some(proxy) = find_proxy_config(compose, context, messages) else { return Vec::new() };
    let mut labels = LabelSet::read(jaco, compose, &proxy);
    labels.exposed.retain(|name| !routed.contains(name.as_str()));
    labels.invalid.retain(|name, _| !routed.contains(name.as_str()));
    for (name, reason) in &labels.invalid {
        messages.refuse_labels(name, reason);
    }

    let translator = Translator::new(&proxy, &labels.objects, &labels.containers);
    let is_wanted = |router: &&TraefikObject| {
        let is_replaced = router.origin.owner().is_some_and(|own| routed.contains(own.as_str()));
        !is_replaced && !translator.is_irrelevant(router)
    };
    let routers: Vec<_> = labels.objects.list_routers().filter(is_wanted).collect();
    let candidates = list_candidates(&translator, &routers, messages);
    let routes = choose_routes(&candidates, jaco, mark, messages);

    if !messages.has_refused() {
        let served: BTreeSet<_> =
            routes.iter().filter_map(|own| own.service.as_ref()).map(|(name, _)| &**name).collect();
        for name in &labels.exposed {
            let is_proxy = is_traefik(labels.containers[name].draft);
            if !is_proxy && !served.contains(translator.find_listener(name)) {
                messages.warn_about_no_route(name);
            }
        }
        let settings = &proxy.settings;
        if settings.default_rule.is_some() && settings.is_exposed_by_default == Some(true) {
            for (name, container) in &labels.containers {
                let draft = container.draft;
                if !containers::has_labels(draft)
                    && !is_traefik(draft)
                    && !routed.contains(name.as_str())
                {
                    messages.warn_about_unlabelled(name);
                }
            }
        }
        if labels.exposed.is_empty() && routed.is_empty() {
            messages.warn_about_no_routers();
        }
    }
    routes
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

/// Warns about routers that nothing serves, and shows the route of the first one.
fn warn_unused(jaco: &JacoDraft, compose: &ComposeDraft, messages: &mut LabelReport<'_, '_>) {
    if !compose.services.values().any(containers::has_labels) {
        return;
    }
    let Ok(proxy) = ProxyConfig::from_setting(None) else { return };
    let labels = LabelSet::read(jaco, compose, &proxy);
    let translator = Translator::new(&proxy, &labels.objects, &labels.containers);

    let routers: Vec<_> =
        labels.objects.list_routers().filter(|own| !translator.is_irrelevant(own)).collect();
    let routed = jaco.list_routed_services();
    let owners = routers.iter().filter_map(|router| router.origin.owner());
    let owners = owners.chain(labels.invalid.keys().copied());
    let mut unused: Vec<_> = owners.filter(|owner| !routed.contains(owner.as_str())).collect();
    unused.retain(|owner| !is_traefik(labels.containers[owner].draft));

    let first = routers.iter().find(|router| {
        router.kind == ObjectKind::Router(TraefikProtocol::Http)
            && router.origin.owner() == unused.first().copied()
    });
    let candidates = first.and_then(|router| translator.translate(router).ok()).unwrap_or_default();
    let example = candidates.iter().find_map(messages::describe_example);
    for owner in unused {
        messages.warn_about_unused(owner, example.as_deref());
    }
}
