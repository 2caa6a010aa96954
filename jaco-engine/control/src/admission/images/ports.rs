//! Gives routes from Traefik labels without a port the lowest port of their container, as Traefik
//! does. That includes the ports that the image exposes, which only a node with the image knows.
//!
//! In: routes with `port_from_image`, and the ports of images. Out: routes with plain ports, so
//! that rollbacks and older nodes need no image to understand a revision.

use std::collections::{BTreeMap, BTreeSet};

use jaco_manifest::Diagnostic;
use jaco_model::{
    error::{ApiError, ErrorSubcode},
    model::{
        Difference, DifferenceSubject, NodeId, Password, PullPolicy, RouteDefinition, ServiceName,
        runs_on,
    },
};
use jaco_state::state::State;

use super::builds::unpin;
use crate::admission::AdmittedManifest;

/// The port of a route for which the compose file specifies none.
const NO_PORT: u16 = 0;
const LABEL_HINT: &str =
    "specify the port with the label `traefik.http.services.<name>.loadbalancer.server.port`";

/// The TCP ports that an image exposes.
pub(crate) type TcpPorts = BTreeSet<u16>;

/// An image whose ports may determine the port of a route.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct RouteImage {
    /// The reference that the container has, which is pinned if possible.
    pub(crate) reference: String,
    pub(crate) platform: Option<String>,
    pub(crate) pull_policy: PullPolicy,
    /// The nodes on which replicas of its service run.
    pub(crate) running_on: BTreeSet<NodeId>,
    /// The nodes with a platform for which it exists.
    pub(crate) runnable_on: BTreeSet<NodeId>,
}

/// The ports of images, by reference.
#[derive(Debug, Clone, Default)]
pub(crate) struct ImagePorts {
    /// Images that a node already had.
    pub(crate) held: BTreeMap<String, TcpPorts>,
    /// Images that this apply has fetched, or the reason why that has failed.
    pub(crate) fetched: BTreeMap<String, Result<TcpPorts, String>>,
}

impl ImagePorts {
    fn find(&self, reference: &str) -> Option<&TcpPorts> {
        let fetched = self.fetched.get(reference).and_then(|result| result.as_ref().ok());
        fetched.or_else(|| self.held.get(reference))
    }
}

type Route = RouteDefinition<Password>;

/// The port of a route, and a warning if it may be wrong.
struct PortChoice {
    port: u16,
    warning: Option<Diagnostic>,
}

impl AdmittedManifest {
    /// Lists the images about which the nodes must be asked.
    pub(crate) fn list_route_images(&self, state: &State) -> Vec<RouteImage> {
        let mut services = BTreeSet::new();
        for route in self.list_portless_routes() {
            services.insert(&route.service);
            services.extend(self.list_network_sidecars(&route.service));
        }
        self.describe_images(state, services)
    }

    /// Lists the images that must be fetched before the ports of the routes are known.
    pub(crate) fn list_images_to_fetch(
        &self,
        state: &State,
        known: &ImagePorts,
    ) -> Vec<RouteImage> {
        let mut services = BTreeSet::new();
        for route in self.list_portless_routes() {
            if self.find_unchanged_port(state, route).is_none() {
                services.extend(self.list_port_sources(route, known));
            }
        }

        let mut images = self.describe_images(state, services);
        images.retain(|image| {
            // With such a policy, the new containers do not run the copy that a node has now.
            let may_be_outdated =
                matches!(image.pull_policy, PullPolicy::Always | PullPolicy::Refresh(_));
            let is_needed = may_be_outdated || !known.held.contains_key(&image.reference);
            is_needed && !known.fetched.contains_key(&image.reference)
        });
        images
    }

    /// Sets the ports of the routes that depend on an image. Only a dry run can leave a port at 0.
    ///
    /// # Errors
    /// `route_port_unknown` if neither the image nor the compose file provides a port.
    pub(crate) fn set_route_ports(
        &mut self,
        state: &State,
        known: &ImagePorts,
        is_dry_run: bool,
    ) -> Result<(), ApiError> {
        for index in 0..self.document.routes.len() {
            let route = &self.document.routes[index];
            if !route.options.port_from_image {
                continue;
            }

            let PortChoice { port, warning } = self.choose_port(state, route, known, is_dry_run)?;
            set_port(&mut self.document.routes[index], port);
            set_port(&mut self.command.routes[index], port);

            // A service often has several routes.
            self.warnings.extend(warning.filter(|warning| !self.warnings.contains(warning)));
        }
        Ok(())
    }

