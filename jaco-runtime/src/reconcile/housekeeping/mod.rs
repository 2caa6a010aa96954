//! Creates networks and volumes before they are used and removes them when nothing needs them.
//!
//! Objects without this cluster's label are never changed, with one exception: an unused network that another JACO
//! cluster left behind is replaced when its name or its addresses are needed. A network of this cluster that is outdated is replaced when
//! its deployment has no containers on this node, so that running containers are not disconnected. If other nodes cannot
//! reach it, stopped containers do not delay that, and move to the new network.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};

use jaco_model::{
    delay::backoff,
    model::{
        AssignedReplica, AssignedVolumes, Assignment, ClusterId, ContainerSpec, DeploymentName,
        NetworkSpec, overlap,
    },
};
use tokio::time::Instant;

use super::{
    EngineStatus,
    engine::{EngineConnection, SharedEngine},
    report::{ObservationStore, wait_until},
    volumes::is_anonymous,
};
use crate::{
    container::{
        ContainerSummary, Labels, Network, NetworkRequest, RuntimeError, VolumeRequest, label,
    },
    spec,
};

/// The step that creates a desired network.
#[derive(Debug, PartialEq, Eq)]
enum NetworkStep {
    /// The network exists.
    Keep,
    /// Create the network.
    Make,
    /// Remove the network of another cluster, by id, then create it.
    Replace(String),
    /// Replace a network of this cluster that has other addresses or another gateway mode, by id, once its deployment has
    /// no containers here.
    Renew(String),
    /// Replace a network of this cluster that other nodes cannot reach, by id, once no container of its deployment runs here.
    Open(String),
    /// The name belongs to a network that is not JACO's.
    Refuse,
}

/// Decides about one network. Pure.
fn network_step(existing: &[Network], desired: &NetworkRequest) -> NetworkStep {
    let same = |labels: &Labels, key: &str| labels.get(key) == desired.labels.get(key);
    let named: Vec<&Network> = existing.iter().filter(|n| n.name == desired.name).collect();
    let ours = |n: &&&Network| {
        [label::CLUSTER, label::DEPLOYMENT, label::NETWORK].iter().all(|key| same(&n.labels, key))
    };
    let left =
        |n: &&&Network| n.labels.contains_key(label::CLUSTER) && !same(&n.labels, label::CLUSTER);
    match named.as_slice() {
        [] => NetworkStep::Make,
        named if named.iter().any(|n| ours(&n) && is_as_desired(n, desired)) => NetworkStep::Keep,
        named => match (named.iter().find(ours), named.iter().find(left)) {
            (Some(old), _) if is_cut_off(old, desired) => NetworkStep::Open(old.id.clone()),
            (Some(old), _) => NetworkStep::Renew(old.id.clone()),
            (None, Some(left)) => NetworkStep::Replace(left.id.clone()),
            (None, None) => NetworkStep::Refuse,
        },
    }
}

/// Returns whether another cluster has left a network with some of the desired addresses. Clusters
/// have the same pools by default.
fn blocks_addresses(network: &Network, desired: &NetworkRequest) -> bool {
    let cluster = network.labels.get(label::CLUSTER);
    let is_foreign = cluster.is_some() && cluster != desired.labels.get(label::CLUSTER);
    let block = network.labels.get(label::SUBNET).and_then(|block| block.parse().ok());
    is_foreign
        && block.zip(desired.addresses).is_some_and(|(subnet, (wanted, _))| overlap(subnet, wanted))
}

/// Returns true when a network of this cluster has the desired addresses, is filtered by the desired side and has the
/// desired gateway mode. Without a desired mode, any mode is right, and without desired addresses, any network.
fn is_as_desired(network: &Network, desired: &NetworkRequest) -> bool {
    let same = |key| network.labels.get(key) == desired.labels.get(key);
    let has_mode = !desired.labels.contains_key(label::GATEWAY_MODE) || same(label::GATEWAY_MODE);
    !desired.labels.contains_key(label::SUBNET)
        || (same(label::SUBNET) && same(label::POLICED) && has_mode)
}

