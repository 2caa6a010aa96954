//! The options of the calls for volumes. Each type has only what its call honours.

use jaco_model::model::{CopyId, Hazard, NodeName, Timestamp, VolumeBackupId, VolumeId};

/// The options of [`VolumeHandle::start_move`](crate::VolumeHandle::start_move).
#[derive(Debug, Clone, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct MoveOptions {
    pub(super) source_node: Option<NodeName>,
    pub(super) target_node: Option<NodeName>,
}

impl MoveOptions {
    /// Returns the default options.
    #[must_use]
    pub fn new() -> Self {
        Self::default()
    }

    /// Selects the source node, if several nodes have the volume.
    #[must_use]
    pub fn with_source_node(mut self, node: impl Into<Option<NodeName>>) -> Self {
        self.source_node = node.into();
        self
    }

    /// Selects the target node. By default, the cluster chooses.
    #[must_use]
    pub fn with_target_node(mut self, node: impl Into<Option<NodeName>>) -> Self {
        self.target_node = node.into();
        self
    }
}

/// The options of [`Client::start_evacuation`](crate::Client::start_evacuation).
#[derive(Debug, Clone, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct EvacuateOptions {
    pub(super) target_node: Option<NodeName>,
}

impl EvacuateOptions {
    /// Returns the default options.
    #[must_use]
    pub fn new() -> Self {
        Self::default()
    }

    /// Selects the target node. By default, the cluster chooses one for each group of volumes.
    #[must_use]
    pub fn with_target_node(mut self, node: impl Into<Option<NodeName>>) -> Self {
        self.target_node = node.into();
        self
    }
}

/// The options of [`VolumeHandle::start_clone_from`](crate::VolumeHandle::start_clone_from).
#[derive(Debug, Clone, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct CloneOptions {
    pub(super) source_node: Option<NodeName>,
    pub(super) target_node: Option<NodeName>,
    pub(super) copy: Option<CopyId>,
    pub(super) only: bool,
    pub(super) allowed: Vec<Hazard>,
}

impl CloneOptions {
    /// Returns the default options.
    #[must_use]
    pub fn new() -> Self {
        Self::default()
    }

    /// Selects the source node, if several nodes have the volume.
    #[must_use]
    pub fn with_source_node(mut self, node: impl Into<Option<NodeName>>) -> Self {
        self.source_node = node.into();
        self
    }

    /// Selects the node of the replaced volume, if it is new or several nodes have it.
    #[must_use]
    pub fn with_target_node(mut self, node: impl Into<Option<NodeName>>) -> Self {
        self.target_node = node.into();
        self
    }

    /// Reads this copy instead of the volume. A source node must then be the copy's node.
    #[must_use]
    pub fn with_copy(mut self, copy: impl Into<Option<CopyId>>) -> Self {
        self.copy = copy.into();
        self
    }

    /// Clones only this volume, and not the others to which the same container writes.
    #[must_use]
    pub fn with_only(mut self, only: bool) -> Self {
        self.only = only;
        self
    }

    /// Accepts these hazards, for which the call would fail with `confirmation_required`.
    #[must_use]
    pub fn with_allowed(mut self, hazards: impl IntoIterator<Item = Hazard>) -> Self {
        self.allowed.extend(hazards);
        self
    }
}

/// The options of [`VolumeHandle::start_export`](crate::VolumeHandle::start_export).
#[derive(Debug, Clone, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct ExportOptions {
    pub(super) source_node: Option<NodeName>,
    pub(super) copy: Option<CopyId>,
}

impl ExportOptions {
    /// Returns the default options.
    #[must_use]
    pub fn new() -> Self {
        Self::default()
    }

    /// Selects the source node, if several nodes have the volume.
    #[must_use]
    pub fn with_source_node(mut self, node: impl Into<Option<NodeName>>) -> Self {
        self.source_node = node.into();
        self
    }

    /// Reads this copy instead of the volume. A source node must then be the copy's node.
    #[must_use]
    pub fn with_copy(mut self, copy: impl Into<Option<CopyId>>) -> Self {
        self.copy = copy.into();
        self
    }
}

/// The options of [`VolumeHandle::start_import`](crate::VolumeHandle::start_import).
#[derive(Debug, Clone, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct ImportOptions {
    pub(super) target_node: Option<NodeName>,
    pub(super) strip_components: u32,
    pub(super) allowed: Vec<Hazard>,
}

impl ImportOptions {
    /// Returns the default options.
    #[must_use]
    pub fn new() -> Self {
        Self::default()
    }

    /// Selects the node of the replaced volume, if it is new or several nodes have it.
    #[must_use]
    pub fn with_target_node(mut self, node: impl Into<Option<NodeName>>) -> Self {
        self.target_node = node.into();
        self
    }

    /// Removes this number of leading directories from each path in the archive. A leading `./`
    /// does not count.
    #[must_use]
    pub fn with_strip_components(mut self, count: u32) -> Self {
        self.strip_components = count;
        self
    }

    /// Accepts these hazards, for which the call would fail with `confirmation_required`.
    #[must_use]
    pub fn with_allowed(mut self, hazards: impl IntoIterator<Item = Hazard>) -> Self {
        self.allowed.extend(hazards);
        self
    }
}

/// The options of [`VolumeHandle::start_backup`](crate::VolumeHandle::start_backup).
#[derive(Debug, Clone, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct VolumeBackupOptions {}

