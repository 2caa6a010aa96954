//! Finds the storage that a deployment already has for relative paths.

use std::collections::{BTreeMap, BTreeSet};

use jaco_manifest::{PathMount, PathProposal, StorageRequest};
use jaco_model::model::{
    DeploymentDefinition, DeploymentName, DeploymentPhase, FILE_VOLUME_PREFIX, MountSource,
    NodeName, StorageName, VolumeName, VolumeSpec, directory_of_key, key_of_directory,
    match_path_suffix, path_below, unnamed_file_path,
};
use jaco_state::state::{host_path_name, is_host_path};

use super::{
    StorageChoice,
    access::{join_path, pinned_host_paths},
};

/// The storage of a relative path and of everything below it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct PathStore {
    /// The relative path. It is absolute or derived from a key if no client has named it yet.
    pub(super) path: String,
    pub(super) location: StoreLocation,
    /// True if this apply creates it.
    pub(super) is_new: bool,
}

/// The place of a [`PathStore`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum StoreLocation {
    /// A volume of the engine, with its key in the manifest and the options that it was created
    /// with.
    Volume { key: VolumeName, name: StorageName, options: BTreeMap<String, String> },
    /// A path of a node.
    Host(NodeName, String),
}

impl PathStore {
    /// Returns the name of its row.
    pub(super) fn name(&self) -> StorageName {
        match &self.location {
            StoreLocation::Volume { name, .. } => name.clone(),
            StoreLocation::Host(node, path) => host_path_name(node, path),
        }
    }

    /// Returns whether a mount shows this storage or a part of it.
    pub(super) fn contains(&self, source: &MountSource) -> bool {
        match (&self.location, source) {
            (StoreLocation::Volume { name, .. }, MountSource::Volume { name: other, .. }) => {
                name == other.as_str()
            }
            (StoreLocation::Host(_, root), MountSource::Bind { path, .. }) => {
                path_below(path, root).is_some()
            }
            _ => false,
        }
    }

    /// Returns the spelling of a host path in terms of the store's own path, if it is inside the
    /// store.
    fn respell(&self, host_path: &str) -> Option<String> {
        let StoreLocation::Host(_, root) = &self.location else { return None };
        Some(join_path(&self.path, path_below(host_path, root)?))
    }

    /// Returns whether its path is only a guess, because 0.1.1 did not record relative paths.
    fn has_derived_path(&self) -> bool {
        match &self.location {
            StoreLocation::Volume { key, .. } => {
                directory_of_key(key.as_str()).is_some_and(|path| path == self.path)
            }
            StoreLocation::Host(..) => self.path.starts_with('/'),
        }
    }
}

