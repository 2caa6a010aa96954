//! Transfers of volumes, and the copies that they leave on nodes.

use std::{fmt, num::NonZeroU32, ops::Range};

use serde::{Deserialize, Serialize};

use super::standby::StandbyStatus;
use super::{
    backup::VolumeBackup, copy_policy::CopyConsistency, lineage::Lineages, volume_location,
};
use crate::model::{
    CopyId, DeploymentName, Digest, Identity, NodeName, Span, StorageName, Timestamp, VolumeId,
};

/// Prefix of the engine volumes that have replaced a directory of a host.
pub const PATH_VOLUME_PREFIX: &str = "jaco-path_";
/// Prefix of the engine volume in which a node keeps its copies.
pub const COPIES_VOLUME_PREFIX: &str = "jaco-copies_";

/// Returns the engine name that a recorded volume has after a transfer.
#[must_use]
pub fn transferred_volume_name(name: &str) -> String {
    if volume_location(name) == name {
        name.to_owned()
    } else {
        format!("{PATH_VOLUME_PREFIX}{}", Digest::of(name.as_bytes()))
    }
}

named_enum! {
    /// The purpose of a transfer.
    TransferKind {
        /// Moves volumes and their services to another node.
        #[default]
        Move = "move",
        /// Updates a standing copy.
        Copy = "copy",
        /// Makes a temporary copy for a download.
        Export = "export",
        /// Gives a volume the content of another volume, or of a copy.
        Clone = "clone",
        /// Gives a volume the content of a tar archive.
        Import = "import",
        /// Makes a copy, and writes it into a repository of backups.
        Backup = "backup",
        /// Writes the output of a command into a repository of backups.
        Dump = "dump",
        /// Gives volumes the content of a backup, of a copy or of the trash.
        Restore = "restore",
        /// Starts the services of a lost node on their standing copy.
        Failover = "failover",
        /// Makes a copy for a safety point. Such transfers are not listed.
        #[doc(hidden)]
        SafetyPoint = "safety_point",
    }
}

impl TransferKind {
    /// Returns whether it writes a backup.
    #[must_use]
    pub fn is_backup(self) -> bool {
        matches!(self, Self::Backup | Self::Dump)
    }

    /// Returns whether it replaces the data of its source node, and works without that node.
    #[must_use]
    pub fn is_recovery(self) -> bool {
        matches!(self, Self::Restore | Self::Failover)
    }
}

named_enum! {
    /// The phase of a transfer.
    TransferPhase {
        /// It waits for an earlier transfer.
        #[default]
        Queued = "queued",
        /// Data is copied while the services run.
        Copying = "copying",
        /// The source's services are stopped for the last pass.
        Stopped = "stopped",
        /// The target writes a backup.
        Archiving = "archiving",
        /// The copy is complete, and the destination's services are about to stop.
        Ready = "ready",
        /// The copy becomes the volume on the target node. Its services are stopped.
        Installing = "installing",
        /// The services have switched to the target node, and the source node sets its data aside.
        Retiring = "retiring",
        /// It has succeeded.
        Done = "done",
        /// It has failed or was cancelled. The services keep their data.
        Failed = "failed",
    }
}

named_enum! {
    /// The reason why a copy exists.
    CopyRole {
        /// A transfer needs it.
        #[default]
        Temporary = "temporary",
        /// It is updated regularly.
        Standing = "standing",
        /// It has the data from before a move, an import, a clone or an update, or of a volume that was given up.
        Previous = "previous",
        /// It has the data that a node had when its services failed over. Only a person deletes it.
        Diverged = "diverged",
        /// It has deleted data for a week, or until its node runs out of space. Only the list of the trash has such copies.
        Trash = "trash",
    }
}

named_enum! {
    /// The reason why a node may delete a copy.
    #[doc(hidden)]
    DeletionCause {
        /// An operator has named it.
        #[default]
        Requested = "requested",
        /// Its time is over.
        Expired = "expired",
        /// It is a standing copy that its volumes no longer ask for.
        Unwanted = "unwanted",
        /// It is a standing copy of data that exists, and another one has taken its place.
        Superseded = "superseded",
        /// It was only a step of a transfer.
        Temporary = "temporary",
        /// Its data has become volumes.
        Installed = "installed",
        /// Its volumes were deleted.
        VolumeDeleted = "volume_deleted",
        /// An administrator has asked to skip the trash, or to empty it.
        Purged = "purged",
        /// It is the oldest trash of a node that is running out of space.
        OutOfSpace = "out_of_space",
    }
}

/// A volume of a transfer or a copy.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct VolumeRef {
    /// The name that people know, such as `shop/data`.
    pub id: VolumeId,
    /// The name in revisions: an engine name, or `<node>:<path>`.
    pub name: StorageName,
    /// Its owner.
    pub deployment: DeploymentName,
}

