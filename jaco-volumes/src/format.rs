//! The records of messages, journals and indexes. `docs/design/volume-transfers.md` describes the
//! format.

use std::{
    collections::BTreeMap,
    ffi::OsStr,
    fs::Metadata,
    io::{self, Read, Write},
    os::unix::{ffi::OsStrExt as _, fs::MetadataExt as _},
    path::{Path, PathBuf},
    time::Duration,
};

use serde::{Deserialize, Serialize};

use crate::error::{CopyError, Result};

/// The first byte of every message.
pub(crate) const VERSION: u8 = 1;
/// The unit in which changes are found and sent.
pub(crate) const BLOCK_BYTES: u64 = 8 << 10;
/// The unit in which files are read, and the size at which a message is sent.
pub(crate) const CHUNK_BYTES: usize = 128 << 10;
const MAX_FRAME_BYTES: usize = 2 << 20;
/// Each level keeps a directory open.
pub(crate) const MAX_DEPTH: usize = 256;

/// The digest of all entries and blocks of a tree.
pub(crate) type TreeDigest = [u8; 32];

/// The name of a root and the names below it, separated by NUL. Sorted paths are in depth-first
/// order.
#[derive(Debug, Clone, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) struct EntryPath(pub(crate) Vec<u8>);

impl EntryPath {
    pub(crate) fn join(&self, name: &[u8]) -> Self {
        Self([&self.0, name].join(&0))
    }

    pub(crate) fn names(&self) -> impl DoubleEndedIterator<Item = &OsStr> {
        self.0.split(|byte| *byte == 0).map(OsStr::from_bytes)
    }

    pub(crate) fn name(&self) -> &OsStr {
        self.names().next_back().unwrap_or_default()
    }

    pub(crate) fn root(&self) -> &OsStr {
        self.names().next().unwrap_or_default()
    }

    pub(crate) fn with_root(&self, root: &str) -> Self {
        Self([root.as_bytes(), &self.0[self.root().len()..]].concat())
    }

    /// Returns the path of its directory, which is empty for a root.
    pub(crate) fn parent(&self) -> Self {
        let length = self.0.iter().rposition(|byte| *byte == 0).unwrap_or_default();
        Self(self.0[..length].to_vec())
    }

    /// Returns the number of names below the root.
    pub(crate) fn depth(&self) -> usize {
        self.names().count() - 1
    }

    pub(crate) fn is_below(&self, other: &Self) -> bool {
        self.0.strip_prefix(&other.0[..]).is_some_and(|rest| rest.first() == Some(&0))
    }

    /// Returns the path without the name of its root, such as `./base/1`.
    pub(crate) fn within_root(&self) -> PathBuf {
        Path::new(".").iter().chain(self.names().skip(1)).collect()
    }

    /// Refuses a path that could lead out of its root, or is too deep.
    pub(crate) fn check(&self) -> io::Result<()> {
        let is_invalid = |name: &[u8]| matches!(name, b"" | b"." | b"..") || name.contains(&b'/');
        if self.names().any(|name| is_invalid(name.as_bytes())) {
            return Err(io::Error::other("the path leads out of the volume"));
        }
        if self.depth() > MAX_DEPTH {
            return Err(io::Error::other(format!("it is more than {MAX_DEPTH} directories deep")));
        }
        Ok(())
    }
}

/// The properties that only a new inode can change.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum EntryKind {
    #[default]
    Directory,
    File,
    Symlink(Vec<u8>),
    /// A device, FIFO or socket, with the type bits of its mode.
    Special {
        format: u32,
        device: u64,
    },
}

/// The numeric owner of a file.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct FileOwner {
    pub(crate) user: u32,
    pub(crate) group: u32,
}

/// A time of a file, since the Unix epoch.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) struct FileTime {
    pub(crate) seconds: i64,
    pub(crate) nanoseconds: i64,
}

impl FileTime {
    pub(crate) fn from_seconds(seconds: i64) -> Self {
        Self { seconds, nanoseconds: 0 }
    }
}

impl From<Duration> for FileTime {
    fn from(since_epoch: Duration) -> Self {
        Self {
            seconds: since_epoch.as_secs().cast_signed(),
            nanoseconds: since_epoch.subsec_nanos().into(),
        }
    }
}