    fn choose_port(
        &self,
        state: &State,
        route: &Route,
        known: &ImagePorts,
        is_dry_run: bool,
    ) -> Result<PortChoice, ApiError> {
        let service = &route.service;
        let sources = self.list_port_sources(route, known);
        let references = sources.iter().filter_map(|service| self.find_reference(service));
        let (read, unread): (Vec<_>, Vec<_>) =
            references.partition(|reference| known.find(reference).is_some());

        let exposed = read.iter().filter_map(|reference| known.find(reference)).flatten().copied();
        let lowest = exposed.chain([route.port]).filter(|port| *port != NO_PORT).min();

        let Some(unread) = unread.first() else {
            let image = self.find_reference(service).map(unpin).unwrap_or_default();
            let reason = format!("its image {image} exposes no TCP port");
            let port = lowest.ok_or_else(|| refuse_route(route, &reason))?;
            return Ok(PortChoice { port, warning: None });
        };

        // The nodes with the image may be down. That must neither change nor delay an apply.
        if let Some(port) = self.find_unchanged_port(state, route) {
            return Ok(PortChoice { port, warning: None });
        }

        let image = unpin(unread);
        if is_dry_run {
            let message = format!(
                "the port of the routes to {service} will be read from {image} at the apply, \
                 because no node has that image yet"
            );
            let port = self.find_active_port(state, route).or(lowest).unwrap_or(NO_PORT);
            return Ok(PortChoice { port, warning: Some(Diagnostic::of_cluster(message, None)) });
        }

        let reason = match known.fetched.get(*unread) {
            Some(Err(cause)) => format!("the ports of {image} cannot be read: {cause}"),
            _ => format!("the ports of {image} are not known"),
        };
        let port = lowest.ok_or_else(|| refuse_route(route, &reason))?;
        let message = format!("the routes to {service} use port {port}, because {reason}");
        let warning = Diagnostic::of_cluster(message, Some(LABEL_HINT.to_owned()));
        Ok(PortChoice { port, warning: Some(warning) })
    }

    fn list_portless_routes(&self) -> impl Iterator<Item = &Route> {
        self.document.routes.iter().filter(|route| route.options.port_from_image)
    }

    fn list_network_sidecars<'a>(
        &'a self,
        main: &'a ServiceName,
    ) -> impl Iterator<Item = &'a ServiceName> {
        self.document.services.iter().filter_map(move |(name, (_, container))| {
            let sharing = container.beside.as_ref()?;
            (sharing.network && sharing.lead == *main).then_some(name)
        })
    }

    /// Lists the services whose images count for a route. A route leads to the main service even
    /// if a sidecar listens, so sidecars count once the main image is known to expose nothing.
    fn list_port_sources<'a>(
        &'a self,
        route: &'a Route,
        known: &ImagePorts,
    ) -> Vec<&'a ServiceName> {
        let own = self.find_reference(&route.service).and_then(|reference| known.find(reference));
        let mut services = vec![&route.service];
        if own.is_some_and(TcpPorts::is_empty) {
            services.extend(self.list_network_sidecars(&route.service));
        }
        services
    }

    fn find_reference(&self, service: &ServiceName) -> Option<&str> {
        self.document.services.get(service).map(|(_, container)| container.image.as_str())
    }

    /// Describes the images of services, each once.
    fn describe_images(&self, state: &State, services: BTreeSet<&ServiceName>) -> Vec<RouteImage> {
        let mut images = BTreeMap::new();
        for name in services {
            let Some((schedule, container)) = self.document.services.get(name) else { continue };

            let replicas = state.replicas_of_service(&self.document.deployment, name);
            let running = replicas.filter(|replica| replica.is_running());
            let runnable = state.servers().filter(|node| {
                let platform = &node.facts.platform;
                schedule.has_image_for(platform)
                    && container
                        .platform
                        .as_ref()
                        .is_none_or(|built_for| runs_on(built_for, platform))
            });
            images.entry(&container.image).or_insert_with(|| RouteImage {
                reference: container.image.clone(),
                platform: container.platform.clone(),
                pull_policy: container.pull_policy,
                running_on: running.map(|replica| replica.node).collect(),
                runnable_on: runnable.map(|node| node.id).collect(),
            });
        }
        images.into_values().collect()
    }

    /// Returns the port that the same route has in the active revision.
    fn find_active_port(&self, state: &State, route: &Route) -> Option<u16> {
        let active = state.active_revision(&self.document.deployment)?;
        let same = active.routes.iter().find(|old| {
            old.domain == route.domain && old.path == route.path && old.service == route.service
        });
        same.map(|old| old.port)
    }

    /// Returns the route's active port if the containers behind it and their ports stay the same.
    fn find_unchanged_port(&self, state: &State, route: &Route) -> Option<u16> {
        let is_unchanged = |name: &ServiceName| {
            let old = state.active_service(&self.document.deployment, name);
            old.zip(self.command.services.get(name)).is_some_and(|(old, (schedule, container))| {
                old.container == *container && old.schedule.ports == schedule.ports
            })
        };
        let mut services = self.list_network_sidecars(&route.service).chain([&route.service]);
        if services.all(is_unchanged) { self.find_active_port(state, route) } else { None }
    }
}

fn set_port<P>(route: &mut RouteDefinition<P>, port: u16) {
    route.port = port;
    route.options.port_from_image = false;
}

fn refuse_route(route: &Route, reason: &str) -> ApiError {
    let message = format!(
        "the route {} has no port: {} has neither `ports` nor `expose`, and {reason}",
        route.url(),
        route.service
    );
    ApiError::from_subcode(ErrorSubcode::RoutePortUnknown, message).with("hint", LABEL_HINT)
}

/// Replaces the ports that a dry run does not know yet by a word.
pub(crate) fn hide_unknown_ports(differences: &mut [Difference]) {
    let is_route = |difference: &&mut Difference| {
        matches!(difference.about(), Some(DifferenceSubject::Route { .. }))
    };
    for difference in differences.iter_mut().filter(is_route) {
        if let Some((_, Some(port))) = difference.fields.get_mut("port")
            && *port == NO_PORT.to_string()
        {
            "unknown".clone_into(port);
        }
    }
}
