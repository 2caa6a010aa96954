//! Says whose each kind of resource is.

use std::collections::BTreeMap;

use jaco_model::model::{
    DeploymentDefinition, DeploymentName, FILE_VOLUME_PREFIX, Node, NodeStatus, ResourceKind,
    ResourceName, RouteDefinition, StorageName, TlsMode, path_below,
};
use jaco_state::state::{ResourceUsers, State};

use super::{
    domains::{DomainClaimant, DomainReservation},
    resources::Resource,
};
use crate::admission::{StorageFacts, VolumeCreator};

/// The party that decides who may use a resource.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Owner {
    /// It is new, shared, or the manifest's own.
    Nobody,
    /// The callers that may change this deployment.
    Deployment(DeploymentName),
    /// It is a domain without a route, but not a free one.
    Reserved(DomainReservation),
    /// An administrator has added it to the cluster.
    Administrators,
    /// JACO did not create it.
    Host,
    /// It may be the host's: some node could not be asked.
    Unverified,
    /// It is access to the hosts.
    Privileged,
    /// The callers that have sent this file.
    Sender,
    /// The deployments that match these globs, whoever the caller is.
    Deployments(Vec<String>),
}

/// Finds owners in one state.
pub(super) struct Owners<'a> {
    pub(super) state: &'a State,
    facts: &'a StorageFacts,
    users: BTreeMap<ResourceName, ResourceUsers<'a>>,
    /// The deployment whose preview the manifest is.
    preview_of: Option<&'a DeploymentName>,
}

impl<'a> Owners<'a> {
    pub(super) fn new(state: &'a State, facts: &'a StorageFacts) -> Self {
        Self { state, facts, users: state.resource_users(), preview_of: None }
    }

    /// Looks at manifests as previews of a deployment.
    pub(super) fn with_preview_of(self, preview_of: Option<&'a DeploymentName>) -> Self {
        Self { preview_of, ..self }
    }

    /// Returns the owner of a resource, as seen from the manifest that names it.
    pub(super) fn find(&self, resource: &Resource, document: &DeploymentDefinition) -> Owner {
        let own = &document.deployment;
        let owner = match resource {
            Resource::Volume { name, .. } => {
                let mut specs = document.volumes.values();
                let name = &StorageName::from(name.as_str());
                self.find_for_volume(name, own, specs.any(|s| s.external && s.engine_name == *name))
            }
            Resource::Share(address) => self.find_for_share(address, own),
            // A private network and an authentication service are named after their deployment.
            Resource::Claim(name) => by_name(name.name.split_once('/'))
                .unwrap_or_else(|| self.find_for_claim(name, document)),
            Resource::Image(name) => by_name(name.split_once('.')).unwrap_or(Owner::Nobody),
            Resource::ImageId(_) => Owner::Host,
            Resource::SentFile(digest) => match &self.facts.sent_files {
                Some(known) if !known.contains(digest) => Owner::Sender,
                _ => Owner::Nobody,
            },
            Resource::File(id) => self
                .state
                .file(id)
                .map_or(Owner::Nobody, |file| Owner::Deployments(file.deployments.clone())),
            Resource::Privilege { .. } => Owner::Privileged,
            Resource::Port(port) if is_protected(self.state, *port) => Owner::Privileged,
            // The state machine refuses a port of another deployment to every caller.
            Resource::Port(_) => Owner::Nobody,
        };
        let is_own = matches!(&owner, Owner::Deployment(name) if name == own);
        if is_own || self.is_shared(resource) { Owner::Nobody } else { owner }
    }

    pub(super) fn is_shared(&self, resource: &Resource) -> bool {
        let shared = &self.state.access_settings().shared_resources;
        if shared.is_empty() {
            return false;
        }
        let Some(name) = resource.to_name() else { return false };
        let other = match resource {
            Resource::Volume { name, .. } => Some(ResourceName::new(
                ResourceKind::Volume,
                &self.state.describe_volume(&name.as_str().into()),
            )),
            _ => wildcard_of(&name),
        };
        shared.contains(&name) || other.is_some_and(|other| shared.contains(&other))
    }

