//! Reads a tar archive into a tree. The `tar` crate only parses it: all writes go through handles.

use std::{
    cell::Cell,
    io::{self, BufReader, Read},
    path::Path,
};

use base64::prelude::*;
use rustix::fs::{FileType, makedev};
use tar::EntryType;

use super::{ATTRIBUTE, ENCODED_ATTRIBUTE, unescape_attribute};
use crate::{
    apply::TreeWriter,
    diff::is_zero,
    error::{CopyError, Result},
    format::{
        BLOCK_BYTES, CHUNK_BYTES, CopyRecord, EntryKind, EntryPath, FileOwner, FileTime, TreeEntry,
    },
    inode::Inode,
};

/// The parser keeps the headers of an entry in memory.
const MAX_HEADER_BYTES: usize = 4 << 20;
const NOT_TAR: &str = "it is truncated, or has another format";

/// The way in which an archive becomes a tree.
#[doc(hidden)]
#[derive(Debug, Clone, Copy, Default)]
pub struct UnpackOptions<'a> {
    /// The directory whose owner and mode the directories get that the archive does not list.
    pub template: Option<&'a Path>,
    /// The number of leading names that are removed from each path, without `.`.
    pub strip_components: usize,
}

/// What an archive had, as far as that shows a mistake.
#[doc(hidden)]
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ArchiveOutline {
    /// The number of entries that were unpacked.
    pub entries: u64,
    /// The directories that all files are in, the outermost first; absent without files.
    prefix: Option<Vec<Vec<u8>>>,
}

impl ArchiveOutline {
    fn add(&mut self, entry: &TreeEntry) {
        self.entries += 1;
        if entry.kind == EntryKind::Directory {
            return;
        }

        let mut directories: Vec<_> = entry.path.0.split(|byte| *byte == 0).skip(1).collect();
        directories.pop();
        let prefix = self
            .prefix
            .get_or_insert_with(|| directories.iter().map(|name| name.to_vec()).collect());
        let shared =
            prefix.iter().zip(directories).take_while(|(part, other)| part == other).count();
        prefix.truncate(shared);
    }

    /// Returns the directories that all files are in, the outermost first.
    #[must_use]
    pub fn common_directories(&self) -> Vec<String> {
        let names = self.prefix.iter().flatten();
        names.map(|name| String::from_utf8_lossy(name).into_owned()).collect()
    }
}

/// Fails at the end of its input, which the parser would take for the end of the archive, and after
/// a number of bytes.
struct StrictReader<'a> {
    input: &'a mut dyn Read,
    /// The number of bytes that may still be read.
    budget: &'a Cell<usize>,
}

impl Read for StrictReader<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let length = self.input.read(buffer)?;
        if length == 0 && !buffer.is_empty() {
            return Err(io::Error::other("it is truncated"));
        }

        let Some(remaining) = self.budget.get().checked_sub(length) else {
            return Err(io::Error::other("a header is too large"));
        };
        self.budget.set(remaining);
        Ok(length)
    }
}

fn refuse(cause: io::Error) -> CopyError {
    CopyError::Archive(cause.to_string())
}

/// Decompresses gzip, and refuses other compressed formats by name.
fn decompress<'a>(mut input: impl Read + 'a) -> Result<Box<dyn Read + 'a>> {
    let mut magic = Vec::new();
    (&mut input).take(4).read_to_end(&mut magic)?;
    let input = BufReader::new(io::Cursor::new(magic.clone()).chain(input));

    let format = match magic[..] {
        [0x1f, 0x8b, ..] => return Ok(Box::new(flate2::bufread::MultiGzDecoder::new(input))),
        [0x28, 0xb5, 0x2f, 0xfd] => "zstd",
        [0xfd, b'7', b'z', b'X'] => "xz",
        [b'B', b'Z', b'h', b'1'..=b'9'] => "bzip2",
        [b'P', b'K', 3, 4] => "zip",
        _ => return Ok(Box::new(input)),
    };
    Err(CopyError::Archive(format!("it is compressed with {format}; decompress it first")))
}

