//! Turns Traefik's labels into routes.
//!
//! Each router becomes entries of `routes`, which are decoded like those in jaco.yaml. An HTTP router that cannot be translated
//! is an error: without its route, its paths would fall to a shorter prefix that may lack its protection.

mod labels;
mod middleware;
mod router;
mod rule;

use std::collections::{BTreeMap, BTreeSet};

use jaco_model::model::{ServiceName, TlsMode, image_repository};

use self::{
    labels::{TraefikConfig, TraefikObject},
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
    protocol: &'static str,
    name: &'a str,
    object: &'a TraefikObject<'a>,
    mark: Mark,
}

impl LabelRouter<'_> {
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
            "http" => report.error_hint(self.mark, message, hint),
            _ => report.warn(self.mark, message, Some("publish its port with `ports`".to_owned())),
        });
    }

    /// Returns its priority if the labels set one, and its default priority.
    fn priority(&self) -> (Option<i64>, i64) {
        let option = |key| self.object.options.get(key).copied().unwrap_or_default();
        (
            option("priority").parse().ok().filter(|priority| *priority != 0),
            option("rule").len() as i64,
        )
    }

    /// Returns whether a `priority` puts it before another router.
    fn outranks(&self, other: &Self) -> bool {
        let (own, own_default) = self.priority();
        let (theirs, their_default) = other.priority();
        own.or(theirs).is_some() && own.unwrap_or(own_default) > theirs.unwrap_or(their_default)
    }
}

struct LabelRoute<'a> {
    router: LabelRouter<'a>,
    translated: TranslatedRoute,
    draft: RouteDraft,
}

/// Adds the routes of the labels if jaco.yaml asks for them, and otherwise warns about labels that route nothing.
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
    let mut routers = Vec::new();
    for (protocol, kind) in
        [("http", "http.routers"), ("tcp", "tcp.routers"), ("udp", "udp.routers")]
    {
        let own = config.list(kind).filter(|(_, object)| {
            !routed.contains(object.owner.as_str()) && !proxies.contains(object.owner)
        });
        routers.extend(own.map(|(name, object)| LabelRouter {
            protocol,
            name,
            object,
            mark: config.services[object.owner].labels_at,
        }));
    }
    let Some(at) = jaco.routes_from_labels else {
        return routers
            .iter()
            .filter(|_| proxies.is_empty())
            .for_each(|router| warn_unused(config, router, report));
    };
    if routers.is_empty() && routed.is_empty() {
        report.warn(
            Mark::default(),
            "no service has the labels of a router of Traefik 2 or 3",
            None,
        );
    }
    let routes = translate_all(config, &routers, report);
    let routes = settle_tls(routes, jaco, at);
    let kept = proxies.iter().find(|proxy| named.contains(proxy.as_str()));
    if let Some(proxy) = kept {
        let message = format!("`{proxy}` and the ingress would both serve the labels");
        report.error_hint(
            compose.services[proxy].mark,
            message,
            format!("remove `{proxy}` or `routes_from_labels` from jaco.yaml"),
        );
    } else {
        proxies.iter().for_each(|proxy| leave_out(compose, proxy, report));
    }
    jaco.routes.extend(routes);
}

fn warn_unused(config: &TraefikConfig<'_>, router: &LabelRouter<'_>, report: &mut ProblemList<'_>) {
    router.report(report, |report| {
        report.once("traefik labels".to_owned(), router.mark, |report| {
            let first = config.translate(router.protocol, router.name, router.object).unwrap_or_default().into_iter().next();
            let example = first.map_or_else(String::new, |TranslatedRoute { entry, .. }| {
                let [domain, service, port] = ["domain", "service", "port"].map(|key| cut(entry[key].to_string().trim_matches('"')));
                format!(" to get routes such as `{{domain: {domain}, service: {service}, port: {port}}}`")
            });
            let hint = format!("add the line `routes_from_labels: traefik` to jaco.yaml{example}");
            report.warn(router.mark, "these Traefik labels route nothing, unless you run Traefik yourself", Some(hint));
        });
    });
}

fn leave_out(compose: &mut ComposeDraft, proxy: &ServiceName, report: &mut ProblemList<'_>) {
    let Some(draft) = compose.services.remove(proxy) else { return };
    for service in compose.services.values_mut() {
        service.depends_on.retain(|dependency| dependency.service != proxy.as_str());
        service.links.retain(|link| link.service != proxy.as_str());
    }
    let message = format!(
        "`{proxy}` is left out with its own routers and configuration files: the ingress replaces it"
    );
    report.within(&format!("services.{proxy}"), |report| report.warn(draft.mark, message, None));
}

