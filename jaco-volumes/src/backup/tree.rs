//! Converts between the entries of a directory and the JSON in which restic stores them.

use std::{
    collections::BTreeMap,
    fmt::Write as _,
    io::{self, BufRead, BufWriter, Seek as _, Write as _},
    path::Path,
};

use aws_lc_rs::digest::{Context, SHA256};
use base64::prelude::*;
use jiff::Timestamp;
use rustix::fs::FileType;
use serde::{Deserialize, Serialize};
use tempfile::SpooledTempFile;

use super::crypto::ContentId;
use crate::format::{EntryKind, EntryPath, FileOwner, FileTime, TreeEntry};

/// A longer list of entries is kept on disk.
pub(super) const SPOOL_BYTES: usize = 256 << 10;

// The years 1 to 9999, which RFC 3339 can express.
const MIN_SECONDS: i64 = -62_135_596_800;
const MAX_SECONDS: i64 = 253_402_000_000;
const NANOSECONDS_PER_SECOND: i128 = 1_000_000_000;

// restic stores modes as Go's `fs.FileMode`, which agrees with Unix only in the permissions.
const PERMISSION_BITS: u32 = 0o777;
const GO_DIRECTORY: u32 = 1 << 31;
const GO_SYMLINK: u32 = 1 << 27;

/// A kind of special file.
struct SpecialKind {
    file_type: FileType,
    restic_name: &'static str,
    go_bits: u32,
}

const SPECIAL_KINDS: [SpecialKind; 4] = [
    SpecialKind { file_type: FileType::BlockDevice, restic_name: "dev", go_bits: 1 << 26 },
    SpecialKind {
        file_type: FileType::CharacterDevice,
        restic_name: "chardev",
        go_bits: 1 << 26 | 1 << 21,
    },
    SpecialKind { file_type: FileType::Fifo, restic_name: "fifo", go_bits: 1 << 25 },
    SpecialKind { file_type: FileType::Socket, restic_name: "socket", go_bits: 1 << 24 },
];

/// A bit of a mode that has another position in Go.
struct ModeBit {
    unix: u32,
    go: u32,
}

/// The setuid, setgid and sticky bits.
const MODE_BITS: [ModeBit; 3] = [
    ModeBit { unix: 0o4000, go: 1 << 23 },
    ModeBit { unix: 0o2000, go: 1 << 22 },
    ModeBit { unix: 0o1000, go: 1 << 20 },
];

fn to_go_mode(unix_mode: u32) -> u32 {
    let mut mode = unix_mode & PERMISSION_BITS;
    for bit in MODE_BITS {
        if unix_mode & bit.unix != 0 {
            mode |= bit.go;
        }
    }
    mode
}

fn to_unix_mode(go_mode: u32) -> u32 {
    let mut mode = go_mode & PERMISSION_BITS;
    for bit in MODE_BITS {
        if go_mode & bit.go != 0 {
            mode |= bit.unix;
        }
    }
    mode
}

fn format_time(time: FileTime) -> String {
    let seconds = time.seconds.clamp(MIN_SECONDS, MAX_SECONDS);
    Timestamp::new(seconds, time.nanoseconds as i32).unwrap_or_default().to_string()
}

fn parse_time(text: &str) -> Option<FileTime> {
    let since_epoch = text.parse::<Timestamp>().ok()?.as_nanosecond();
    Some(FileTime {
        seconds: since_epoch.div_euclid(NANOSECONDS_PER_SECOND) as i64,
        nanoseconds: since_epoch.rem_euclid(NANOSECONDS_PER_SECOND) as i64,
    })
}

/// An entry of a directory. It has no access or change time, so an unchanged directory is stored
/// once.
#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct TreeNode {
    name: String,
    #[serde(rename = "type")]
    kind: String,
    mode: u32,
    mtime: String,
    uid: u32,
    gid: u32,
    pub(super) size: u64,
    /// Identifies hard links; zero for other entries.
    #[serde(skip_serializing_if = "is_default")]
    pub(super) inode: u64,
    #[serde(skip_serializing_if = "is_default")]
    pub(super) links: u64,
    #[serde(skip_serializing_if = "is_default")]
    linktarget: String,
    #[serde(skip_serializing_if = "is_default")]
    linktarget_raw: Option<String>,
    #[serde(skip_serializing_if = "is_default")]
    extended_attributes: Vec<ExtendedAttribute>,
    #[serde(skip_serializing_if = "is_default")]
    device: u64,
    pub(super) content: Option<Vec<ContentId>>,
    #[serde(skip_serializing_if = "is_default")]
    pub(super) subtree: Option<ContentId>,
}

#[derive(Debug, PartialEq, Serialize, Deserialize)]
struct ExtendedAttribute {
    name: String,
    value: Option<String>,
}

fn is_default<T: Default + PartialEq>(value: &T) -> bool {
    *value == T::default()
}

/// Writes a name as the inside of a string literal in Go, which can have any bytes.
fn escape(name: &[u8]) -> String {
    let mut text = String::new();
    for &byte in name {
        let is_plain = (b' '..=b'~').contains(&byte) && !matches!(byte, b'"' | b'\\');
        if is_plain {
            text.push(char::from(byte));
        } else {
            // Writing to a string cannot fail.
            let _ = write!(text, "\\x{byte:02x}");
        }
    }
    text
}

/// Reverses [`escape`]. Returns `None` if the name is malformed.
fn unescape(text: &str) -> Option<Vec<u8>> {
    let mut parts = text.split('\\');
    let mut name = Vec::from(parts.next()?);
    for part in parts {
        let (digits, rest) = part.strip_prefix('x')?.split_at_checked(2)?;
        name.push(u8::from_str_radix(digits, 16).ok()?);
        name.extend(rest.bytes());
    }

    // NUL separates the names of an `EntryPath`.
    if name.contains(&0) {
        return None;
    }
    Some(name)
}

