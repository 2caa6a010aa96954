//! Reads the rows of volumes: the names that people know, their kinds and their users.

mod backups;
pub(super) mod copies;
pub(super) mod deletion;
pub(super) mod exposure;
mod failover;
pub(super) mod history;
pub(super) mod instant;
mod losses;
pub(super) mod of_replicas;
pub(super) mod protection;
mod successors;
pub(super) mod transfer;
pub(super) mod transfers;

use std::{collections::BTreeSet, sync::Arc};

use jaco_model::model::{
    CopyId, DeploymentName, DeploymentPhase, Digest, DirectoryIdentity, FILE_VOLUME_PREFIX,
    Identity, Lineage, NodeId, NodeName, Replica, ReplicaId, ResourceName, ServiceName,
    StorageName, Timestamp, Volume, VolumeId, VolumeKind, VolumeName, directory_of_key,
    transferred_volume_name, volume_location,
};

use super::State;
use crate::state::{Rules, StoredRevision, StoredService};

/// The row of a volume on one node.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct VolumeRecord {
    /// Its owner, its node, and its name there.
    pub volume: Arc<Volume>,
    /// Its name within its deployment, such as `data` or `./data`. Empty until all members record it.
    pub key: String,
    /// True if JACO has taken it over from Docker Compose or a person.
    pub adopted: bool,
    /// True if it has existed on its node, so that the node must not create it again.
    pub confirmed: bool,
    /// True if services use the volume of the same name on another node.
    pub spare: bool,
    /// The identity of its data; absent for data from before 0.1.3. Read it with [`Self::data_lineage`].
    pub lineage: Option<Lineage>,
    /// True once its node has marked the lineage on disk. Storage without the mark is then other data.
    pub is_marked: bool,
    /// What its node has last found on disk.
    pub condition: StorageCondition,
    /// The way in which its data is deleted, once that was requested.
    pub disposal: Disposal,
    /// True if it was filled or found while no manifest mounted it. The next apply then goes by its
    /// id, whatever `name` the compose file has.
    pub is_provisional: bool,
    /// The directory of the host that has its data, once its node has seen a service write there.
    pub directory: Option<DirectoryIdentity>,
    /// The result of comparing its disk with a restored state.
    pub check: RestoreCheck,
}

/// Says whether the services of a restored cluster may start on a volume.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum RestoreCheck {
    /// They may, or the cluster has not been restored.
    #[default]
    Passed,
    /// Its node has not looked yet.
    Due,
    /// Its data is newer than the state, and belongs to other images or to another deployment.
    Ahead,
}

/// The way in which the data of a volume is deleted.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Disposal {
    /// The operator who has asked for the deletion.
    pub deleted_by: Option<Identity>,
    /// True if the data skips the trash.
    pub is_purged: bool,
    /// The id of the copy into which the node must move the data. Until then, the volume stays.
    pub trash: Option<CopyId>,
    /// True if nobody has deleted the data, so that this copy never expires.
    pub is_set_aside: bool,
}

/// The state of a volume's storage.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum StorageCondition {
    /// Nothing is known to be wrong with it.
    #[default]
    Present,
    /// It is bound to a directory of the host, which JACO reads, but never renames or deletes.
    Bound,
    /// It is a tmpfs, which is empty whenever its services start. It follows them to any node.
    Memory,
    /// It is not a directory that JACO can copy, but for example a single file of the host.
    Uncopyable,
    /// It is gone, or other data has taken its name.
    Missing,
}

impl StorageCondition {
    /// Returns whether copies and backups leave such storage out.
    #[must_use]
    pub const fn is_uncopyable(self) -> bool {
        matches!(self, Self::Memory | Self::Uncopyable)
    }
}

impl VolumeRecord {
    /// Creates the row of a volume that a deployment is about to get on a node.
    #[must_use]
    pub fn new(
        name: &StorageName,
        node: NodeId,
        deployment: &DeploymentName,
        external: bool,
    ) -> Self {
        let name = name.to_owned();
        let deployment = deployment.clone();
        let external = external || is_host_path(&name);
        Volume { name, node, deployment, external, removing: false }.into()
    }

    /// Returns the identity of its data.
    #[must_use]
    pub fn data_lineage(&self) -> Lineage {
        self.lineage.clone().unwrap_or_else(|| Lineage::inherited(&self.volume.name))
    }

    /// Returns whether its data has existed, and is not known to be gone.
    #[must_use]
    pub fn has_data(&self) -> bool {
        self.confirmed && self.condition != StorageCondition::Missing
    }

    /// Returns whether it was a directory of a host until a transfer replaced it with a volume of the engine.
    #[must_use]
    pub fn is_replaced_path(&self) -> bool {
        is_host_path(&self.volume.name) && !self.volume.external
    }

