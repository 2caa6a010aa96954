//! Derives the routes and published ports that a node serves to clients from the state.
//!
//! In: the state and the node. Out: [`NodeFrontends`]. Takes time proportional to all routes and
//! published ports of the cluster and the replicas of their services.

#[cfg(test)]
mod tests;

use std::{
    cell::LazyCell,
    collections::{BTreeMap, BTreeSet},
};

use ipnet::IpNet;
use jaco_model::model::{
    Backend, BoundPort, DeploymentName, FrontPort, NodeId, NodeName, Protocol, ReplicaId,
    RolloutPhase, RouteDefinition, ServiceName,
};

use super::backends::{BackendFinder, Entrance, find_in_service};
use crate::state::State;

/// The routes and published ports of a node. The node closes everything that is not in them. All
/// nodes have the same ones.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct NodeFrontends {
    /// The node.
    pub node: NodeName,
    /// The raft index of the state that they were computed from.
    pub index: u64,
    /// The routes of all deployments, by domain and path.
    pub routes: Vec<RouteFrontend>,
    /// The published ports of all deployments.
    pub ports: BTreeMap<(u16, Protocol), FrontPort>,
}

/// A route with the replicas that receive its requests.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RouteFrontend {
    /// Its deployment.
    pub deployment: DeploymentName,
    /// Its definition in the manifest.
    pub spec: RouteDefinition,
    /// The replicas.
    pub backends: Vec<Backend>,
}

/// The frontends of a node, with the exceptions that an update causes.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ServedFrontends {
    /// The routes and published ports of the active revisions.
    pub frontends: NodeFrontends,
    /// The container ports of the replicas that listen on another port than the active revision
    /// says.
    pub earlier_ports: BTreeMap<Entrance, BTreeMap<ReplicaId, u16>>,
    /// The rest of the configuration.
    pub extras: FrontendExtras,
}

/// The rest of a node's ingress configuration. Each backend comes with its container port.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct FrontendExtras {
    /// The replicas that authenticate the requests of a route.
    pub auth: BTreeMap<Entrance, Vec<(Backend, u16)>>,
    /// The replicas that terminate TLS, by domain.
    pub tls: BTreeMap<String, Vec<(Backend, u16)>>,
    /// The ports on single addresses.
    pub bound_ports: Vec<(BoundPort, Vec<(Backend, u16)>)>,
    /// The deployments in maintenance, with the clients that still reach them.
    pub maintenance: BTreeMap<DeploymentName, Vec<IpNet>>,
    /// The HTML of the deployments' pages, by name.
    pub pages: BTreeMap<DeploymentName, BTreeMap<String, String>>,
    /// The deployments whose new replicas must get their share of the requests on every node, so
    /// that the rollout can judge them.
    pub on_trial: BTreeSet<DeploymentName>,
}

/// Derives the routes and published ports of `node` from the state. Returns `None` if the node is
/// not a member.
#[must_use]
pub fn served_frontends(state: &State, node: NodeId) -> Option<ServedFrontends> {
    let mut earlier_ports = BTreeMap::new();
    let own = state.node(node)?;
    let mut extras = FrontendExtras::default();
    for (deployment, service, port) in state.bound_ports() {
        let entrance = Entrance::Bound(port.address, port.protocol);
        extras.bound_ports.push((
            port,
            BackendFinder::new(state, deployment).find(&entrance, service, port.target),
        ));
    }
    let mut frontends = NodeFrontends {
        node: own.name.clone(),
        index: state.index(),
        routes: Vec::new(),
        ports: BTreeMap::new(),
    };
    for deployment in state.deployments() {
        let Some(revision) = state.active_revision(&deployment.name) else { continue };
        let finder = LazyCell::new(|| BackendFinder::new(state, &deployment.name));
        let mut backends = |entrance: Entrance, service: &ServiceName, port: u16| -> Vec<Backend> {
            let found = finder.find(&entrance, service, port);
            let earlier = found.iter().filter(|(_, bound)| *bound != port);
            let earlier: BTreeMap<_, _> =
                earlier.map(|(b, bound)| (b.replica.clone(), *bound)).collect();
            if !earlier.is_empty() {
                earlier_ports.insert(entrance, earlier);
            }
            found.into_iter().map(|(backend, _)| backend).collect()
        };
        if let Some(allowed) = state.maintenance(&deployment.name) {
            extras.maintenance.insert(deployment.name.clone(), allowed.clone());
        } else if state.awaits_recovery(&deployment.name) {
            extras.maintenance.insert(deployment.name.clone(), Vec::new());
        }
        if deployment.rollout.as_ref().is_some_and(|rollout| rollout.phase == RolloutPhase::Rolling)
        {
            extras.on_trial.insert(deployment.name.clone());
        }

        for spec in state.list_served_routes(&deployment.name) {
            if let Some(auth) = &spec.options.auth {
                let owner = auth.deployment.as_ref().unwrap_or(&deployment.name);
                extras.auth.insert(
                    Entrance::from_route(spec),
                    find_in_service(state, owner, &auth.service, auth.port),
                );
            }
            if let Some(to) = &spec.options.passthrough {
                extras.tls.insert(
                    spec.domain.clone(),
                    finder.find(&Entrance::Tls(spec.domain.clone()), &to.service, to.port),
                );
            }
            let deployment = deployment.name.clone();
            let spec = spec.clone();
            let backends = backends(Entrance::from_route(&spec), &spec.service, spec.port);
            frontends.routes.push(RouteFrontend { deployment, spec, backends });
        }
        for (service, planned) in &revision.services {
            for (name, html) in &planned.schedule.pages {
                extras
                    .pages
                    .entry(deployment.name.clone())
                    .or_default()
                    .insert(name.to_owned(), html.to_owned());
            }
            for port in &planned.schedule.ports {
                let Some(published) = port.published else { continue };
                let front = FrontPort {
                    deployment: deployment.name.clone(),
                    service: service.clone(),
                    target: port.target,
                    proxy_protocol: port.proxy_protocol,
                    backends: backends(
                        Entrance::Port(published, port.protocol),
                        service,
                        port.target,
                    ),
                };
                frontends.ports.insert((published, port.protocol), front);
            }
        }
    }
    frontends
        .routes
        .sort_by(|a, b| (&a.spec.domain, &a.spec.path).cmp(&(&b.spec.domain, &b.spec.path)));
    Some(ServedFrontends { frontends, earlier_ports, extras })
}