/// Returns true when an outdated network only has another gateway mode, in which the engine drops the packets of other
/// nodes. If its addresses differ, too, containers cannot move to the desired network: they have a DNS server in the old one.
fn is_cut_off(network: &Network, desired: &NetworkRequest) -> bool {
    let has_desired = |key| {
        let value = desired.labels.get(key);
        value.is_some() && network.labels.get(key) == value
    };
    has_desired(label::SUBNET)
        && has_desired(label::POLICED)
        && network.labels.contains_key(label::GATEWAY_MODE)
}

/// Decides whether the assignment needs a network of this cluster. A network without addresses of the cluster blocks
/// nothing.
fn network_need(network: &Network, assignment: &Assignment) -> NetworkNeed {
    let Some(assigned) = assignment.networks.get(&network.name) else { return NetworkNeed::No };
    let desired = assigned.subnet.as_ref().map(|s| s.prefix.to_string());
    match network.labels.get(label::SUBNET) {
        Some(found) if Some(found) != desired.as_ref() => NetworkNeed::OtherAddresses,
        _ => NetworkNeed::Yes,
    }
}

/// The need for an existing network.
#[derive(Debug, PartialEq, Eq)]
enum NetworkNeed {
    /// The network is needed.
    Yes,
    /// The network is needed with other addresses. It blocks its old addresses until the containers of its deployment
    /// are gone.
    OtherAddresses,
    /// The network is not needed.
    No,
}

impl SharedEngine {
    /// Creates the missing networks of a replica.
    pub(super) async fn ensure_networks(
        &self,
        cluster: ClusterId,
        replica: &AssignedReplica,
        container: &ContainerSpec,
    ) -> Result<(), RuntimeError> {
        if container.networks.is_empty() {
            return Ok(());
        }
        let readiness = self.wait_for_network_readiness().await?;
        let _guard = self.networks.lock().await;
        let existing = self.runtime.networks(&Labels::new()).await?;
        let newest = self.newest();
        for attachment in &container.networks {
            let deployment = &replica.id.deployment;
            let name = NetworkSpec::engine_name(deployment, &attachment.network);
            let assigned = newest.as_ref().and_then(|a| a.networks.get(&name));
            let Some(assigned) = assigned else {
                // Its addresses may already belong to another network.
                let message = format!("network {name} is no longer assigned to this node");
                return Err(RuntimeError::Conflict { message });
            };
            let mut desired = spec::network(cluster, &name, assigned, readiness.as_deref());
            spec::label_gateway_mode(&mut desired, &self.api_version());
            match network_step(&existing, &desired) {
                NetworkStep::Keep => continue,
                NetworkStep::Make => {}
                NetworkStep::Replace(id) => match self.runtime.remove_network(&id).await {
                    // It had the addresses of an earlier network of this replica.
                    Err(error) if error.is_not_found() => {}
                    removed => removed?,
                },
                NetworkStep::Renew(_)
                    if !self.containers_of(cluster, deployment).await?.is_empty() =>
                {
                    continue;
                }
                NetworkStep::Renew(id) => self.runtime.remove_network(&id).await?,
                NetworkStep::Open(id) => {
                    let containers = self.containers_of(cluster, deployment).await?;
                    if !containers.iter().any(|container| container.status.is_alive()) {
                        self.open_network(&id, &desired).await?;
                    }
                    continue;
                }
                NetworkStep::Refuse => {
                    let message = format!("this host has another network {name}; remove it");
                    return Err(RuntimeError::Conflict { message });
                }
            }
            self.free_addresses(&existing, &desired).await;
            self.runtime.create_network(&desired).await?;
        }
        Ok(())
    }

    /// Removes the unused networks of other clusters that have the desired addresses. If one stays,
    /// the creation fails with the better message.
    async fn free_addresses(&self, existing: &[Network], desired: &NetworkRequest) {
        for Network { id, name, .. } in existing.iter().filter(|n| blocks_addresses(n, desired)) {
            match self.runtime.remove_network(id).await {
                Ok(()) => tracing::info!(network = name, "removed a network of another cluster"),
                Err(error) if error.is_not_found() => {}
                Err(error) => {
                    tracing::warn!(network = name, %error, "another cluster's network stays");
                }
            }
        }
    }

