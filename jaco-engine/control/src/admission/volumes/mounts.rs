//! Gives each mount of a relative path its storage: the nearest one that encloses the path, or else
//! a new one.

use std::collections::BTreeMap;

use jaco_manifest::{BoundMount, BoundSource, PathMount, PathProposal};
use jaco_model::{
    error::{ApiError, ErrorCode},
    model::{VolumeSpec, key_of_directory, path_below},
};

use super::{
    StorageChoice,
    access::join_path,
    stores::{PathStore, StoreLocation},
};

/// The advice if an engine cannot mount a path inside a volume.
const SUBPATH_HINT: &str = "upgrade Docker on the node to version 26 or later, \
    or mount the outer directory in both services";

impl StorageChoice<'_> {
    /// Binds the mounts of relative paths.
    pub(super) fn bind_paths(
        &mut self,
        mut stores: Vec<PathStore>,
        paths: &[PathMount],
    ) -> Result<(), ApiError> {
        stores.retain(|store| !self.becomes_copy(store, paths));

        // An outer path gets its store first, so that the paths inside it can use that store.
        let mut outermost_first: Vec<&PathMount> = paths.iter().collect();
        outermost_first.sort_by_key(|mount| (depth(&mount.path), &mount.path));
        for mount in &outermost_first {
            if self.select_store(&stores, mount, paths)?.is_none() {
                stores.extend(self.create_store(mount));
            }
        }

        let mut used: BTreeMap<&str, &PathStore> = BTreeMap::new();
        for mount in outermost_first {
            let own = self.select_store(&stores, mount, paths)?;
            let mut bound = vec![match own {
                Some(store) => bind_inside(store, &mount.path, mount.target.clone()),
                None => self.bind_copy(mount, paths)?,
            }];
            if let Some(store) = own {
                used.insert(&store.path, store);
            }
            for (inner, target) in self.find_overlays(&stores, mount, own, paths) {
                bound.push(bind_inside(inner, &inner.path, target));
                used.insert(&inner.path, inner);
            }
            self.bindings.mounts.insert((mount.service.clone(), mount.target.clone()), bound);
        }

        for store in used.into_values() {
            self.deliver(store, paths);
        }
        Ok(())
    }

    /// Returns whether a volume holds nothing but the client's files, and the client now proposes
    /// copies of them.
    fn becomes_copy(&self, store: &PathStore, paths: &[PathMount]) -> bool {
        let mut inside =
            paths.iter().filter(|mount| path_below(&mount.path, &store.path).is_some()).peekable();
        matches!(store.location, StoreLocation::Volume { .. })
            && inside.peek().is_some()
            && inside.all(|mount| matches!(mount.proposal, PathProposal::Copy(_)))
            && self.is_unwritten(&store.name())
    }

    /// Returns the store that a mount uses. Returns `None` if it needs a store of its own, or gets
    /// a copy.
    fn select_store<'s>(
        &mut self,
        stores: &'s [PathStore],
        mount: &PathMount,
        paths: &[PathMount],
    ) -> Result<Option<&'s PathStore>, ApiError> {
        let encloses = |store: &&PathStore| path_below(&mount.path, &store.path).is_some();
        let Some(store) = stores.iter().filter(encloses).max_by_key(|store| depth(&store.path))
        else {
            return Ok(None);
        };

        let previous = self.mount_in_force(&mount.service, &mount.target);
        if store.path == mount.path
            || previous.is_some_and(|previous| store.contains(&previous.source))
        {
            return Ok(Some(store));
        }

        let is_copy = matches!(mount.proposal, PathProposal::Copy(_));
        // A file may have data of its own, and the existing directory may lack it.
        let is_file = is_copy && mount.content.is_none();
        let had_copy = previous.is_some_and(|previous| previous.as_content().is_some());
        let keeps_copy = if store.is_new {
            self.is_written_file(mount)
        } else {
            had_copy || (is_file && !self.will_contain(store, &mount.path, paths))
        };

        let inner = &mount.path;
        let outer = &store.path;
        let can_mount = self.can_mount_inside(store);
        if can_mount && !keeps_copy {
            return Ok(Some(store));
        }

        if is_copy || keeps_copy {
            if !is_file {
                let message = format!(
                    "{} gets a copy of {inner}, which does not show what containers \
                     write to {outer}",
                    mount.service
                );
                let remount = "mount it at another path in the container to see their data";
                self.warn(message, if can_mount { remount } else { SUBPATH_HINT });
            }
            return Ok(None);
        }

        // A new store has no data that a store of the mount's own would hide.
        if store.is_new {
            return Ok(None);
        }
        let id = self.state.describe_volume(&store.name());
        let message = format!(
            "{} mounts {inner}, which is inside the volume {id}, \
             and its node can mount only whole volumes",
            mount.service
        );
        Err(ApiError::new(ErrorCode::Conflict, message).with("hint", SUBPATH_HINT))
    }

    /// Returns whether the node of a store, or every node for a new store, can mount a path inside
    /// it.
    fn can_mount_inside(&self, store: &PathStore) -> bool {
        let StoreLocation::Volume { name, .. } = &store.location else { return true };
        match self.state.volume(name) {
            Some(volume) => {
                self.inventory(volume.node).is_none_or(|inventory| inventory.mounts_subpaths)
            }
            None => self.inventories().all(|(_, inventory)| inventory.mounts_subpaths),
        }
    }

    /// Creates the store that a client proposes. Returns `None` if it proposes a copy.
    fn create_store(&self, mount: &PathMount) -> Option<PathStore> {
        let location = match &mount.proposal {
            PathProposal::Host(node, path) => StoreLocation::Host(node.clone(), path.clone()),
            PathProposal::Volume(_) => {
                let key = key_of_directory(&mount.path);
                let name = VolumeSpec::engine_name(self.deployment, &key);
                StoreLocation::Volume { key, name, options: BTreeMap::new() }
            }
            PathProposal::Copy(_) | PathProposal::Stored => return None,
        };
        Some(PathStore { path: mount.path.clone(), location, is_new: true })
    }

    /// Returns whether a host directory lies in another one just as their relative paths do, so
    /// that mounting the outer one shows it.
    fn is_visible_through(&self, outer: &PathStore, inner: &PathStore) -> bool {
        let StoreLocation::Host(outer_node, root) = &outer.location else { return false };
        let StoreLocation::Host(inner_node, directory) = &inner.location else { return false };
        outer_node == inner_node
            && !self.state.is_replaced_path(&inner.name())
            && path_below(directory, root) == path_below(&inner.path, &outer.path)
    }

    /// Lists the stores below the path of a mount, each with the path in the container at which it
    /// must appear.
    fn find_overlays<'s>(
        &mut self,
        stores: &'s [PathStore],
        mount: &PathMount,
        own: Option<&PathStore>,
        paths: &[PathMount],
    ) -> Vec<(&'s PathStore, String)> {
        let mut overlays = Vec::new();
        for inner in stores {
            let Some(rest) = path_below(&inner.path, &mount.path).filter(|rest| !rest.is_empty())
            else {
                continue;
            };
            let target = join_path(&mount.target, rest);
            let is_mounted =
                paths.iter().any(|other| other.service == mount.service && other.target == target);
            let is_visible = own.is_some_and(|sources| self.is_visible_through(sources, inner));
            if is_mounted || is_visible {
                continue;
            }

            let previous = self.mount_in_force(&mount.service, &mount.target);
            let had_own = previous.zip(own).is_some_and(|(previous, sources)| {
                !previous.read_only && sources.contains(&previous.source)
            });
            let had_overlay = self
                .mount_in_force(&mount.service, &target)
                .is_some_and(|m| inner.contains(&m.source));
            if had_own && !had_overlay {
                // The service may have written to that directory of its own volume.
                let message = format!(
                    "{} does not see {} in {}: they are separate volumes",
                    mount.service, inner.path, mount.path
                );
                self.warn(message, format!("to change that, also mount `{}:{target}`", inner.path));
            } else {
                overlays.push((inner, target));
            }
        }
        overlays
    }
}

/// Returns the number of names in a path, less those that leave the directory.
fn depth(path: &str) -> i32 {
    let step = |name| match name {
        "." => 0,
        ".." => -1,
        _ => 1,
    };
    path.split('/').map(step).sum()
}

/// Mounts the part of a store that a relative path names.
fn bind_inside(store: &PathStore, path: &str, target: String) -> BoundMount {
    let rest = path_below(path, &store.path).unwrap_or_default();
    let source = match &store.location {
        StoreLocation::Volume { key, .. } => {
            BoundSource::Volume(key.clone(), (!rest.is_empty()).then(|| rest.to_owned()))
        }
        StoreLocation::Host(node, root) => BoundSource::Host(node.clone(), join_path(root, rest)),
    };
    BoundMount { target, source, volume: Some((store.name().into(), store.path.clone())) }
}
