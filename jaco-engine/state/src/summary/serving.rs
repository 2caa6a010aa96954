//! Compares the routes that a node serves for a domain with those in the state.

use std::{
    collections::{BTreeMap, BTreeSet},
    net::SocketAddr,
};

use jaco_model::model::{
    DeploymentName, Digest, Domain, Node, NodeRoutes, ReplicaId, RouteMatch, ServedDomain,
    ServedRoute, ServiceName, StoredRoute, StoredRoutes, TlsMode,
};

use super::certificate;
use crate::{assignment, state::State};

/// Returns the routes and the certificate of a domain in the state, or `None` if no route has the domain.
#[must_use]
pub fn stored_routes(state: &State, domain: &str) -> Option<StoredRoutes> {
    let stored = state.active_routes_of_domain(domain);
    let stored = stored.map(|(deployment, route)| StoredRoute {
        deployment: deployment.clone(),
        route: route.clone().hidden(),
    });
    let routes: Vec<_> = stored.collect();
    let tls = &routes.first()?.route.tls;
    let certificate = certificate_of(tls, domain).and_then(|name| certificate(state, name));
    Some(StoredRoutes { domain: domain.to_owned(), routes, certificate })
}

/// Returns the name of the certificate that a route uses.
fn certificate_of<'a>(tls: &'a TlsMode, domain: &'a str) -> Option<&'a str> {
    match tls {
        TlsMode::Auto => Some(domain),
        TlsMode::Imported(name) => Some(name),
        TlsMode::Off => None,
    }
}

/// The routes and the certificate that a node must serve for a domain.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ToServe {
    routes: BTreeMap<String, RouteToServe>,
    /// The fingerprint of the certificate that clients must get, if there is one. Absent if the
    /// domain is served without TLS.
    leaf: Option<Option<Digest>>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
struct RouteToServe {
    deployment: DeploymentName,
    service: ServiceName,
    /// The address of each replica, and `true` if it is draining.
    replicas: BTreeMap<ReplicaId, (SocketAddr, bool)>,
}

/// Returns what `node` must serve for a domain. It reaches replicas on other nodes only through the mesh.
#[must_use]
pub fn to_serve(state: &State, node: &Node, domain: &str) -> ToServe {
    let meshed = node.facts.mesh.is_some();
    let mut desired = ToServe::default();
    let owners: BTreeSet<_> = state.active_routes_of_domain(domain).map(|(name, _)| name).collect();
    let routes = owners.into_iter().flat_map(|name| {
        let own = state.list_served_routes(name).filter(|route| route.domain == domain);
        own.map(move |route| (name, route))
    });
    for (deployment, route) in routes {
        let finder = assignment::BackendFinder::new(state, deployment);
        let entrance = assignment::Entrance::from_route(route);
        let backends = finder.find(&entrance, &route.service, route.port).into_iter();
        let reached = backends.filter(|(backend, _)| meshed || backend.node == node.name);
        let replicas = reached
            .map(|(b, port)| (b.replica, (SocketAddr::new(b.address, port), b.draining)))
            .collect();
        let deployment = deployment.clone();
        let service = route.service.clone();
        let to_serve = RouteToServe { deployment, service, replicas };
        desired.routes.insert(route.path.clone(), to_serve);
        desired.leaf = (route.tls != TlsMode::Off).then(|| leaf(state, domain));
    }
    desired
}

/// Returns the fingerprint of the certificate for clients of a domain: its own, or else that of its wildcard.
fn leaf(state: &State, domain: &str) -> Option<Digest> {
    let own = |domain: &str| {
        state.active_routes_of_domain(domain).find_map(|(_, route)| {
            let name: Domain = certificate_of(&route.tls, domain)?.parse().ok()?;
            Some(state.certificates().find(&name)?.fingerprint)
        })
    };
    own(domain).or_else(|| own(&format!("*.{}", domain.split_once('.')?.1)))
}

/// Compares what a node reports to serve with what it must serve.
#[must_use]
pub fn compare(node: &Node, desired: &ToServe, served: ServedDomain) -> NodeRoutes {
    let mut differences = Vec::new();
    let closed = closed(&served, &mut differences);
    let paths: BTreeSet<&String> = served.routes.iter().map(|route| &route.path).collect();
    let none =
        !desired.routes.is_empty() && !desired.routes.keys().any(|path| paths.contains(path));
    for path in desired.routes.keys().filter(|path| !paths.contains(path)) {
        differences.push(format!("{path} is not served"));
    }
    for route in &served.routes {
        match desired.routes.get(&route.path) {
            Some(desired) => compare_route(desired, route, &mut differences),
            None => differences.push(format!(
                "{} of {}/{} is still served",
                route.path, route.deployment, route.service
            )),
        }
    }
    if let Some(stored) = desired.leaf.filter(|stored| *stored != served.leaf) {
        differences.push(match (served.leaf, stored) {
            (None, stored) => {
                format!("no certificate is shown, {} is stored", shorten_digest(stored))
            }
            (Some(shown), stored) => {
                format!(
                    "certificate {} is shown, {} is stored",
                    shown.short(),
                    shorten_digest(stored)
                )
            }
        });
    }
    let matches = match differences.is_empty() {
        true => RouteMatch::Current,
        false if closed || none => RouteMatch::Missing,
        false => RouteMatch::Stale,
    };
    NodeRoutes { node: node.name.clone(), matches, differences, served: Some(served) }
}

fn shorten_digest(leaf: Option<Digest>) -> String {
    leaf.map_or_else(|| "none".to_owned(), |leaf| leaf.short())
}

/// Returns whether clients of domains find a port closed that must be open. Adds the reasons to `differences`.
fn closed(served: &ServedDomain, differences: &mut Vec<String>) -> bool {
    if served.listeners.is_empty() {
        let why = "it does not listen for clients: `http_addr` is empty in its jacod.yaml, \
                   or it has just started";
        differences.push(why.to_owned());
        return true;
    }
    let before = differences.len();
    // Published ports do not serve domains.
    for listener in served.listeners.iter().filter(|listener| !listener.name.contains('/')) {
        if let Some(why) = &listener.closed {
            differences.push(format!("{} is not open: {why}", listener.name));
        }
    }
    differences.len() > before
}

fn compare_route(desired: &RouteToServe, served: &ServedRoute, differences: &mut Vec<String>) {
    let path = &served.path;
    if (&desired.deployment, &desired.service) != (&served.deployment, &served.service) {
        differences.push(format!("{path} routes to {}/{}", served.deployment, served.service));
        return;
    }
    let mut there = BTreeSet::new();
    for upstream in &served.upstreams {
        let replica = &upstream.replica;
        there.insert(replica);
        match desired.replicas.get(replica) {
            None => differences.push(format!("{path} still routes to {replica}")),
            Some((address, _)) if *address != upstream.address => differences.push(format!(
                "{path} routes to {replica} at {}, which is at {address}",
                upstream.address
            )),
            Some((_, draining)) if *draining != upstream.draining => differences.push(format!(
                "{path} treats {replica} as {}",
                if upstream.draining { "draining" } else { "not draining" }
            )),
            Some(_) => {}
        }
    }
    let lacking = desired.replicas.keys().filter(|replica| !there.contains(replica));
    differences.extend(lacking.map(|replica| format!("{path} does not route to {replica} yet")));
}

/// Returns the result for a node that did not report what it serves.
#[must_use]
pub fn not_reached(node: &Node, why: String) -> NodeRoutes {
    NodeRoutes {
        node: node.name.clone(),
        matches: RouteMatch::NotReached,
        differences: vec![why],
        served: None,
    }
}
