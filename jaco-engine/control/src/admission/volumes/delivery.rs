//! Decides whether the files that a client has sent replace those in a volume: only until a
//! container has written there.

use std::{collections::BTreeMap, io::Read as _};

use jaco_manifest::{
    BoundMount, BoundSource, BoundVolume, PathMount, PathProposal, delivery_reference,
};
use jaco_model::{
    error::{ApiError, ErrorCode},
    model::{
        Digest, FILE_VOLUME_PREFIX, Mount, NodeName, ServiceName, StorageName, file_volume_name,
        path_below, units, unnamed_file_path,
    },
};
use jaco_state::state::VolumeRecord;

use super::{
    StorageChoice, list_names,
    stores::{PathStore, StoreLocation},
};

/// The entries of a sent directory, each with a digest of its content. Owners are left out, because
/// they differ between machines.
pub(crate) type Listing = BTreeMap<String, Digest>;

/// Lists a tar archive. Returns `None` if it is malformed.
pub(crate) fn list_archive(archive: &[u8]) -> Option<Listing> {
    let mut listing = Listing::new();
    for entry in tar::Archive::new(archive).entries().ok()? {
        let mut entry = entry.ok()?;
        let path = String::from_utf8_lossy(&entry.path_bytes()).into_owned();
        let name = path.strip_prefix("./").unwrap_or(&path).trim_end_matches('/');
        if matches!(name, "" | ".") {
            continue;
        }

        let mut content = entry.link_name_bytes().unwrap_or_default().into_owned();
        // A sparse entry could expand to any size.
        if entry.header().entry_type().is_file() {
            entry.read_to_end(&mut content).ok()?;
        }
        let is_executable = entry.header().mode().ok()? & 0o100 != 0;
        content.push(u8::from(is_executable));
        listing.insert(name.to_owned(), Digest::of(&content));
    }
    Some(listing)
}

impl<'a> StorageChoice<'a> {
    /// Returns whether a volume is known to contain nothing but what clients have sent.
    pub(super) fn is_unwritten(&self, name: &StorageName) -> bool {
        let records: Vec<_> =
            self.state.volume_records_named(name).filter(|record| !record.spare).collect();
        if records.is_empty() {
            return self.find(name).iter().all(|(_, found)| found.is_unwritten);
        }
        records.iter().all(|record| match self.inventory(record.volume.node) {
            Some(inventory) => {
                inventory.volumes.get(name).map_or(!record.confirmed, |found| found.is_unwritten)
            }
            None => false,
        })
    }

    /// Returns the content that the active revision has for a volume.
    fn content_in_force(&self, name: &StorageName) -> Option<Digest> {
        let mut services = self.in_force?.services.values();
        services.find_map(|(schedule, _)| schedule.initial_contents.get(name).copied())
    }

    /// Returns whether a path inside an existing store is among the files that were delivered to
    /// it, or will be.
    pub(super) fn will_contain(&self, store: &PathStore, path: &str, paths: &[PathMount]) -> bool {
        let name = store.name();
        let is_sent = paths.iter().any(|mount| mount.path == store.path && mount.content.is_some());
        let listing =
            self.content_in_force(&name).and_then(|content| self.facts.listings.get(&content));
        let is_listed = listing
            .zip(path_below(path, &store.path))
            .is_some_and(|(files, rest)| files.contains_key(rest));
        is_listed || (is_sent && self.is_unwritten(&name))
    }

    /// Binds the volume of a store with the content that it gets. Warns about files that it does
    /// not get.
    pub(super) fn deliver(&mut self, store: &PathStore, paths: &[PathMount]) {
        let (key, name, options) = match &store.location {
            StoreLocation::Volume { key, name, options } => (key, name, options),
            StoreLocation::Host(node, directory) => {
                return self.check_host_store(store, node, directory, paths);
            }
        };

        // The volume keeps what the active revision has, unless new files may replace that.
        let mut bound = BoundVolume::new(name.to_string());
        bound.driver_opts = Some(options.clone());
        bound.content = self.content_in_force(name);
        let mut services =
            self.in_force.into_iter().flat_map(|document| document.services.values());
        bound.delivery = services
            .find_map(|(_, container)| container.references.get(&delivery_reference(key)).copied());

        let mount = paths
            .iter()
            .filter(|mount| mount.path == store.path)
            .max_by_key(|mount| (mount.content.is_some(), !mount.read_only));
        if let Some(mount) = mount {
            if let Some(sent) = mount.content
                && let Some(changes) = self.describe_changes(bound.content, sent)
            {
                if options.is_empty() && self.is_unwritten(name) {
                    bound.content = Some(sent);
                    bound.delivery = (!store.is_new).then_some(sent);
                } else if self.is_provisional(name) {
                    // The cluster cannot tell what the files were, so none is known to differ.
                    self.warn_undelivered(mount, "the files", "it has restored or cloned files");
                } else {
                    self.warn_undelivered(mount, &changes, &self.why_kept(name));
                }
            } else if mount.content.is_none() && mount.has_unsent_files {
                self.warn_undelivered(mount, "the files", "they could not be sent");
            }
        }
        self.bindings.volumes.insert(key.clone(), bound);
    }