/// Describes the root, and the directories that the archive does not list.
fn describe_template(root: &EntryPath, template: Option<&Path>) -> io::Result<TreeEntry> {
    if let Some(template) = template {
        let inode = Inode::open_root(template)?;
        return inode.describe(root.clone(), &inode.0.metadata()?);
    }

    Ok(TreeEntry {
        path: root.clone(),
        mode: 0o755,
        owner: FileOwner {
            user: rustix::process::geteuid().as_raw(),
            group: rustix::process::getegid().as_raw(),
        },
        modified: FileTime { seconds: 0, nanoseconds: rustix::fs::UTIME_NOW },
        ..TreeEntry::default()
    })
}

pub(crate) fn unpack(
    input: impl Read,
    root: &str,
    options: UnpackOptions<'_>,
    writer: &mut TreeWriter,
    may_write: &dyn Fn() -> Result<()>,
) -> Result<ArchiveOutline> {
    let root = EntryPath(root.into());
    let template = describe_template(&root, options.template)?;
    let mut outline = ArchiveOutline::default();
    writer.apply(&CopyRecord::Put { entry: template.clone(), is_new: true })?;

    let mut input = decompress(input)?;
    let budget = Cell::new(MAX_HEADER_BYTES);
    let mut chunk = vec![0; CHUNK_BYTES];
    let mut archive = tar::Archive::new(StrictReader { input: &mut input, budget: &budget });

    for (number, member) in archive.entries().map_err(refuse)?.enumerate() {
        let mut member = member.map_err(|error| {
            if number == 0 { CopyError::Archive(NOT_TAR.to_owned()) } else { refuse(error) }
        })?;
        let described = describe(&mut member, &root, options.strip_components).map_err(refuse)?;
        let Some(entry) = described else {
            // The budget limits headers, not content.
            budget.set(usize::MAX);
            io::copy(&mut member, &mut io::sink()).map_err(refuse)?;
            budget.set(MAX_HEADER_BYTES);
            continue;
        };
        outline.add(&entry);
        let size = entry.size;
        may_write()?;
        writer.insert(entry, &template)?;

        // The budget limits headers, not content.
        budget.set(usize::MAX);
        for start in (0..size).step_by(CHUNK_BYTES) {
            let length = (size - start).min(CHUNK_BYTES as u64) as usize;
            let chunk = &mut chunk[..length];
            member.read_exact(chunk).map_err(refuse)?;
            may_write()?;
            writer.write_sparse(start, chunk)?;
        }
        budget.set(MAX_HEADER_BYTES);
    }

    // This also reaches the checksum of gzip.
    while let length @ 1.. = input.read(&mut chunk[..BLOCK_BYTES as usize]).map_err(refuse)? {
        if !is_zero(&chunk[..length]) {
            return Err(CopyError::Archive("more data follows its end marker".to_owned()));
        }
    }
    writer.apply(&CopyRecord::End { commit: None })?;
    Ok(outline)
}

/// Places a path of the archive below the root, without its first `strip` names. Returns `None` if
/// nothing is left of it. [`EntryPath::check`] refuses `..` later.
fn parse_path(root: &EntryPath, path: &[u8], strip: usize) -> Option<EntryPath> {
    let own = path.split(|byte| *byte == b'/').filter(|name| !matches!(*name, b"" | b"."));
    let mut names: Vec<_> = own.collect();
    if names.len() < strip {
        return None;
    }

    names.splice(..strip, [&root.0[..]]);
    Some(EntryPath(names.join(&0)))
}

/// Parses seconds with an optional decimal fraction.
fn parse_time(text: &str) -> Option<FileTime> {
    let (seconds, fraction) = text.split_once('.').unwrap_or((text, ""));
    // The fraction is padded or cut to nine digits.
    let nanoseconds = format!("{fraction:0<9.9}");
    Some(FileTime { seconds: seconds.parse().ok()?, nanoseconds: nanoseconds.parse().ok()? })
}

