//! Finds the storage that a deployment already has for relative paths.

use std::collections::{BTreeMap, BTreeSet};

use jaco_api::{
    manifest::{PathMount, PathProposal, StorageRequest},
    model::{
        DeploymentDefinition, DeploymentPhase, FILE_VOLUME_PREFIX, MountSource, NodeName,
        VolumeName, VolumeSpec, directory_of_key, key_of_directory, match_path_suffix, path_below,
        unnamed_file_path,
    },
};

use super::{
    StorageChoice,
    access::{join_path, pinned_host_paths},
};
use crate::state::{host_path_name, is_host_path};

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
    /// A volume of the engine, with its key in the manifest and the options that it was created with.
    Volume { key: VolumeName, name: String, options: BTreeMap<String, String> },
    /// A path of a node.
    Host(NodeName, String),
}

impl PathStore {
    /// Returns the name of its row.
    pub(super) fn name(&self) -> String {
        match &self.location {
            StoreLocation::Volume { name, .. } => name.clone(),
            StoreLocation::Host(node, path) => host_path_name(node, path),
        }
    }

    /// Returns whether a mount shows this storage or a part of it.
    pub(super) fn contains(&self, source: &MountSource) -> bool {
        match (&self.location, source) {
            (StoreLocation::Volume { name, .. }, MountSource::Volume { name: other, .. }) => {
                name == other
            }
            (StoreLocation::Host(_, root), MountSource::Bind { path, .. }) => {
                path_below(path, root).is_some()
            }
            _ => false,
        }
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
    /// Returns the existing stores and the requested mounts, both with the same spelling of each path.
    pub(super) fn find_stores(
        &self,
        proposed: &DeploymentDefinition,
        request: &StorageRequest,
    ) -> (Vec<PathStore>, Vec<PathMount>) {
        let mut stores = self.list_stores();
        let mut paths = request.paths.clone();
        for mount in paths
            .iter_mut()
            .filter(|mount| mount.path == unnamed_file_path(&mount.service, &mount.target))
        {
            mount.path = self.path_in_force(&stores, mount).unwrap_or_else(|| mount.path.clone());
        }
        // A path that the manifest still mounts by its absolute name was not a relative one.
        let absolute: BTreeSet<&String> = proposed
            .services
            .iter()
            .flat_map(|(service, (_, container))| {
                let is_relative = |target: &String| {
                    request
                        .paths
                        .iter()
                        .any(|path| path.service == *service && path.target == *target)
                };
                container.mounts.iter().filter(move |mount| !is_relative(&mount.target)).filter_map(
                    |mount| match &mount.source {
                        MountSource::Bind { path, .. } => Some(path),
                        _ => None,
                    },
                )
            })
            .collect();
        for evidence in [Evidence::Location, Evidence::Mount, Evidence::Suffix] {
            for at in 0..paths.len() {
                let mount = &paths[at];
                if stores.iter().any(|store| store.path == mount.path) {
                    continue;
                }
                let is_open = |store: &&mut PathStore| {
                    paths.iter().all(|other| other.path != store.path)
                        && (evidence != Evidence::Suffix || !absolute.contains(&store.path))
                };
                let matching = stores
                    .iter_mut()
                    .filter(is_open)
                    .filter(|store| self.is_same_path(evidence, store, mount));
                let Some(store) = matching.min_by_key(|store| store.path.len()) else { continue };
                let asked = mount.path.clone();
                if store.has_derived_path() && !asked.starts_with('/') {
                    store.path = asked;
                } else {
                    paths
                        .iter_mut()
                        .filter(|other| other.path == asked)
                        .for_each(|other| other.path.clone_from(&store.path));
                }
            }
        }
        for mount in paths.iter_mut().filter(|mount| mount.path.starts_with('/')) {
            let inside = |store: &PathStore| match &store.location {
                StoreLocation::Host(_, root) => {
                    Some(join_path(&store.path, path_below(&mount.path, root)?))
                }
                StoreLocation::Volume { .. } => None,
            };
            mount.path = stores.iter().find_map(inside).unwrap_or_else(|| mount.path.clone());
        }
        for mount in &paths {
            if stores.iter().all(|store| store.path != mount.path) {
                stores.extend(self.find_declared_store(mount, request));
            }
        }
        (stores, paths)
    }

    /// Returns the relative path that a service has at the target of a mount in the active revision.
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

    /// Lists the stores that the active revision, the rows and the nodes have, in this order of precedence.
    fn list_stores(&self) -> Vec<PathStore> {
        let mut named: Vec<(String, String)> = Vec::new();
        for document in self.in_force.iter() {
            let described =
                document.services.values().flat_map(|(schedule, _)| schedule.relative_paths());
            named.extend(described.map(|(name, path)| (name.to_owned(), path.to_owned())));
            let default = document.volumes.iter().filter(|(key, spec)| {
                spec.engine_name == VolumeSpec::engine_name(self.deployment, key)
            });
            named.extend(default.filter_map(|(key, spec)| {
                Some((spec.engine_name.clone(), directory_of_key(key.as_str())?))
            }));
            named.extend(
                pinned_host_paths(document)
                    .into_iter()
                    .map(|(node, path)| (host_path_name(&node, &path), path)),
            );
        }
        // A directory whose row was forgotten, or whose node was removed, is chosen again.
        let runs = self
            .state
            .deployment(self.deployment)
            .is_some_and(|d| d.phase == DeploymentPhase::Running);
        named.retain(|(name, _)| {
            runs || !is_host_path(name)
                || self.has_confirmed_record(name)
                || !self.bindings.describe
        });
        let records = self
            .own_records()
            .into_iter()
            .filter(|record| record.confirmed || !is_host_path(&record.volume.name));
        let recorded =
            records.map(|record| (record.volume.name.clone(), self.state.volume_key(record)));
        named.extend(recorded.filter(|(_, key)| key.starts_with(['.', '~', '/'])));
        let found = self.inventories().flat_map(|(_, inventory)| inventory.volumes.keys());
        named.extend(
            found.filter_map(|name| {
                Some((name.clone(), directory_of_key(self.default_key(name)?)?))
            }),
        );
        let mut stores: Vec<PathStore> = Vec::new();
        for (name, path) in
            named.into_iter().filter(|(name, _)| !name.starts_with(FILE_VOLUME_PREFIX))
        {
            if stores.iter().all(|store| store.name() != name && store.path != path) {
                stores.extend(self.locate_store(name, &path).map(|location| PathStore {
                    path,
                    location,
                    is_new: false,
                }));
            }
        }
        stores
    }

    fn has_confirmed_record(&self, name: &str) -> bool {
        self.state.volume_records_named(name).any(|record| record.confirmed)
    }

    /// Returns the key for which an engine name is the default one.
    fn default_key<'n>(&self, name: &'n str) -> Option<&'n str> {
        name.strip_prefix("jaco_")?.strip_prefix(self.deployment.as_str())?.strip_prefix('_')
    }

    /// Returns the location of a recorded volume, or `None` if its node has left the cluster.
    fn locate_store(&self, name: String, path: &str) -> Option<StoreLocation> {
        if let Some((node, directory)) = name.split_once(':') {
            let node = node.parse().ok()?;
            let exists =
                self.state.node_named(&node).is_some() || self.state.is_replaced_path(&name);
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
            described.any(|(volume, _)| volume == name)
        });
        let location = StoreLocation::Volume { key: key.clone(), name, options };
        (!is_other_path).then(|| PathStore { path: mount.path.clone(), location, is_new: false })
    }

    /// Returns whether a store and a mount mean the same path, although a version before 0.1.2 has spelled one of them.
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
