//! Turns Traefik's labels into routes.
//!
//! Each router becomes entries of `routes`, which are decoded like those in jaco.yaml. An HTTP
//! router that cannot be translated is an error: without its route, its paths would fall to a
//! shorter prefix that may lack its protection.

mod labels;
mod middleware;
mod router;
mod rule;

use std::collections::{BTreeMap, BTreeSet};

use jaco_model::model::{ServiceName, TlsMode, image_repository};

use self::{
    labels::{TraefikConfig, TraefikObject, TraefikProtocol},
    router::TranslatedRoute,
};
use crate::{
    compose::{ComposeDraft, ServiceDraft},
    jaco::JacoDraft,
    report::{Mark, ProblemList, cut},
    route::{self, RouteDraft},
    yaml::YamlNode,
};

const MAX_ROUTES: usize = 1000;

/// Returns whether a service runs Traefik.
pub(super) fn is_traefik(draft: &ServiceDraft) -> bool {
    image_repository(&draft.spec.image) == "traefik"
}

/// A router of the labels.
#[derive(Clone, Copy)]
struct LabelRouter<'a> {
    protocol: TraefikProtocol,
    name: &'a str,
    object: &'a TraefikObject<'a>,
    mark: Mark,
}

impl LabelRouter<'_> {
    /// Reports problems at the labels that define the router.
    fn report<T>(
        &self,
        report: &mut ProblemList<'_>,
        say: impl FnOnce(&mut ProblemList<'_>) -> T,
    ) -> T {
        report.within(&format!("services.{}.labels", self.object.owner), say)
    }

    fn refuse(&self, reason: &str, report: &mut ProblemList<'_>) {
        let message = format!("the router `{}` cannot become a route: {reason}", cut(self.name));
        let hint = format!(
            "write the routes of `{}` in jaco.yaml; its labels are then ignored",
            self.object.owner
        );
        self.report(report, |report| match self.protocol {
            TraefikProtocol::Http => report.error_hint(self.mark, message, hint),
            TraefikProtocol::Tcp | TraefikProtocol::Udp => {
                report.warn(self.mark, message, Some("publish its port with `ports`".to_owned()));
            }
        });
    }

    /// Returns the priority that the labels set. Zero stands for the default.
    fn explicit_priority(&self) -> Option<i64> {
        let priority = self.object.options.get("priority")?.parse().ok()?;
        if priority == 0 { None } else { Some(priority) }
    }

    /// Returns the priority in Traefik, which is the length of the rule by default.
    fn priority(&self) -> i64 {
        let rule_length = self.object.options.get("rule").map_or(0, |rule| rule.len());
        self.explicit_priority().unwrap_or(rule_length as i64)
    }

    /// Returns whether a `priority` puts it before another router.
    fn outranks(&self, other: &Self) -> bool {
        let is_deliberate =
            self.explicit_priority().is_some() || other.explicit_priority().is_some();
        is_deliberate && self.priority() > other.priority()
    }
}

struct LabelRoute<'a> {
    router: LabelRouter<'a>,
    translated: TranslatedRoute,
    draft: RouteDraft,
}

/// The domain and the path of a route. The domain is empty for every domain.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct RoutePlace {
    domain: String,
    path: String,
}

impl RoutePlace {
    fn of(draft: &RouteDraft) -> Self {
        Self {
            domain: draft.domain.as_ref().map(|(domain, _)| domain.clone()).unwrap_or_default(),
            path: draft.path.clone().unwrap_or_else(|| "/".to_owned()),
        }
    }
}

type PlacedRoutes<'a> = BTreeMap<RoutePlace, LabelRoute<'a>>;