impl StorageChoice<'_> {
    /// Returns the existing stores and the requested mounts, both with the same spelling of each
    /// path.
    pub(super) fn find_stores(
        &self,
        proposed: &DeploymentDefinition,
        request: &StorageRequest,
    ) -> (Vec<PathStore>, Vec<PathMount>) {
        let mut stores = self.list_stores();
        let mut paths = request.paths.clone();
        for mount in &mut paths {
            let is_unnamed = mount.path == unnamed_file_path(&mount.service, &mount.target);
            if is_unnamed && let Some(path) = self.path_in_force(&stores, mount) {
                mount.path = path;
            }
        }

        let absolute = list_absolute_paths(proposed, request);
        for evidence in [Evidence::Location, Evidence::Mount, Evidence::Suffix] {
            self.unify_spellings(evidence, &mut stores, &mut paths, &absolute);
        }

        // An absolute path inside the directory of a store is spelled relative to that store.
        for mount in paths.iter_mut().filter(|mount| mount.path.starts_with('/')) {
            if let Some(path) = stores.iter().find_map(|store| store.respell(&mount.path)) {
                mount.path = path;
            }
        }

        for mount in &paths {
            let has_store = stores.iter().any(|store| store.path == mount.path);
            if !has_store && let Some(store) = self.find_declared_store(mount, request) {
                stores.push(store);
            }
        }
        (stores, paths)
    }

    /// Gives a mount without a store, and a store without a mount, the same path if the evidence
    /// says that they mean the same.
    fn unify_spellings(
        &self,
        evidence: Evidence,
        stores: &mut [PathStore],
        paths: &mut [PathMount],
        absolute: &BTreeSet<&String>,
    ) {
        for position in 0..paths.len() {
            let mount = &paths[position];
            if stores.iter().any(|store| store.path == mount.path) {
                continue;
            }

            // A path that the manifest still mounts by its absolute name was not a relative one.
            let is_open = |store: &PathStore| {
                paths.iter().all(|other| other.path != store.path)
                    && (evidence != Evidence::Suffix || !absolute.contains(&store.path))
            };
            let matching = stores
                .iter_mut()
                .filter(|store| is_open(store) && self.is_same_path(evidence, store, mount));
            let Some(store) = matching.min_by_key(|store| store.path.len()) else { continue };

            // The client's spelling replaces a guess. Otherwise the store's applies.
            let asked = mount.path.clone();
            if store.has_derived_path() && !asked.starts_with('/') {
                store.path = asked;
                continue;
            }
            for other in paths.iter_mut().filter(|other| other.path == asked) {
                other.path.clone_from(&store.path);
            }
        }
    }

    /// Returns the relative path that a service has at the target of a mount in the active
    /// revision.
    fn path_in_force(&self, stores: &[PathStore], mount: &PathMount) -> Option<String> {
        if let Some((_, path)) = self.file_in_force(&mount.service, &mount.target) {
            return Some(path.to_owned());
        }
        let source = &self.mount_in_force(&mount.service, &mount.target)?.source;
        let store =
            stores.iter().find(|store| store.contains(source) && !store.path.starts_with('/'))?;
        let rest = match (source, &store.location) {
            (MountSource::Volume { subpath, .. }, _) => subpath.as_deref(),
            (MountSource::Bind { path, .. }, StoreLocation::Host(_, root)) => {
                path_below(path, root)
            }
            _ => None,
        };
        Some(join_path(&store.path, rest.unwrap_or_default()))
    }

    /// Lists the stores that the active revision, the rows and the nodes have, in this order of
    /// precedence.
    fn list_stores(&self) -> Vec<PathStore> {
        let mut candidates = match self.in_force {
            Some(document) => list_candidates(document, self.deployment),
            None => Vec::new(),
        };

        // A directory whose row was forgotten, or whose node was removed, is chosen again, unless
        // services wait for its restore.
        let deployment = self.state.deployment(self.deployment);
        let runs = deployment.is_some_and(|row| row.phase == DeploymentPhase::Running);
        if !runs {
            candidates.retain(|StoreCandidate { name, .. }| {
                !is_host_path(name)
                    || self.has_confirmed_record(name)
                    || self.state.is_awaited_volume(name)
            });
        }

        // Neither a revision nor a row may be left of a directory that is still to be restored.
        for volume in self.state.list_awaited_volumes() {
            let key = volume.id.key();
            if volume.deployment == *self.deployment && key.starts_with(['.', '~']) {
                candidates.push(StoreCandidate { name: volume.name.clone(), path: key.to_owned() });
            }
        }

        for record in self.own_records() {
            let name = &record.volume.name;
            if !record.confirmed && is_host_path(name) {
                continue;
            }
            let key = self.state.volume_key(record);
            if key.starts_with(['.', '~', '/']) {
                candidates.push(StoreCandidate { name: name.clone(), path: key });
            }
        }

        for name in self.inventories().flat_map(|(_, inventory)| inventory.volumes.keys()) {
            if let Some(path) = self.default_key(name).and_then(directory_of_key) {
                candidates.push(StoreCandidate { name: name.clone(), path });
            }
        }

        let mut stores: Vec<PathStore> = Vec::new();
        for StoreCandidate { name, path } in candidates {
            let is_taken = stores.iter().any(|store| store.name() == name || store.path == path);
            if is_taken || name.starts_with(FILE_VOLUME_PREFIX) {
                continue;
            }
            if let Some(location) = self.locate_store(name, &path) {
                stores.push(PathStore { path, location, is_new: false });
            }
        }
        stores
    }

    fn has_confirmed_record(&self, name: &StorageName) -> bool {
        self.state.volume_records_named(name).any(|record| record.confirmed)
    }

    /// Returns the key for which an engine name is the default one.
    fn default_key<'n>(&self, name: &'n str) -> Option<&'n str> {
        name.strip_prefix("jaco_")?.strip_prefix(self.deployment.as_str())?.strip_prefix('_')
    }

    /// Returns the location of a recorded volume, or `None` if it has gone with its node.
    fn locate_store(&self, name: StorageName, path: &str) -> Option<StoreLocation> {
        if let Some((node, directory)) = name.split_once(':') {
            let node = node.parse().ok()?;
            let exists = self.state.node_named(&node).is_some()
                || self.state.is_replaced_path(&name)
                || self.state.is_awaited_volume(&name);
            return exists.then(|| StoreLocation::Host(node, directory.to_owned()));
        }

        let mut declared = self.in_force.into_iter().flat_map(|document| &document.volumes);
        if let Some((key, spec)) = declared.find(|(_, spec)| spec.engine_name == name) {
            return Some(StoreLocation::Volume {
                key: key.clone(),
                name,
                options: spec.driver_opts.clone(),
            });
        }

        let default = self.default_key(&name).filter(|key| directory_of_key(key).is_some());
        let key = default
            .and_then(|key| VolumeName::new(key).ok())
            .unwrap_or_else(|| key_of_directory(path));
        let options =
            self.find(&name).first().map(|(_, found)| found.options.clone()).unwrap_or_default();
        Some(StoreLocation::Volume { key, name, options })
    }

    /// Returns the volume that exists for a declared volume whose `device` is a relative path.
    fn find_declared_store(
        &self,
        mount: &PathMount,
        request: &StorageRequest,
    ) -> Option<PathStore> {
        let (key, declared) = request.volumes.get_key_value(mount.declared_as.as_ref()?)?;
        let name = self.present_name(key, declared)?;
        let StoreLocation::Volume { options, .. } = self.locate_store(name.clone(), &mount.path)?
        else {
            return None;
        };

        // A changed `device` names other data.
        let is_other_path = self.in_force.is_some_and(|document| {
            let mut described =
                document.services.values().flat_map(|(schedule, _)| schedule.relative_paths());
            described.any(|(volume, _)| *volume == name)
        });
        if is_other_path {
            return None;
        }

        let location = StoreLocation::Volume { key: key.clone(), name, options };
        Some(PathStore { path: mount.path.clone(), location, is_new: false })
    }

    /// Returns whether a store and a mount mean the same path, although a version before 0.1.2 has
    /// spelled one of them.
    fn is_same_path(&self, evidence: Evidence, store: &PathStore, mount: &PathMount) -> bool {
        let has_suffix = |minimum: usize| {
            let lengths = [
                match_path_suffix(&store.path, &mount.path),
                match_path_suffix(&mount.path, &store.path),
            ];
            lengths.into_iter().flatten().any(|length| length >= minimum)
        };
        match (evidence, &store.location, &mount.proposal) {
            (
                Evidence::Location,
                StoreLocation::Host(node, path),
                PathProposal::Host(other, proposed),
            ) => {
                (node, path) == (other, proposed)
                    && (store.has_derived_path() || mount.path.starts_with('/'))
            }
            (Evidence::Location, StoreLocation::Volume { key, .. }, proposal) => {
                let is_proposed =
                    matches!(proposal, PathProposal::Volume(proposed) if proposed == key);
                *key == key_of_directory(&mount.path) || (is_proposed && store.has_derived_path())
            }
            (Evidence::Location, ..) => false,
            (Evidence::Mount, location, _) => {
                // The key of a path outside the project depended on the client.
                let is_outside = path_below(&mount.path, ".").is_none()
                    && matches!(location, StoreLocation::Volume { .. });
                let is_described = self
                    .in_force
                    .and_then(|d| d.services.get(&mount.service))
                    .is_some_and(|(s, _)| s.describes_storage());
                let had = self
                    .mount_in_force(&mount.service, &mount.target)
                    .is_some_and(|old| store.contains(&old.source));
                had && (has_suffix(0) || (is_outside && !is_described))
            }
            (Evidence::Suffix, ..) => has_suffix(1),
        }
    }
}

