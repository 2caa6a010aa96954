//! The results of checking a deployment's images, and its safety points.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::LazyLock,
};

use jaco_model::{
    convert::InvalidMessage,
    model::{
        CopyId, DeploymentName, Digest, NodeName, RegistryBuild, RevisionOrigin, ServiceName,
        Timestamp, UpdateSettings, VolumeRef,
    },
};
use serde::{Deserialize, Serialize};

use super::{
    State,
    row::{Row, from_json, json},
};

/// Everything about the updates of one deployment that no revision contains.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct UpdateRecord {
    /// The time of the last check.
    pub checked_at: Option<Timestamp>,
    /// Its results.
    pub findings: BTreeMap<ServiceName, ImageFinding>,
    /// The builds whose updates were rolled back, oldest first.
    pub rejected: Vec<RegistryBuild>,
    /// The last time of the schedule that has been handled.
    pub last_window: Timestamp,
    /// The reason why the update at that time did not start.
    pub missed: Option<String>,
    /// The safety point for which a new version waits.
    pub pending: Option<PendingSafetyPoint>,
    /// The complete safety points, oldest first.
    pub points: Vec<StoredSafetyPoint>,
    /// The unfinished rollback with data.
    pub rollback: Option<OpenDataRollback>,
    /// The revision that the last rollback with data has created.
    pub restored_as: u64,
}

/// The result of comparing the image of a service with its tag.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ImageFinding {
    /// The container document that was checked. The finding says nothing about any other.
    pub container: Digest,
    /// The build that the service has.
    pub current: RegistryBuild,
    /// The platforms on which it runs.
    pub platforms: BTreeSet<String>,
    /// True if a label of Watchtower's excludes it from updates.
    pub has_opted_out: bool,
    /// The digests that applies have installed, and that rollbacks have undone. Updates skip them, but
    /// applies do not: the fault may have been in the files.
    pub undone: BTreeSet<String>,
    /// The last result.
    pub verdict: TagVerdict,
    /// The other build to which the tag points.
    pub candidate: Option<CandidateBuild>,
    /// The failure of the checks since that result.
    pub failure: Option<CheckFailure>,
}

/// The relation between the build of a service and its tag.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum TagVerdict {
    /// The tag points to the same image, at least on the service's platforms.
    Current,
    /// The tag points to a newer image.
    Newer,
    /// The tag has moved back to an older image.
    Older,
    /// The tag points to a build that lacks this platform.
    LacksPlatform(String),
    /// The registry no longer has the tag.
    Withdrawn,
    /// The compose file specifies a digest.
    Pinned,
    /// The nodes pull the tag themselves.
    PulledByNodes,
    /// The image has no digest of a registry.
    Local,
}

/// A build that a service does not have yet.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct CandidateBuild {
    /// The build.
    pub build: RegistryBuild,
    /// The time since which the tag has pointed to it at every check.
    pub first_seen_at: Timestamp,
    /// The time since which the tag has pointed to any newer build.
    pub outdated_since: Timestamp,
}

/// A series of checks that have failed.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct CheckFailure {
    /// The time of the first check.
    pub since: Timestamp,
    /// The error of the last check.
    pub message: String,
}

/// The facts that distinguish an update from an apply.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RevisionUpdate {
    /// The revision whose manifest it continues.
    pub base: u64,
    /// The cause of that revision.
    pub base_origin: RevisionOrigin,
    /// The new builds.
    pub builds: BTreeMap<ServiceName, RegistryBuild>,
    /// True if it has ended for a reason that says nothing about these builds.
    pub is_abandoned: bool,
}

/// A safety point, which consists of ordinary copies.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct StoredSafetyPoint {
    /// The revision to which its data belongs.
    pub revision: u64,
    /// The last revision that has waited for it.
    pub guarded: u64,
    /// True if it was taken only because of scheduled backups or updates.
    pub is_implied: bool,
    /// The earliest instant of its copies; while it is pending, the time of the request.
    pub taken_at: Timestamp,
    /// The time at which its copies expire.
    pub expires_at: Timestamp,
    /// Its copies, without the volumes that have been restored.
    pub parts: Vec<SafetyPointPart>,
    /// The written data that it lacks.
    pub left_out: Vec<String>,
}

/// The copy of the volumes that are of one instant.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct SafetyPointPart {
    /// The id of the copy.
    pub copy: CopyId,
    /// Its node.
    pub node: NodeName,
    /// Its volumes.
    pub volumes: Vec<VolumeRef>,
}

/// A safety point that is being taken.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct PendingSafetyPoint {
    /// The safety point so far.
    pub point: StoredSafetyPoint,
    /// Its stage.
    pub stage: SafetyStage,
    /// The copies that lack only their last pass.
    pub primed: BTreeSet<CopyId>,
    /// The reason why a copy has failed.
    pub failure: Option<String>,
}

/// The stage of a safety point that is being taken.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum SafetyStage {
    /// The nodes fetch the new images, and other work on the data ends.
    #[default]
    Preparing,
    /// The nodes copy the data while the old version runs.
    Copying,
    /// The rollout takes its first step, and the nodes copy the last changes.
    Capturing,
}

/// A rollback whose data has not been restored completely. No replica starts meanwhile.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct OpenDataRollback {
    /// The revision of the safety point.
    pub revision: u64,
    /// The transfers that have not ended.
    pub transfers: BTreeSet<String>,
    /// The reason why a transfer has failed.
    pub failure: Option<String>,
}

impl OpenDataRollback {
    /// Returns whether it has stopped halfway, and waits for an operator.
    #[must_use]
    pub fn has_failed(&self) -> bool {
        self.failure.is_some() && self.transfers.is_empty()
    }
}

impl StoredSafetyPoint {
    /// Lists its volumes.
    pub fn volumes(&self) -> impl Iterator<Item = &VolumeRef> {
        self.parts.iter().flat_map(|part| &part.volumes)
    }
}

impl State {
    /// Returns the record of a deployment's updates, which may be empty.
    pub fn updates(&self, name: &DeploymentName) -> &UpdateRecord {
        static EMPTY: LazyLock<UpdateRecord> = LazyLock::new(UpdateRecord::default);
        self.updates.find(name).map_or(&EMPTY, |record| record)
    }

    /// Returns the cluster's settings for updates.
    pub fn update_settings(&self) -> &UpdateSettings {
        &self.update_settings
    }
}

impl Row for UpdateRecord {
    type Message = Vec<u8>;

    fn write(&self) -> Vec<u8> {
        json(self)
    }

    fn read(message: Vec<u8>) -> Result<Self, InvalidMessage> {
        from_json("updates", &message)
    }
}

impl Row for UpdateSettings {
    type Message = Option<Vec<u8>>;

    fn write(&self) -> Self::Message {
        // Older members cannot read a snapshot that has this field.
        (*self != Self::default()).then(|| json(self))
    }

    fn read(message: Self::Message) -> Result<Self, InvalidMessage> {
        message.map_or_else(|| Ok(Self::default()), |bytes| from_json("update_settings", &bytes))
    }
}