impl VolumeRef {
    /// Joins the ids of volumes with commas.
    #[must_use]
    pub fn join(volumes: &[Self]) -> String {
        volumes.iter().map(|volume| volume.id.as_str()).collect::<Vec<_>>().join(", ")
    }
}

/// An operation on the data of volumes, such as a move or a backup.
///
/// This is the flat form that the API returns. Some fields are set only for certain kinds.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct VolumeTransfer {
    /// Its identifier. The data that it replaces becomes a copy with the same id.
    pub id: String,
    /// Its purpose.
    pub kind: TransferKind,
    /// Its phase.
    pub phase: TransferPhase,
    /// The source node.
    pub from: NodeName,
    /// The target node.
    pub to: NodeName,
    /// The volumes that it copies.
    pub volumes: Vec<VolumeRef>,
    /// The volume that a clone or an import replaces; the first one if there are several.
    pub destination: Option<VolumeRef>,
    /// The copy that a clone reads instead of the volume, or that a restore turns into volumes.
    pub source_copy: Option<CopyId>,
    /// The copy that it writes.
    pub copy: CopyId,
    /// The treatment of the source's writers.
    pub consistency: CopyConsistency,
    /// The services that it restarts on new data, as `deployment/service`.
    pub services: Vec<String>,
    /// The number of its changes. A node's report applies only to the step that the node has seen.
    pub step: u32,
    /// The reason why it waits, is retried, or has failed, or a warning about its result.
    pub reason: Option<String>,
    /// The time of the request.
    pub started_at: Timestamp,
    /// The time at which its phase began.
    pub changed_at: Timestamp,
    /// The size of the volumes; 0 if it was not measured.
    pub total_bytes: u64,
    /// The bytes that the source has sent.
    pub sent_bytes: u64,
    /// An estimate for a move, without the time that the application needs to start.
    pub expected_downtime: Span,
    /// The time for which the source's writers were paused or stopped for the last pass.
    pub pause: Span,
    /// The backup that it has written, or that it restores. The volumes of a restore are in the same order there.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub backup: Option<Box<VolumeBackup>>,
    /// True if a restore may leave out damaged files.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_partial: bool,
    /// The lineages that the installed volumes get. They are chosen when the installation begins.
    #[doc(hidden)]
    #[serde(default, skip_serializing_if = "Lineages::is_empty")]
    pub lineages: Lineages,
    /// True if the source of a recovery was down, so that nobody has seen the data that it replaces.
    #[doc(hidden)]
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub has_lost_source: bool,
    /// True if it is a backup that an operator has started.
    #[doc(hidden)]
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_manual: bool,
    /// The warnings about its plan. Only the response to its request has them.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<String>,
    /// The names of the volumes that go into its backup; empty for all that have backups of files.
    #[doc(hidden)]
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub archived: Vec<String>,
    /// The destinations of a clone of several volumes. Read them with [`Self::filled_volumes`].
    #[doc(hidden)]
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub destinations: Vec<VolumeRef>,
    /// The number of leading directories that an import removes from each path.
    #[doc(hidden)]
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub strip_components: Option<NonZeroU32>,
    /// The other backups that a restore reads. Read them with [`Self::list_backups`].
    #[doc(hidden)]
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub further_backups: Vec<VolumeBackup>,
    /// The last volumes of a recovery, which start empty because they are disposable, or lost without a backup.
    #[doc(hidden)]
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub emptied: Vec<VolumeRef>,
    /// True if it is part of the restore of an application, whose clients get the maintenance page meanwhile.
    #[doc(hidden)]
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub holds_clients: bool,
    /// True if it updates a standing copy whose writers have stopped.
    #[doc(hidden)]
    #[serde(skip)]
    pub is_final: bool,
    /// True if it is a failover from a node on which a volume has vanished.
    #[doc(hidden)]
    #[serde(skip)]
    pub has_vanished_source: bool,
    /// The period of writes that a failover has announced as lost, if nobody has seen its old writers stop.
    #[doc(hidden)]
    #[serde(skip)]
    pub assumed_loss: Option<Range<Timestamp>>,
}

impl VolumeTransfer {
    /// Creates a queued transfer whose ids derive from `seed`.
    #[must_use]
    pub fn new(
        seed: &str,
        kind: TransferKind,
        volumes: Vec<VolumeRef>,
        from: NodeName,
        to: NodeName,
    ) -> Self {
        let [id, copy] = ["transfer", "copy"]
            .map(|part| Digest::of(format!("{part} {seed}").as_bytes()).short());
        Self {
            id,
            kind,
            phase: TransferPhase::Queued,
            from,
            to,
            volumes,
            destination: None,
            source_copy: None,
            copy: copy.into(),
            consistency: CopyConsistency::Stop,
            services: Vec::new(),
            step: 0,
            reason: None,
            started_at: Timestamp(0),
            changed_at: Timestamp(0),
            total_bytes: 0,
            sent_bytes: 0,
            expected_downtime: Span(0),
            pause: Span(0),
            backup: None,
            is_partial: false,
            lineages: Lineages::default(),
            has_lost_source: false,
            strip_components: None,
            archived: Vec::new(),
            destinations: Vec::new(),
            is_manual: false,
            warnings: Vec::new(),
            further_backups: Vec::new(),
            emptied: Vec::new(),
            holds_clients: false,
            is_final: false,
            has_vanished_source: false,
            assumed_loss: None,
        }
    }