    /// Returns where its data is: an absolute path, or a name in the engine.
    #[must_use]
    pub fn location(&self) -> String {
        let name = &self.volume.name;
        if self.is_replaced_path() {
            transferred_volume_name(name)
        } else {
            volume_location(name).to_owned()
        }
    }

    /// Returns whether its data is in a directory of the host, even if that is missing.
    fn is_bound(&self) -> bool {
        self.condition == StorageCondition::Bound || self.directory.is_some()
    }

    /// Returns whether JACO may turn it into a copy, which only its own directories allow.
    #[must_use]
    pub fn can_be_set_aside(&self) -> bool {
        self.is_marked && !self.adopted && !self.volume.external
    }

    /// Returns whether a move may take its data out of the engine.
    #[must_use]
    pub fn may_retire(&self) -> bool {
        let is_own = !self.adopted && !self.volume.external && !self.is_bound();
        self.spare && is_own && !self.volume.removing
    }
}

impl From<Volume> for VolumeRecord {
    fn from(volume: Volume) -> Self {
        Self {
            volume: Arc::new(volume),
            key: String::new(),
            adopted: false,
            confirmed: false,
            spare: false,
            lineage: None,
            is_marked: false,
            condition: StorageCondition::Present,
            disposal: Disposal::default(),
            is_provisional: false,
            directory: None,
            check: RestoreCheck::Passed,
        }
    }
}

/// Data of a service that an operator has given up.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DataLoss {
    /// The volumes and the cause, for people.
    pub description: String,
    /// The time of the loss. Replicas that were created since then began without the data.
    pub at: Timestamp,
    /// The container document and the epoch of the first of these replicas; absent until one has started.
    pub successor: Option<(Digest, u64)>,
    /// A node that still has the data. A replica that starts there has lost nothing.
    pub intact_on: Option<NodeId>,
}

/// A service of an active revision.
pub type ServiceInForce<'a> = (&'a DeploymentName, &'a ServiceName, &'a StoredService);

/// Returns the name under which a path of a node is recorded.
pub fn host_path_name(node: &NodeName, path: &str) -> StorageName {
    format!("{node}:{path}").into()
}

/// Returns whether a volume is a path of its node, and not a volume of the container engine.
pub fn is_host_path(name: &str) -> bool {
    volume_location(name) != name
}

/// Returns whether a name in the engine belongs to an anonymous volume.
pub fn is_anonymous_name(name: &str) -> bool {
    name.starts_with("jaco.")
}

/// Returns the replica and the mount path in the id of an anonymous volume, such as
/// `shop/db.1:/data`. Its row goes with its node, and backups record only the id.
pub fn parse_anonymous_id(id: &VolumeId) -> Option<(ReplicaId, &str)> {
    let (owner, path) = id.split_once(':')?;
    let replica = owner.replace('/', ".").parse().ok()?;
    Some((replica, path))
}

/// Returns the name by which the manifest of a revision knows a volume: its relative path, or its key.
pub fn key_in_revision(revision: &StoredRevision, name: &StorageName) -> Option<String> {
    let mut paths = revision.services.values().flat_map(|s| s.schedule.relative_paths());
    if let Some((_, path)) = paths.find(|(volume, _)| *volume == name) {
        return Some(path.to_owned());
    }
    let (key, _) = revision.volumes.iter().find(|(_, spec)| spec.engine_name == *name)?;
    Some(directory_of_key(key.as_str()).unwrap_or_else(|| key.to_string()))
}

impl State {
    /// Returns the rows of all volumes, by name and node.
    pub fn volume_records(&self) -> impl DoubleEndedIterator<Item = &Arc<VolumeRecord>> {
        self.volumes.iter().map(|(_, record)| record)
    }

    /// Returns the row of a volume on one node.
    #[must_use]
    pub fn volume_record(&self, name: &StorageName, node: NodeId) -> Option<&Arc<VolumeRecord>> {
        self.volumes.find(&(name.to_owned(), node))
    }