/// Adds the routes of the labels if jaco.yaml asks for them, and otherwise warns about labels that
/// route nothing.
pub(super) fn add_routes(
    jaco: &mut JacoDraft,
    compose: &mut ComposeDraft,
    report: &mut ProblemList<'_>,
) {
    let named = jaco.list_named_services();
    let routed = jaco.list_routed_services();
    let active = compose
        .services
        .iter()
        .filter(|(name, draft)| draft.profiles.is_empty() || named.contains(name.as_str()));
    let config = &TraefikConfig::new(active.collect());
    let proxies: BTreeSet<ServiceName> = config
        .services
        .iter()
        .filter(|(_, draft)| is_traefik(draft))
        .map(|(name, _)| (*name).clone())
        .collect();

    // Routes in jaco.yaml replace a service's labels, and Traefik's own routers leave with it.
    let mut routers = list_routers(config);
    routers.retain(|router| {
        let owner = router.object.owner;
        !routed.contains(owner.as_str()) && !proxies.contains(owner)
    });

    let Some(mark) = jaco.routes_from_labels else {
        if proxies.is_empty() {
            for router in &routers {
                warn_unused(config, router, report);
            }
        }
        return;
    };
    if routers.is_empty() && routed.is_empty() {
        let message = "no service has the labels of a router of Traefik 2 or 3";
        report.warn(Mark::default(), message, None);
    }

    let routes = translate_all(config, &routers, report);
    let routes = choose_routes(routes, report);
    check_nested(&routes, report);
    let routes = settle_tls(routes, jaco, mark);

    if let Some(proxy) = proxies.iter().find(|proxy| named.contains(proxy.as_str())) {
        report.error_hint(
            compose.services[proxy].mark,
            format!("`{proxy}` and the ingress would both serve the labels"),
            format!("remove `{proxy}` or `routes_from_labels` from jaco.yaml"),
        );
    } else {
        for proxy in &proxies {
            leave_out(compose, proxy, report);
        }
    }
    jaco.routes.extend(routes);
}

fn list_routers<'a>(config: &'a TraefikConfig<'a>) -> Vec<LabelRouter<'a>> {
    let mut routers = Vec::new();
    for (protocol, kind) in [
        (TraefikProtocol::Http, "http.routers"),
        (TraefikProtocol::Tcp, "tcp.routers"),
        (TraefikProtocol::Udp, "udp.routers"),
    ] {
        for (name, object) in config.list(kind) {
            let mark = config.services[object.owner].labels_at;
            routers.push(LabelRouter { protocol, name, object, mark });
        }
    }
    routers
}

fn warn_unused(config: &TraefikConfig<'_>, router: &LabelRouter<'_>, report: &mut ProblemList<'_>) {
    router.report(report, |report| {
        report.once("traefik labels".to_owned(), router.mark, |report| {
            let mut hint = "add the line `routes_from_labels: traefik` to jaco.yaml".to_owned();
            if let Some(example) = describe_first_route(config, router) {
                hint.push_str(&format!(" to get routes such as `{example}`"));
            }
            let message = "these Traefik labels route nothing, unless you run Traefik yourself";
            report.warn(router.mark, message, Some(hint));
        });
    });
}

/// Shows the first route of a router as in jaco.yaml, if the router can be translated.
fn describe_first_route(config: &TraefikConfig<'_>, router: &LabelRouter<'_>) -> Option<String> {
    let routes = config.translate(router.protocol, router.name, router.object).ok()?;
    let entry = &routes.first()?.entry;
    let show = |key: &str| cut(entry[key].to_string().trim_matches('"'));
    Some(format!(
        "{{domain: {}, service: {}, port: {}}}",
        show("domain"),
        show("service"),
        show("port")
    ))
}

/// Removes Traefik's service, and the references to it.
fn leave_out(compose: &mut ComposeDraft, proxy: &ServiceName, report: &mut ProblemList<'_>) {
    let Some(draft) = compose.services.remove(proxy) else { return };
    for service in compose.services.values_mut() {
        service.depends_on.retain(|dependency| dependency.service != proxy.as_str());
        service.links.retain(|link| link.service != proxy.as_str());
    }
    let message = format!(
        "`{proxy}` is left out with its own routers and configuration files: \
         the ingress replaces it"
    );
    report.within(&format!("services.{proxy}"), |report| report.warn(draft.mark, message, None));
}

/// Translates and decodes the routes of all routers, and reports those that fail.
fn translate_all<'a>(
    config: &TraefikConfig<'_>,
    routers: &[LabelRouter<'a>],
    report: &mut ProblemList<'_>,
) -> Vec<LabelRoute<'a>> {
    let mut routes = Vec::new();
    for (count, &router) in routers.iter().enumerate() {
        if count.max(routes.len()) >= MAX_ROUTES {
            report.error(router.mark, format!("the labels have more than {MAX_ROUTES} routes"));
            break;
        }

        let translations = match config.translate(router.protocol, router.name, router.object) {
            Ok(translations) => translations,
            Err(reason) => {
                router.refuse(&reason, report);
                continue;
            }
        };

        for translated in translations {
            let node = YamlNode::from_json(router.mark, &translated.entry);
            let draft = router.report(report, |report| route::route(&node, report));
            if !draft.broken {
                routes.push(LabelRoute { router, translated, draft });
            }
        }
    }
    routes
}