/// Lists the host paths that a manifest mounts by their absolute names.
fn list_absolute_paths<'d>(
    document: &'d DeploymentDefinition,
    request: &StorageRequest,
) -> BTreeSet<&'d String> {
    let mut absolute = BTreeSet::new();
    for (service, (_, container)) in &document.services {
        for mount in &container.mounts {
            let MountSource::Bind { path, .. } = &mount.source else { continue };
            let mut relative = request.paths.iter();
            if !relative.any(|other| other.service == *service && other.target == mount.target) {
                absolute.insert(path);
            }
        }
    }
    absolute
}

/// A volume that may be the store of a path.
struct StoreCandidate {
    /// The name of its row.
    name: StorageName,
    path: String,
}

/// Lists the volumes and pinned host paths of a revision that stand for a path.
fn list_candidates(
    document: &DeploymentDefinition,
    deployment: &DeploymentName,
) -> Vec<StoreCandidate> {
    let mut candidates = Vec::new();
    for (schedule, _) in document.services.values() {
        for (name, path) in schedule.relative_paths() {
            candidates.push(StoreCandidate { name: name.to_owned(), path: path.to_owned() });
        }
    }
    for (key, spec) in &document.volumes {
        let has_default_name = spec.engine_name == VolumeSpec::engine_name(deployment, key);
        if has_default_name && let Some(path) = directory_of_key(key.as_str()) {
            candidates.push(StoreCandidate { name: spec.engine_name.clone(), path });
        }
    }
    for (node, path) in pinned_host_paths(document) {
        candidates.push(StoreCandidate { name: host_path_name(&node, &path), path });
    }
    candidates
}

/// The reasons to take two spellings for the same path, the strongest first.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Evidence {
    /// The client proposes the storage that exists.
    Location,
    /// The service has the storage at the same path in the container.
    Mount,
    /// An absolute path ends with the relative one.
    Suffix,
}
