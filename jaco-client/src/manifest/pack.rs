//! Packs a file or directory that a service mounts.
//!
//! The archive depends only on names, contents and permissions. The same files always have the same digest,
//! so containers are replaced only when a file changes.

use std::{io, path::Path};

use jaco_manifest::PackProblem;
use jaco_model::model::MAX_CONTENT_BYTES;

use super::file_system::{EntryKind, EntryMetadata, FileSystem};

/// The name of the entry in the archive of a single file.
const FILE_NAME: &str = "file";

/// The owners and permissions of files in an archive.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Owners {
    /// All files belong to root and everyone can read them, like the files of an image.
    Root,
    /// Files keep their owners and permissions, because the container continues to use local data.
    Kept,
}

/// Packs the file or directory at a path. The archive of a directory begins with an entry for itself.
pub(super) fn pack(
    files: &dyn FileSystem,
    path: &Path,
    owners: Owners,
) -> Result<Vec<u8>, PackProblem> {
    let mut archive = Archive { tar: tar::Builder::new(Vec::new()), owners, files };
    let found = files.metadata(path).map_err(unreadable(path))?;
    if found.kind == EntryKind::Directory {
        archive.add_directory(path, Path::new("./"), &found)?
    } else {
        archive.add_file(path, Path::new(FILE_NAME), &found)?
    }
    archive.check_room(0)?;
    archive.tar.into_inner().map_err(unreadable(path))
}

fn unreadable(path: &Path) -> impl Fn(io::Error) -> PackProblem + '_ {
    move |error| match error.kind() {
        io::ErrorKind::NotFound => PackProblem::Missing,
        _ => PackProblem::Unreadable(format!("{}: {error}", path.display())),
    }
}

struct Archive<'a> {
    files: &'a dyn FileSystem,
    tar: tar::Builder<Vec<u8>>,
    owners: Owners,
}

impl Archive<'_> {
    /// Checks that the archive can take more bytes, and then the two empty blocks that end it.
    fn check_room(&self, bytes: u64) -> Result<(), PackProblem> {
        const END_BYTES: usize = 1024;
        let room = (MAX_CONTENT_BYTES - END_BYTES).checked_sub(self.tar.get_ref().len());
        room.filter(|room| bytes <= *room as u64).map(drop).ok_or(PackProblem::TooLarge)
    }

    fn header(&self, found: &EntryMetadata) -> tar::Header {
        let mut header = tar::Header::new_gnu();
        let (uid, gid, mode) = match self.owners {
            Owners::Kept => (found.uid, found.gid, found.mode & 0o7777),
            Owners::Root if found.kind == EntryKind::Directory || found.mode & 0o100 != 0 => {
                (0, 0, 0o755)
            }
            Owners::Root => (0, 0, 0o644),
        };
        header.set_uid(uid.into());
        header.set_gid(gid.into());
        header.set_mode(mode);
        header
    }

    fn add_directory(
        &mut self,
        path: &Path,
        name: &Path,
        found: &EntryMetadata,
    ) -> Result<(), PackProblem> {
        let mut header = self.header(found);
        header.set_entry_type(tar::EntryType::Directory);
        header.set_size(0);
        self.tar.append_data(&mut header, name, io::empty()).map_err(unreadable(path))?;
        let mut names = self.files.read_dir(path).map_err(unreadable(path))?;
        names.sort_unstable();
        for entry in names {
            self.check_room(0)?;
            let path = path.join(&entry);
            let name = name.join(&entry);
            let found = self.files.symlink_metadata(&path).map_err(unreadable(&path))?;
            if found.kind == EntryKind::Directory {
                self.add_directory(&path, &name, &found)?;
            } else if found.kind == EntryKind::Link {
                let target = self.files.read_link(&path).map_err(unreadable(&path))?;
                let mut header = self.header(&found);
                header.set_entry_type(tar::EntryType::Symlink);
                header.set_size(0);
                self.tar.append_link(&mut header, &name, target).map_err(unreadable(&path))?;
            } else if found.kind == EntryKind::File {
                self.add_file(&path, &name, &found)?;
            }
            // Sockets, pipes and devices do not work on another host, so they are skipped.
        }
        Ok(())
    }

    fn add_file(
        &mut self,
        path: &Path,
        name: &Path,
        found: &EntryMetadata,
    ) -> Result<(), PackProblem> {
        self.check_room(found.size)?;
        let mut header = self.header(found);
        header.set_entry_type(tar::EntryType::Regular);
        // A file may grow when it is decrypted.
        let content = self.files.read(path, MAX_CONTENT_BYTES as u64).map_err(unreadable(path))?;
        header.set_size(content.len() as u64);
        self.tar.append_data(&mut header, name, content.as_slice()).map_err(unreadable(path))
    }
}

#[cfg(test)]
mod tests {
    use std::{
        fs::{self, File},
        os::unix::fs::{PermissionsExt as _, symlink},
    };

    use super::*;
    use crate::manifest::file_system::HostFileSystem;

    fn pack(path: &Path, owners: Owners) -> Result<Vec<u8>, PackProblem> {
        super::pack(&HostFileSystem, path, owners)
    }

    #[test]
    fn the_same_files_give_the_same_archive_whenever_they_are_packed() {
        let pack_one = || {
            let dir = tempfile::tempdir().unwrap();
            fs::create_dir(dir.path().join("conf.d")).unwrap();
            fs::write(dir.path().join("conf.d/b.conf"), "b").unwrap();
            fs::write(dir.path().join("run.sh"), "#!/bin/sh").unwrap();
            let mode = fs::Permissions::from_mode(0o700);
            fs::set_permissions(dir.path().join("run.sh"), mode).unwrap();
            symlink("conf.d/b.conf", dir.path().join("link")).unwrap();
            pack(dir.path(), Owners::Root).unwrap()
        };
        let archive = pack_one();
        assert_eq!(archive, pack_one());
        let mut read = tar::Archive::new(&*archive);
        let entries = read.entries().unwrap().map(|entry| {
            let entry = entry.unwrap();
            (entry.path().unwrap().display().to_string(), entry.header().mode().unwrap())
        });
        let entries: Vec<_> = entries.collect();
        let expected = [
            ("./", 0o755),
            ("conf.d", 0o755),
            ("conf.d/b.conf", 0o644),
            ("link", 0o755),
            ("run.sh", 0o755),
        ];
        assert_eq!(entries, expected.map(|(name, mode)| (name.to_owned(), mode)));
    }

    #[test]
    fn the_headers_and_the_end_of_an_archive_count_towards_the_limit() {
        let dir = tempfile::tempdir().unwrap();
        let pack_file = |bytes: usize| {
            File::create(dir.path().join("file")).unwrap().set_len(bytes as u64).unwrap();
            pack(&dir.path().join("file"), Owners::Root).map(|archive| archive.len())
        };
        assert_eq!(pack_file(MAX_CONTENT_BYTES - 1536), Ok(MAX_CONTENT_BYTES));
        assert_eq!(pack_file(MAX_CONTENT_BYTES - 1024), Err(PackProblem::TooLarge));
    }

    #[test]
    fn what_is_too_large_is_refused_before_it_is_read() {
        let dir = tempfile::tempdir().unwrap();
        let file = File::create(dir.path().join("film")).unwrap();
        file.set_len(MAX_CONTENT_BYTES as u64 * 1000).unwrap();
        assert_eq!(pack(dir.path(), Owners::Root), Err(PackProblem::TooLarge));
        assert_eq!(pack(&dir.path().join("none"), Owners::Root), Err(PackProblem::Missing));
    }
}