/// Keeps one route for each domain and path. A router for HTTPS takes precedence over one for HTTP.
fn choose_routes<'a>(
    mut routes: Vec<LabelRoute<'a>>,
    report: &mut ProblemList<'_>,
) -> PlacedRoutes<'a> {
    routes.retain(|route| !route.translated.is_upgrade);
    routes.sort_by_key(|route| !route.translated.has_tls);

    let mut chosen = PlacedRoutes::new();
    for route in routes {
        let place = RoutePlace::of(&route.draft);
        let Some(first) = chosen.get(&place) else {
            chosen.insert(place, route);
            continue;
        };

        let has_same_scheme = first.translated.has_tls == route.translated.has_tls;
        if has_same_scheme && first.translated.entry != route.translated.entry {
            let reason =
                format!("the router `{}` has the same domain and path", cut(first.router.name));
            route.router.refuse(&reason, report);
        }
    }
    chosen
}

/// Compares each route with the routes of its domain whose prefix contains it.
fn check_nested(routes: &PlacedRoutes<'_>, report: &mut ProblemList<'_>) {
    for (place, inner) in routes {
        // A prefix sorts before the paths that begin with it.
        let domain_start = RoutePlace { domain: place.domain.clone(), path: String::new() };
        for (outer_place, outer) in routes.range(&domain_start..place) {
            if place.path.starts_with(&outer_place.path) && !outer.draft.options.exact_path {
                compare_nested(outer, inner, &place.path, report);
            }
        }
    }
}

/// Reports where the ingress would choose between two nested routes differently from Traefik.
fn compare_nested(
    outer: &LabelRoute<'_>,
    inner: &LabelRoute<'_>,
    path: &str,
    report: &mut ProblemList<'_>,
) {
    let router = &inner.router;
    let entry = &inner.translated.entry;
    if outer.router.outranks(router) {
        let winner = cut(outer.router.name);
        let reason = format!("`{winner}` has a higher priority, but here the longer path wins");
        router.refuse(&reason, report);
    }

    let is_stricter = ["basic_auth", "auth", "allow"]
        .iter()
        .any(|key| !entry[key].is_null() && entry[key] != outer.translated.entry[key]);
    if is_stricter && !inner.draft.options.exact_path && entry["path"] == path {
        let message = format!(
            "the router `{}` protects `{path}` and `{path}/…`, \
             but unlike in Traefik not `{path}.php` or `{path}x`",
            cut(router.name)
        );
        router.report(report, |report| {
            report.warn(router.mark, message, Some("add such paths to its rule".to_owned()))
        });
    }
}

/// Gives all routes of a domain the same TLS mode, and a position in jaco.yaml for the checks that
/// follow.
fn settle_tls(routes: PlacedRoutes<'_>, jaco: &JacoDraft, mark: Mark) -> Vec<RouteDraft> {
    // `None` leaves the mode to the default for the domain.
    let mut modes: BTreeMap<String, Option<TlsMode>> = BTreeMap::new();
    for (place, route) in &routes {
        if route.translated.has_tls {
            let mode = if place.domain.is_empty() { Some(TlsMode::Auto) } else { None };
            modes.insert(place.domain.clone(), mode);
        }
    }

    // A route in jaco.yaml decides for its domain.
    for route in &jaco.routes {
        let mode = route.tls.as_ref().map(|(mode, _)| mode.clone());
        modes.insert(RoutePlace::of(route).domain, mode);
    }

    let mut drafts = Vec::new();
    for (place, LabelRoute { mut draft, .. }) in routes {
        let mode = match modes.get(&place.domain) {
            Some(mode) if draft.options.passthrough.is_none() => mode.clone(),
            _ => Some(TlsMode::Off),
        };
        draft.tls = mode.map(|mode| (mode, mark));

        draft.mark = mark;
        for (_, position) in draft.domain.iter_mut().chain(&mut draft.service) {
            *position = mark;
        }
        drafts.push(draft);
    }
    drafts
}