    /// Returns the rows of the volumes with this name, by node.
    pub fn volume_records_named(
        &self,
        name: &StorageName,
    ) -> impl Iterator<Item = &Arc<VolumeRecord>> + use<'_> {
        let range = (name.to_owned(), NodeId(0))..=(name.to_owned(), NodeId(u64::MAX));
        self.volumes.range(range).map(|(_, record)| record)
    }

    /// Returns the row of the volume with this name that services use. If there are several, returns the first node's.
    pub fn used_volume(&self, name: &StorageName) -> Option<&VolumeRecord> {
        self.volume_records_named(name).map(|record| &**record).find(|record| !record.spare)
    }

    /// Returns whether a spare must give up its mark, because the data in use has the same one.
    pub fn needs_own_lineage(&self, record: &VolumeRecord) -> bool {
        let lineage = record.data_lineage().id;
        let used = self.used_volume(&record.volume.name);
        let is_twin = used.is_some_and(|used| used.data_lineage().id == lineage);
        // Version 0.1.3 expects the spare to keep its mark.
        let may_change = self.follows(Rules::V0_1_4);
        record.spare && record.is_marked && record.has_data() && is_twin && may_change
    }

    /// Returns whether the volume of this name on a node is one that services use.
    pub fn has_volume_on(&self, name: &StorageName, node: NodeId) -> bool {
        self.volume_record(name, node).is_some_and(|record| !record.spare)
    }

    /// Returns whether services use a volume of the engine instead of this directory of a host.
    pub fn is_replaced_path(&self, name: &StorageName) -> bool {
        self.volume_records_named(name).any(|record| !record.spare && record.is_replaced_path())
    }

    /// Returns the node that the name of a host path specifies. The path belongs there even before it has a row.
    pub(crate) fn node_of_host_path(&self, name: &StorageName) -> Option<NodeId> {
        let (node, _) = name.split_once(':')?;
        self.nodes().find(|row| row.name == node).map(|row| row.id)
    }

    /// Returns whether the volumes that a node had before it joined are recorded.
    pub fn is_inventoried(&self, node: NodeId) -> bool {
        self.inventoried_nodes.find(&node).is_some()
    }

    /// Returns the name of a volume within its deployment. Derives it for rows from before 0.1.2.
    pub fn volume_key(&self, record: &VolumeRecord) -> String {
        let Volume { name, node, deployment, .. } = &*record.volume;
        if let Some(row) =
            self.anonymous_volumes_of(deployment).find(|row| row.name == *name && row.node == *node)
        {
            return format!("{}.{}:{}", row.replica.service, row.replica.slot, row.path);
        }
        if !record.key.is_empty() {
            return record.key.clone();
        }
        // A host that joins again brings volumes of which only the name is known.
        let mut namesakes = self.volume_records_named(name);
        if let Some(keyed) =
            namesakes.find(|other| other.volume.deployment == *deployment && !other.key.is_empty())
        {
            return keyed.key.clone();
        }

        let in_force = self.active_revision(deployment);
        let is_free = |key: &&str| {
            let is_used = |key: VolumeName| in_force.is_some_and(|r| r.volumes.contains_key(&key));
            !VolumeName::new(key).is_ok_and(is_used)
        };
        let by_name = || {
            let rest =
                name.strip_prefix(FILE_VOLUME_PREFIX).or_else(|| name.strip_prefix("jaco_"))?;
            let key = rest.strip_prefix(deployment.as_str())?.strip_prefix('_').filter(is_free)?;
            Some(directory_of_key(key).unwrap_or_else(|| key.to_owned()))
        };
        let known = in_force.and_then(|revision| key_in_revision(revision, name));
        known.or_else(by_name).unwrap_or_else(|| volume_location(name).to_owned())
    }

    /// Returns the name that people know a volume by, such as `shop/data`.
    #[must_use]
    pub fn volume_id(&self, record: &VolumeRecord) -> VolumeId {
        VolumeId::new(&record.volume.deployment, &self.volume_key(record))
    }

    /// Returns the id of the volume with this name, or the name if it has no row.
    pub fn describe_volume(&self, name: &StorageName) -> String {
        let record = self.volume_records_named(name).min_by_key(|record| record.spare);
        record.map_or_else(|| name.to_string(), |record| self.volume_id(record).into())
    }

    /// Returns the kind of a volume.
    pub fn volume_kind(&self, record: &VolumeRecord) -> VolumeKind {
        let name = &record.volume.name;
        let key = self.volume_key(record);
        let is_network =
            |(.., service): ServiceInForce<'_>| service.schedule.network_address(name).is_some();
        if record.is_replaced_path() {
            VolumeKind::Directory
        } else if is_host_path(name) {
            VolumeKind::HostPath
        } else if name.starts_with(FILE_VOLUME_PREFIX) {
            VolumeKind::File
        } else if key.starts_with(['.', '~']) {
            VolumeKind::Directory
        } else if key.contains(':') || is_anonymous_name(name) {
            VolumeKind::Anonymous
        } else if self.services_in_force().any(is_network) {
            VolumeKind::Network
        } else {
            VolumeKind::Named
        }
    }

    /// Lists the services of the active revisions, except in deployments that are being deleted.
    pub fn services_in_force(&self) -> impl Iterator<Item = ServiceInForce<'_>> {
        let stay =
            self.deployments().filter(|d| !matches!(d.phase, DeploymentPhase::Deleting { .. }));
        stay.flat_map(|deployment| {
            let services =
                self.stored_revision(&deployment.name, deployment.revision).map(|r| &r.services);
            services.into_iter().flatten().map(|(name, service)| (&deployment.name, name, service))
        })
    }

    /// Lists the services that use a volume: those that name it, and those whose replicas have it as an anonymous volume.
    pub fn volume_users<'a>(
        &'a self,
        record: &'a VolumeRecord,
    ) -> impl Iterator<Item = ServiceInForce<'a>> {
        let Volume { name, node, deployment: owner, .. } = &*record.volume;
        self.services_in_force().filter(move |(deployment, service, planned)| {
            let mut anonymous = self.replica_volumes_of(deployment, service);
            let schedule = &planned.schedule;
            // A schedule from before 0.1.2 shows a path of a node only by its constraint.
            let has_path = || {
                let constraint = format!("node.hostname == {}", self.node_name(*node));
                schedule.stateful
                    && !schedule.describes_storage()
                    && schedule.constraints.contains(&constraint)
            };
            !record.spare
                && (schedule.volumes.contains(name)
                    || anonymous.any(|row| row.name == *name && row.node == *node)
                    || (is_host_path(name) && *deployment == owner && has_path()))
        })
    }

    /// Returns the ids of the volumes on its node that a replica or its sidecars use.
    pub(crate) fn volume_ids_of(&self, replica: &Replica) -> Vec<VolumeId> {
        let sidecars = self.sidecars_of(&replica.id);
        let uses = |record: &&Arc<VolumeRecord>| {
            let name = &record.volume.name;
            let is_own = |(deployment, service, _): ServiceInForce<'_>| {
                (deployment, service) == (&replica.id.deployment, &replica.id.service)
            };
            self.mounts_volume(replica, name)
                || sidecars.iter().any(|sidecar| self.mounts_volume(sidecar, name))
                || (is_host_path(name) && self.volume_users(record).any(is_own))
        };
        let there = self.volume_records().filter(|record| record.volume.node == replica.node);
        let ids: BTreeSet<VolumeId> =
            there.filter(uses).map(|record| self.volume_id(record)).collect();
        ids.into_iter().collect()
    }

    /// Lists the services that would start empty on another node if a volume were given up.
    pub fn dependants_of_volume<'a>(
        &'a self,
        record: &'a VolumeRecord,
    ) -> impl Iterator<Item = ServiceInForce<'a>> {
        self.volume_users(record).filter(|(deployment, _, StoredService { schedule, .. })| {
            let main =
                schedule.beside.as_ref().and_then(|main| self.active_service(deployment, main));
            let is_global = main.map_or(schedule, |main| &main.schedule).is_global();
            !is_global && schedule.network_address(&record.volume.name).is_none()
        })
    }

    /// Returns the data of a service that an operator has given up.
    pub fn data_loss(
        &self,
        deployment: &DeploymentName,
        service: &ServiceName,
    ) -> Option<&Arc<DataLoss>> {
        self.data_losses.find(&(deployment.clone(), service.clone()))
    }

    /// Returns the reason if a replica began without the data of its predecessor.
    pub(crate) fn why_began_empty(&self, replica: &Replica) -> Option<String> {
        let loss = self.data_loss(&replica.id.deployment, &replica.id.service)?;
        let is_successor = replica.created_at >= loss.at
            && loss.successor == Some((replica.container, replica.epoch));
        if !is_successor {
            return None;
        }

        // If only a node with spares could take it, its data is older than the loss.
        let written = self.data_written_by(replica);
        let mut records =
            written.filter_map(|name| self.volume_record(name, replica.node)).peekable();
        let is_older = |record: &Arc<VolumeRecord>| {
            record.lineage.as_ref().is_some_and(|data| data.began_at < loss.at)
        };
        if records.peek().is_some() && records.all(is_older) {
            let node = self.node_name(replica.node);
            return Some(format!("began on the spare of {node}: {}", loss.description));
        }
        Some(format!("began empty: {}", loss.description))
    }

    /// Returns a digest of the facts on which the choice of a deployment's storage relies: the storage that it has, and
    /// the other deployments that use the `chosen` volumes. It also covers the owners of the `claims`.
    pub(crate) fn storage_basis(
        &self,
        deployment: &DeploymentName,
        chosen: &BTreeSet<&StorageName>,
        claims: &BTreeSet<ResourceName>,
    ) -> Digest {
        let mut facts = BTreeSet::new();
        for (user, _, service) in self.services_in_force() {
            let volumes = service.schedule.volumes.iter();
            let relevant = volumes.filter(|name| user == deployment || chosen.contains(name));
            facts.extend(relevant.map(|name| format!("{user} {name}\n")));
        }
        let claimed = self.resource_users().into_iter();
        let foreign =
            claimed.filter(|(name, users)| claims.contains(name) && users.owner != deployment);
        facts.extend(foreign.map(|(name, users)| format!("{} {name}\n", users.owner)));
        Digest::of(facts.into_iter().collect::<String>().as_bytes())
    }
}
