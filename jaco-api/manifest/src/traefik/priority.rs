//! Chooses the routes that send each request where Traefik sends it.
//!
//! Traefik asks its routers in the order of their priorities, separately for HTTP and HTTPS. The
//! ingress picks the most specific domain, then its longest path, for both schemes. So this module
//! finds Traefik's choice for every host and path that a rule names, and makes that a route. If
//! routes cannot express the choice, or if it depends on chance, it refuses the router.

use std::{
    cmp::Reverse,
    collections::{BTreeMap, BTreeSet},
};

use super::{
    entry::RouteEntry,
    objects::TraefikObject,
    rule::{PathMatch, RuleMatch},
};
use crate::report::cut;

/// The way in which clients reach a router at one entry point.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Scheme {
    Http,
    /// Traefik serves plain HTTP on that port, but the author has meant HTTPS.
    HttpOnPort443,
    /// It depends on options of Traefik that are unknown.
    MaybeHttps,
    Https,
}

/// What happens to the requests that a router gets.
#[derive(Debug, Clone)]
pub(super) enum Outcome {
    Route(RouteEntry),
    /// They are redirected to HTTPS, which the ingress does by itself.
    Upgrade,
    /// They go to nothing that will still run, or are refused.
    Lost,
}

/// One alternative of a router at one entry point.
pub(super) struct Candidate<'a> {
    /// `None` for the redirection of an entry point.
    pub(super) router: Option<&'a TraefikObject>,
    pub(super) matcher: RuleMatch,
    pub(super) priority: i64,
    pub(super) scheme: Scheme,
    pub(super) outcome: Outcome,
    /// The size of its middlewares.
    pub(super) bytes: usize,
}

impl Candidate<'_> {
    pub(super) const fn entry(&self) -> Option<&RouteEntry> {
        match &self.outcome {
            Outcome::Route(entry) => Some(entry),
            Outcome::Upgrade | Outcome::Lost => None,
        }
    }

    fn describe(&self) -> String {
        match self.router {
            Some(router) => format!("the router `{}`", cut(&router.name)),
            None => "the redirection of the entry point".to_owned(),
        }
    }

    fn has_router_of(&self, other: &Self) -> bool {
        self.router.zip(other.router).is_some_and(|(a, b)| std::ptr::eq(a, b))
    }

    /// Returns whether it can take the requests that Traefik may give to a rival.
    fn can_replace(&self, rival: &Self) -> bool {
        let (own, other) = match (self.entry(), rival.entry()) {
            (Some(own), Some(other)) => (own, other),
            (own, other) => return own.is_none() && other.is_none(),
        };
        if own.has("strip_path") && self.matcher.path.key() != rival.matcher.path.key() {
            return false;
        }
        // Among equals, Traefik chooses at random.
        if self.scheme == rival.scheme { own == other } else { own.is_as_strict_as(other) }
    }
}

/// Ranks a host by how few names it matches.
fn rank_host(host: Option<&str>) -> u8 {
    match host {
        None => 0,
        Some(host) if host.starts_with("*.") => 1,
        Some(_) => 2,
    }
}

pub(super) struct ChosenRoute<'c, 'a> {
    pub(super) host: Option<&'c str>,
    pub(super) candidate: &'c Candidate<'a>,
    pub(super) has_tls: bool,
}

/// Something that the user must know about a router. It completes a sentence about it.
pub(super) struct Remark<'a> {
    pub(super) router: &'a TraefikObject,
    pub(super) text: String,
}

#[derive(Default)]
pub(super) struct RouteChoice<'c, 'a> {
    pub(super) routes: Vec<ChosenRoute<'c, 'a>>,
    pub(super) refusals: Vec<Remark<'a>>,
    pub(super) warnings: Vec<Remark<'a>>,
}

