//! Finds the mount points that a container needs inside its sent directories. Pure.
//!
//! The engine cannot create a mount point in a read-only mount, and it refuses a `subpath` that
//! does not exist. Mount points that it does create must not count as writes.

use std::{
    io,
    path::{Path, PathBuf},
};

use jaco_model::model::{AssignedFile, ContainerSpec, FileContent, Mount, MountSource};

use super::archive::{EntryKind, SentTree, list_parents, normalize};

/// Returns the kind of a host path, or `None` if this process does not see it.
pub(super) type HostPathKind<'a> = &'a dyn Fn(&str) -> Option<EntryKind>;

/// A place in a directory at which something else is mounted, or which is mounted as a `subpath`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct MountPoint {
    /// The path, relative to the root of the directory.
    pub(super) path: PathBuf,
    /// The kind that the agent creates. Absent when that is left to the engine.
    pub(super) kind: Option<EntryKind>,
}

/// Returns the archive of the sent directory at a path of the container.
pub(super) fn find_archive<'f>(files: &'f [AssignedFile], target: &str) -> Option<&'f [u8]> {
    let file = files.iter().find(|file| file.is_directory() && file.target == target)?;
    Some(&file.content.0)
}

/// Returns the mounts of a volume with their subpaths.
pub(super) fn list_mounts<'s>(
    spec: &'s ContainerSpec,
    volume: &'s str,
) -> impl Iterator<Item = (&'s Mount, Option<&'s str>)> {
    spec.mounts.iter().filter_map(move |mount| match &mount.source {
        MountSource::Volume { name, subpath, .. } if name == volume => {
            Some((mount, subpath.as_deref()))
        }
        _ => None,
    })
}

/// Returns the mount points that a container needs in a volume.
pub(super) fn find_in_volume(
    volume: &str,
    spec: &ContainerSpec,
    files: &[AssignedFile],
    host: HostPathKind<'_>,
) -> Vec<MountPoint> {
    let mut points = Vec::new();
    for (mount, subpath) in list_mounts(spec, volume) {
        let Some(base) = normalize(subpath.unwrap_or_default().as_ref()) else { continue };
        // The engine copies the image's files and their owner into a volume only while it is empty.
        let is_copied = matches!(mount.source, MountSource::Volume { nocopy: false, .. });
        let is_left_to_engine = is_copied && !mount.read_only && subpath.is_none();

        if !base.as_os_str().is_empty() {
            points.push(MountPoint { path: base.clone(), kind: Some(EntryKind::Directory) });
        }
        for point in find_below(mount, spec, files, host) {
            let kind = if is_left_to_engine { None } else { point.kind };
            points.push(MountPoint { path: base.join(point.path), kind });
        }
    }
    points
}

/// Returns the mount points directly below a mount, relative to its target.
fn find_below(
    outer: &Mount,
    spec: &ContainerSpec,
    files: &[AssignedFile],
    host: HostPathKind<'_>,
) -> Vec<MountPoint> {
    let mount_targets = spec.mounts.iter().map(|mount| mount.target.as_str());
    let file_targets = files.iter().map(|file| file.target.as_str());
    let mut below = Vec::new();
    for target in mount_targets.chain(file_targets) {
        if let Ok(relative) = Path::new(target).strip_prefix(&outer.target)
            && let Some(path) = normalize(relative)
            && !path.as_os_str().is_empty()
        {
            below.push((target, path));
        }
    }

    let is_mount_point = |path: &Path| below.iter().any(|(_, other)| other == path);
    let mut points = Vec::new();
    for (target, path) in &below {
        // A mount point below another one lies in that other mount.
        if list_parents(path).any(is_mount_point) {
            continue;
        }

        // The engine cannot create it in a read-only mount, so an unknown kind must be guessed.
        let mut kind = find_kind(target, spec, files, host);
        if kind.is_none() && outer.read_only {
            kind = Some(EntryKind::Directory);
        }
        points.push(MountPoint { path: path.clone(), kind });
    }
    points
}

/// Returns whether a file or a directory is mounted at a path of the container, if that is known.
fn find_kind(
    target: &str,
    spec: &ContainerSpec,
    files: &[AssignedFile],
    host: HostPathKind<'_>,
) -> Option<EntryKind> {
    let mount = spec.mounts.iter().find(|mount| mount.target == target);
    let file = files.iter().find(|file| file.target == target);
    match (mount.map(|mount| &mount.source), file) {
        (Some(MountSource::Volume { subpath: Some(subpath), .. }), file) => {
            let sent = SentTree::from_archive(&file?.content.0).ok()?;
            let entry = sent.entries.get(&normalize(subpath.as_ref())?);
            let is_file = entry.is_some_and(|entry| entry.kind == EntryKind::File);
            Some(if is_file { EntryKind::File } else { EntryKind::Directory })
        }
        (_, Some(file)) if !file.is_directory() => Some(EntryKind::File),
        (Some(MountSource::Bind { path, .. }), None) => host(path),
        (Some(MountSource::Image { subpath: Some(_), .. }), None) => None,
        _ => Some(EntryKind::Directory),
    }
}

/// Appends an empty file or directory with the owner of a sent directory.
fn append_empty(
    archive: &mut tar::Builder<Vec<u8>>,
    path: &Path,
    kind: EntryKind,
    owner: &AssignedFile,
) -> io::Result<()> {
    let mut header = tar::Header::new_gnu();
    if kind == EntryKind::Directory {
        header.set_entry_type(tar::EntryType::Directory);
    }
    header.set_uid(owner.uid.into());
    header.set_gid(owner.gid.into());
    header.set_mode(0o755);
    header.set_size(0);
    archive.append_data(&mut header, path, io::empty())
}

/// Adds the missing mount points to the archives of the directories that a container gets as
/// read-only copies.
pub(super) fn add_to_copies(
    spec: &ContainerSpec,
    files: &mut [AssignedFile],
    host: HostPathKind<'_>,
) -> io::Result<()> {
    for mount in spec.mounts.iter().filter(|mount| mount.as_content().is_some()) {
        let points = find_below(mount, spec, files, host);
        if points.is_empty() {
            continue;
        }
        let copy = files.iter_mut().find(|file| file.is_directory() && file.target == mount.target);
        let Some(copy) = copy else { continue };
        let sent = SentTree::from_archive(&copy.content.0)?;

        let mut added = tar::Builder::new(Vec::new());
        for MountPoint { path, kind } in &points {
            let Some(kind) = *kind else { continue };
            if sent.entries.contains_key(path) || sent.is_below_file(path) {
                continue;
            }

            for parent in list_parents(path) {
                if !sent.entries.contains_key(parent) {
                    append_empty(&mut added, parent, EntryKind::Directory, copy)?;
                }
            }
            append_empty(&mut added, path, kind, copy)?;
        }

        // The unfinished builder has no end marker, so the original archive continues it.
        copy.content = FileContent([added.get_ref(), &*copy.content.0].concat().into());
    }
    Ok(())
}
