//! Writes archives whose bytes depend only on their files and on one time.

use std::{
    collections::{BTreeMap, BTreeSet},
    io::{self, Write as _},
    path::Path,
};

use flate2::{Compression, write::GzEncoder};

use super::tree::{Content, InstalledFile};
use crate::error::{Result, file_error};

/// Writes a tar archive with these files and the directories above them. All belong to root.
pub(super) fn tar(files: &BTreeMap<String, &InstalledFile>, time: u32) -> Result<Vec<u8>> {
    write_tar(files, time, |_, _| Ok(())).map_err(file_error("write", Path::new("a tar archive")))
}

/// Calls `describe` before each regular file.
pub(super) fn write_tar(
    files: &BTreeMap<String, &InstalledFile>,
    time: u32,
    describe: fn(&mut tar::Builder<Vec<u8>>, &[u8]) -> io::Result<()>,
) -> io::Result<Vec<u8>> {
    let mut archive = tar::Builder::new(Vec::new());
    let mut directories = BTreeSet::new();
    for (path, file) in files {
        for (end, _) in path.match_indices('/') {
            if directories.insert(&path[..end]) {
                let mut header = header(tar::EntryType::Directory, 0o755, time);
                archive.append_data(&mut header, &path[..=end], io::empty())?;
            }
        }
        match &file.content {
            Content::Bytes(bytes) => {
                describe(&mut archive, bytes)?;
                let mut header = header(tar::EntryType::Regular, file.kind.mode(), time);
                header.set_size(bytes.len() as u64);
                archive.append_data(&mut header, path, bytes.as_slice())?;
            }
            Content::Link(target) => {
                let mut header = header(tar::EntryType::Symlink, 0o777, time);
                archive.append_link(&mut header, path, target)?;
            }
        }
    }
    archive.into_inner()
}

pub(super) fn header(kind: tar::EntryType, mode: u16, time: u32) -> tar::Header {
    let mut header = tar::Header::new_gnu();
    header.set_entry_type(kind);
    header.set_mode(mode.into());
    header.set_uid(0);
    header.set_gid(0);
    header.set_mtime(time.into());
    header.set_size(0);
    header
}

/// Compresses bytes without a name or a time.
pub(super) fn gzip(bytes: &[u8], level: Compression) -> Vec<u8> {
    let mut encoder = GzEncoder::new(Vec::new(), level);
    let written = encoder.write_all(bytes).and_then(|()| encoder.finish());
    written.expect("a vector takes all bytes")
}

/// Writes an archive of `ar`, the outer format of Debian's packages.
pub(super) fn ar(members: &[(&str, &[u8])], time: u32) -> Vec<u8> {
    let mut archive = b"!<arch>\n".to_vec();
    for (name, bytes) in members {
        let size = bytes.len();
        // Name, time, user, group, mode and size, each in a field of fixed width.
        let header = format!("{name:<16}{time:<12}{:<6}{:<6}{:<8}{size:<10}`\n", 0, 0, "100644");
        archive.extend(header.into_bytes());
        archive.extend_from_slice(bytes);
        if size % 2 == 1 {
            archive.push(b'\n');
        }
    }
    archive
}

#[cfg(test)]
mod unit_tests {
    use super::*;
    use crate::dist::tree::FileKind;

    #[test]
    fn directories_come_before_their_files() {
        let file = InstalledFile::new(FileKind::Program, "x");
        let link = InstalledFile { kind: FileKind::Data, content: Content::Link("jaco") };
        let files = BTreeMap::from([
            ("usr/bin/jaco".to_owned(), &file),
            ("usr/bin/alias".to_owned(), &link),
            ("etc/a".to_owned(), &file),
        ]);
        let written = tar(&files, 7).unwrap();
        let mut archive = tar::Archive::new(written.as_slice());
        let entries = archive.entries().unwrap().map(|entry| {
            let entry = entry.unwrap();
            let path = entry.path().unwrap().display().to_string();
            let header = entry.header();
            (path, header.mode().unwrap(), header.mtime().unwrap())
        });
        let expected = [
            ("etc/", 0o755, 7),
            ("etc/a", 0o755, 7),
            ("usr/", 0o755, 7),
            ("usr/bin/", 0o755, 7),
            ("usr/bin/alias", 0o777, 7),
            ("usr/bin/jaco", 0o755, 7),
        ];
        let expected = expected.map(|(path, mode, time)| (path.to_owned(), mode, time));
        assert_eq!(entries.collect::<Vec<_>>(), expected);
    }

    #[test]
    fn members_of_ar_begin_at_even_places() {
        let archive = ar(&[("odd", b"123"), ("even", b"12")], 5);
        let text = String::from_utf8(archive).unwrap();
        let header = "odd             5           0     0     100644  3         `\n";
        assert!(text.starts_with(&format!("!<arch>\n{header}123\neven ")), "{text}");
        assert!(text.ends_with("`\n12"), "{text}");
    }
}