/// The candidates by the host that they name.
pub(super) struct HostIndex<'c, 'a>(BTreeMap<Option<&'c str>, Vec<&'c Candidate<'a>>>);

impl<'c, 'a> HostIndex<'c, 'a> {
    pub(super) fn new(candidates: &'c [Candidate<'a>]) -> Self {
        let mut index: BTreeMap<_, Vec<_>> = BTreeMap::new();
        for candidate in candidates {
            index.entry(candidate.matcher.host.as_deref()).or_default().push(candidate);
        }
        Self(index)
    }

    /// Lists the other hosts that include a host: its wildcard, and every host.
    fn list_broader(&self, host: Option<&str>) -> Vec<Option<&'c str>> {
        let Some(name) = host else { return Vec::new() };
        let wildcard = name.split_once('.').map(|(_, parent)| format!("*.{parent}"));
        let wildcard = wildcard.filter(|wildcard| wildcard != name);
        let known =
            self.0.keys().find(|domain| domain.is_some() && **domain == wildcard.as_deref());
        known.copied().into_iter().chain([None]).collect()
    }

    /// Lists the candidates that apply to a host.
    fn list_applicable(&self, host: Option<&'c str>) -> Vec<&'c Candidate<'a>> {
        let hosts = [host].into_iter().chain(self.list_broader(host));
        hosts.filter_map(|host| self.0.get(&host)).flatten().copied().collect()
    }

    /// Counts the candidates of all hosts. One without a host counts once for each.
    pub(super) fn count_pairs(&self) -> usize {
        self.0.keys().map(|host| self.list_applicable(*host).len()).sum()
    }

    pub(super) fn choose_routes(&self) -> RouteChoice<'c, 'a> {
        let mut choice = RouteChoice::default();
        let mut hosts: Vec<_> = self.0.keys().copied().collect();
        hosts.sort_by_key(|host| rank_host(*host));

        let mut served = BTreeSet::new();
        for host in hosts {
            let before = choice.routes.len();
            HostContest::new(host, self.list_applicable(host)).decide(&mut choice);
            if choice.routes.len() > before {
                served.insert(host);
            } else if self.list_broader(host).iter().any(|broader| served.contains(broader)) {
                let reason = "it has no route, and one for more hosts would take its requests";
                choice.refuse(self.0[&host][0], reason.to_owned());
            }
        }

        choice.review_hostless(self.0.get(&None).map_or(&[], Vec::as_slice));
        choice
    }
}

impl<'c, 'a> RouteChoice<'c, 'a> {
    fn refuse(&mut self, candidate: &Candidate<'a>, text: String) {
        self.refusals.extend(candidate.router.map(|router| Remark { router, text }));
    }

    fn warn(&mut self, candidate: &Candidate<'a>, text: String) {
        self.warnings.extend(candidate.router.map(|router| Remark { router, text }));
    }

    /// Reports the routers without a host that cannot apply to every host.
    fn review_hostless(&mut self, hostless: &[&'c Candidate<'a>]) {
        for candidate in hostless {
            let Some(entry) = candidate.entry() else { continue };
            let own =
                || self.routes.iter().filter(|route| route.candidate.has_router_of(candidate));
            let is_everywhere = own().any(|route| route.host.is_none());
            let is_reached = |route: &ChosenRoute<'_, '_>| {
                route
                    .candidate
                    .entry()
                    .is_some_and(|earlier| earlier.keys["service"] == entry.keys["service"])
            };
            let is_dispensable = !entry.restricts_access() && self.routes.iter().any(is_reached);

            if is_everywhere {
                if entry.restricts_access() && candidate.matcher.path != PathMatch::everything() {
                    let text = "has no `Host`, but its guard does not apply to the domains of \
                                jaco.yaml or of other deployments";
                    self.warn(candidate, text.to_owned());
                }
            } else if candidate.scheme == Scheme::Http {
                // The contests have reported whatever takes its requests.
            } else if own().next().is_some() || is_dispensable {
                let text = "has no `Host`, and applies only to the domains of these labels";
                self.warn(candidate, text.to_owned());
            } else {
                let reason = "it may have had HTTPS, which needs a `Host` in its rule; \
                              for plain HTTP, name only the entry point for port 80";
                self.refuse(candidate, reason.to_owned());
            }
        }
    }
}

