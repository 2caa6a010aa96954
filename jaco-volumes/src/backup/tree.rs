//! Converts between the entries of a directory and the JSON in which restic stores them.

use std::{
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
use crate::format::{EntryKind, EntryPath, TreeEntry};

/// A longer list of entries is kept on disk.
pub(super) const SPOOL_BYTES: usize = 256 << 10;
/// The kinds of special files, with restic's names and their bits in Go's file modes.
const SPECIAL_KINDS: [(FileType, &str, u32); 4] = [
    (FileType::BlockDevice, "dev", 1 << 26),
    (FileType::CharacterDevice, "chardev", 1 << 26 | 1 << 21),
    (FileType::Fifo, "fifo", 1 << 25),
    (FileType::Socket, "socket", 1 << 24),
];
/// The setuid, setgid and sticky bits in Unix and in Go.
const MODE_BITS: [(u32, u32); 3] = [(0o4000, 1 << 23), (0o2000, 1 << 22), (0o1000, 1 << 20)];
/// The years 1 to 9999, which RFC 3339 can express.
const SECONDS: (i64, i64) = (-62_135_596_800, 253_402_000_000);

/// An entry of a directory. It has no access or change time, so an unchanged directory is stored once.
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
    name.iter().fold(String::new(), |mut text, byte| {
        let is_plain = (b' '..=b'~').contains(byte) && !b"\"\\".contains(byte);
        let _ = if is_plain {
            text.write_char(char::from(*byte))
        } else {
            write!(text, "\\x{byte:02x}")
        };
        text
    })
}

fn unescape(text: &str) -> Option<Vec<u8>> {
    let mut parts = text.split('\\');
    let mut name = Vec::from(parts.next()?);
    for part in parts {
        let (digits, rest) = part.strip_prefix('x')?.split_at_checked(2)?;
        name.push(u8::from_str_radix(digits, 16).ok()?);
        name.extend(rest.bytes());
    }
    (!name.contains(&0)).then_some(name)
}

impl TreeNode {
    pub(super) fn from_entry(entry: &TreeEntry) -> io::Result<Self> {
        let time =
            Timestamp::new(entry.modified.0.clamp(SECONDS.0, SECONDS.1), entry.modified.1 as i32);
        let mut node = Self {
            name: escape(entry.path.name().as_encoded_bytes()),
            mtime: time.unwrap_or_default().to_string(),
            uid: entry.owner.0,
            gid: entry.owner.1,
            ..Self::default()
        };
        let (kind, kind_bits) = match &entry.kind {
            EntryKind::Directory => ("dir", 1 << 31),
            EntryKind::File => ("file", 0),
            EntryKind::Symlink(target) => {
                node.linktarget = String::from_utf8_lossy(target).into_owned();
                node.linktarget_raw =
                    str::from_utf8(target).is_err().then(|| BASE64_STANDARD.encode(target));
                ("symlink", 1 << 27)
            }
            EntryKind::Special { format, device } => {
                node.device = *device;
                let known =
                    SPECIAL_KINDS.into_iter().find(|(kind, ..)| kind.as_raw_mode() == *format);
                known.map(|(_, name, bits)| (name, bits)).ok_or(io::ErrorKind::Unsupported)?
            }
        };
        let set = MODE_BITS.iter().filter(|(unix, _)| entry.mode & unix != 0);
        node.kind = kind.to_owned();
        node.mode = set.fold(entry.mode & 0o777 | kind_bits, |mode, (_, go)| mode | go);
        for (name, value) in &entry.attributes {
            let name = String::from_utf8(name.clone())
                .map_err(|_| io::Error::other("the name of an extended attribute is not UTF-8"))?;
            node.extended_attributes
                .push(ExtendedAttribute { name, value: Some(BASE64_STANDARD.encode(value)) });
        }
        Ok(node)
    }

    pub(super) fn name(&self) -> Option<Vec<u8>> {
        unescape(&self.name)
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
                let (kind, ..) = SPECIAL_KINDS.iter().find(|(_, name, _)| *name == other)?;
                EntryKind::Special { format: kind.as_raw_mode(), device: self.device }
            }
        };
        let time = self.mtime.parse::<Timestamp>().ok()?.as_nanosecond();
        let attributes = self
            .extended_attributes
            .iter()
            .map(|a| Some((a.name.clone().into(), decode(a.value.as_deref()?)?)));
        Some(TreeEntry {
            path,
            kind,
            link: None,
            size: self.size,
            mode: MODE_BITS
                .iter()
                .filter(|(_, go)| self.mode & go != 0)
                .fold(self.mode & 0o777, |mode, (unix, _)| mode | unix),
            owner: (self.uid, self.gid),
            modified: (
                time.div_euclid(1_000_000_000) as i64,
                time.rem_euclid(1_000_000_000) as i64,
            ),
            attributes: attributes.collect::<Option<_>>()?,
        })
    }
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
        tree.append(br#"{"nodes":["#).map(|()| tree)
    }

    fn append(&mut self, bytes: &[u8]) -> io::Result<()> {
        self.hash.update(bytes);
        self.json.write_all(bytes)
    }

    pub(super) fn add(&mut self, node: &TreeNode) -> io::Result<()> {
        if !std::mem::take(&mut self.is_empty) {
            self.append(b",")?;
        }
        self.append(&serde_json::to_vec(node)?)
    }

    /// Returns the id, the length and the content of the tree.
    pub(super) fn finish(mut self) -> io::Result<(ContentId, u32, SpooledTempFile)> {
        self.append(b"]}\n")?;
        let mut json = self.json.into_inner()?;
        let length = json
            .stream_position()?
            .try_into()
            .map_err(|_| io::Error::other("a directory has too many entries"))?;
        json.rewind().map(|()| (self.hash.finish().into(), length, json))
    }
}

/// Parses the nodes of a tree one at a time.
pub(super) fn parse_nodes(
    mut json: impl BufRead,
) -> io::Result<impl Iterator<Item = io::Result<TreeNode>>> {
    json.skip_until(b'[')?;
    let mut read_next = move || {
        match json.fill_buf()?.first() {
            Some(b']') => return Ok(None),
            Some(b',') => json.consume(1),
            _ => {}
        }
        Ok(Some(TreeNode::deserialize(&mut serde_json::Deserializer::from_reader(&mut json))?))
    };
    Ok(std::iter::from_fn(move || read_next().transpose()))
}