/// Returns one route for each domain and path. Of a router for HTTP and one for HTTPS, the second counts.
fn translate_all<'a>(
    config: &TraefikConfig<'_>,
    routers: &[LabelRouter<'a>],
    report: &mut ProblemList<'_>,
) -> BTreeMap<(String, String), LabelRoute<'a>> {
    let mut all = Vec::new();
    for (count, &router) in routers.iter().enumerate() {
        if count.max(all.len()) >= MAX_ROUTES {
            report.error(router.mark, format!("the labels have more than {MAX_ROUTES} routes"));
            break;
        }
        let translated = config.translate(router.protocol, router.name, router.object);
        for translated in
            translated.map_err(|reason| router.refuse(&reason, report)).unwrap_or_default()
        {
            let draft = router.report(report, |report| {
                route::route(&YamlNode::from_json(router.mark, &translated.entry), report)
            });
            all.extend((!draft.broken).then_some(LabelRoute { router, translated, draft }));
        }
    }
    all.sort_by_key(|route| (!route.translated.has_tls, route.translated.is_upgrade));
    let mut chosen: BTreeMap<_, LabelRoute<'a>> = BTreeMap::new();
    for route in all {
        let LabelRoute { router, translated, draft } = &route;
        let place = (
            draft.domain.clone().unwrap_or_default().0,
            draft.path.clone().unwrap_or_else(|| "/".to_owned()),
        );
        match chosen.get(&place) {
            _ if translated.is_upgrade => {}
            Some(first)
                if first.translated.has_tls != translated.has_tls
                    || first.translated.entry == translated.entry => {}
            Some(first) => router.refuse(
                &format!("the router `{}` has the same domain and path", cut(first.router.name)),
                report,
            ),
            None => drop(chosen.insert(place, route)),
        }
    }
    for ((domain, path), route) in &chosen {
        let before = chosen.range((domain.clone(), String::new())..(domain.clone(), path.clone()));
        before
            .filter(|((_, prefix), other)| {
                path.starts_with(prefix) && !other.draft.options.exact_path
            })
            .for_each(|(_, outer)| compare_nested(outer, route, path, report));
    }
    chosen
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
        router.refuse(
            &format!(
                "`{}` has a higher priority, but here the longer path wins",
                cut(outer.router.name)
            ),
            report,
        );
    }
    let is_stricter = ["basic_auth", "auth", "allow"]
        .iter()
        .any(|key| !entry[key].is_null() && entry[key] != outer.translated.entry[key]);
    if is_stricter && !inner.draft.options.exact_path && entry["path"] == path {
        let message = format!(
            "the router `{}` protects `{path}` and `{path}/…`, but unlike in Traefik not `{path}.php` or `{path}x`",
            cut(router.name)
        );
        router.report(report, |report| {
            report.warn(router.mark, message, Some("add such paths to its rule".to_owned()))
        });
    }
}

/// Gives all routes of a domain the same TLS mode, and a position in jaco.yaml for the checks that follow.
fn settle_tls(
    routes: BTreeMap<(String, String), LabelRoute<'_>>,
    jaco: &JacoDraft,
    at: Mark,
) -> Vec<RouteDraft> {
    let secured = routes.iter().filter(|(_, route)| route.translated.has_tls);
    let mut modes: BTreeMap<_, _> = secured
        .map(|((domain, _), _)| (domain.clone(), domain.is_empty().then_some(TlsMode::Auto)))
        .collect();
    modes.extend(jaco.routes.iter().map(|route| {
        (route.domain.clone().unwrap_or_default().0, route.tls.clone().map(|(tls, _)| tls))
    }));
    let drafts = routes.into_iter().map(|((domain, _), LabelRoute { mut draft, .. })| {
        let tls = modes.get(&domain).filter(|_| draft.options.passthrough.is_none());
        draft.mark = at;
        draft.tls = tls.cloned().unwrap_or(Some(TlsMode::Off)).map(|tls| (tls, at));
        draft.domain.iter_mut().chain(&mut draft.service).for_each(|(_, mark)| *mark = at);
        draft
    });
    drafts.collect()
}