fn parse_owner_id(field: io::Result<u64>) -> io::Result<u32> {
    // Some writers leave the owner blank.
    u32::try_from(field.unwrap_or_default()).map_err(io::Error::other)
}

/// Returns the entry that a member of the archive stands for, or `None` for a global header and
/// for a member that is stripped.
fn describe(
    member: &mut tar::Entry<'_, impl Read>,
    root: &EntryPath,
    strip: usize,
) -> io::Result<Option<TreeEntry>> {
    let header = member.header();
    let target = member.link_name_bytes().unwrap_or_default();
    let describe_device = |kind: FileType| -> io::Result<_> {
        let device = makedev(
            header.device_major()?.unwrap_or_default(),
            header.device_minor()?.unwrap_or_default(),
        );
        Ok(EntryKind::Special { format: kind.as_raw_mode(), device })
    };

    let kind = match header.entry_type() {
        EntryType::XGlobalHeader => return Ok(None),
        EntryType::Directory => EntryKind::Directory,
        EntryType::Regular | EntryType::Continuous | EntryType::GNUSparse | EntryType::Link => {
            EntryKind::File
        }
        EntryType::Symlink => EntryKind::Symlink(target.to_vec()),
        EntryType::Char => describe_device(FileType::CharacterDevice)?,
        EntryType::Block => describe_device(FileType::BlockDevice)?,
        EntryType::Fifo => EntryKind::Special { format: FileType::Fifo.as_raw_mode(), device: 0 },
        other => {
            return Err(io::Error::other(format!(
                "entries of type {:?} are not supported",
                char::from(other.as_byte())
            )));
        }
    };

    // The last directory that is stripped describes the root, and a file cannot.
    let Some(path) = parse_path(root, &member.path_bytes(), strip) else { return Ok(None) };
    if strip > 0 && path == *root && kind != EntryKind::Directory {
        return Ok(None);
    }

    let mut link = None;
    if header.entry_type().is_hard_link() {
        let stripped = || io::Error::other("the target of a hard link is stripped");
        link = Some(parse_path(root, &target, strip).ok_or_else(stripped)?);
    }

    let mut entry = TreeEntry {
        path,
        size: if kind == EntryKind::File && link.is_none() { member.size() } else { 0 },
        kind,
        link,
        mode: header.mode()? & 0o7777,
        owner: FileOwner {
            user: parse_owner_id(header.uid())?,
            group: parse_owner_id(header.gid())?,
        },
        modified: FileTime::from_seconds(header.mtime()?.cast_signed()),
        ..TreeEntry::default()
    };

    apply_extensions(member, &mut entry)?;
    Ok(Some(entry))
}

/// Adds the extended attributes and the exact time from a member's pax header.
fn apply_extensions(
    member: &mut tar::Entry<'_, impl Read>,
    entry: &mut TreeEntry,
) -> io::Result<()> {
    let Some(extensions) = member.pax_extensions()? else { return Ok(()) };
    for extension in extensions {
        let extension = extension?;
        let key = extension.key().unwrap_or_default();
        let value = extension.value_bytes();

        if let Some(name) = key.strip_prefix(ATTRIBUTE) {
            entry.attributes.insert(unescape_attribute(name).into(), value.into());
        } else if let Some(name) = key.strip_prefix(ENCODED_ATTRIBUTE) {
            let value = BASE64_STANDARD_NO_PAD.decode(value).map_err(io::Error::other)?;
            entry.attributes.insert(unescape_attribute(name).into(), value);
        } else if key == "mtime" {
            entry.modified = extension.value().ok().and_then(parse_time).unwrap_or(entry.modified);
        } else if key.starts_with("GNU.sparse.") {
            return Err(io::Error::other(
                "sparse files in pax format are not supported; create it without --sparse",
            ));
        }
    }
    Ok(())
}
