//! Gives a manifest the connections that its compose file would have on a single host, as far as the caller and the cluster
//! allow: to the host, to the networks of other projects, and from single addresses.
//!
//! Earlier versions accepted such manifests without these connections, so one that is left out is only a warning.

use std::collections::BTreeSet;

use jaco_manifest::{Diagnostic, deployment_name};
use jaco_model::model::{
    BoundPort, DeploymentDefinition, DeploymentName, DeploymentPhase, NetworkName, NetworkSpec,
    Principal,
};
use jaco_state::state::State;

use super::{covers, gate::is_protected};

struct Reach<'a> {
    state: &'a State,
    who: &'a Principal,
    warnings: Vec<Diagnostic>,
}

/// Completes a manifest before the gate reviews it, and returns the warnings.
pub(super) fn complete(
    state: &State,
    who: &Principal,
    document: &mut DeploymentDefinition,
    external: &BTreeSet<NetworkName>,
) -> Vec<Diagnostic> {
    let mut reach = Reach { state, who, warnings: Vec::new() };
    reach.open_host(document);
    for spec in document.networks.values_mut() {
        if let Some(name) = spec.shared_name().filter(|name| external.contains(name)) {
            reach.join_project(&document.deployment, &name, spec);
        }
    }
    reach.check_ports(document);
    reach.check_routes(document);
    reach.warnings
}

impl Reach<'_> {
    fn warn(&mut self, message: String, hint: &str) {
        self.warnings.push(Diagnostic::of_cluster(message, Some(hint.to_owned())));
    }

    /// Opens the host to the networks of services that use `host-gateway`, unless their label decides that.
    fn open_host(&mut self, document: &mut DeploymentDefinition) {
        let runs = self
            .state
            .deployment(&document.deployment)
            .is_some_and(|row| row.phase == DeploymentPhase::Running);
        let active = self.state.active_revision(&document.deployment).filter(|_| runs);
        for (name, spec) in &mut document.networks {
            let user = document.services.iter().find(|(_, (schedule, container))| {
                schedule.networks.contains(name)
                    && container
                        .extra_hosts
                        .values()
                        .flatten()
                        .any(|address| address == "host-gateway")
            });
            let Some((service, _)) = user.filter(|_| !spec.internal && !spec.decides_host_access())
            else {
                continue;
            };
            if self.who.allow_privileged
                || active
                    .and_then(|revision| revision.networks.get(name))
                    .is_some_and(NetworkSpec::has_host_access)
            {
                spec.set_host_access(true);
            } else {
                let message = format!(
                    "through `host-gateway` on the network {name}, \
                     {service} reaches only DNS and the ingress"
                );
                self.warn(
                    message,
                    "for all ports of the host (`jaco.io/host-access`), \
                     apply it on a node or with a token that has `--allow-privileged`",
                );
            }
        }
    }

    /// Connects an external network with the private one that Compose would call `<project>_<network>`.
    fn join_project(&mut self, own: &DeploymentName, name: &NetworkName, spec: &mut NetworkSpec) {
        let state = self.state;
        let text = name.as_str();
        let splits = text.match_indices('_').filter_map(|(at, _)| {
            deployment_name(&text[..at]).parse().ok().zip(text[at + 1..].parse().ok())
        });
        let splits: Vec<(DeploymentName, NetworkName)> =
            splits.filter(|(owner, _)| owner != own).collect();
        let present =
            splits.iter().find(|(owner, network)| state.has_private_network(owner, network));
        let future = || {
            splits.last().filter(|(owner, network)| {
                *network == NetworkName::default_network()
                    && state.deployment(owner).is_none()
                    && covers(&self.who.deployments, owner.as_str())
            })
        };
        let Some((owner, network)) = present.or_else(future) else { return };
        spec.join(owner, network);
        let mut others = state.live_revisions().filter(|(other, _)| *other != own);
        let other = others.find(|(other, revision)| {
            revision.networks.iter().any(|(key, spec)| state.name_network(other, key, spec) == text)
        });
        match (present, other) {
            (Some(_), Some((other, _))) => self.warn(
                format!(
                    "{name} is now the network of deployment {owner}, \
                     but {other} still has a separate one"
                ),
                "apply that deployment again",
            ),
            (None, None) => self.warn(
                format!("the network {name} belongs to deployment {owner}, which does not exist"),
                "its services become reachable when it is applied",
            ),
            _ => {}
        }
    }

    /// Leaves out the ports on single addresses that the nodes need themselves, and names those that others have.
    fn check_ports(&mut self, document: &mut DeploymentDefinition) {
        let state = self.state;
        let settings = self.state.settings();
        let own = &document.deployment;
        let mut taken = state.bound_ports();
        taken.retain(|(owner, ..)| *owner != own);
        // A port that runs stays, also if a daemon or the setting has begun to protect it.
        let is_running = |port: &BoundPort| {
            let services = state.active_revision(own).into_iter().flat_map(|r| r.services.values());
            let mut ports = services.flat_map(|planned| &planned.schedule.bound_ports);
            ports.any(|had| had.address == port.address && had.protocol == port.protocol)
        };
        let is_reserved = |port: &BoundPort| {
            let pools = settings.address_pools.iter().map(|pool| pool.prefix());
            let mut pools =
                pools.chain([settings.service_pool.prefix(), settings.mesh_pool.prefix()]);
            pools.any(|pool| pool.contains(&port.address.ip()))
                || (is_protected(state, port.address.port()) && !is_running(port))
        };
        for (schedule, _) in document.services.values_mut() {
            let reserved =
                Vec::from_iter(schedule.bound_ports.extract_if(.., |port| is_reserved(port)));
            if let Some(port) = reserved.first() {
                self.warn(
                    format!(
                        "{port} is not published: the port is protected, \
                         or the address belongs to the cluster"
                    ),
                    "choose another one",
                );
            }
            let contested = schedule.bound_ports.iter().find_map(|port| {
                let bound = taken.iter().find(|(.., other)| {
                    (other.address, other.protocol) == (port.address, port.protocol)
                });
                Some((
                    port,
                    state
                        .port_owner(port.address.port(), port.protocol)
                        .filter(|owner| *owner != own)
                        .or(bound.map(|found| found.0))?,
                ))
            });
            if let Some((port, owner)) = contested {
                self.warn(
                    format!("{port} leads to deployment {owner} as long as that publishes it"),
                    "choose another port, or use `jaco port-forward`",
                );
            }
            let is_covered = |port: &BoundPort| {
                schedule.ports.iter().any(|p| {
                    (p.published, p.protocol) == (Some(port.address.port()), port.protocol)
                })
            };
            if let Some((owner, _, port)) = taken.iter().find(|(.., port)| is_covered(port)) {
                self.warn(
                    format!("deployment {owner} loses {port} to the port for all addresses"),
                    "choose another port",
                );
            }
        }
    }

    fn check_routes(&mut self, document: &DeploymentDefinition) {
        for route in &document.routes {
            if let Some(auth) = &route.options.auth
                && let Some(owner) = &auth.deployment
                && self.state.active_service(owner, &auth.service).is_none()
            {
                self.warn(
                    format!(
                        "{} responds with status 503, because {owner}/{} does not exist",
                        route.url(),
                        auth.service
                    ),
                    "apply the authentication service first",
                );
            }
        }
    }
}