impl TreeNode {
    pub(super) fn from_entry(entry: &TreeEntry) -> io::Result<Self> {
        let mut node = Self {
            name: escape(entry.path.name().as_encoded_bytes()),
            mode: to_go_mode(entry.mode),
            mtime: format_time(entry.modified),
            uid: entry.owner.user,
            gid: entry.owner.group,
            ..Self::default()
        };

        match &entry.kind {
            EntryKind::Directory => {
                node.kind = "dir".to_owned();
                node.mode |= GO_DIRECTORY;
            }
            EntryKind::File => node.kind = "file".to_owned(),
            EntryKind::Symlink(target) => {
                node.kind = "symlink".to_owned();
                node.mode |= GO_SYMLINK;
                node.linktarget = String::from_utf8_lossy(target).into_owned();
                if str::from_utf8(target).is_err() {
                    node.linktarget_raw = Some(BASE64_STANDARD.encode(target));
                }
            }
            EntryKind::Special { format, device } => {
                let special = SPECIAL_KINDS
                    .iter()
                    .find(|special| special.file_type.as_raw_mode() == *format)
                    .ok_or(io::ErrorKind::Unsupported)?;
                node.kind = special.restic_name.to_owned();
                node.mode |= special.go_bits;
                node.device = *device;
            }
        }

        for (name, value) in &entry.attributes {
            let name = String::from_utf8(name.clone())
                .map_err(|_| io::Error::other("the name of an extended attribute is not UTF-8"))?;
            let value = Some(BASE64_STANDARD.encode(value));
            node.extended_attributes.push(ExtendedAttribute { name, value });
        }
        Ok(node)
    }

    /// Returns `None` if the name is malformed.
    pub(super) fn name(&self) -> Option<Vec<u8>> {
        unescape(&self.name)
    }

    /// Returns the chunks of a regular file. Other nodes have none.
    pub(super) fn chunks(&self) -> &[ContentId] {
        self.content.as_deref().unwrap_or_default()
    }

    /// Returns `None` if the node is malformed.
    pub(super) fn to_entry(&self, path: EntryPath) -> Option<TreeEntry> {
        let decode = |text: &str| BASE64_STANDARD.decode(text).ok();
        let kind = match (self.kind.as_str(), &self.linktarget_raw) {
            ("dir", _) => EntryKind::Directory,
            ("file", _) => EntryKind::File,
            ("symlink", Some(raw)) => EntryKind::Symlink(decode(raw)?),
            ("symlink", None) => EntryKind::Symlink(self.linktarget.clone().into()),
            (other, _) => {
                let special = SPECIAL_KINDS.iter().find(|special| special.restic_name == other)?;
                EntryKind::Special { format: special.file_type.as_raw_mode(), device: self.device }
            }
        };

        let mut attributes = BTreeMap::new();
        for attribute in &self.extended_attributes {
            let value = decode(attribute.value.as_deref()?)?;
            attributes.insert(attribute.name.clone().into(), value);
        }

        Some(TreeEntry {
            path,
            kind,
            link: None,
            size: self.size,
            mode: to_unix_mode(self.mode),
            owner: FileOwner { user: self.uid, group: self.gid },
            modified: parse_time(&self.mtime)?,
            attributes,
        })
    }
}

/// The JSON of a whole directory.
pub(super) struct FinishedTree {
    pub(super) id: ContentId,
    pub(super) length: u32,
    /// Positioned at its start.
    pub(super) json: SpooledTempFile,
}

/// Collects the nodes of a directory, which must arrive in sorted order.
pub(super) struct TreeBuilder {
    json: BufWriter<SpooledTempFile>,
    hash: Context,
    is_empty: bool,
}

impl TreeBuilder {
    pub(super) fn new(scratch: &Path) -> io::Result<Self> {
        let json = BufWriter::new(SpooledTempFile::new_in(SPOOL_BYTES, scratch));
        let mut tree = Self { json, hash: Context::new(&SHA256), is_empty: true };
        tree.append(br#"{"nodes":["#)?;
        Ok(tree)
    }

    fn append(&mut self, bytes: &[u8]) -> io::Result<()> {
        self.hash.update(bytes);
        self.json.write_all(bytes)
    }

    pub(super) fn add(&mut self, node: &TreeNode) -> io::Result<()> {
        if !self.is_empty {
            self.append(b",")?;
        }
        self.is_empty = false;
        self.append(&serde_json::to_vec(node)?)
    }

    pub(super) fn finish(mut self) -> io::Result<FinishedTree> {
        self.append(b"]}\n")?;

        let mut json = self.json.into_inner()?;
        let length = json
            .stream_position()?
            .try_into()
            .map_err(|_| io::Error::other("a directory has too many entries"))?;
        json.rewind()?;
        Ok(FinishedTree { id: self.hash.finish().into(), length, json })
    }
}

/// Parses the nodes of a tree one at a time.
pub(super) fn parse_nodes(
    mut json: impl BufRead,
) -> io::Result<impl Iterator<Item = io::Result<TreeNode>>> {
    // Serde would read the whole array at once, so only its elements are left to it.
    json.skip_until(b'[')?;
    let mut read_next = move || {
        match json.fill_buf()?.first() {
            Some(b']') => return Ok(None),
            Some(b',') => json.consume(1),
            _ => {}
        }
        let mut deserializer = serde_json::Deserializer::from_reader(&mut json);
        Ok(Some(TreeNode::deserialize(&mut deserializer)?))
    };
    Ok(std::iter::from_fn(move || read_next().transpose()))
}
