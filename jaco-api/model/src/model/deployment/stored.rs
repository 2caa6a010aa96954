//! The labels in which a [`NetworkSpec`] stores how it is connected.

use super::NetworkSpec;
use crate::model::{DeploymentName, NetworkName};

impl NetworkSpec {
    /// The label of a shared network. Its value is the name of the network in the cluster, which every
    /// deployment on it uses.
    const SHARED_LABEL: &str = "jaco.io/shared";
    /// The label of an external network that is the private network of another deployment, such as `infra/default`.
    const JOINED_LABEL: &str = "jaco.io/joins";

    /// The label that lets the containers of a network reach every port of their host.
    pub const HOST_ACCESS_LABEL: &str = "jaco.io/host-access";

    /// Returns whether its containers may reach every port of their host.
    #[must_use]
    pub fn has_host_access(&self) -> bool {
        self.labels.get(Self::HOST_ACCESS_LABEL).is_some_and(|value| value == "true")
    }

    /// Returns the name in the cluster, if it is a shared network.
    #[must_use]
    pub fn shared_name(&self) -> Option<NetworkName> {
        self.labels.get(Self::SHARED_LABEL).and_then(|name| NetworkName::new(name).ok())
    }

    /// Returns the private network that it joins, with the deployment of that network.
    #[must_use]
    pub fn joined_network(&self) -> Option<(DeploymentName, NetworkName)> {
        let (deployment, network) = self.labels.get(Self::JOINED_LABEL)?.split_once('/')?;
        deployment.parse().ok().zip(network.parse().ok())
    }

    /// Returns whether a label decides about access to the host, in either way.
    #[must_use]
    #[doc(hidden)]
    pub fn decides_host_access(&self) -> bool {
        self.labels.contains_key(Self::HOST_ACCESS_LABEL)
    }

    /// Allows or forbids its containers to reach every port of their host.
    #[doc(hidden)]
    pub fn set_host_access(&mut self, is_allowed: bool) {
        self.labels.insert(Self::HOST_ACCESS_LABEL.to_owned(), is_allowed.to_string());
    }

    /// Makes it a shared network with this name in the cluster.
    #[doc(hidden)]
    pub fn share_as(&mut self, name: &NetworkName) {
        self.labels.insert(Self::SHARED_LABEL.to_owned(), name.to_string());
    }

    /// Makes it a network that is not shared. Returns the name under which it was shared.
    #[doc(hidden)]
    pub fn stop_sharing(&mut self) -> Option<String> {
        self.labels.remove(Self::SHARED_LABEL)
    }

    /// Connects it with the private network of another deployment.
    #[doc(hidden)]
    pub fn join(&mut self, owner: &DeploymentName, network: &NetworkName) {
        self.labels.insert(Self::JOINED_LABEL.to_owned(), format!("{owner}/{network}"));
    }

    /// Disconnects it from the private network of another deployment.
    #[doc(hidden)]
    pub fn leave(&mut self) {
        self.labels.remove(Self::JOINED_LABEL);
    }
}
