//! Backups of volumes.

use std::{cmp::Ordering, fmt};

use serde::{Deserialize, Serialize};

use super::{
    copy_policy::CopyConsistency,
    lineage::{Lineage, Lineages},
    transfer::VolumeRef,
};
use crate::model::{NodeName, Timestamp};

/// A backup of one instant of some volumes, or a dump. It is a snapshot in a repository of restic's format.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct VolumeBackup {
    /// The id of the snapshot.
    pub id: String,
    /// The instant that it shows.
    pub taken_at: Timestamp,
    /// True if it has the output of a command instead of files.
    pub is_dump: bool,
    /// The treatment of the writers when it was taken.
    pub consistency: CopyConsistency,
    /// Its volumes.
    pub volumes: Vec<BackedUpVolume>,
    /// The bytes by which it has enlarged the repository.
    pub added_bytes: u64,
    /// The images that wrote to the volumes, each with the platform of its node.
    pub images: Vec<String>,
    /// The path or the URL of its repository.
    pub repository: String,
    /// The node that has this path.
    pub node: Option<NodeName>,
    /// True if this path is on a network file system, so that it outlives the node.
    #[doc(hidden)]
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_on_network: bool,
    /// The lineages of its volumes.
    #[doc(hidden)]
    #[serde(default, skip_serializing_if = "Lineages::is_empty")]
    pub lineages: Lineages,
    /// True if an operator has started it. Backups from before 0.1.3 count as scheduled.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_manual: bool,
    /// True if an operator keeps it for good, so that no rule deletes it.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_kept: bool,
    /// True if a later backup has found that the repository lacks some of its data.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_damaged: bool,
    /// Rises with each backup of its cluster; absent before 0.1.3.
    #[doc(hidden)]
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub sequence: Option<u64>,
}

/// A volume in a backup.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct BackedUpVolume {
    /// The volume, as it was called then.
    #[serde(flatten)]
    pub volume: VolumeRef,
    /// The name of its directory or its dump in the snapshot.
    pub path: String,
    /// The size of its files.
    pub bytes: u64,
}

impl VolumeBackup {
    /// Finds a volume by its id or its name.
    #[must_use]
    pub fn find_volume(&self, name: &str) -> Option<&BackedUpVolume> {
        self.volumes.iter().find(|stored| stored.volume.id == name || stored.volume.name == name)
    }

    /// Compares the order in which two backups were taken. A clock may have been wrong for either.
    #[doc(hidden)]
    #[must_use]
    pub fn compare_age(&self, other: &Self) -> Ordering {
        (self.sequence, self.taken_at, &self.id).cmp(&(other.sequence, other.taken_at, &other.id))
    }

    /// Returns the lineage of a volume in it, by the volume's id or name.
    #[doc(hidden)]
    #[must_use]
    pub fn find_lineage(&self, name: &str) -> Option<Lineage> {
        Some(self.lineages.of(&self.find_volume(name)?.volume.name))
    }

    /// Returns the size of all its files.
    #[must_use]
    pub fn bytes(&self) -> u64 {
        self.volumes.iter().map(|volume| volume.bytes).sum()
    }

    /// Returns its repository, after the name of its node if it has one.
    #[must_use]
    pub fn location(&self) -> String {
        self.node.as_ref().map(|node| format!("{node}:")).unwrap_or_default() + &self.repository
    }
}

named_enum! {
    /// A change of one backup.
    #[doc(hidden)]
    BackupChange {
        /// No rule deletes it any longer.
        #[default]
        Keep = "keep",
        /// The rules apply to it again.
        Release = "release",
        /// It is deleted.
        Remove = "remove",
    }
}

/// The backups that the repositories have.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct VolumeBackupList {
    /// The backups, the oldest first.
    pub backups: Vec<VolumeBackup>,
    /// The reasons why the list may be incomplete, such as a node that is down.
    pub problems: Vec<String>,
}

/// The results of a volume's backups. It outlives a volume that is given up.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct VolumeBackupStatus {
    /// The volume.
    pub volume: VolumeRef,
    /// The instant of the newest good backup.
    pub taken_at: Option<Timestamp>,
    /// The volume's size in that backup.
    pub bytes: u64,
    /// The node that stores that backup; absent for a bucket.
    pub node: Option<NodeName>,
    /// The number of good backups so far.
    pub count: u64,
    /// The end of the last attempt.
    pub attempted_at: Timestamp,
    /// The reason why the last attempt has failed.
    pub error: Option<String>,
    /// A problem with older backups that the newest good one has found.
    pub warning: Option<String>,
    /// The services that wait for a restore, because the volume was given up, as `deployment/service`.
    pub awaited_by: Vec<String>,
    /// The data for which they wait, or else the data in the newest good backup.
    #[doc(hidden)]
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub lineage: Option<Lineage>,
    /// The path or the URL of the newest good backup's repository; empty before 0.1.3.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub repository: String,
    /// True if that backup is a dump.
    #[doc(hidden)]
    #[serde(skip)]
    pub is_dump: bool,
    /// True if that backup is on a network file system.
    #[doc(hidden)]
    #[serde(skip)]
    pub is_on_network: bool,
    /// The data that a backup in that repository protects.
    #[doc(hidden)]
    #[serde(skip)]
    pub coverage: Option<BackupCoverage>,
    /// The newest backup of the original cluster, if that had replaced the volume's data.
    #[doc(hidden)]
    #[serde(skip)]
    pub successor: Option<Box<SucceedingBackup>>,
}

/// A backup of the data that had replaced a volume before its cluster was restored.
#[doc(hidden)]
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SucceedingBackup {
    /// The id of the snapshot.
    pub id: String,
    /// The instant that it shows.
    pub taken_at: Timestamp,
    /// The data in it.
    pub lineage: Lineage,
    /// The id of the lineage that the restored cluster has instead.
    pub replaced: String,
}

/// The data of which a volume has a backup. After a restore, that need not be the newest backup.
#[doc(hidden)]
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct BackupCoverage {
    /// The id of a lineage that has once had the content of the backup.
    pub lineage: String,
    /// The instant of the backup.
    pub taken_at: Timestamp,
}

impl VolumeBackupStatus {
    /// Creates the status of a volume without backups.
    #[must_use]
    pub fn new(volume: VolumeRef) -> Self {
        Self {
            volume,
            taken_at: None,
            bytes: 0,
            node: None,
            count: 0,
            attempted_at: Timestamp(0),
            error: None,
            warning: None,
            awaited_by: Vec::new(),
            lineage: None,
            repository: String::new(),
            is_dump: false,
            is_on_network: false,
            coverage: None,
            successor: None,
        }
    }

    /// Returns the node on whose own disk the newest good backup is.
    #[doc(hidden)]
    #[must_use]
    pub const fn find_storing_node(&self) -> Option<&NodeName> {
        if self.is_on_network { None } else { self.node.as_ref() }
    }
}

/// A way in which the loss of a node would cost more data or time than its owner may expect.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ProtectionGap {
    /// The volume.
    pub volume: VolumeRef,
    /// The problem with its backups or its failover; absent if it has neither a backup nor a standing copy.
    pub problem: Option<String>,
}
