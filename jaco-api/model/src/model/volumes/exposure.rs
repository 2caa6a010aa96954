//! What the loss of hosts would cost, judged by the copies and backups that exist.

use std::fmt;

use serde::{Deserialize, Serialize};

use super::{drill::Drill, transfer::VolumeRef};
use crate::model::{NodeName, Timestamp};

/// The data that a cluster would lose with its hosts.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Exposure {
    /// The volumes, and the directories of hosts to which containers write.
    pub volumes: Vec<VolumeExposure>,
    /// The state of the cluster: its deployments, secrets, certificates and settings.
    pub cluster: ClusterExposure,
    /// The drills of the applications that have had one.
    pub drills: Vec<Drill>,
}

/// The writes that a volume would lose with its hosts.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct VolumeExposure {
    /// The volume. The id of a host's directory is its path.
    pub volume: VolumeRef,
    /// Its node; absent for a network volume.
    pub node: Option<NodeName>,
    /// The services that use it, as `deployment/service`.
    pub services: Vec<String>,
    /// The loss if its node never comes back.
    pub if_node_lost: ExpectedLoss,
    /// The loss if no node ever comes back.
    pub if_all_lost: ExpectedLoss,
    /// The reason why JACO takes no backups of it.
    pub limit: Option<ProtectionLimit>,
    /// The step that protects it better.
    pub next_step: Option<ProtectionStep>,
}

impl VolumeExposure {
    /// Describes a volume of which nothing would be left.
    #[must_use]
    pub const fn new(volume: VolumeRef) -> Self {
        Self {
            volume,
            node: None,
            services: Vec::new(),
            if_node_lost: ExpectedLoss::Everything,
            if_all_lost: ExpectedLoss::Everything,
            limit: None,
            next_step: None,
        }
    }
}

/// The changes that the state of a cluster would lose with its hosts.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct ClusterExposure {
    /// The loss if one node never comes back.
    pub if_node_lost: ExpectedLoss,
    /// The loss if no node ever comes back.
    pub if_all_lost: ExpectedLoss,
    /// The step that protects it better.
    pub next_step: Option<ProtectionStep>,
}

/// The most that would be lost of some data.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "extent", rename_all = "snake_case")]
#[non_exhaustive]
pub enum ExpectedLoss {
    /// Other nodes have all of it.
    Nothing,
    /// The writes since a copy or a backup.
    Since(RecoveryPoint),
    /// No copy or backup would be left.
    #[default]
    Everything,
    /// The data is on a server that JACO does not know.
    Unknown,
}

impl ExpectedLoss {
    /// Returns the loss that the newest of these copies and backups leaves.
    #[doc(hidden)]
    pub fn from_survivors<'a>(points: impl IntoIterator<Item = &'a RecoveryPoint>) -> Self {
        let newest = points.into_iter().max_by_key(|point| point.taken_at);
        newest.cloned().map_or(Self::Everything, Self::Since)
    }

    /// Returns the copy or the backup that would be left.
    #[must_use]
    pub const fn recovery_point(&self) -> Option<&RecoveryPoint> {
        match self {
            Self::Since(point) => Some(point),
            _ => None,
        }
    }
}

/// A copy or a backup from which data can be recovered.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct RecoveryPoint {
    /// Its kind.
    pub source: RecoverySource,
    /// The instant that it shows.
    pub taken_at: Timestamp,
    /// The node that stores it; absent if it is in a bucket or on a network file system.
    pub node: Option<NodeName>,
}

impl RecoveryPoint {
    /// Describes a copy or a backup.
    #[must_use]
    pub const fn new(source: RecoverySource, taken_at: Timestamp, node: Option<NodeName>) -> Self {
        Self { source, taken_at, node }
    }
}

named_enum! {
    /// The kind of a recovery point.
    RecoverySource {
        /// A standing copy.
        Copy = "copy",
        /// A backup of files, or of the cluster's state.
        #[default]
        Backup = "backup",
        /// The output of a dump command.
        Dump = "dump",
    }
}

named_enum! {
    /// The reason why JACO takes no backups of some data.
    ProtectionLimit {
        /// Its owner has turned them off, or it belongs to a preview.
        Off = "off",
        /// It is not a directory that its node can read.
        #[default]
        Uncopyable = "uncopyable",
        /// It belongs to a global service, which has other data on each node.
        GlobalService = "global_service",
        /// It is an absolute path of a host.
        HostPath = "host_path",
        /// It is on NFS or CIFS.
        Network = "network",
    }
}

impl ProtectionLimit {
    /// Returns the reason in words, for the place after "because".
    #[must_use]
    pub const fn explain(self) -> &'static str {
        match self {
            Self::Off => "its backups are turned off",
            Self::Uncopyable => "it is not a directory that its node can read",
            Self::GlobalService => "it belongs to a global service",
            Self::HostPath => "it is an absolute path of the host",
            Self::Network => "it is on a file server",
        }
    }
}

named_enum! {
    /// A step that protects data better.
    ProtectionStep {
        /// Schedule backups to a target outside the cluster.
        #[default]
        SetUp = "set_up",
        /// Take a backup now, because the target has none of this data.
        BackUp = "back_up",
    }
}