    /// Warns if the client has files for a store that is a directory somewhere else.
    fn check_host_store(
        &mut self,
        store: &PathStore,
        node: &NodeName,
        directory: &str,
        paths: &[PathMount],
    ) {
        for mount in paths.iter().filter(|mount| path_below(&mount.path, &store.path).is_some()) {
            let is_elsewhere = match &mount.proposal {
                PathProposal::Host(other, path) => {
                    other != node || path_below(path, directory).is_none()
                }
                _ => mount.path == store.path,
            };
            let has_files = mount.content.is_some() || mount.has_unsent_files;
            let is_undelivered = is_elsewhere && has_files;

            // The directory has outdated or ruined files, which must not be copied over the data.
            if self.state.is_replaced_path(&store.name())
                && (is_undelivered || matches!(mount.proposal, PathProposal::Host(..)))
            {
                let id = self.state.describe_volume(&store.name());
                let message = format!(
                    "the files in {} are not delivered: a transfer has replaced {directory} \
                     with a volume",
                    mount.path
                );
                return self.warn(
                    message,
                    format!("the current data is in {id}, and `jaco volume export {id}` saves it"),
                );
            }
            if is_undelivered {
                return self.warn_undelivered(
                    mount,
                    "the files",
                    &format!("it is {directory} on {node}"),
                );
            }
        }
    }

    /// Names the files in which two contents differ. Returns `None` if there are none.
    fn describe_changes(&self, previous: Option<Digest>, sent: Digest) -> Option<String> {
        let nothing = Listing::new();
        let old = previous.map_or(Some(&nothing), |content| self.facts.listings.get(&content));
        let Some((old, new)) = old.zip(self.facts.listings.get(&sent)) else {
            return (previous != Some(sent)).then(|| "the changes".to_owned());
        };

        let changed = new.iter().filter(|(name, content)| old.get(*name) != Some(content));
        let removed = old.iter().filter(|(name, _)| !new.contains_key(*name));
        let names = list_names(changed.chain(removed).map(|(name, _)| name.escape_debug()));
        (!names.is_empty()).then(|| format!("the changes to {names}"))
    }

    fn is_provisional(&self, name: &StorageName) -> bool {
        self.state.used_volume(name).is_some_and(|record| record.is_provisional)
    }

    /// Explains why a volume keeps its files.
    fn why_kept(&self, name: &StorageName) -> String {
        if let Some(volume) = self.state.volume(name)
            && self.inventory(volume.node).is_none()
        {
            let node = self.state.node_name(volume.node);
            return format!("{node} did not say whether a container has written there");
        }
        "a container has written there".to_owned()
    }

    fn warn_undelivered(&mut self, mount: &PathMount, files: &str, reason: &str) {
        let PathMount { path, service, target, .. } = mount;
        let running = self.state.replicas_of_service(self.deployment, service).next();
        let replica = running.map_or_else(
            || format!("{}.{service}.1", self.deployment),
            |replica| replica.id.to_string(),
        );
        let source = quote(&format!("{path}/."));
        let destination = quote(&format!("{replica}:{target}"));
        let hint = format!("`jaco cp {source} {destination}` overwrites the files there");
        self.warn(format!("{files} in {path} are not delivered: {reason}"), hint);
    }

    /// Returns the volume and the path of the sent file that a service has at a target in the
    /// active revision.
    pub(super) fn file_in_force(
        &self,
        service: &ServiceName,
        target: &str,
    ) -> Option<(&'a StorageName, &'a str)> {
        let (schedule, _) = self.in_force?.services.get(service)?;
        let (_, name) = schedule.file_volumes().find(|(other, _)| *other == target)?;
        schedule.relative_paths().find(|(volume, _)| *volume == name)
    }

