//! Prepares the volumes of sent files and directories for a new container, and removes file volumes
//! that nothing needs.

use std::{collections::BTreeSet, fs, path::PathBuf, sync::atomic::Ordering};

use jaco_model::model::{
    AssignedFile, AssignedReplica, AssignedVolumes, Assignment, ClusterId, ContainerSpec, Mount,
    MountSource, ReplicaId,
};

use super::{
    access_files,
    archive::{EntryKind, SentTree},
    directory::DirectoryVolume,
    file::{FileVolume, VerifiedVersions, name_version},
    handle::DirectoryHandle,
    into_writable_path, is_file_volume,
    mount_points::{self, MountPoint},
};
use crate::{
    container::{Capability, RuntimeError, VolumeRequest, label},
    reconcile::{engine::SharedEngine, volumes::wait::read_volume_facts},
    spec,
};

/// The directory of a container in which its file volumes are mounted. The engine neither prunes
/// nor removes a mounted volume, and it labels the volume's files for SELinux.
const HIDDEN_MOUNT_DIRECTORY: &str = "/.jaco";

fn stat_host_path(path: &str) -> Option<EntryKind> {
    Some(if fs::metadata(path).ok()?.is_dir() { EntryKind::Directory } else { EntryKind::File })
}

/// Adds the mount points that a container needs to the sent directories that it gets as read-only
/// copies.
pub(in crate::reconcile) fn add_mount_points_to_copies(
    spec: &ContainerSpec,
    files: &mut [AssignedFile],
) -> Result<(), RuntimeError> {
    mount_points::add_to_copies(spec, files, &stat_host_path)
        .map_err(|source| RuntimeError::Files { operation: "read a sent directory", source })
}

/// Returns the versions that the other replicas mount from a file volume. Returns `None` while one
/// of them may still run a container of an earlier generation, whose version is unknown.
fn list_versions_in_use(
    assignment: &Assignment,
    own: &ReplicaId,
    volume: &str,
) -> Option<BTreeSet<String>> {
    let mut versions = BTreeSet::new();
    for other in assignment.replicas.values().filter(|other| other.id != *own) {
        let facts = read_volume_facts(other).unwrap_or_default();
        let is_in_volume =
            |file: &&AssignedFile| facts.files.get(&file.target).is_some_and(|v| v == volume);
        for file in other.files.iter().filter(is_in_volume) {
            let seen = &other.observed;
            if seen.generation != other.generation || seen.container.is_none() {
                return None;
            }
            versions.insert(name_version(file));
        }
    }
    Some(versions)
}

impl SharedEngine {
    /// Returns the mount points that the replicas of the newest assignment need in a volume.
    pub(super) fn list_assigned_mount_points(&self, volume: &str) -> Vec<MountPoint> {
        let Some(assignment) = self.newest() else { return Vec::new() };
        let find = |replica: &AssignedReplica| {
            let spec = replica.spec.as_deref()?;
            Some(mount_points::find_in_volume(volume, spec, &replica.files, &stat_host_path))
        };
        assignment.replicas.values().filter_map(find).flatten().collect()
    }

    /// Creates and updates the volumes of the sent directories that a container mounts. Returns the
    /// volumes that need no filling through the engine.
    pub(in crate::reconcile) async fn deliver_directories(
        &self,
        cluster: ClusterId,
        replica: &AssignedReplica,
        spec: &ContainerSpec,
        facts: &AssignedVolumes,
    ) -> Result<BTreeSet<String>, RuntimeError> {
        let mut delivered = BTreeSet::new();
        for request in spec::volumes(cluster, &replica.id, spec).0 {
            let name = &request.name;
            if !facts.directories.contains(name) || delivered.contains(name) {
                continue;
            }

            let _guard = self.deliveries.lock(name).await;
            self.ensure_volume(&request, facts).await?;
            let Some(path) = self.find_writable_path(name).await? else { continue };
            // An interrupted fill has left files that no fingerprint describes, so it is repeated
            // instead.
            if self.fills.has_begun(name)? {
                continue;
            }

            let archive = mount_points::list_mounts(spec, name)
                .find_map(|(mount, _)| mount_points::find_archive(&replica.files, &mount.target));
            access_files("deliver a sent directory", || {
                let needed =
                    mount_points::find_in_volume(name, spec, &replica.files, &stat_host_path);
                let volume = DirectoryVolume {
                    name,
                    root: DirectoryHandle::open(&path)?,
                    fingerprints: &self.deliveries.fingerprints,
                    mount_points: &[self.list_assigned_mount_points(name), needed.clone()].concat(),
                };
                let sent = archive.map(SentTree::from_archive).transpose()?;
                volume.deliver(sent.as_ref(), &needed)
            })?;
            delivered.insert(request.name);
        }
        Ok(delivered)
    }