    /// Returns the API version of the engine. Empty while the engine is not connected.
    fn api_version(&self) -> String {
        match &self.link().borrow().status {
            EngineStatus::Up(version) => version.api.clone(),
            _ => String::new(),
        }
    }

    /// Returns the containers of a deployment on this node, running or not.
    async fn containers_of(
        &self,
        cluster: ClusterId,
        deployment: &DeploymentName,
    ) -> Result<Vec<ContainerSummary>, RuntimeError> {
        let mut labels = spec::cluster_labels(cluster);
        labels.insert(label::DEPLOYMENT.to_owned(), deployment.to_string());
        self.runtime.list(&labels).await
    }

    /// Replaces a network by one that other nodes reach. Leaves it alone while a container that is not JACO's runs in it,
    /// because without a network, the deployment would not even start.
    async fn open_network(&self, id: &str, desired: &NetworkRequest) -> Result<(), RuntimeError> {
        match self.runtime.replace_network(id, desired).await {
            Err(RuntimeError::Conflict { message }) => {
                tracing::warn!(
                    network = desired.name,
                    reason = message,
                    "other nodes cannot reach this network until it is replaced"
                );
                Ok(())
            }
            replaced => replaced,
        }
    }

    /// Creates a volume if it is missing, and returns whether it was. Never creates one that the cluster has recorded.
    pub(super) async fn ensure_volume(
        &self,
        request: &VolumeRequest,
        facts: &AssignedVolumes,
    ) -> Result<bool, RuntimeError> {
        if self.runtime.volume(&request.name).await?.is_some() {
            return Ok(false);
        }
        if facts.recorded.contains_key(&request.name) {
            // This error is not a failure of the replica. The next attempt reports the missing volume.
            let source = format!("volume {} existed a moment ago", request.name).into();
            return Err(RuntimeError::NotUnderstood { operation: "looking for a volume", source });
        }
        // The fingerprint of an earlier volume of this name would make the empty one look written.
        self.deliveries.forget(&request.name)?;
        self.runtime.create_volume(request).await?;
        Ok(true)
    }

    /// Creates the missing volumes of a replica.
    pub(super) async fn ensure_volumes(
        &self,
        cluster: ClusterId,
        replica: &AssignedReplica,
        container: &ContainerSpec,
        facts: &AssignedVolumes,
    ) -> Result<(), RuntimeError> {
        let (made, awaited) = spec::volumes(cluster, &replica.id, container);
        for request in made {
            self.ensure_volume(&request, facts).await?;
        }
        for name in awaited {
            if self.runtime.volume(&name).await?.is_none() {
                let message = format!("external volume {name} does not exist on this node");
                return Err(RuntimeError::NotFound { message });
            }
        }
        Ok(())
    }

    /// Removes the networks and volumes that the newest assignment does not need. Returns false when some are still in
    /// use. `warned` has the volumes whose failures are in the log already.
    async fn remove_unneeded(
        &self,
        observations: &ObservationStore,
        warned: &mut BTreeSet<String>,
    ) -> Result<bool, RuntimeError> {
        let Some(assignment) = self.newest().filter(|a| a.caught_up) else { return Ok(true) };
        let all = self.remove_unneeded_networks(&assignment).await?;

        let VolumeRemovals { gone, refused } = self.remove_volumes_to_go(&assignment).await?;
        observations.record_removed_volumes(gone);
        warned.retain(|volume| refused.contains_key(volume));
        for (volume, error) in &refused {
            if warned.insert(volume.clone()) {
                tracing::warn!(volume, %error, "cannot remove a volume; trying again");
            }
        }

        self.remove_unused_file_volumes(assignment.cluster).await?;
        Ok(all && refused.is_empty())
    }

