//! Keeps the volume of a sent directory equal to its archive until a container writes to it.
//!
//! Only entries that the fingerprint attributes to the agent are ever replaced or removed. The
//! fingerprint is stored before each change, so that a delivery can be finished after a crash.

use std::{
    collections::{BTreeMap, BTreeSet},
    ffi::OsStr,
    fs::Metadata,
    io,
    path::{Path, PathBuf},
};

use super::{
    archive::{DRAFT_NAME, EntryKind, SentEntry, SentTree},
    fingerprint::{DeliveryFingerprint, EntryId},
    handle::{ChangeStamp, DirectoryHandle, FileAccess},
    mount_points::MountPoint,
    records::RecordStore,
};

/// The volume of a sent directory. The caller holds the volume's lock.
pub(super) struct DirectoryVolume<'a> {
    pub(super) name: &'a str,
    pub(super) root: DirectoryHandle,
    pub(super) fingerprints: &'a RecordStore,
    /// The mount points of all replicas of the node.
    pub(super) mount_points: &'a [MountPoint],
}

/// An entry of a volume that is from the agent.
struct OwnEntry {
    id: EntryId,
    /// Its metadata at the time of the scan.
    status: Metadata,
}

/// The result of comparing a volume with a fingerprint.
#[derive(Default)]
struct VolumeScan {
    own: BTreeMap<PathBuf, OwnEntry>,
    is_written: bool,
}

impl DirectoryVolume<'_> {
    /// Returns whether a container has written to the volume.
    pub(super) fn is_written(&self, sent: Option<&SentTree>) -> io::Result<bool> {
        match self.load()? {
            Some(last) => Ok(self.scan(&last)?.is_written),
            None => Ok(self.recognize(sent)?.is_none()),
        }
    }

    /// Makes the volume equal to a tree unless it was written, and creates the mount points of a
    /// container in any case.
    pub(super) fn deliver(&self, sent: Option<&SentTree>, needed: &[MountPoint]) -> io::Result<()> {
        let last = match self.load()? {
            Some(last) => Some(last),
            None => self.recognize(sent)?,
        };
        if let Some(last) = last {
            self.save(&last)?;
            if let Some(sent) = sent
                && last.archive != Some(sent.digest)
            {
                self.update(&last, sent)?;
            }
        }

        for point in needed {
            self.create_mount_point(point)?;
        }
        Ok(())
    }

    fn load(&self) -> io::Result<Option<DeliveryFingerprint>> {
        let Some(record) = self.fingerprints.load(self.name)? else { return Ok(None) };
        let Some(stored) = DeliveryFingerprint::from_record(&record) else {
            // Without it, everything that differs from the sent directory counts as data.
            tracing::warn!(volume = self.name, "the fingerprint of a sent directory is damaged");
            return Ok(None);
        };
        Ok(Some(stored.with_mount_points(self.mount_points)))
    }

    fn save(&self, fingerprint: &DeliveryFingerprint) -> io::Result<()> {
        self.fingerprints.save(self.name, &fingerprint.to_string())
    }

    /// Returns the fingerprint of a volume that has none, if the volume is empty or equal to
    /// `sent`.
    fn recognize(&self, sent: Option<&SentTree>) -> io::Result<Option<DeliveryFingerprint>> {
        let empty = DeliveryFingerprint::default().with_mount_points(self.mount_points);
        if !self.scan(&empty)?.is_written {
            return Ok(Some(empty));
        }

        let Some(filled) = sent.map(|sent| empty.with_delivered(sent)) else { return Ok(None) };
        if self.scan(&filled)?.is_written {
            return Ok(None);
        }
        self.save(&filled)?;
        Ok(Some(filled))
    }

    /// Compares the volume with a fingerprint. Stops at the first foreign entry, unless a delivery
    /// must be finished. Never reads a foreign file or enters a foreign directory.
    fn scan(&self, fingerprint: &DeliveryFingerprint) -> io::Result<VolumeScan> {
        let mut scan = VolumeScan::default();
        scan_directory(&self.root, Path::new(""), fingerprint, &mut scan)?;
        let present: BTreeSet<EntryId> = scan.own.values().map(|recorded| recorded.id).collect();
        scan.is_written |= !fingerprint.required.is_subset(&present);
        Ok(scan)
    }

    /// Changes the volume from the `last` delivery to a tree, unless a container has written to it.
    fn update(&self, last: &DeliveryFingerprint, sent: &SentTree) -> io::Result<()> {
        let scan = self.scan(last)?;
        if scan.is_written && !last.is_unfinished {
            tracing::info!(
                volume = self.name,
                "not updating a sent directory that a container has changed"
            );
            return Ok(());
        }

        let next = last.with_delivered(sent);
        self.save(&last.with_unfinished(&next))?;

        self.root.remove(DRAFT_NAME.as_ref())?;
        self.remove_obsolete(&scan, last, sent)?;
        self.write_changed(&scan, last, sent)?;
        if let Some(access) = sent.root {
            self.root.set_access(access)?;
        }

        // The fingerprint may require the new entries only once they are durable.
        self.sync_directories(sent)?;
        tracing::info!(volume = self.name, "delivered a sent directory");
        self.save(&next)
    }

    /// Removes the agent's entries that the tree lacks, or that change between file and directory.
    fn remove_obsolete(
        &self,
        scan: &VolumeScan,
        last: &DeliveryFingerprint,
        sent: &SentTree,
    ) -> io::Result<()> {
        // In reverse order, the entries of a directory come before it.
        for (path, own) in scan.own.iter().rev() {
            let stays = match sent.entries.get(path) {
                Some(entry) => (entry.kind == EntryKind::Directory) == own.status.is_dir(),
                // Removing a mount point would unmount it in a running container.
                None => last.mount_points.contains(&own.id) && !sent.is_below_file(path),
            };
            if !stays
                && let Some((parent, name)) = self.root.open_parent(path)?
                && parent.stat(name)?.is_some_and(|now| is_unchanged(&own.status, &now))
            {
                parent.remove(name)?;
                parent.sync()?;
            }
        }
        Ok(())
    }

    /// Writes the entries of the tree that the volume lacks, or has in another version.
    fn write_changed(
        &self,
        scan: &VolumeScan,
        last: &DeliveryFingerprint,
        sent: &SentTree,
    ) -> io::Result<()> {
        for (path, entry) in &sent.entries {
            let id = EntryId::from_sent(path, entry);
            let own = scan.own.get(path);
            let is_current = own.is_some_and(|recorded| {
                recorded.id == id && FileAccess::from_metadata(&recorded.status) == entry.access
            });
            let is_changed_by_container = own.is_none() && last.required.contains(&id);
            if !is_current && !is_changed_by_container {
                self.write_entry(path, entry, own.map(|recorded| &recorded.status))?;
            }
        }
        Ok(())
    }

    fn sync_directories(&self, sent: &SentTree) -> io::Result<()> {
        for (path, entry) in &sent.entries {
            if entry.kind == EntryKind::Directory
                && let Some(directory) = self.root.open_directory(path)?
            {
                directory.sync()?;
            }
        }
        self.root.sync()
    }

    /// Writes an entry atomically, unless something other than the agent's `own` entry has its
    /// place.
    fn write_entry(
        &self,
        path: &Path,
        entry: &SentEntry,
        own: Option<&Metadata>,
    ) -> io::Result<()> {
        let Some((parent, name)) = self.root.open_parent(path)? else { return Ok(()) };
        let draft = OsStr::new(DRAFT_NAME);
        match entry.kind {
            EntryKind::Directory => {
                if let Some(directory) = parent.ensure_directory(name)? {
                    directory.set_access(entry.access)?;
                }
                return Ok(());
            }
            EntryKind::File => self.root.write_file(draft, &entry.content[..], entry.access)?,
            EntryKind::Link => self.root.write_link(draft, &entry.content, entry.access)?,
        }

        // A running container may have written since the scan, so this check comes as late as
        // possible.
        let is_own = |now: &Metadata| {
            !now.is_dir() && own.is_some_and(|recorded| is_unchanged(recorded, now))
        };
        if parent.stat(name)?.as_ref().is_none_or(is_own) {
            self.root.rename(draft, &parent, name)
        } else {
            self.root.remove(draft)
        }
    }

    /// Creates a mount point, unless something is in its place or in that of a parent.
    fn create_mount_point(&self, point: &MountPoint) -> io::Result<()> {
        let Some(kind) = point.kind else { return Ok(()) };
        let mut names: Vec<&OsStr> = point.path.iter().collect();
        let file = if kind == EntryKind::Directory { None } else { names.pop() };

        let mut directory = None;
        for name in names {
            directory = directory.as_ref().unwrap_or(&self.root).ensure_directory(name)?;
            if directory.is_none() {
                return Ok(());
            }
        }

        let Some(file) = file else { return Ok(()) };
        match directory.as_ref().unwrap_or(&self.root).create_file(file) {
            Err(error) if error.kind() != io::ErrorKind::AlreadyExists => Err(error),
            _ => Ok(()),
        }
    }
}

