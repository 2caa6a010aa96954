//! The released forms of manifests and revisions, and the labels in which a [`NetworkSpec`] stores how it is connected.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::{DeploymentDefinition, NetworkSpec, RevisionOrigin, VolumeSpec};
use crate::model::{
    Actor, ContainerSpec, DeploymentName, Digest, NetworkName, Password, RouteDefinition,
    RouteSpec, ServiceName, ServiceSchedule, Timestamp, VolumeName,
};

/// A resolved and valid manifest, as `apply` sends it to the cluster.
///
/// Each service has two parts: the schedule for the scheduler, which is stored unencrypted, and the
/// specification of its containers, which is stored encrypted.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ManifestDocument {
    /// The deployment's name.
    pub deployment: DeploymentName,
    /// Services by name.
    pub services: BTreeMap<ServiceName, (ServiceSchedule, ContainerSpec)>,
    /// Networks in use, by compose key. Contains `default` if a service uses it.
    pub networks: BTreeMap<NetworkName, NetworkSpec>,
    /// Volumes in use, by compose key.
    pub volumes: BTreeMap<VolumeName, VolumeSpec>,
    /// Routes, in the order of the manifest.
    pub routes: Vec<RouteSpec<Password>>,
    /// Email address of the ACME account for its certificates; absent means the cluster's.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub acme_email: Option<String>,
}

impl From<DeploymentDefinition> for ManifestDocument {
    fn from(definition: DeploymentDefinition) -> Self {
        let DeploymentDefinition { deployment, services, networks, volumes, routes, acme_email } =
            definition;
        let services = convert_schedules(services);
        let routes = routes.into_iter().map(RouteSpec::from).collect();
        Self { deployment, services, networks, volumes, routes, acme_email }
    }
}

impl From<ManifestDocument> for DeploymentDefinition {
    fn from(document: ManifestDocument) -> Self {
        let ManifestDocument { deployment, services, networks, volumes, routes, acme_email } =
            document;
        let services = convert_schedules(services);
        let routes = routes.into_iter().map(RouteDefinition::from_spec_or_deny).collect();
        Self { deployment, services, networks, volumes, routes, acme_email }
    }
}

fn convert_schedules<A: Into<B>, B>(
    services: BTreeMap<ServiceName, (A, ContainerSpec)>,
) -> BTreeMap<ServiceName, (B, ContainerSpec)> {
    let services = services.into_iter();
    services.map(|(name, (schedule, container))| (name, (schedule.into(), container))).collect()
}

/// A service of a revision: its schedule and the digest of its sealed container document.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct PlannedService {
    /// The part for the scheduler.
    pub schedule: ServiceSchedule,
    /// Digest of the [`ContainerSpec`]. A replica with another digest is replaced.
    pub container: Digest,
    /// Rises with every `jaco restart`. A replica with a lower value is replaced.
    pub epoch: u64,
}

/// One version of a deployment's content. It never changes; old revisions are deleted.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Revision {
    /// Its number, which is higher than those of all earlier revisions of the deployment: 1, 2, 3, …, and a much higher
    /// one after the cluster was restored from a backup.
    pub number: u64,
    /// Its cause.
    pub origin: RevisionOrigin,
    /// Its author.
    pub actor: Actor,
    /// The time at which it was proposed.
    pub at: Timestamp,
    /// Services by name.
    pub services: BTreeMap<ServiceName, PlannedService>,
    /// Networks in use.
    pub networks: BTreeMap<NetworkName, NetworkSpec>,
    /// Volumes in use.
    pub volumes: BTreeMap<VolumeName, VolumeSpec>,
    /// Routes.
    pub routes: Vec<RouteSpec>,
    /// Email address of the ACME account for its certificates; absent means the cluster's.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub acme_email: Option<String>,
}

impl NetworkSpec {
    /// The label of a shared network. Its value is the name of the network in the cluster, which every
    /// deployment on it uses.
    pub const SHARED_LABEL: &str = "jaco.io/shared";
    /// The label of an external network that is the private network of another deployment, such as `infra/default`.
    pub const JOINED_LABEL: &str = "jaco.io/joins";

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
