//! Volumes by the names that people know: their details for display, and what a node must know of them.

pub(super) mod path;

use std::path::Path;
use std::{collections::BTreeMap, fmt};

use serde::{Deserialize, Serialize};

use super::{DeploymentName, ReplicaId, ServiceName, VolumeSummary};

pub(super) mod backup;
pub(super) mod copy_policy;
pub(super) mod drill;
pub(super) mod dump;
pub(super) mod exposure;
pub(super) mod ids;
pub(super) mod lineage;
pub(super) mod retention;
pub(super) mod standby;
pub(super) mod transfer;

named_enum! {
    /// The way in which a compose file refers to a volume, and the kind of its storage.
    VolumeKind {
        /// A volume that the compose file declares.
        #[default]
        Named = "named",
        /// A volume of one replica, from `VOLUME` in its image or a mount without a source.
        Anonymous = "anonymous",
        /// A relative directory that is mounted from the node on which it was first applied.
        HostPath = "host_path",
        /// A relative directory that is stored in a volume of the container engine.
        Directory = "directory",
        /// A relative file to which a container has written. It is stored in a volume of the container engine.
        File = "file",
        /// A named volume on NFS or CIFS, which binds no service to a node.
        Network = "network",
    }
}

named_enum! {
    /// The creator of a volume, which decides how it can be deleted.
    VolumeOrigin {
        /// JACO created it. `jaco delete --volumes` deletes it.
        #[default]
        Created = "created",
        /// Docker Compose or a person created it, and JACO took it over. Only `jaco volume remove` deletes it.
        Adopted = "adopted",
        /// It is external or a path of the host. JACO never deletes it.
        External = "external",
    }
}

named_enum! {
    /// The state of a volume.
    VolumeState {
        /// A service mounts it.
        #[default]
        InUse = "in_use",
        /// No service mounts it.
        Unused = "unused",
        /// Its deployment was deleted.
        Kept = "kept",
        /// Services use the volume of the same name on another node.
        Spare = "spare",
        /// It existed, but its node no longer has it.
        Missing = "missing",
        /// It is being deleted.
        Removing = "removing",
    }
}

/// A service that mounts a volume.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct VolumeUser {
    /// The service's deployment.
    pub deployment: DeploymentName,
    /// The service.
    pub service: ServiceName,
    /// False if it mounts the volume read-only.
    pub writes: bool,
}

/// A volume on one node with its identity, users and size.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct VolumeDetails {
    /// The name that people know: `shop/data`, `shop/./data`, or `shop/db.1:/var/lib/data` for an anonymous volume.
    pub id: ids::VolumeId,
    /// Its owner, its node and its name there. The name of a host path is `<node>:<path>`.
    #[serde(flatten)]
    pub summary: VolumeSummary,
    /// Its kind.
    pub kind: VolumeKind,
    /// Its creator.
    pub origin: VolumeOrigin,
    /// Its state.
    pub state: VolumeState,
    /// The services that mount it. For an external volume, only services of deployments that the caller may see.
    pub users: Vec<VolumeUser>,
    /// The disk space that it takes; absent if it was not measured.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub size_bytes: Option<u64>,
    /// Its standing and previous copies.
    #[serde(default)]
    pub copies: Vec<transfer::VolumeCopy>,
    /// The results of its backups.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub backup: Option<backup::VolumeBackupStatus>,
}

impl VolumeDetails {
    /// Derives the details from a summary, which is all that nodes before 0.1.2 return.
    #[must_use]
    pub fn from_summary(summary: VolumeSummary) -> Self {
        let VolumeSummary { name, deployment, .. } = &summary;
        let key = name.strip_prefix(&format!("jaco_{deployment}_")).unwrap_or(name);
        let user = |service: &ServiceName| VolumeUser {
            deployment: deployment.clone(),
            service: service.clone(),
            writes: true,
        };
        Self {
            id: ids::VolumeId::new(deployment, key),
            kind: VolumeKind::Named,
            origin: if summary.external { VolumeOrigin::External } else { VolumeOrigin::Created },
            state: match &summary {
                VolumeSummary { removing: true, .. } => VolumeState::Removing,
                VolumeSummary { kept: true, .. } => VolumeState::Kept,
                VolumeSummary { services, .. } if services.is_empty() => VolumeState::Unused,
                _ => VolumeState::InUse,
            },
            users: summary.services.iter().map(user).collect(),
            size_bytes: None,
            copies: Vec::new(),
            backup: None,
            summary,
        }
    }

    /// Returns where it lies on its node: its name in the container engine, or an absolute path.
    #[must_use]
    pub fn location(&self) -> &str {
        volume_location(&self.summary.name)
    }
}

/// Prefix of the engine names of volumes that hold one sent file. No compose file may name such a volume, so a container
/// never sees its directory.
pub const FILE_VOLUME_PREFIX: &str = "jaco-file_";

/// Returns where a recorded volume lies on its node: the path of `<node>:<path>`, or else the name in the container engine.
#[must_use]
pub fn volume_location(name: &str) -> &str {
    name.split_once(':').map_or(name, |(_, path)| path)
}

/// Returns whether two volumes of a node are the same, or host paths of which one contains the other.
#[must_use]
pub fn shares_data(a: &str, b: &str) -> bool {
    let locate = |name| if Path::new(name).is_absolute() { name } else { volume_location(name) };
    let [a, b] = [a, b].map(locate).map(Path::new);
    a.starts_with(b) || b.starts_with(a)
}

/// The facts about its volumes that a node needs to create and start the container of a replica.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct AssignedVolumes {
    /// The names that people know, by [location](volume_location), of the volumes that have existed on this node. The node
    /// must not create them again: the replica waits while one is missing.
    pub recorded: BTreeMap<String, String>,
    /// The ids of the lineages that are marked on disk, by location. A volume without its mark is missing too.
    #[doc(hidden)]
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub lineages: BTreeMap<String, String>,
    /// The directories of the host that have its data, by the names that people know. Another
    /// directory at such a path is missing too.
    #[doc(hidden)]
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub identities: BTreeMap<String, lineage::DirectoryIdentity>,
    /// The newest lineage among its volumes that a failover, a restore, a clone or an import has begun.
    #[doc(hidden)]
    #[serde(skip_serializing_if = "Option::is_none")]
    pub replaced: Option<lineage::Lineage>,
    /// The engine names of the volumes that hold sent files which a container may change, by path in the container.
    pub files: BTreeMap<String, String>,
    /// The engine names of the volumes that replace relative directories.
    pub directories: Vec<String>,
    /// Other replicas of this node, each with the first generation that may keep running. The container starts when no
    /// container of an earlier generation writes to the same data.
    pub predecessors: Vec<(ReplicaId, u64)>,
    /// True if the replica's previous container may write to data. It then stops even while the replica waits for a
    /// dependency, which may be waiting for that data.
    pub releases_data: bool,
    /// True if the replica's previous container must be removed immediately, even if the next image is missing. The
    /// node confirms that in its observation.
    #[doc(hidden)]
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub ends_previous: bool,
}
