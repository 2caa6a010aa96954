//! Stores what is known about data with its lineage, so that it outlives deployments and their names.
//!
//! The node of a volume observes its writers, and copies the history into the volume's mark. A
//! restored cluster reads it from there.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use jaco_model::{
    convert::InvalidMessage,
    model::{
        CopyId, CopyPolicy, DeploymentName, Identity, Lineage, Node, NodeCondition, NodeName,
        Replica, ServiceName, StorageName, Timestamp, TransferKind, VolumeBackupStatus, VolumeRef,
        transferred_volume_name,
    },
};
use prost::Message as _;

use super::{RestoreCheck, VolumeRecord};
use crate::{
    assignment::depend::has_started,
    state::{State, row::Row},
};

/// The images of a deployment's services, with their digests.
pub type ServiceImages = BTreeMap<ServiceName, String>;

/// What is known about the data of one lineage.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DataHistory {
    /// The id of the lineage.
    pub lineage: String,
    /// The index of the log at its last change; zero until it is stored.
    pub position: u64,
    /// The volume that has had the data last.
    pub volume: VolumeRef,
    /// The node of that volume.
    pub node: NodeName,
    /// Its name in the engine, or its absolute path.
    pub location: String,
    /// The images that have written to it, the oldest first. An image that returns is listed again.
    pub writers: Vec<DataWriter>,
    /// The time of the newest revision that has written to it. Unlike `position`, it stays when the
    /// data is moved, deleted or brought back, so it tells which of two volumes was in use later.
    pub written_at: Timestamp,
    /// The last images of all services of its deployment. Any of them may have migrated a database.
    pub images: ServiceImages,
    /// The revision that has written to it last.
    pub revision: u64,
    /// True if that revision came from a Git repository.
    pub is_from_commit: bool,
    /// The digests of the builds whose updates were rolled back.
    pub rejected: BTreeSet<String>,
    /// Its safety points, the oldest first.
    pub saved: Vec<SavedVersion>,
    /// The rules that it has had last.
    pub policy: CopyPolicy,
    /// True if it has ever been the data of neither a cache nor a preview.
    pub is_lasting: bool,
    /// The operator who has deleted its volume.
    pub deleted_by: Option<Identity>,
    /// True if an operator has told the cluster to forget its volume, which still exists.
    pub is_forgotten: bool,
    /// The results of its backups when its volume was deleted.
    pub backup: Option<Box<VolumeBackupStatus>>,
}

/// A service that has written to data with one image.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DataWriter {
    /// The service.
    pub service: ServiceName,
    /// The path at which its container has had the data.
    pub target: String,
    /// Its variable `PGDATA`, with which PostgreSQL finds its files.
    pub pgdata: Option<String>,
    /// Its image, with its digest.
    pub image: String,
    /// The time at which its node has first seen it.
    pub since: Timestamp,
}

/// A safety point of some data.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SavedVersion {
    /// The copy that has the data.
    pub copy: CopyId,
    /// The instant of the safety point, which all its copies share.
    pub taken_at: Timestamp,
    /// The images to which that data belongs.
    pub images: ServiceImages,
}

impl DataHistory {
    /// Creates the history of a volume of which nothing is known yet.
    #[must_use]
    pub fn new(state: &State, record: &VolumeRecord) -> Self {
        Self {
            lineage: record.data_lineage().id,
            position: 0,
            volume: state.volume_ref(record),
            node: state.node_name(record.volume.node),
            location: record.location(),
            writers: Vec::new(),
            written_at: Timestamp::default(),
            images: ServiceImages::new(),
            revision: 0,
            is_from_commit: false,
            rejected: BTreeSet::new(),
            saved: Vec::new(),
            policy: CopyPolicy::default(),
            is_lasting: false,
            deleted_by: None,
            is_forgotten: false,
            backup: None,
        }
    }

    /// Returns what is known once a volume has this data, or data that has forked from it.
    #[must_use]
    pub fn continue_in(&self, state: &State, record: &VolumeRecord) -> Self {
        let mut next = Self::new(state, record);
        next.writers.clone_from(&self.writers);
        let data = record.data_lineage();
        if data.id == self.lineage {
            next.position = self.position;
        } else {
            // An archive may have anything.
            let is_known = data.source != Some(TransferKind::Import);
            next.writers.retain(|writer| is_known && writer.since <= data.began_at);
        }

        // A clone has the files, but belongs to another application.
        if next.volume.name != self.volume.name && data.id != self.lineage {
            return next;
        }
        Self {
            written_at: self.written_at,
            images: self.images.clone(),
            revision: self.revision,
            is_from_commit: self.is_from_commit,
            rejected: self.rejected.clone(),
            saved: self.saved.clone(),
            policy: self.policy.clone(),
            is_lasting: self.is_lasting,
            ..next
        }
    }

    /// Returns the last entry of each service that has written to the data.
    #[must_use]
    pub fn list_last_writers(&self) -> Vec<&DataWriter> {
        let by_service = self.writers.iter().map(|writer| (&writer.service, writer));
        BTreeMap::from_iter(by_service).into_values().collect()
    }