/// Traefik's choice for the requests whose most specific path is this one.
struct PathDecision<'c, 'a> {
    path: &'c PathMatch,
    winner: &'c Candidate<'a>,
    /// The route that these requests get.
    entry: Option<&'c RouteEntry>,
}

/// The routers that compete for the requests of one host.
struct HostContest<'c, 'a> {
    host: Option<&'c str>,
    candidates: Vec<&'c Candidate<'a>>,
    has_tls: bool,
    /// Shorter prefixes come first.
    decisions: Vec<PathDecision<'c, 'a>>,
}

impl<'c, 'a> HostContest<'c, 'a> {
    fn new(host: Option<&'c str>, candidates: Vec<&'c Candidate<'a>>) -> Self {
        // A router for more hosts does not turn a plain site into one with HTTPS.
        let mut own =
            candidates.iter().filter(|candidate| candidate.matcher.host.as_deref() == host);
        let wants_tls = own.any(|candidate| {
            candidate.scheme != Scheme::Http || matches!(candidate.outcome, Outcome::Upgrade)
        });
        Self { host, candidates, has_tls: host.is_some() && wants_tls, decisions: Vec::new() }
    }

    fn decide(mut self, choice: &mut RouteChoice<'c, 'a>) {
        let paths: BTreeSet<_> =
            self.candidates.iter().map(|candidate| &candidate.matcher.path).collect();
        for path in paths {
            let rivals = self.list_rivals(path);
            let strictest = rivals.iter().copied().min_by_key(|rival| {
                let guards = rival.entry().map(RouteEntry::count_guards);
                Reverse((guards, rival.scheme, &rival.matcher.path))
            });
            let Some(winner) = strictest else { continue };

            if let Some(rival) = rivals.iter().find(|rival| !winner.can_replace(rival)) {
                choice.refuse(winner, describe_tie(rival, winner));
            }
            self.add_decision(path, winner, choice);
        }

        // A router gets one error, and that for HTTPS has the better reason.
        self.candidates.sort_by_key(|candidate| Reverse(candidate.scheme));
        for candidate in &self.candidates {
            self.review_loser(candidate, choice);
        }
    }

    /// Lists the candidates to which Traefik may give the requests for a path.
    fn list_rivals(&self, path: &PathMatch) -> Vec<&'c Candidate<'a>> {
        let covering =
            self.candidates.iter().copied().filter(|candidate| candidate.matcher.path.covers(path));
        let covering: Vec<_> = covering.collect();
        let list_first = |has_scheme: fn(Scheme) -> bool| -> Vec<_> {
            let able = || covering.iter().copied().filter(|candidate| has_scheme(candidate.scheme));
            let highest = able().map(|candidate| candidate.priority).max();
            able().filter(|candidate| Some(candidate.priority) == highest).collect()
        };

        // What only a plain router serves is served over HTTPS too, if the domain has that.
        let plain = list_first(|scheme| scheme == Scheme::Http);
        let mut rivals = list_first(|scheme| scheme != Scheme::Http);
        if !self.has_tls || rivals.is_empty() {
            return plain;
        }

        // If the doubtful ones have no TLS, others get the requests.
        let certain = list_first(|scheme| scheme == Scheme::Https);
        if certain.is_empty() && rivals.iter().any(|rival| rival.scheme == Scheme::HttpOnPort443) {
            rivals.extend(plain.into_iter().filter(|candidate| candidate.entry().is_some()));
        }
        if !certain.is_empty() {
            // A redirect of plain HTTP takes no request from a router with TLS.
            rivals.retain(|rival| !matches!(rival.outcome, Outcome::Upgrade));
        }
        rivals.extend(certain);
        rivals
    }