    async fn remove_unneeded_networks(
        &self,
        assignment: &Assignment,
    ) -> Result<bool, RuntimeError> {
        let _guard = self.networks.lock().await;
        let ours = self.runtime.networks(&spec::cluster_labels(assignment.cluster)).await?;
        let newest = self.newest();
        let Some(newest) = newest.filter(|a| a.caught_up) else { return Ok(true) };
        let mut all = true;
        for network in ours.iter().filter(|n| network_need(n, &newest) == NetworkNeed::No) {
            match self.runtime.remove_network(&network.id).await {
                Ok(()) => tracing::info!(network = network.name, "removed network"),
                Err(error) if error.is_not_found() => {}
                Err(RuntimeError::Conflict { message } | RuntimeError::Refused { message, .. }) => {
                    tracing::debug!(network = network.name, message, "network is still in use");
                    all = false;
                }
                Err(error) => return Err(error),
            }
        }
        if all && ours.iter().all(|n| network_need(n, &newest) != NetworkNeed::OtherAddresses) {
            self.mark_tidied(newest);
        }
        Ok(all)
    }

    /// Removes the volumes that the assignment lists for removal. A volume of another owner is not touched and counts
    /// as gone.
    async fn remove_volumes_to_go(&self, a: &Assignment) -> Result<VolumeRemovals, RuntimeError> {
        let mut removals = VolumeRemovals::default();
        for name in &a.remove_volumes {
            if self.owns_volume(a, name).await? {
                match self.runtime.remove_volume(name).await {
                    Ok(()) => tracing::info!(volume = name, "removed volume"),
                    Err(error) if error.is_not_found() => {}
                    Err(error @ (RuntimeError::Conflict { .. } | RuntimeError::Refused { .. })) => {
                        removals.refused.insert(name.clone(), error);
                        continue;
                    }
                    Err(error) => return Err(error),
                }
            }
            self.deliveries.forget(name)?;
            removals.gone.insert(name.clone());
        }
        Ok(removals)
    }

    /// Returns whether the engine has a volume of this name that the cluster has created.
    async fn owns_volume(&self, a: &Assignment, name: &str) -> Result<bool, RuntimeError> {
        let Some(volume) = self.runtime.volume(name).await? else { return Ok(false) };
        if let Some(cluster) = volume.labels.get(label::CLUSTER) {
            return Ok(*cluster == a.cluster.to_string());
        }
        if is_anonymous(name) {
            return Ok(true);
        }

        // After a power cut, the engine finds a directory again whose labels it had deleted.
        let volumes = self.runtime.volumes().await?;
        Ok(volumes.iter().any(|volume| volume.name == name && volume.is_marked()))
    }
}

/// The result of one attempt to remove volumes.
#[derive(Default)]
struct VolumeRemovals {
    gone: BTreeSet<String>,
    /// The volumes that the engine has kept, with its reasons.
    refused: BTreeMap<String, RuntimeError>,
}

/// First and longest delay before another attempt to remove an object that was in use. The engine may release it a
/// little later than it removes the container.
const RETRY_DELAYS: (Duration, Duration) = (Duration::from_millis(100), Duration::from_secs(30));

/// Removes unneeded networks and volumes whenever some may have become unused.
pub(crate) async fn run(engine: Arc<SharedEngine>, observations: Arc<ObservationStore>) {
    let mut link = engine.link();
    let mut tries = None;
    let mut warned = BTreeSet::new();
    loop {
        let retry_at = tries.map(|n| Instant::now() + backoff(RETRY_DELAYS.0, n, RETRY_DELAYS.1));
        let freed = tokio::select! {
            () = engine.freed.notified() => true,
            () = wait_until(retry_at) => false,
        };
        let up = |l: &EngineConnection| matches!(l.status, EngineStatus::Up(_));
        if link.wait_for(up).await.is_err() {
            return;
        }
        let all =
            engine.remove_unneeded(&observations, &mut warned).await.unwrap_or_else(|error| {
                if error.is_unreachable() {
                    engine.mark_down(&error.to_string())
                } else {
                    tracing::warn!(%error, "cannot remove unneeded networks and volumes")
                }
                false
            });
        tries = match tries {
            _ if all => None,
            Some(n) if !freed => Some(n + 1),
            _ => Some(0),
        };
    }
}

#[cfg(test)]
mod tests;
