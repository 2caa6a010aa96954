//! Remembers the first path of each inode that has several. It is a hash table whose chains are on
//! disk.

use std::{
    fs::File,
    io::{self, Seek as _, SeekFrom},
    path::Path,
};

use serde::{Deserialize, Serialize};

use crate::format::{EntryKind, EntryPath, TreeEntry, append, read_frame, write_frame};

const BUCKETS: u64 = 65_521;

/// The first path of an inode, as the file stores it.
#[derive(Serialize, Deserialize)]
struct LinkRecord {
    /// The position of the next record of the chain.
    older: Option<u64>,
    inode: u64,
    kind: EntryKind,
    path: EntryPath,
}

fn find_bucket(inode: u64) -> usize {
    (inode % BUCKETS) as usize
}

#[derive(Debug)]
pub(crate) struct HardLinks {
    /// The position of the newest record of each chain.
    heads: Vec<Option<u64>>,
    file: File,
}

impl HardLinks {
    pub(crate) fn new(scratch: &Path) -> io::Result<Self> {
        Ok(Self { heads: vec![None; BUCKETS as usize], file: tempfile::tempfile_in(scratch)? })
    }

    /// Returns the first path of an inode.
    pub(crate) fn find(&mut self, inode: u64, wanted: &EntryKind) -> io::Result<Option<EntryPath>> {
        let mut next = self.heads[find_bucket(inode)];
        while let Some(position) = next {
            self.file.seek(SeekFrom::Start(position))?;
            let frame = read_frame(&mut self.file)?.unwrap_or_default();
            let record: LinkRecord = postcard::from_bytes(&frame).map_err(io::Error::other)?;

            // The number of a deleted inode may have been reused.
            if record.inode == inode && record.kind == *wanted {
                return Ok(Some(record.path));
            }
            next = record.older;
        }
        Ok(None)
    }

    /// Returns the first path of an inode, or records this entry as its first.
    pub(crate) fn find_or_add(
        &mut self,
        inode: u64,
        entry: &TreeEntry,
    ) -> io::Result<Option<EntryPath>> {
        if let Some(first) = self.find(inode, &entry.kind)? {
            return Ok(Some(first));
        }

        let position = self.file.seek(SeekFrom::End(0))?;
        let older = self.heads[find_bucket(inode)].replace(position);
        let record =
            LinkRecord { older, inode, kind: entry.kind.clone(), path: entry.path.clone() };

        let mut frame = Vec::new();
        append(&mut frame, &record);
        write_frame(&mut self.file, &frame)?;
        Ok(None)
    }
}