    fn add_decision(
        &mut self,
        path: &'c PathMatch,
        winner: &'c Candidate<'a>,
        choice: &mut RouteChoice<'c, 'a>,
    ) {
        let entry = winner.entry().filter(|_| !self.would_lose_tls(winner));
        let outer = self.decisions.iter().rev().find(|outer| outer.path.covers(path));
        let outer_entry = outer.and_then(|outer| outer.entry);
        let is_own_path = winner.matcher.path == *path;

        match (entry, outer.filter(|outer| outer.entry.is_some())) {
            (None, None) => {}
            (None, Some(outer)) => choice.refuse(
                outer.winner,
                format!(
                    "it would also get the requests for `{}`, which Traefik gives to {}",
                    cut(&path.text),
                    winner.describe()
                ),
            ),
            // The route of the shorter prefix does the same.
            (Some(_), Some(outer))
                if entry == outer_entry && (!is_own_path || outer.path.key() == path.key()) => {}
            (Some(_), Some(outer)) if !is_own_path => {
                choice.refuse(winner, describe_tie(outer.winner, winner));
            }
            (Some(entry), Some(_)) if entry.needs_segments => choice.refuse(
                winner,
                "its `stripPrefix` ends with a slash, and the prefix in its rule does not"
                    .to_owned(),
            ),
            (Some(_), _) if is_own_path => {
                let has_tls = self.has_tls;
                choice.routes.push(ChosenRoute { host: self.host, candidate: winner, has_tls });
            }
            (Some(_), _) => {}
        }
        self.decisions.push(PathDecision { path, winner, entry });
    }

    /// Returns whether a router may have had TLS, which a route for every domain cannot have.
    fn would_lose_tls(&self, candidate: &Candidate<'a>) -> bool {
        let mut same_router =
            self.candidates.iter().filter(|sibling| sibling.has_router_of(candidate));
        self.host.is_none() && same_router.any(|sibling| sibling.scheme >= Scheme::MaybeHttps)
    }

    /// Reports a candidate whose requests go to another router, if its author would be surprised.
    fn review_loser(&self, loser: &Candidate<'a>, choice: &mut RouteChoice<'c, 'a>) {
        let path = &loser.matcher.path;
        let Ok(found) = self.decisions.binary_search_by_key(&path, |decision| decision.path) else {
            return;
        };
        let PathDecision { winner, entry: chosen, .. } = self.decisions[found];
        let Some(own) = loser.entry() else { return };
        if !self.has_tls && loser.scheme != Scheme::Http {
            return;
        }

        let name = winner.describe();
        let Some(chosen) = chosen else {
            if !winner.has_router_of(loser) && loser.matcher.host.as_deref() == self.host {
                choice.warn(loser, format!("has no route, because {name} takes its requests"));
            }
            return;
        };

        let has_same_path = winner.matcher.path == *path;
        let is_fallback =
            rank_host(loser.matcher.host.as_deref()) < rank_host(winner.matcher.host.as_deref());
        let is_plain_twin = loser.scheme == Scheme::Http && winner.scheme != Scheme::Http;
        let loses_guard = chosen.lacks_guard_of(own);

        if chosen.is_as_strict_as(own) && (has_same_path || winner.has_router_of(loser)) {
            // Nothing is lost.
        } else if is_fallback && (has_same_path || !loses_guard) {
            // It is meant for the requests that no other router takes.
        } else if chosen.is_as_strict_as(own) {
            choice.warn(loser, format!("has no route, because {name} takes its requests"));
        } else if is_plain_twin && has_same_path && (!loses_guard || winner.scheme == Scheme::Https)
        {
            if loses_guard || !chosen.has_target_of(own) {
                choice.warn(loser, format!("is for HTTP, which is redirected to {name}"));
            }
        } else if is_plain_twin {
            let reason = format!("{name} gets its requests over HTTPS, and a route serves both");
            choice.refuse(loser, reason);
        } else {
            choice.refuse(loser, format!("{name} has a higher priority, and takes its requests"));
        }
    }
}

fn describe_tie(rival: &Candidate<'_>, winner: &Candidate<'_>) -> String {
    let name = rival.describe();
    if rival.has_router_of(winner) {
        return "it does different things with the same requests".to_owned();
    }
    if rival.scheme == winner.scheme {
        return format!("{name} matches the same domain and path with the same priority");
    }
    format!("{name} matches the same domain and path, and only one of them surely has `tls`")
}
