//! Writes a tree as a tar archive.

use std::{
    ffi::OsStr,
    io::{self, Read as _, Write},
    mem::ManuallyDrop,
    os::unix::ffi::OsStrExt as _,
    path::Path,
};

use base64::prelude::*;
use rustix::fs::{FileType, major, minor};
use tar::{Builder, EntryType, Header};

use super::{ATTRIBUTE, ENCODED_ATTRIBUTE, escape_attribute};
use crate::{
    error::{CopyError, Result},
    format::{EntryKind, FileTime, TreeEntry},
    walk::{Roots, TreeWalk, WalkedEntry},
};

/// Writes a directory as a tar archive with numeric owners and extended attributes. Holes are
/// written as zeros, and sockets, which tar cannot store, are left out. Temporary files go to
/// `scratch`.
///
/// # Errors
/// Fails if a file cannot be read, or the archive cannot be written. The archive then lacks its end
/// marker.
pub fn write_tar(root: &Path, scratch: &Path, to: &mut impl Write) -> Result<()> {
    // A builder that is dropped writes the end marker.
    let mut archive = ManuallyDrop::new(Builder::new(to));
    let roots = Roots::from([("root".to_owned(), root.to_owned())]);
    for found in TreeWalk::new(roots, scratch) {
        let found = found?;
        append(&mut archive, &found).map_err(CopyError::at(&found.entry.path))?;
    }

    archive.finish()?;
    archive.get_mut().flush()?;
    Ok(())
}

fn append(
    archive: &mut Builder<impl Write>,
    WalkedEntry { entry, content, .. }: &WalkedEntry,
) -> io::Result<()> {
    let mut header = Header::new_gnu();
    let path = entry.path.within_root();
    let kind = match entry.kind {
        EntryKind::Directory => EntryType::Directory,
        EntryKind::File => EntryType::Regular,
        EntryKind::Symlink(_) => EntryType::Symlink,
        EntryKind::Special { format, device } => {
            header.set_device_major(major(device))?;
            header.set_device_minor(minor(device))?;
            match FileType::from_raw_mode(format) {
                FileType::CharacterDevice => EntryType::Char,
                FileType::BlockDevice => EntryType::Block,
                FileType::Fifo => EntryType::Fifo,
                // tar cannot store sockets.
                _ => return Ok(()),
            }
        }
    };

    header.set_entry_type(if entry.link.is_some() { EntryType::Link } else { kind });
    header.set_size(entry.size);
    header.set_mode(entry.mode);
    header.set_uid(entry.owner.user.into());
    header.set_gid(entry.owner.group.into());
    // This field cannot hold a time before 1970. The pax header has the exact time.
    header.set_mtime(entry.modified.seconds.try_into().unwrap_or_default());

    if let Some(link) = &entry.link {
        return archive.append_link(&mut header, path, link.within_root());
    }
    append_extensions(archive, entry)?;

    if let EntryKind::Symlink(target) = &entry.kind {
        // `append_link` would normalise a short target, so it only gets those that the header
        // cannot hold.
        let is_in_header = header.set_link_name_literal(target).is_ok();
        if !is_in_header {
            return archive.append_link(&mut header, path, OsStr::from_bytes(target));
        }
    }

    match content {
        Some(file) => {
            // The content must have the size in the header, even if the file has changed since.
            let content = file.chain(io::repeat(0)).take(entry.size);
            archive.append_data(&mut header, path, content)
        }
        None => archive.append_data(&mut header, path, io::empty()),
    }
}

/// Writes a pax header. The crate's own has no name, which BusyBox takes for the end of the
/// archive.
fn append_extensions(archive: &mut Builder<impl Write>, entry: &TreeEntry) -> io::Result<()> {
    let extensions = list_extensions(entry)?;
    let mut draft = Builder::new(Vec::new());
    draft.append_pax_extensions(extensions.iter().map(|(key, value)| (&key[..], &value[..])))?;

    let (header, records) = draft.get_ref().split_at(size_of::<Header>());
    let mut header = Header::from_byte_slice(header).clone();
    header.set_mode(0o644);
    archive.append_data(&mut header, "PaxHeader", records)
}

fn list_extensions(entry: &TreeEntry) -> io::Result<Vec<(String, Vec<u8>)>> {
    let FileTime { seconds, nanoseconds } = entry.modified;
    let mut extensions = vec![("mtime".to_owned(), format!("{seconds}.{nanoseconds:09}").into())];

    for (name, value) in &entry.attributes {
        let name = str::from_utf8(name).ok().filter(|name| !name.contains('\n'));
        let name = name.map(escape_attribute).ok_or_else(|| {
            io::Error::other("tar cannot store the name of an extended attribute")
        })?;

        if value.contains(&b'\n') {
            let encoded = BASE64_STANDARD_NO_PAD.encode(value);
            extensions.push((format!("{ENCODED_ATTRIBUTE}{name}"), encoded.into()));
        } else {
            extensions.push((format!("{ATTRIBUTE}{name}"), value.clone()));
        }
    }
    Ok(extensions)
}
