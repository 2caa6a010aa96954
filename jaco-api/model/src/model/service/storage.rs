//! The storage of a service as its schedule describes it.
//!
//! The state machine and the scheduler cannot open container documents, so the schedule repeats what they must know of the mounts.
//! Revisions from before 0.1.2 have no such description.

use std::collections::{BTreeMap, BTreeSet};

use super::{UpdateOrder, definition::ServiceDefinition};
use crate::model::{Digest, StorageName};

/// The facts about the mounts of a service. Volumes are identified by their engine names.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ServiceStorage {
    /// The access to each volume and absolute path.
    pub access: BTreeMap<StorageName, StorageAccess>,
    /// The server and the export of each network volume.
    pub network_addresses: BTreeMap<StorageName, String>,
    /// The relative path that each volume stores, for the volumes that store one.
    pub relative_paths: BTreeMap<StorageName, String>,
    /// The volumes that hold sent files, by path in the container.
    pub file_volumes: BTreeMap<String, StorageName>,
    /// The paths in the container at which it mounts data. Schedules are not encrypted, so these are only digests of the paths.
    pub target_digests: BTreeSet<String>,
}

/// The way in which the containers of a service use a volume or a host path.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum StorageAccess {
    /// All mounts are read-only.
    Read,
    /// At least one mount is writable.
    Write,
}

pub(super) fn digest_target(target: &str) -> String {
    Digest::of(target.as_bytes()).short()
}

impl ServiceDefinition {
    /// Returns whether the schedule describes the service's mounts.
    #[must_use]
    pub fn describes_storage(&self) -> bool {
        self.storage != ServiceStorage::default()
    }

    /// Records a mount of a volume or of an absolute path. One writable mount makes the service a writer.
    pub fn describe_mount(&mut self, source: &StorageName, writes: bool) {
        let access = self.storage.access.entry(source.clone()).or_insert(StorageAccess::Read);
        if writes {
            *access = StorageAccess::Write;
        }
    }

    /// Records a path in the container at which a named volume or a host path is mounted.
    pub fn describe_target(&mut self, target: &str) {
        self.storage.target_digests.insert(digest_target(target));
    }

    /// Returns whether it is known that no other data replaces an anonymous volume at this path in the container.
    #[must_use]
    pub fn leaves_uncovered(&self, target: &str) -> bool {
        self.describes_storage() && !self.covers(target)
    }

    /// Returns whether it is known that other data replaces an anonymous volume at this path.
    #[must_use]
    pub fn covers(&self, target: &str) -> bool {
        self.storage.target_digests.contains(&digest_target(target))
    }

    /// Records that a volume is on a network file system, at this address.
    pub fn describe_network_volume(&mut self, volume: &StorageName, address: &str) {
        self.storage.network_addresses.insert(volume.clone(), address.to_owned());
    }

    /// Records the relative path that a volume stores.
    pub fn describe_path(&mut self, volume: &StorageName, path: &str) {
        self.storage.relative_paths.insert(volume.clone(), path.to_owned());
    }

    /// Records the volume that holds the sent file at a path in the container.
    pub fn describe_file(&mut self, target: &str, volume: &StorageName) {
        self.storage.file_volumes.insert(target.to_owned(), volume.clone());
    }

    /// Adds what the placement of a main service must know of the storage of its sidecar.
    pub fn describe_sidecar_storage(&mut self, sidecar: &Self) {
        for source in sidecar.storage.access.keys() {
            self.describe_mount(source, false);
        }
        self.storage.network_addresses.extend(sidecar.storage.network_addresses.clone());
    }

    /// Returns the server and the export of a network volume, or `None` for any other volume.
    #[must_use]
    pub fn network_address(&self, volume: &StorageName) -> Option<&str> {
        self.storage.network_addresses.get(volume).map(String::as_str)
    }

    /// Lists the volumes that bind its replicas to a node: all except network volumes.
    pub fn local_volumes(&self) -> impl Iterator<Item = &StorageName> {
        self.volumes.iter().filter(|volume| self.network_address(volume).is_none())
    }

    /// Lists the volumes that store relative paths, with these paths.
    pub fn relative_paths(&self) -> impl Iterator<Item = (&StorageName, &str)> {
        self.storage.relative_paths.iter().map(|(volume, path)| (volume, path.as_str()))
    }

    /// Lists the paths in the container of sent files that may become data, with the volumes that hold them.
    pub fn file_volumes(&self) -> impl Iterator<Item = (&str, &StorageName)> {
        self.storage.file_volumes.iter().map(|(target, volume)| (target.as_str(), volume))
    }

    /// Returns whether it mounts an absolute path that may hold data.
    #[must_use]
    pub fn mounts_host_data(&self) -> bool {
        self.storage.access.keys().any(|source| source.starts_with('/'))
    }

    /// Returns whether its containers have data on their node or write to a network volume.
    #[must_use]
    pub fn has_data(&self) -> bool {
        self.stateful || !self.written_data().is_empty()
    }

    /// Returns whether it is the only writer of a network volume, and nothing stops it on a node that is cut off. Its
    /// successor must then wait for that node.
    #[must_use]
    pub fn needs_fencing(&self) -> bool {
        let is_alone =
            self.replicas == 1 && !self.never_runs_twice() && self.reschedule_after.is_none();
        is_alone && self.written_data().iter().any(|volume| self.network_address(volume).is_some())
    }

    /// Lists the volumes and absolute paths to which it writes, without anonymous volumes. Without a description, a service
    /// that stops first counts as a writer of all its volumes.
    #[must_use]
    pub fn written_data(&self) -> Vec<&StorageName> {
        if !self.describes_storage() {
            return match self.update.order {
                UpdateOrder::StopFirst => self.volumes.iter().collect(),
                UpdateOrder::StartFirst => Vec::new(),
            };
        }

        let mut written = Vec::new();
        for (source, access) in &self.storage.access {
            // A sent file is not a volume until a container has written to it.
            let is_data = source.starts_with('/') || self.volumes.contains(source);
            if is_data && *access == StorageAccess::Write {
                written.push(source);
            }
        }
        written
    }
}