/// A file of any kind, without its content.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct TreeEntry {
    pub(crate) path: EntryPath,
    pub(crate) kind: EntryKind,
    /// The first path of the same inode. The fields below are then empty.
    pub(crate) link: Option<EntryPath>,
    pub(crate) size: u64,
    pub(crate) mode: u32,
    pub(crate) owner: FileOwner,
    pub(crate) modified: FileTime,
    pub(crate) attributes: BTreeMap<Vec<u8>, Vec<u8>>,
}

/// Proves that an inode has not changed since it was read.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct ChangeStamp {
    pub(crate) is_of_mirror: bool,
    pub(crate) inode: u64,
    pub(crate) changed: FileTime,
}

impl ChangeStamp {
    pub(crate) fn of_source(status: &Metadata) -> Self {
        let changed = FileTime { seconds: status.ctime(), nanoseconds: status.ctime_nsec() };
        Self { is_of_mirror: false, inode: status.ino(), changed }
    }

    pub(crate) fn of_mirror(status: &Metadata) -> Self {
        Self { is_of_mirror: true, ..Self::of_source(status) }
    }
}

/// A block that contains more than zeros.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct BlockHash {
    pub(crate) offset: u64,
    pub(crate) hash: [u8; 16],
}

/// The order of the variants is part of the format.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum CopyRecord<'a> {
    Hello,
    Digest(TreeDigest),
    ReadIndex {
        offset: u64,
    },
    Index(#[serde(serialize_with = "write_bytes")] &'a [u8]),
    Put {
        entry: TreeEntry,
        is_new: bool,
    },
    Data {
        offset: u64,
        #[serde(serialize_with = "write_bytes")]
        bytes: &'a [u8],
    },
    Zero {
        offset: u64,
    },
    Remove(EntryPath),
    End {
        commit: Option<TreeDigest>,
    },
}

/// Serde would write a slice byte by byte.
fn write_bytes<S: serde::Serializer>(bytes: &[u8], to: S) -> Result<S::Ok, S::Error> {
    to.serialize_bytes(bytes)
}

/// Appends the encoded form of a record.
pub(crate) fn append(buffer: &mut Vec<u8>, value: &impl Serialize) {
    postcard::to_extend(value, buffer).expect("records contain only plain data");
}

/// Returns a message with one record.
pub(crate) fn encode(record: &CopyRecord<'_>) -> Vec<u8> {
    let mut message = vec![VERSION];
    append(&mut message, record);
    message
}

/// Returns the records of a message.
pub(crate) fn decode(message: &[u8]) -> Result<Vec<CopyRecord<'_>>> {
    let (version, mut rest) = message.split_first().ok_or(CopyError::Protocol("it is empty"))?;
    if *version != VERSION {
        return Err(CopyError::Version(*version));
    }

    let mut records = Vec::new();
    while !rest.is_empty() {
        let (record, after) = postcard::take_from_bytes(rest)
            .map_err(|_| CopyError::Protocol("a record is malformed"))?;
        records.push(record);
        rest = after;
    }
    Ok(records)
}

fn check_length(length: usize) -> io::Result<usize> {
    if length > MAX_FRAME_BYTES {
        return Err(io::Error::new(io::ErrorKind::InvalidData, "a record is too large"));
    }
    Ok(length)
}

/// Writes bytes after their length.
pub(crate) fn write_frame(to: &mut impl Write, bytes: &[u8]) -> io::Result<()> {
    let length = check_length(bytes.len())? as u32;
    to.write_all(&length.to_le_bytes())?;
    to.write_all(bytes)
}

/// Reads a frame, or returns `None` at the end of the stream.
pub(crate) fn read_frame(from: &mut impl Read) -> io::Result<Option<Vec<u8>>> {
    let mut length = [0; 4];
    match from.read_exact(&mut length) {
        Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => return Ok(None),
        read => read?,
    }
    let length = check_length(u32::from_le_bytes(length) as usize)?;

    let mut bytes = vec![0; length];
    from.read_exact(&mut bytes)?;
    Ok(Some(bytes))
}