    /// Returns the owner of a volume, by the strongest evidence that there is.
    pub(super) fn find_for_volume(
        &self,
        name: &StorageName,
        own: &DeploymentName,
        is_external: bool,
    ) -> Owner {
        let records = self.state.volume_records_named(name).map(|record| &record.volume);
        let (external, created): (Vec<_>, Vec<_>) = records.partition(|volume| volume.external);
        let recorded = created.iter().map(|volume| &volume.deployment);
        let inventories = || self.facts.inventories.iter().flatten();
        let found = || inventories().filter_map(|(_, inventory)| inventory.volumes.get(name));
        let labelled = found().filter_map(|volume| match &volume.creator {
            VolumeCreator::Cluster(deployment) => Some(deployment),
            _ => None,
        });
        let is_on_host = !external.is_empty() || found().next().is_some();
        let declared = || {
            let declaring = self.state.live_revisions().filter(|(_, revision)| {
                revision.volumes.values().any(|spec| !spec.external && spec.engine_name == *name)
            });
            prefer_other(declaring.map(|(deployment, _)| deployment), own)
        };
        let by_default_name = || {
            let named =
                name.strip_prefix("jaco_").or_else(|| name.strip_prefix(FILE_VOLUME_PREFIX));
            let anonymous = || name.strip_prefix("jaco.")?.split_once('.');
            by_name(named.and_then(|rest| rest.split_once('_')).or_else(anonymous))
        };
        let was_asked = |node: &Node| {
            node.status == NodeStatus::Down || inventories().any(|(id, _)| *id == node.id)
        };
        prefer_other(recorded, own)
            .or_else(|| prefer_other(labelled, own))
            .or_else(by_default_name)
            .or_else(|| is_on_host.then_some(Owner::Host))
            .or_else(declared)
            .unwrap_or_else(|| {
                match (is_external, self.state.nodes().all(|node| was_asked(node))) {
                    (true, _) => Owner::Host,
                    (false, true) => Owner::Nobody,
                    (false, false) => Owner::Unverified,
                }
            })
    }

    /// Returns the deployment that has had a volume on a share, or on one that overlaps it, for the longest time.
    fn find_for_share(&self, address: &str, own: &DeploymentName) -> Owner {
        let overlaps =
            |other: &str| path_below(address, other).or(path_below(other, address)).is_some();
        let users = self.state.services_in_force().filter(|(_, _, planned)| {
            let schedule = &planned.schedule;
            schedule.volumes.iter().filter_map(|name| schedule.network_address(name)).any(overlaps)
        });
        let age = |name: &&DeploymentName| self.state.deployment(name).map(|row| row.created_at);
        let oldest = users.map(|(deployment, ..)| deployment).min_by_key(age);
        prefer_other(oldest.into_iter(), own).unwrap_or(Owner::Nobody)
    }

    fn find_for_claim(&self, name: &ResourceName, document: &DeploymentDefinition) -> Owner {
        let is_named = |route: &RouteDefinition<_>| {
            matches!(
                &route.tls,
                TlsMode::Imported(named) if named.eq_ignore_ascii_case(&name.name)
            )
        };
        match (self.users.get(name), name.kind) {
            (Some(users), _) => Owner::Deployment(users.owner.clone()),
            (None, ResourceKind::Domain) => {
                let claimant = DomainClaimant {
                    state: self.state,
                    users: &self.users,
                    deployment: &document.deployment,
                    preview_of: self.preview_of,
                };
                claimant.find_owner(&name.name)
            }
            (None, ResourceKind::Certificate) if document.routes.iter().any(is_named) => {
                Owner::Administrators
            }
            (None, _) => Owner::Nobody,
        }
    }
}

/// Returns the deployment that the first part of a name stands for, whether or not it exists yet.
fn by_name(parts: Option<(&str, &str)>) -> Option<Owner> {
    parts?.0.parse().ok().map(Owner::Deployment)
}

/// Returns one of several owners. Global services and network volumes have a row on each node.
fn prefer_other<'n>(
    owners: impl Iterator<Item = &'n DeploymentName>,
    own: &DeploymentName,
) -> Option<Owner> {
    owners.min_by_key(|owner| *owner == own).cloned().map(Owner::Deployment)
}

fn wildcard_of(name: &ResourceName) -> Option<ResourceName> {
    let (_, parent) = name.name.split_once('.').filter(|_| name.kind == ResourceKind::Domain)?;
    Some(ResourceName::new(ResourceKind::Domain, &format!("*.{parent}")))
}

/// Returns whether the hosts or the cluster need a port.
pub(in crate::admission) fn is_protected(state: &State, port: u16) -> bool {
    let settings = state.access_settings();
    let is_of_cluster = state.nodes().any(|node| {
        let mesh = node.facts.mesh.iter().map(|mesh| mesh.endpoint);
        mesh.chain([node.facts.api_addr, node.facts.raft_addr])
            .any(|address| address.port() == port)
            || state.daemon_ports_of(&node.name).is_some_and(|ports| ports.contains(&port))
    });
    settings.protected_ports.iter().any(|range| range.contains(&port))
        || (settings.protects_cluster_ports && is_of_cluster)
}