    /// Lists the backups that a restore reads, or the one that a backup has written.
    pub fn list_backups(&self) -> impl Iterator<Item = &VolumeBackup> {
        self.backup.as_deref().into_iter().chain(&self.further_backups)
    }

    /// Returns whether it has succeeded or failed.
    #[must_use]
    pub fn has_ended(&self) -> bool {
        matches!(self.phase, TransferPhase::Done | TransferPhase::Failed)
    }

    /// Returns whether it has succeeded. A recovery does not wait for its source, which may never return.
    #[must_use]
    pub fn has_succeeded(&self) -> bool {
        self.phase == TransferPhase::Done
            || (self.phase == TransferPhase::Retiring && self.kind.is_recovery())
    }

    /// Returns whether its services may still be stopped or get other data.
    #[must_use]
    pub fn is_undecided(&self) -> bool {
        !self.has_ended() && self.phase != TransferPhase::Retiring
    }

    /// Returns the volumes that a clone or an import replaces, one for each of its volumes.
    #[must_use]
    pub fn filled_volumes(&self) -> &[VolumeRef] {
        if self.destinations.is_empty() { self.destination.as_slice() } else { &self.destinations }
    }
}

/// A copy of one instant of some volumes.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct VolumeCopy {
    /// Its identifier.
    pub id: CopyId,
    /// The reason why it exists.
    pub role: CopyRole,
    /// The node that stores it.
    pub node: NodeName,
    /// The volumes in it.
    pub volumes: Vec<VolumeRef>,
    /// The treatment of the writers when it was taken.
    pub consistency: CopyConsistency,
    /// The instant that it shows; absent while it is incomplete.
    pub taken_at: Option<Timestamp>,
    /// The end of the last attempt to update it.
    pub attempted_at: Timestamp,
    /// The time at which it is deleted.
    pub expires_at: Option<Timestamp>,
    /// The reason why the last attempt has failed.
    pub error: Option<String>,
    /// True if it was taken while `failover` was set. The node of its volumes then knows that it must fence their services.
    #[serde(default)]
    pub fails_over: bool,
    /// The reason why it is kept, if its role does not say so.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reason: Option<String>,
    /// The operator who has put it into the trash.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub deleted_by: Option<Identity>,
    /// The lineages of its volumes.
    #[doc(hidden)]
    #[serde(default, skip_serializing_if = "Lineages::is_empty")]
    pub lineages: Lineages,
    /// The lineages that its volumes had when the cluster dropped their records. They still tell
    /// whether it has the last data, or what that had replaced.
    #[doc(hidden)]
    #[serde(skip)]
    pub last_lineages: Lineages,
    /// True for trash that has its volumes as they were last used, rather than spares or an earlier
    /// copy.
    #[doc(hidden)]
    #[serde(skip)]
    pub was_in_use: bool,
    /// The facts that decide whether services may start on a standing copy.
    #[doc(hidden)]
    #[serde(skip)]
    pub standby: StandbyStatus,
}

impl VolumeCopy {
    /// Creates an incomplete copy.
    #[must_use]
    pub fn new(
        id: impl Into<CopyId>,
        role: CopyRole,
        node: &NodeName,
        volumes: &[VolumeRef],
    ) -> Self {
        Self {
            id: id.into(),
            role,
            node: node.clone(),
            volumes: volumes.to_vec(),
            consistency: CopyConsistency::Stop,
            taken_at: None,
            attempted_at: Timestamp(0),
            expires_at: None,
            error: None,
            fails_over: false,
            reason: None,
            deleted_by: None,
            standby: StandbyStatus::default(),
            lineages: Lineages::default(),
            last_lineages: Lineages::default(),
            was_in_use: false,
        }
    }

    /// Returns whether it is shown with its volumes, unlike temporary copies and the trash.
    #[doc(hidden)]
    #[must_use]
    pub fn is_listed(&self) -> bool {
        !matches!(self.role, CopyRole::Temporary | CopyRole::Trash)
    }

    /// Finds a volume by its id or its name.
    #[must_use]
    pub fn find_volume(&self, name: &str) -> Option<&VolumeRef> {
        self.volumes.iter().find(|volume| volume.id == name || volume.name == name)
    }
}
