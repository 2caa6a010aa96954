//! Turns the chosen routers into routes, which are decoded like those in jaco.yaml.

use std::collections::BTreeMap;

use jaco_model::model::TlsMode;

use super::{entry::RouteEntry, options::Refusal, priority::ChosenRoute, rule::PathMatch};
use crate::{
    jaco::JacoDraft,
    report::{Mark, ProblemList, cut},
    route::{self, RouteDraft},
    yaml::YamlNode,
};

/// The keys that have no effect in a route that redirects.
const FORWARDING_KEYS: [&str; 6] =
    ["strip_path", "timeout", "max_body", "sticky", "compress", "protocol"];

/// Stands in for the port of a route that has none yet, or needs none.
const ANY_PORT: u16 = 80;

/// The routers for one domain and one path, of which there can be only one route.
pub(super) struct RoutePlace<'r, 'c, 'a> {
    pub(super) first: &'r ChosenRoute<'c, 'a>,
    others: Vec<&'r ChosenRoute<'c, 'a>>,
}

/// The options `exact_path` and `literal_path` of a route.
struct PathComparison {
    is_exact: bool,
    is_literal: bool,
}

/// Groups routes whose paths differ only in a final slash, or in being exact.
pub(super) fn group<'r, 'c, 'a>(routes: &'r [ChosenRoute<'c, 'a>]) -> Vec<RoutePlace<'r, 'c, 'a>> {
    let mut places: BTreeMap<_, RoutePlace<'_, '_, '_>> = BTreeMap::new();
    for route in routes {
        places
            .entry((route.host, route.candidate.matcher.path.key()))
            .and_modify(|place| place.others.push(route))
            .or_insert(RoutePlace { first: route, others: Vec::new() });
    }
    places.into_values().collect()
}

impl RoutePlace<'_, '_, '_> {
    /// Returns whether jaco.yaml has a route here that may replace this one: a copy of a router
    /// for more hosts, which protects nothing.
    pub(super) fn yields_to(&self, jaco: &JacoDraft) -> bool {
        let matcher = &self.first.candidate.matcher;
        let is_here = |route: &RouteDraft| {
            find_domain(route) == self.first.host.unwrap_or_default()
                && route.path.as_deref().unwrap_or("/").trim_end_matches('/') == matcher.path.key()
        };
        matcher.host.as_deref() != self.first.host
            && !self.first.candidate.entry().is_some_and(RouteEntry::restricts_access)
            && jaco.routes.iter().any(is_here)
    }

    /// Returns the route as jaco.yaml would have it. A redirect of Traefik's own container belongs
    /// to `any_service`.
    pub(super) fn to_entry(&self, any_service: Option<&str>) -> Result<RouteEntry, Refusal> {
        let mut entry = self.first.candidate.entry().ok_or("it leads nowhere")?.clone();
        let path = &self.first.candidate.matcher.path;
        let PathComparison { is_exact, is_literal } = self.choose_comparison(&entry)?;

        entry.keys["domain"] = self.first.host.into();
        entry.keys["path"] = path.text.as_str().into();
        if is_exact {
            entry.keys["exact_path"] = true.into();
        }
        if is_literal {
            entry.keys["literal_path"] = true.into();
        }

        if entry.has("redirect_to") {
            for key in FORWARDING_KEYS {
                entry.remove(key);
            }
            entry.has_image_port = false;
        }
        if !entry.has("service") {
            entry.keys["service"] = any_service.ok_or("no other router leads to a service")?.into();
        }
        Ok(entry)
    }

    fn choose_comparison(&self, entry: &RouteEntry) -> Result<PathComparison, Refusal> {
        let path = &self.first.candidate.matcher.path;
        let Some(other) = self.others.first() else {
            let is_literal = !path.key().is_empty() && !entry.needs_segments;
            return Ok(PathComparison { is_exact: path.is_exact, is_literal });
        };

        // `/a` together with `/a/` is what an ordinary route matches.
        let second = &other.candidate.matcher.path;
        let is_pair = *path == PathMatch::exactly(path.key()) && self.others.len() == 1;
        if is_pair && other.candidate.entry() == Some(entry) {
            return Ok(PathComparison { is_exact: second.is_exact, is_literal: false });
        }

        let name = other.candidate.router.map_or("", |router| &router.name);
        Err(format!("the router `{}` has the same domain and path", cut(name)))
    }
}

/// Decodes a route. Returns `None` if it has problems, which it reports at `mark`.
pub(super) fn decode(
    mut entry: RouteEntry,
    mark: Mark,
    report: &mut ProblemList<'_>,
) -> Option<RouteDraft> {
    let has_port = entry.has("port");
    if !has_port {
        entry.keys["port"] = ANY_PORT.into();
    }

    let mut draft = route::route(&YamlNode::from_json(mark, &entry.keys), report);
    match (&draft.options.passthrough, entry.has_image_port) {
        (_, false) => {}
        (Some(target), true) => {
            let message = format!(
                "TLS is passed to port {} of `{}`; \
                 unlike in Traefik, its image's ports do not count",
                target.port, target.service
            );
            let hint = "name the port in the label `loadbalancer.server.port`";
            report.warn(mark, message, Some(hint.to_owned()));
        }
        (None, true) => {
            draft.options.port_from_image = true;
            if !has_port {
                draft.port = Some(0);
            }
        }
    }
    if draft.broken { None } else { Some(draft) }
}

fn find_domain(route: &RouteDraft) -> &str {
    route.domain.as_ref().map_or("", |(domain, _)| domain)
}

/// Gives a route its TLS mode, and a position in jaco.yaml for the checks that follow.
pub(super) fn settle(draft: &mut RouteDraft, has_tls: bool, jaco: &JacoDraft, mark: Mark) {
    // A route in jaco.yaml decides for its domain. `None` leaves the mode to the default.
    let written = jaco.routes.iter().find(|route| find_domain(route) == find_domain(draft));
    let mode = match written {
        _ if draft.options.passthrough.is_some() => Some(TlsMode::Off),
        Some(route) => route.tls.as_ref().map(|(mode, _)| mode.clone()),
        None if has_tls => None,
        None => Some(TlsMode::Off),
    };
    draft.tls = mode.map(|mode| (mode, mark));

    draft.mark = mark;
    for (_, position) in draft.domain.iter_mut().chain(&mut draft.service) {
        *position = mark;
    }
}