    /// Returns the name of the volume that holds a sent file once a container may write to it. A
    /// file keeps the volume that it got before a client named its path.
    fn file_volume(&self, mount: &PathMount) -> StorageName {
        let unnamed = unnamed_file_path(&mount.service, &mount.target);
        let own = self.file_in_force(&mount.service, &mount.target);
        if let Some((name, _)) = own.filter(|(_, path)| *path == mount.path || *path == unnamed) {
            return name.to_owned();
        }

        let previous = self.mount_in_force(&mount.service, &mount.target);
        let was_writable = previous.is_some_and(|old| old.as_content().is_some() && !old.read_only);
        let first = StorageName::from(file_volume_name(self.deployment, &unnamed));
        if own.is_none() && (was_writable || self.exists(&first)) {
            return first;
        }

        for record in self.own_records() {
            if record.key == mount.path && record.volume.name.starts_with(FILE_VOLUME_PREFIX) {
                return record.volume.name.clone();
            }
        }
        file_volume_name(self.deployment, &mount.path).into()
    }

    /// Returns whether a container has written to a sent file.
    pub(super) fn is_written_file(&self, mount: &PathMount) -> bool {
        let name = self.file_volume(mount);
        self.state.volume(&name).is_some() || !self.is_unwritten(&name)
    }

    /// Binds a mount to a copy of the client's file or directory, or to what a container has made
    /// of that file.
    pub(super) fn bind_copy(
        &mut self,
        mount: &PathMount,
        paths: &[PathMount],
    ) -> Result<BoundMount, ApiError> {
        let PathMount { path, service, target, .. } = mount;
        let name = self.file_volume(mount);
        let previous = self.find_previous_content(&name, mount);
        let sent = match mount.proposal {
            PathProposal::Copy(content) => Some(content),
            _ => None,
        };
        let is_data = self.is_written_file(mount);

        let content = if is_data { previous.or(sent) } else { sent.or(previous) };
        let Some(content) = content else {
            let message = format!(
                "{path} does not exist on this machine or cannot be sent, \
                 and {service} has no copy of it"
            );
            return Err(ApiError::new(ErrorCode::PathNotFound, message)
                .with("hint", "apply the manifest where the file is"));
        };

        let writer = paths.iter().find(|other| other.path == *path && !other.read_only);
        if is_data && sent.is_some() && sent != previous {
            self.warn_file_kept(writer.unwrap_or(mount));
        }
        self.record_written_file(&name);

        let needs_volume = is_data || writer.is_some();
        Ok(BoundMount {
            target: target.clone(),
            source: BoundSource::Copy { content, is_data },
            volume: needs_volume.then(|| (name.into(), path.clone())),
        })
    }

    /// Returns the content that the active revision has for the volume of a file, or else for the
    /// target of a mount.
    fn find_previous_content(&self, name: &StorageName, mount: &PathMount) -> Option<Digest> {
        for (service, (schedule, _)) in &self.in_force?.services {
            for (target, volume) in schedule.file_volumes() {
                if volume == name
                    && let Some(content) =
                        self.mount_in_force(service, target).and_then(Mount::as_content)
                {
                    return Some(content);
                }
            }
        }
        self.mount_in_force(&mount.service, &mount.target)?.as_content()
    }

    fn warn_file_kept(&mut self, PathMount { path, service, target, .. }: &PathMount) {
        let target = quote(target);
        let source = quote(path);
        let hint = format!(
            "`jaco exec -i {}/{service} -- tee {target} <{source} >/dev/null` overwrites it",
            self.deployment
        );
        self.warn(
            format!("the changes to {path} are not delivered: a container has written to it"),
            hint,
        );
    }

    /// Records the volume of a file on each node that has a written one without a row.
    fn record_written_file(&mut self, name: &StorageName) {
        for (node, found) in self.find(name) {
            let is_claimed = self
                .records
                .iter()
                .any(|record| record.volume.name == *name && record.volume.node == node);
            if !found.is_unwritten && !is_claimed && self.state.volume_record(name, node).is_none()
            {
                let record = VolumeRecord::new(name, node, self.deployment, false);
                self.records.push(VolumeRecord { confirmed: true, ..record });
            }
        }
    }
}

/// Quotes a path for a shell, which must still expand a leading `~/`.
fn quote(path: &str) -> String {
    match path.strip_prefix("~/") {
        Some(rest) => format!("~/{}", units::quote_for_shell(rest)),
        None => units::quote_for_shell(path),
    }
}