    /// Returns the images to which the data belongs. A restore may have brought back an earlier
    /// writer's data.
    #[must_use]
    pub fn list_matching_images(&self) -> ServiceImages {
        let mut images = self.images.clone();
        for writer in self.list_last_writers() {
            images
                .entry(writer.service.clone())
                .and_modify(|image| image.clone_from(&writer.image));
        }
        images
    }

    /// Returns whether an image has the digest of a rejected build.
    #[must_use]
    pub fn has_rejected(&self, image: &str) -> bool {
        image.split_once('@').is_some_and(|(_, digest)| self.rejected.contains(digest))
    }

    /// Encodes it for the mark of its volume.
    #[must_use]
    pub fn to_bytes(&self) -> Vec<u8> {
        self.write().encode_to_vec()
    }

    /// Decodes the result of [`Self::to_bytes`].
    ///
    /// # Errors
    /// Fails if the bytes are damaged.
    pub fn from_bytes(bytes: &[u8]) -> Result<Self, InvalidMessage> {
        let message = <Self as Row>::Message::decode(bytes);
        Self::read(message.map_err(|error| InvalidMessage::new("history", error))?)
    }
}

impl State {
    /// Lists the histories of all data, also of volumes that are gone.
    pub fn data_histories(&self) -> impl Iterator<Item = &DataHistory> {
        self.data_histories.iter().map(|(_, history)| &**history)
    }

    /// Returns the history of a lineage.
    pub fn data_history(&self, data: &Lineage) -> Option<&DataHistory> {
        self.data_histories.find(&data.id).map(|history| &**history)
    }

    /// Returns the history of the data that a volume has had last.
    pub fn find_last_history(&self, name: &StorageName) -> Option<&DataHistory> {
        let named = self.data_histories().filter(|history| history.volume.name == *name);
        named.max_by_key(|history| history.position)
    }

    /// Lists the histories of a deployment's volumes.
    pub fn list_histories_of<'a>(
        &'a self,
        name: &'a DeploymentName,
    ) -> impl Iterator<Item = &'a DataHistory> {
        let own = self.volume_records().filter(move |record| record.volume.deployment == *name);
        own.filter(|record| !record.spare).filter_map(|own| self.data_history(&own.data_lineage()))
    }

    /// Returns a volume of a restored cluster that is newer than the revision of a deployment.
    pub fn find_volume_ahead(&self, name: &DeploymentName) -> Option<&VolumeRecord> {
        self.list_unchecked()
            .find(|record| record.check == RestoreCheck::Ahead && record.volume.deployment == *name)
    }

    fn list_unchecked(&self) -> impl Iterator<Item = &VolumeRecord> {
        // Only a restored cluster has any, and every pending replica asks.
        let records = self.volume_records().take_while(|_| self.incarnation() > 0);
        records
            .map(|record| &**record)
            .filter(|row| !row.spare && row.check != RestoreCheck::Passed)
    }

    fn describe_ahead(&self, record: &VolumeRecord) -> String {
        let id = self.volume_id(record);
        let change = format!(
            "a decision: {id} has changed since the backup from which the cluster was restored"
        );
        if record.has_data() {
            return format!("{change}, and may not fit this version");
        }

        // The restored state does not know that this volume stands for the directory.
        let moved = StorageName::from(transferred_volume_name(&record.volume.name));
        match self.used_volume(&moved).filter(|_| moved != record.volume.name) {
            Some(moved) => {
                let source = self.volume_id(moved);
                format!("{change}; `jaco volume clone {source} {id}` gives it its newer data")
            }
            None => {
                format!("{change}, and its data is not on {}", self.node_name(record.volume.node))
            }
        }
    }

    /// Returns what a replica of a restored cluster waits for, because its data may be newer than
    /// the state.
    pub fn find_restore_hold(&self, replica: &Replica) -> Option<String> {
        if self.incarnation() == 0 {
            return None;
        }
        if let Some(record) = self.find_volume_ahead(&replica.id.deployment) {
            return Some(self.describe_ahead(record));
        }

        let mut due = self.list_unchecked().filter(|record| {
            // The node itself reports missing data, with the ways to bring it back.
            record.volume.node == replica.node
                && record.has_data()
                && !self.is_down(&self.node_name(replica.node))
        });
        if let Some(record) = due.find(|record| self.mounts_volume(replica, &record.volume.name)) {
            return Some(format!("the check of {}", self.volume_id(record)));
        }
        let planned =
            self.data_written_by(replica).find(|name| self.may_be_elsewhere(replica, name))?;
        Some(format!(
            "the nodes that have not joined, which may have {}",
            self.describe_volume(planned)
        ))
    }

    /// Returns whether the original cluster may have created a volume that the backup has only planned.
    fn may_be_elsewhere(&self, replica: &Replica, name: &StorageName) -> bool {
        let revision = self.stored_revision(&replica.id.deployment, replica.revision);
        let is_planned = self.volume_record(name, replica.node).is_some_and(|record| {
            !record.confirmed && !self.is_disposable(&self.volume_ref(record))
        });
        let is_absent = |node: &Arc<Node>| {
            self.is_former_member(node.id) || node.condition == NodeCondition::Joining
        };
        is_planned
            && !has_started(replica)
            && revision.is_some_and(|revision| revision.at < self.restored_at())
            && self.nodes().any(is_absent)
    }
}
