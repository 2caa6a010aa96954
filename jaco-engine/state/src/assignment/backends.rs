//! Finds the replicas behind a route or a published port.
//!
//! An update may change the service or the port that a route leads to. Each replica is therefore reached as its own revision
//! defines it.

use std::{collections::BTreeMap, fmt, net::SocketAddr};

use jaco_model::model::{
    Backend, DeploymentName, Intent, NodeCondition, Protocol, Replica, ReplicaState,
    RouteDefinition, ServiceName,
};

use crate::state::{State, StoredRevision};

/// A place at which clients enter the cluster.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub enum Entrance {
    /// The domain and the path of a route.
    Route(String, String),
    /// A published port.
    Port(u16, Protocol),
    /// A port on one address.
    Bound(SocketAddr, Protocol),
    /// The TLS connections that a domain passes through.
    Tls(String),
}

impl Entrance {
    /// Returns the entrance of a route.
    #[must_use]
    pub fn from_route(route: &RouteDefinition) -> Self {
        Self::Route(route.domain.clone(), route.path.clone())
    }
}

impl fmt::Display for Entrance {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Route(domain, path) => write!(f, "route {domain}{path}"),
            Self::Port(port, _) => write!(f, "published port {port}"),
            Self::Bound(address, _) => write!(f, "published port {address}"),
            Self::Tls(domain) => write!(f, "TLS passthrough of {domain}"),
        }
    }
}

/// A TCP entrance that an update leads to another service or container port.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RetargetedEntrance<'a> {
    /// The entrance.
    pub entrance: Entrance,
    /// The previous service and port.
    pub from: (&'a ServiceName, u16),
    /// The new service and port.
    pub to: (&'a ServiceName, u16),
}

/// Lists the TCP entrances whose destinations differ between two revisions.
#[must_use]
pub fn list_retargeted<'a>(
    old: &'a StoredRevision,
    new: &'a StoredRevision,
) -> Vec<RetargetedEntrance<'a>> {
    let old = list_destinations(old);
    let changed = list_destinations(new).into_iter().filter_map(|(entrance, to)| {
        let from = *old.get(&entrance)?;
        let is_tcp = !matches!(
            entrance,
            Entrance::Port(_, Protocol::Udp) | Entrance::Bound(_, Protocol::Udp)
        );
        (is_tcp && from != to).then_some(RetargetedEntrance { entrance, from, to })
    });
    changed.collect()
}

/// The service and the container port of each entrance of a revision.
type Destinations<'a> = BTreeMap<Entrance, (&'a ServiceName, u16)>;

fn list_destinations(revision: &StoredRevision) -> Destinations<'_> {
    let routes = revision.routes.iter().filter(|route| route.options.redirect_to.is_none());
    let routes = routes.map(|route| (Entrance::from_route(route), (&route.service, route.port)));
    let ports = revision.services.iter().flat_map(|(service, planned)| {
        planned.schedule.ports.iter().filter_map(move |port| {
            Some((Entrance::Port(port.published?, port.protocol), (service, port.target)))
        })
    });
    let bound = revision.services.iter().flat_map(|(service, planned)| {
        let ports = planned.schedule.bound_ports.iter();
        ports
            .map(move |port| (Entrance::Bound(port.address, port.protocol), (service, port.target)))
    });
    let tls = revision.routes.iter().filter_map(|route| {
        let to = route.options.passthrough.as_ref()?;
        Some((
            Entrance::Tls(route.domain.clone()),
            (revision.services.get_key_value(&to.service)?.0, to.port),
        ))
    });
    routes.chain(ports).chain(bound).chain(tls).collect()
}

/// Finds the backends of one deployment.
pub(crate) struct BackendFinder<'a> {
    state: &'a State,
    deployment: &'a DeploymentName,
    /// The earlier revisions that still define replicas, with these replicas.
    earlier: BTreeMap<u64, (Destinations<'a>, Vec<&'a Replica>)>,
    /// The destinations before the unfinished rollout.
    outgoing: Destinations<'a>,
}

impl<'a> BackendFinder<'a> {
    pub(crate) fn new(state: &'a State, deployment: &'a DeploymentName) -> Self {
        let mut earlier = BTreeMap::new();
        for replica in state.replicas_of(deployment).filter(|replica| !state.is_current(replica)) {
            if let Some(revision) = state.defining_revision(replica) {
                let first = || (list_destinations(revision), Vec::new());
                earlier.entry(revision.number).or_insert_with(first).1.push(&**replica);
            }
        }
        let outgoing =
            state.outgoing_revision(deployment).map(list_destinations).unwrap_or_default();
        Self { state, deployment, earlier, outgoing }
    }

    /// Returns the replicas behind an entrance that the active revision leads to `service` and `port`, each with its own port: the
    /// healthy ones or, if there are none, all that run. Drained replicas are included, so that they can finish their open requests.
    pub(crate) fn find(
        &self,
        entrance: &Entrance,
        service: &ServiceName,
        port: u16,
    ) -> Vec<(Backend, u16)> {
        let Self { state, deployment, .. } = *self;
        // The previous service keeps serving beside one that is being added.
        let previous =
            self.outgoing.get(entrance).filter(|_| state.is_being_added(deployment, service));
        let mut found = BTreeMap::new();
        for (service, port) in previous.copied().into_iter().chain([(service, port)]) {
            found.extend(
                state.replicas_of_service(deployment, service).map(|r| (&r.id, (&**r, port))),
            );
        }
        for (destinations, replicas) in self.earlier.values() {
            let Some(&(service, port)) = destinations.get(entrance) else { continue };
            found.extend(
                replicas.iter().filter(|r| r.id.service == *service).map(|r| (&r.id, (*r, port))),
            );
        }
        select(state, &Vec::from_iter(found.into_values()))
    }
}

/// Returns the backends of a service that has no entrance of its own.
pub(super) fn find_in_service(
    state: &State,
    deployment: &DeploymentName,
    service: &ServiceName,
    port: u16,
) -> Vec<(Backend, u16)> {
    select(
        state,
        &Vec::from_iter(state.replicas_of_service(deployment, service).map(|r| (&**r, port))),
    )
}

fn select(state: &State, found: &[(&Replica, u16)]) -> Vec<(Backend, u16)> {
    let any_healthy = found.iter().any(|(r, _)| r.is_running() && backend(state, r).is_some());
    let used = found.iter().filter(|(replica, _)| {
        let is_fallback = replica.intent == Intent::Run && !any_healthy;
        replica.observed.state == ReplicaState::Running || is_fallback
    });
    used.filter_map(|(replica, port)| Some((backend(state, replica)?, *port))).collect()
}

/// Returns a replica as a backend if its container has an address and its node is not down.
fn backend(state: &State, replica: &Replica) -> Option<Backend> {
    let node = state.node(replica.node)?;
    let observed = &replica.observed;
    let known = observed.generation == replica.generation && node.condition != NodeCondition::Down;
    let address = observed.addresses.values().next().filter(|_| known)?;
    Some(Backend {
        replica: replica.id.clone(),
        node: node.name.clone(),
        address: *address,
        draining: replica.intent == Intent::Remove,
    })
}