impl VolumeBackupOptions {
    /// Returns the default options.
    #[must_use]
    pub fn new() -> Self {
        Self::default()
    }
}

/// The options of [`VolumeHandle::start_restore`](crate::VolumeHandle::start_restore).
#[derive(Debug, Clone, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct RestoreOptions {
    pub(super) target_node: Option<NodeName>,
    pub(super) latest_time: Option<Timestamp>,
    pub(super) backup_of: Option<VolumeId>,
    pub(super) partial: bool,
    pub(super) allowed: Vec<Hazard>,
    pub(super) copy: Option<CopyId>,
    pub(super) backup: Option<VolumeBackupId>,
}

impl RestoreOptions {
    /// Returns the default options.
    #[must_use]
    pub fn new() -> Self {
        Self::default()
    }

    /// Selects the target node. By default, the volumes stay on their node unless it is down.
    #[must_use]
    pub fn with_target_node(mut self, node: impl Into<Option<NodeName>>) -> Self {
        self.target_node = node.into();
        self
    }

    /// Uses the newest backup up to this time.
    #[must_use]
    pub fn with_latest_time(mut self, time: impl Into<Option<Timestamp>>) -> Self {
        self.latest_time = time.into();
        self
    }

    /// Uses a backup of this volume, and restores none of the other volumes in that backup.
    #[must_use]
    pub fn with_backup_of(mut self, volume: impl Into<Option<VolumeId>>) -> Self {
        self.backup_of = volume.into();
        self
    }

    /// Leaves out the files that are damaged in the backup, instead of failing.
    #[must_use]
    pub fn with_partial(mut self, partial: bool) -> Self {
        self.partial = partial;
        self
    }

    /// Accepts these hazards, for which the call would fail with `confirmation_required`.
    #[must_use]
    pub fn with_allowed(mut self, hazards: impl IntoIterator<Item = Hazard>) -> Self {
        self.allowed.extend(hazards);
        self
    }

    /// Turns this copy into the volume instead of a backup, on the copy's node.
    #[must_use]
    pub fn with_copy(mut self, copy: impl Into<Option<CopyId>>) -> Self {
        self.copy = copy.into();
        self
    }

    /// Uses this backup instead of the newest one.
    #[must_use]
    pub fn with_backup(mut self, backup: impl Into<Option<VolumeBackupId>>) -> Self {
        self.backup = backup.into();
        self
    }
}

/// The options of [`VolumeHandle::start_undelete`](crate::VolumeHandle::start_undelete).
#[derive(Debug, Clone, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct UndeleteOptions {
    pub(super) copy: Option<CopyId>,
    pub(super) allowed: Vec<Hazard>,
}

impl UndeleteOptions {
    /// Returns the default options.
    #[must_use]
    pub fn new() -> Self {
        Self::default()
    }

    /// Selects an entry of the trash. By default, the volume's last deletion is undone.
    #[must_use]
    pub fn with_copy(mut self, copy: impl Into<Option<CopyId>>) -> Self {
        self.copy = copy.into();
        self
    }

    /// Accepts these hazards, for which the call would fail with `confirmation_required`.
    #[must_use]
    pub fn with_allowed(mut self, hazards: impl IntoIterator<Item = Hazard>) -> Self {
        self.allowed.extend(hazards);
        self
    }
}

/// The options of [`VolumeHandle::read_dump`](crate::VolumeHandle::read_dump).
#[derive(Debug, Clone, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct DumpOptions {
    pub(super) latest_time: Option<Timestamp>,
}

impl DumpOptions {
    /// Returns the default options.
    #[must_use]
    pub fn new() -> Self {
        Self::default()
    }

    /// Uses the newest dump up to this time.
    #[must_use]
    pub fn with_latest_time(mut self, time: impl Into<Option<Timestamp>>) -> Self {
        self.latest_time = time.into();
        self
    }
}

/// The options of [`VolumeHandle::start_promotion`](crate::VolumeHandle::start_promotion).
#[derive(Debug, Clone, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct PromoteOptions {}

impl PromoteOptions {
    /// Returns the default options.
    #[must_use]
    pub fn new() -> Self {
        Self::default()
    }
}

/// The options of [`VolumeHandle::remove`](crate::VolumeHandle::remove).
#[derive(Debug, Clone, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct RemoveVolumeOptions {
    pub(super) node: Option<NodeName>,
    pub(super) force: bool,
}

impl RemoveVolumeOptions {
    /// Returns the default options.
    #[must_use]
    pub fn new() -> Self {
        Self::default()
    }

    /// Removes the volume only from this node. By default, it is removed from all nodes.
    #[must_use]
    pub fn with_node(mut self, node: impl Into<Option<NodeName>>) -> Self {
        self.node = node.into();
        self
    }

    /// Removes the volume even if a rollback could use it again.
    #[must_use]
    pub fn with_force(mut self, force: bool) -> Self {
        self.force = force;
        self
    }
}

/// The options of [`VolumeHandle::forget`](crate::VolumeHandle::forget).
#[derive(Debug, Clone, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct ForgetVolumeOptions {
    pub(super) node: Option<NodeName>,
}

impl ForgetVolumeOptions {
    /// Returns the default options.
    #[must_use]
    pub fn new() -> Self {
        Self::default()
    }

    /// Forgets the volume only on this node. By default, it is forgotten on all nodes.
    #[must_use]
    pub fn with_node(mut self, node: impl Into<Option<NodeName>>) -> Self {
        self.node = node.into();
        self
    }
}
