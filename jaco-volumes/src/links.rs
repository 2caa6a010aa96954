//! Remembers the first path of each inode that has several. It is a hash table whose chains are on disk.

use std::{
    fs::File,
    io::{self, Seek as _, SeekFrom},
    path::Path,
};

use crate::format::{EntryKind, EntryPath, TreeEntry, append, read_frame, write_frame};

const BUCKETS: u64 = 65_521;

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
        let mut next = self.heads[(inode % BUCKETS) as usize];
        while let Some(position) = next {
            self.file.seek(SeekFrom::Start(position))?;
            let frame = read_frame(&mut self.file)?.unwrap_or_default();
            let (older, other, kind, path): (_, u64, EntryKind, _) =
                postcard::from_bytes(&frame).map_err(io::Error::other)?;
            // The number of a deleted inode may have been reused.
            if other == inode && kind == *wanted {
                return Ok(Some(path));
            }
            next = older;
        }
        Ok(None)
    }

    /// Returns the first path of an inode, or records this entry as its first.
    pub(crate) fn find_or_add(
        &mut self,
        inode: u64,
        entry: &TreeEntry,
    ) -> io::Result<Option<EntryPath>> {
        if let first @ Some(_) = self.find(inode, &entry.kind)? {
            return Ok(first);
        }
        let head = &mut self.heads[(inode % BUCKETS) as usize];
        let older = head.replace(self.file.seek(SeekFrom::End(0))?);
        let mut frame = Vec::new();
        append(&mut frame, &(older, inode, &entry.kind, &entry.path));
        write_frame(&mut self.file, &frame).map(|()| None)
    }
}
