//! Keeps a sent file that containers may change in a volume.
//!
//! Each sent version is a file that is named after its content, so that an old container keeps its
//! version during an update, and a write shows without any record. The first version that is found
//! written gets the second name `data`, and all later containers mount that.

use std::{
    collections::{BTreeMap, BTreeSet},
    ffi::{OsStr, OsString},
    fs::File,
    io::{self, Seek as _},
    time::{Duration, SystemTime},
};

use jaco_model::model::{AssignedFile, Digest};

use super::{
    archive::DRAFT_NAME,
    handle::{ChangeStamp, DirectoryHandle, FileAccess},
};

/// Name of the file after a container has written to it.
const DATA_NAME: &str = "data";
/// Name of the archive of a container's own copy, until it is opened.
const SPOOL_NAME: &str = ".jaco-archive";
/// Shortest age of a change after which the next one has another timestamp, on every file system.
const MIN_STAMP_AGE: Duration = Duration::from_secs(3);

/// The versions that had their sent content, with their stamps at that time.
pub(super) type VerifiedVersions = BTreeMap<OsString, ChangeStamp>;

/// Returns the name of a sent version.
pub(super) fn name_version(file: &AssignedFile) -> String {
    let AssignedFile { content, uid, gid, mode, .. } = file;
    format!("{}-{}-{uid}-{gid}-{mode:o}", Digest::of(&content.0), content.0.len())
}

/// The content with which a version was sent.
#[derive(Clone, Copy)]
struct SentContent {
    digest: Digest,
    size: u64,
}

/// Returns the content that the name of a version specifies.
fn parse_version(name: &OsStr) -> Option<SentContent> {
    let mut parts = name.to_str()?.split('-');
    let digest = parts.next()?.parse().ok()?;
    let size = parts.next()?.parse().ok()?;
    Some(SentContent { digest, size })
}

/// The volume of a sent file. The caller holds the volume's lock.
pub(super) struct FileVolume(pub(super) DirectoryHandle);

impl FileVolume {
    fn has_content(&self, name: &OsStr, sent: SentContent) -> io::Result<bool> {
        let content = self.0.read_file(name, sent.size)?;
        Ok(content.is_some_and(|content| Digest::of(&content) == sent.digest))
    }

    /// Returns whether a container has written to a version, and makes that permanent. Reads only
    /// the versions that have changed since they were `verified`.
    pub(super) fn detect_write(&self, verified: &mut VerifiedVersions) -> io::Result<bool> {
        if self.0.stat(DATA_NAME.as_ref())?.is_some() {
            return Ok(true);
        }

        let now = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default();
        let settled_before = now.saturating_sub(MIN_STAMP_AGE).as_secs().cast_signed();
        let earlier = std::mem::take(verified);
        let mut written = Vec::new();
        for name in self.0.list()? {
            let name = name?;
            let Some(sent) = parse_version(&name) else { continue };
            let Some(found) = self.0.stat(&name)?.filter(|found| found.is_file()) else { continue };

            let stamp = ChangeStamp::from_metadata(&found);
            if earlier.get(&name) != Some(&stamp) && !self.has_content(&name, sent)? {
                written.push((stamp.changed_at, name));
            } else if stamp.changed_at.0 < settled_before {
                verified.insert(name, stamp);
            }
        }

        let Some((_, newest)) = written.into_iter().max() else { return Ok(false) };
        self.0.hard_link(&newest, DATA_NAME.as_ref())?;
        self.0.sync()?;
        Ok(true)
    }

    /// Returns the name of the file that a new container mounts: the written one, or else the sent
    /// version. If the versions that other containers mount are known (`in_use`), the remaining
    /// unwritten ones are removed.
    pub(super) fn provide(
        &self,
        sent: &AssignedFile,
        in_use: Option<&BTreeSet<String>>,
    ) -> io::Result<String> {
        let is_written = self.detect_write(&mut VerifiedVersions::new())?;
        let name = if is_written { DATA_NAME.to_owned() } else { name_version(sent) };
        match self.0.stat(name.as_ref())? {
            Some(found) if found.is_file() => {}
            // The engine would follow a link.
            Some(_) => return Err(io::Error::other(format!("{name} is not a regular file"))),
            None => {
                let access = FileAccess { uid: sent.uid, gid: sent.gid, mode: sent.mode };
                self.write_draft(&*sent.content.0, access)?;
                self.publish_draft(&name)?;
            }
        }

        if !is_written && let Some(in_use) = in_use {
            self.remove_unused_versions(&name, in_use)?;
        }
        Ok(name)
    }

    /// Removes the unwritten versions other than `current` and those `in_use`.
    fn remove_unused_versions(&self, current: &str, in_use: &BTreeSet<String>) -> io::Result<()> {
        for name in self.0.list()?.collect::<io::Result<Vec<_>>>()? {
            let is_needed =
                name.to_str().is_some_and(|name| name == current || in_use.contains(name));
            if !is_needed
                && let Some(sent) = parse_version(&name)
                && self.has_content(&name, sent)?
            {
                self.0.remove(&name)?;
            }
        }
        Ok(())
    }

    fn write_draft(&self, content: impl io::Read, access: FileAccess) -> io::Result<()> {
        self.0.remove(DRAFT_NAME.as_ref())?;
        self.0.write_file(DRAFT_NAME.as_ref(), content, access)
    }

    fn publish_draft(&self, name: &str) -> io::Result<()> {
        self.0.rename(DRAFT_NAME.as_ref(), &self.0, name.as_ref())?;
        self.0.sync()
    }

    /// Creates a file without a name, for an archive that may not fit into memory.
    pub(super) fn create_spool(&self) -> io::Result<File> {
        self.0.remove(SPOOL_NAME.as_ref())?;
        let spool = self.0.create_file(SPOOL_NAME.as_ref())?;
        self.0.remove(SPOOL_NAME.as_ref())?;
        Ok(spool)
    }

    /// Keeps the copy of a container, from its archive, if it differs from the `version` that the
    /// container was given. Returns the name under which it is kept: `data`, or another one if the
    /// volume has written data already.
    pub(super) fn keep_copy(
        &self,
        mut archive: File,
        version: &str,
        container: &str,
    ) -> io::Result<Option<String>> {
        archive.rewind()?;
        let mut archive = tar::Archive::new(archive);
        let Some(entry) = archive.entries()?.next().transpose()? else { return Ok(None) };
        if !entry.header().entry_type().is_file() {
            return Ok(None);
        }
        let Some(sent) = parse_version(version.as_ref()) else { return Ok(None) };

        let access = FileAccess::from_header(entry.header())?;
        self.write_draft(entry, access)?;
        if self.has_content(DRAFT_NAME.as_ref(), sent)? {
            self.0.remove(DRAFT_NAME.as_ref())?;
            return Ok(None);
        }

        let name = if self.detect_write(&mut VerifiedVersions::new())? {
            format!("copy-{}", Digest::of(container.as_bytes()).short())
        } else {
            DATA_NAME.to_owned()
        };
        self.publish_draft(&name)?;
        Ok(Some(name))
    }
}
