//! Decides who gets a port that several deployments bind, and which networks are the same.

use std::{cell::LazyCell, collections::BTreeMap};

use jaco_model::model::{BoundPort, DeploymentName, NetworkName, NetworkSpec, ServiceName};

use super::State;

impl State {
    /// Lists the ports that are open on single addresses. A port for all addresses takes precedence, and otherwise the
    /// deployment that had it first.
    pub fn bound_ports(&self) -> Vec<(&DeploymentName, &ServiceName, BoundPort)> {
        let users = LazyCell::new(|| self.resource_users());
        let mut open = BTreeMap::new();
        for (deployment, service, planned) in self.services_in_force() {
            for &port in &planned.schedule.bound_ports {
                let key = (port.address, port.protocol);
                let is_owner = || {
                    users.get(&port.to_resource()).is_some_and(|users| users.owner == deployment)
                };
                if self.port_owner(port.address.port(), port.protocol).is_none()
                    && (!open.contains_key(&key) || is_owner())
                {
                    open.insert(key, (deployment, service, port));
                }
            }
        }
        open.into_values().collect()
    }

    /// Returns whether a deployment has this network, and has not given it a name in the cluster.
    pub fn has_private_network(&self, deployment: &DeploymentName, network: &NetworkName) -> bool {
        let spec =
            self.active_revision(deployment).and_then(|revision| revision.networks.get(network));
        spec.is_some_and(|spec| spec.shared_name().is_none()) && self.preview(deployment).is_none()
    }

    /// Returns the name that a deployment's network has in the cluster, such as `proxy` or `infra/default`. Networks of the same
    /// name are one.
    pub fn name_network(
        &self,
        deployment: &DeploymentName,
        network: &NetworkName,
        spec: &NetworkSpec,
    ) -> String {
        match (spec.joined_network(), spec.shared_name()) {
            (Some((owner, joined)), _) if self.has_private_network(&owner, &joined) => {
                format!("{owner}/{joined}")
            }
            (_, Some(shared)) => shared.to_string(),
            _ => format!("{deployment}/{network}"),
        }
    }
}