/// Returns whether an entry is still the one that was scanned. The entries of a directory do not
/// matter here.
fn is_unchanged(scanned: &Metadata, now: &Metadata) -> bool {
    (scanned.is_dir() && now.is_dir())
        || ChangeStamp::from_metadata(scanned) == ChangeStamp::from_metadata(now)
}

fn scan_directory(
    directory: &DirectoryHandle,
    path: &Path,
    fingerprint: &DeliveryFingerprint,
    scan: &mut VolumeScan,
) -> io::Result<()> {
    for name in directory.list()? {
        if scan.is_written && !fingerprint.is_unfinished {
            break;
        }
        let name = name?;
        let path = path.join(&name);
        if fingerprint.is_unfinished && path == Path::new(DRAFT_NAME) {
            continue;
        }

        let Some(own) = identify_own(directory, &name, &path, fingerprint)? else {
            scan.is_written = true;
            continue;
        };
        if own.status.is_dir() {
            match directory.open_directory(name.as_ref())? {
                Some(below) => scan_directory(&below, &path, fingerprint, scan)?,
                None => scan.is_written = true,
            }
        }
        scan.own.insert(path, own);
    }
    Ok(())
}

/// Identifies an entry that is from the agent. Returns `None` for any other.
fn identify_own(
    directory: &DirectoryHandle,
    name: &OsStr,
    path: &Path,
    fingerprint: &DeliveryFingerprint,
) -> io::Result<Option<OwnEntry>> {
    let Some(found) = directory.stat(name)? else { return Ok(None) };
    let (kind, content) = if found.is_dir() {
        (EntryKind::Directory, Some(Vec::new()))
    } else if found.is_symlink() {
        (EntryKind::Link, directory.read_link(name)?)
    } else if fingerprint.may_permit(path, EntryKind::File, found.len()) {
        (EntryKind::File, directory.read_file(name, found.len())?)
    } else {
        return Ok(None);
    };
    let Some(content) = content else { return Ok(None) };

    let id = EntryId::new(path, kind, &content);
    if !fingerprint.permits(&id) {
        return Ok(None);
    }
    Ok(Some(OwnEntry { id, status: found }))
}