    /// Puts the sent files that containers may change into their volumes, and makes the container
    /// mount them from there instead of getting a copy from `files`.
    pub(in crate::reconcile) async fn deliver_files(
        &self,
        cluster: ClusterId,
        id: &ReplicaId,
        spec: &mut ContainerSpec,
        files: &mut Vec<AssignedFile>,
        facts: &AssignedVolumes,
    ) -> Result<(), RuntimeError> {
        self.rescue_for_successor(cluster, id, facts).await?;

        for (target, volume) in facts.files.iter().filter(|(_, volume)| is_file_volume(volume)) {
            let mount =
                spec.mounts.iter_mut().find(|m| m.target == *target && m.as_content().is_some());
            let file = files.iter().find(|file| file.target == *target && !file.is_directory());
            let Some((mount, file)) = mount.zip(file) else { continue };

            let _guard = self.deliveries.lock(volume).await;
            let Some(directory) = self.ensure_file_volume(cluster, id, volume, facts).await? else {
                continue;
            };
            let name = access_files("deliver a sent file", || {
                let in_use = self.newest().and_then(|a| list_versions_in_use(&a, id, volume));
                FileVolume(DirectoryHandle::open(&directory)?).provide(file, in_use.as_ref())
            })?;

            if let MountSource::Bind { path, .. } = &mut mount.source {
                *path = directory.join(name).to_string_lossy().into_owned();
            }
            files.retain(|file| file.target != *target);

            let mut hidden = Mount::volume(volume, &format!("{HIDDEN_MOUNT_DIRECTORY}/{volume}"));
            hidden.read_only = true;
            if !spec.mounts.contains(&hidden) {
                spec.mounts.push(hidden);
            }
        }
        Ok(())
    }

    /// Creates a file volume if it is missing, and returns its directory. Returns `None`, and
    /// leaves no new volume behind, if this process cannot write it. The caller holds the volume's
    /// lock.
    pub(super) async fn ensure_file_volume(
        &self,
        cluster: ClusterId,
        id: &ReplicaId,
        volume: &str,
        facts: &AssignedVolumes,
    ) -> Result<Option<PathBuf>, RuntimeError> {
        let can_list = self.runtime.capabilities().contains(&Capability::ListVolumes);
        if !can_list || self.deliveries.lacks_paths.load(Ordering::Relaxed) {
            return Ok(None);
        }

        let mut labels = spec::cluster_labels(cluster);
        labels.insert(label::DEPLOYMENT.to_owned(), id.deployment.to_string());
        let request = VolumeRequest { name: volume.to_owned(), labels, ..VolumeRequest::default() };
        let is_new = self.ensure_volume(&request, facts).await?;
        self.deliveries.may_have_file_volumes.store(true, Ordering::Relaxed);

        let path = self.find_writable_path(volume).await?;
        if path.is_none() {
            tracing::warn!(
                volume,
                "cannot write to the engine's volumes, so changes to a sent file are lost with \
                 its container"
            );
        }
        if path.is_none() && is_new {
            self.runtime.remove_volume(volume).await?;
            self.deliveries.lacks_paths.store(true, Ordering::Relaxed);
        }
        Ok(path)
    }

    /// Removes the cluster's unwritten file volumes that no container and no replica of the newest
    /// assignment needs.
    pub(in crate::reconcile) async fn remove_unused_file_volumes(
        &self,
        cluster: ClusterId,
    ) -> Result<(), RuntimeError> {
        let may_have_any = &self.deliveries.may_have_file_volumes;
        if !may_have_any.swap(false, Ordering::Relaxed) {
            return Ok(());
        }

        let listed = self.list_volumes().await;
        let mut volumes = listed.inspect_err(|_| may_have_any.store(true, Ordering::Relaxed))?;
        let owner = cluster.to_string();
        volumes.retain(|v| is_file_volume(&v.name) && v.labels.get(label::CLUSTER) == Some(&owner));
        may_have_any.fetch_or(!volumes.is_empty(), Ordering::Relaxed);

        for volume in volumes {
            let name = volume.name.clone();
            let Some(path) = into_writable_path(volume) else { continue };
            let is_written = || {
                access_files("inspect a volume", || {
                    FileVolume(DirectoryHandle::open(&path)?)
                        .detect_write(&mut VerifiedVersions::new())
                })
            };

            let guard = self.deliveries.lock(&name).await;
            if self.may_be_assigned(&name) || is_written()? {
                continue;
            }
            // The second look at the file is the one that counts: no container can write after it.
            if self.is_mounted(cluster, &name).await? || is_written()? {
                continue;
            }

            match self.runtime.remove_volume(&name).await {
                Ok(()) => tracing::info!(volume = name, "removed the volume of an unchanged file"),
                Err(RuntimeError::Conflict { .. } | RuntimeError::NotFound { .. }) => continue,
                Err(error) => return Err(error),
            }
            drop(guard);
            self.deliveries.forget(&name)?;
        }
        Ok(())
    }

    /// Returns whether a replica names a file volume, or the assignment may be outdated.
    fn may_be_assigned(&self, volume: &str) -> bool {
        let Some(assignment) = self.newest().filter(|a| a.caught_up) else { return true };
        assignment.replicas.values().filter_map(read_volume_facts).any(|facts| {
            facts.recorded.contains_key(volume) || facts.files.values().any(|name| name == volume)
        })
    }

    async fn is_mounted(&self, cluster: ClusterId, volume: &str) -> Result<bool, RuntimeError> {
        for container in self.runtime.list(&spec::cluster_labels(cluster)).await? {
            match self.runtime.mounted_volumes(&container.id).await {
                Ok(mounted) if mounted.values().any(|name| name == volume) => return Ok(true),
                Err(error) if !error.is_not_found() => return Err(error),
                _ => {}
            }
        }
        Ok(false)
    }
}

#[cfg(test)]
mod tests;
