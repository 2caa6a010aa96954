//! Prepares the files and directories of manifests for containers.

use std::io::{self, Read as _};

use jaco_model::model::{AssignedFile, ContainerSpec, FileContent, MountSource, ServiceDefinition};

use super::Documents;

/// A file, or a directory as a tar archive.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Content {
    bytes: FileContent,
    uid: u32,
    gid: u32,
    /// Permission bits; for a directory also its type.
    mode: u32,
}

impl Content {
    /// Reads the archive of a content. The archive of a file has one entry; that of a directory
    /// begins with an entry for the directory itself.
    ///
    /// # Errors
    /// Returns an error if the archive is empty or cannot be read.
    pub fn from_archive(archive: &[u8]) -> io::Result<Self> {
        let mut read = tar::Archive::new(archive);
        let first = read.entries()?.next();
        let mut first = first.ok_or_else(|| io::Error::other("the archive is empty"))??;
        let header = first.header();
        // An entry without an owner belongs to root.
        let id = |id: io::Result<u64>| id.ok().and_then(|id| u32::try_from(id).ok()).unwrap_or(0);
        let uid = id(header.uid());
        let gid = id(header.gid());
        let mode = header.mode()? & 0o7777;
        if header.entry_type().is_dir() {
            let bytes = FileContent(archive.into());
            let mode = mode | AssignedFile::DIRECTORY;
            return Ok(Self { bytes, uid, gid, mode });
        }
        let mut bytes = Vec::new();
        first.read_to_end(&mut bytes)?;
        Ok(Self { bytes: FileContent(bytes.into()), uid, gid, mode })
    }

    fn at(self, target: &str) -> AssignedFile {
        let Self { bytes: content, uid, gid, mode } = self;
        AssignedFile { target: target.to_owned(), content, uid, gid, mode }
    }
}

/// Adds the contents that a container mounts and the initial contents of its volumes. Returns descriptions of those
/// that are not on this node yet.
pub(super) fn add(
    spec: &ContainerSpec,
    schedule: &ServiceDefinition,
    documents: &dyn Documents,
    files: &mut Vec<AssignedFile>,
) -> Vec<String> {
    let mut missing = Vec::new();
    for mount in &spec.mounts {
        let initial = match &mount.source {
            MountSource::Volume { name, .. } => {
                schedule.initial_contents.get(name.as_str()).copied()
            }
            _ => None,
        };
        let Some(digest) = mount.as_content().or(initial) else { continue };
        match documents.content(&digest) {
            Some(content) => files.push(content.at(&mount.target)),
            None => missing.push(format!("the files for {}, which are being copied", mount.target)),
        }
    }
    missing
}

#[cfg(test)]
mod tests {
    use super::*;

    fn archive(entry: tar::EntryType, name: &str, bytes: &[u8]) -> Vec<u8> {
        let mut tar = tar::Builder::new(Vec::new());
        let mut header = tar::Header::new_gnu();
        header.set_entry_type(entry);
        header.set_size(bytes.len() as u64);
        header.set_mode(0o755);
        header.set_uid(999);
        header.set_gid(7);
        tar.append_data(&mut header, name, bytes).unwrap();
        tar.into_inner().unwrap()
    }

    #[test]
    fn a_file_is_its_bytes_and_a_directory_its_archive() {
        let file =
            Content::from_archive(&archive(tar::EntryType::Regular, "file", b"x=1")).unwrap();
        let file = file.at("/etc/app.conf");
        assert_eq!((&*file.content.0, file.uid, file.gid, file.mode), (&b"x=1"[..], 999, 7, 0o755));
        let bytes = archive(tar::EntryType::Directory, "./", b"");
        let directory = Content::from_archive(&bytes).unwrap().at("/etc/app");
        assert_eq!(*directory.content.0, *bytes);
        assert!(directory.is_directory() && !file.is_directory());
        assert!(Content::from_archive(b"").is_err());
    }
}
