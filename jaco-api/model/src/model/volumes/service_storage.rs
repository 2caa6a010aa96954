//! The storage of a service as its schedule describes it.
//!
//! The state machine and the scheduler cannot open container documents, so reserved service labels repeat what they must
//! know of the mounts. Revisions from before 0.1.2 have none of these labels.

use crate::model::{Digest, ServiceSchedule, UpdateOrder};

/// Prefix of all these labels.
const STORAGE: &str = "jaco.io/storage.";
/// Prefix of the label that says `rw` or `ro` for a volume, or for an absolute path.
const ACCESS: &str = "jaco.io/storage.access.";
/// Prefix of the label with the server and the export of a network volume.
const NETWORK: &str = "jaco.io/storage.network.";
/// Prefix of the label with the relative path that a volume stores.
const PATH: &str = "jaco.io/storage.path.";
/// Prefix of the label with the volume that holds the sent file at a path in the container.
const FILE: &str = "jaco.io/storage.file.";
/// Prefix of the label that marks a path in the container at which it mounts data.
const TARGET: &str = "jaco.io/storage.target.";

/// Labels are not encrypted, so this one has only a digest of the path.
fn name_target_label(target: &str) -> String {
    format!("{TARGET}{}", Digest::of(target.as_bytes()).short())
}

impl ServiceSchedule {
    pub(crate) fn labels_below(&self, prefix: &'static str) -> impl Iterator<Item = (&str, &str)> {
        let labels = self.service_labels.iter();
        labels.filter_map(move |(label, value)| Some((label.strip_prefix(prefix)?, value.as_str())))
    }

    fn label_below(&self, prefix: &'static str, name: &str) -> Option<&str> {
        self.labels_below(prefix).find(|(other, _)| *other == name).map(|(_, value)| value)
    }

    /// Returns whether a service label describes storage. Manifests cannot set such labels.
    #[must_use]
    pub fn is_storage_label(label: &str) -> bool {
        label.starts_with(STORAGE)
    }

    /// Returns whether the schedule describes the service's mounts.
    #[must_use]
    pub fn describes_storage(&self) -> bool {
        self.labels_below(STORAGE).next().is_some()
    }

    /// Records a mount of a volume or of an absolute path. One writable mount makes the service a writer.
    pub fn describe_mount(&mut self, source: &str, writes: bool) {
        let access = self.service_labels.entry(format!("{ACCESS}{source}")).or_default();
        *access = if writes || access == "rw" { "rw" } else { "ro" }.to_owned();
    }

    /// Records a path in the container at which a named volume or a host path is mounted.
    pub fn describe_target(&mut self, target: &str) {
        self.service_labels.insert(name_target_label(target), String::new());
    }

    /// Returns whether it is known that no other data replaces an anonymous volume at this path in the container.
    #[must_use]
    pub fn leaves_uncovered(&self, target: &str) -> bool {
        self.describes_storage() && !self.service_labels.contains_key(&name_target_label(target))
    }

    /// Records that a volume is on a network file system, at this address.
    pub fn describe_network_volume(&mut self, volume: &str, address: &str) {
        self.service_labels.insert(format!("{NETWORK}{volume}"), address.to_owned());
    }

    /// Records the relative path that a volume stores.
    pub fn describe_path(&mut self, volume: &str, path: &str) {
        self.service_labels.insert(format!("{PATH}{volume}"), path.to_owned());
    }

    /// Records the volume that holds the sent file at a path in the container.
    pub fn describe_file(&mut self, target: &str, volume: &str) {
        self.service_labels.insert(format!("{FILE}{target}"), volume.to_owned());
    }

    /// Adds what the placement of a main service must know of the storage of its sidecar.
    pub fn describe_sidecar_storage(&mut self, sidecar: &Self) {
        for (source, _) in sidecar.labels_below(ACCESS) {
            self.describe_mount(source, false);
        }
        for (volume, address) in sidecar.labels_below(NETWORK) {
            self.describe_network_volume(volume, address);
        }
    }

    /// Returns the server and the export of a network volume, or `None` for any other volume.
    #[must_use]
    pub fn network_address(&self, volume: &str) -> Option<&str> {
        self.label_below(NETWORK, volume)
    }

    /// Lists the volumes that bind its replicas to a node: all except network volumes.
    pub fn local_volumes(&self) -> impl Iterator<Item = &String> {
        self.volumes.iter().filter(|volume| self.network_address(volume).is_none())
    }

    /// Lists the volumes that store relative paths, with these paths.
    pub fn relative_paths(&self) -> impl Iterator<Item = (&str, &str)> {
        self.labels_below(PATH)
    }

    /// Lists the paths in the container of sent files that may become data, with the volumes that hold them.
    pub fn file_volumes(&self) -> impl Iterator<Item = (&str, &str)> {
        self.labels_below(FILE)
    }

    /// Returns whether it mounts an absolute path that may hold data.
    #[must_use]
    pub fn mounts_host_data(&self) -> bool {
        self.labels_below(ACCESS).any(|(source, _)| source.starts_with('/'))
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
    pub fn written_data(&self) -> Vec<&str> {
        if !self.describes_storage() {
            let stops_first = self.update.order == UpdateOrder::StopFirst;
            return self.volumes.iter().map(String::as_str).filter(|_| stops_first).collect();
        }
        let written = self.labels_below(ACCESS).filter(|(_, access)| *access == "rw");
        // A sent file is not a volume until a container has written to it.
        let is_data =
            |source: &&str| source.starts_with('/') || self.volumes.iter().any(|v| v == source);
        written.map(|(source, _)| source).filter(is_data).collect()
    }
}
