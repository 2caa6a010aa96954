//! Writes the records of one pass into a tree. Repeating an interrupted pass from its start gives
//! the same result.

use std::{
    fs::{self, File, Permissions},
    io,
    num::NonZeroU64,
    ops::Range,
    os::unix::fs::{FileExt as _, PermissionsExt as _},
    path::Path,
};

use rustix::fs::{Advice, FallocateFlags, fadvise, fallocate};

use crate::{
    diff::is_zero,
    error::{CopyError, Result},
    format::{BLOCK_BYTES, CopyRecord, EntryKind, EntryPath, TreeEntry},
    inode::Inode,
};

/// Writeback starts in pieces of this size, so that the final sync does not stall other writers of
/// the disk.
const WRITEBACK_BYTES: u64 = 8 << 20;

/// An entry that is being written. It gets its metadata when it is closed, because writing changes
/// its modification time.
#[derive(Debug)]
struct OpenEntry {
    entry: TreeEntry,
    inode: Inode,
}

#[derive(Debug)]
pub(crate) struct TreeWriter {
    top: Inode,
    /// The current entry and its directories, the outermost first.
    open: Vec<OpenEntry>,
    /// The current entry, if it is a regular file.
    content: Option<File>,
    /// The bytes that were last written without a gap, and whose writeback has not started.
    written: Range<u64>,
}

impl TreeWriter {
    pub(crate) fn open(top: &Path) -> io::Result<Self> {
        Ok(Self { top: Inode::open_root(top)?, open: Vec::new(), content: None, written: 0..0 })
    }

    pub(crate) fn apply(&mut self, record: &CopyRecord<'_>) -> Result<()> {
        match record {
            CopyRecord::Put { entry, is_new } => {
                self.return_to_parent(&entry.path)?;
                self.put(entry, *is_new).map_err(CopyError::at(&entry.path))
            }
            CopyRecord::Remove(path) => {
                self.return_to_parent(path)?;
                self.parent().remove(path.name()).map_err(CopyError::at(path))
            }
            CopyRecord::Data { offset, bytes } => self.write(*offset, bytes),
            CopyRecord::Zero { offset } => self.clear_block(*offset),
            CopyRecord::End { .. } => self.close_to(0),
            _ => Err(CopyError::Protocol("a request is inside a pass")),
        }
    }

    /// Writes an entry that arrives in any order. Missing directories are created like `template`.
    pub(crate) fn insert(&mut self, entry: TreeEntry, template: &TreeEntry) -> Result<()> {
        entry.path.check().map_err(CopyError::at(&entry.path))?;

        let shared_depth =
            self.open.iter().take_while(|open| entry.path.is_below(&open.entry.path)).count();
        self.close_to(shared_depth)?;

        for name in entry.path.names().take(entry.path.depth()).skip(shared_depth) {
            let name = name.as_encoded_bytes();
            let path = match self.open.last() {
                Some(parent) => parent.entry.path.join(name),
                None => EntryPath(name.into()),
            };
            let record = match self.describe_child(&path)? {
                Some(existing) => CopyRecord::Put { entry: existing, is_new: false },
                None => {
                    CopyRecord::Put { entry: TreeEntry { path, ..template.clone() }, is_new: true }
                }
            };
            self.apply(&record)?;
        }

        // A directory may arrive after its content, which recreating it would delete.
        let is_kept = entry.kind == EntryKind::Directory
            && self.describe_child(&entry.path)?.is_some_and(|old| old.kind == entry.kind);
        self.apply(&CopyRecord::Put { entry, is_new: !is_kept })
    }

    /// Describes an entry of the current directory. Only an entry that does not exist is `None`,
    /// because the caller replaces what it takes for missing.
    fn describe_child(&self, path: &EntryPath) -> Result<Option<TreeEntry>> {
        let inode = match self.parent().open_child(path.name()) {
            Ok(inode) => inode,
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
            Err(error) => return Err(CopyError::at(path)(error)),
        };
        let status = inode.0.metadata().map_err(CopyError::at(path))?;
        let entry = inode.describe(path.clone(), &status).map_err(CopyError::at(path))?;
        Ok(Some(entry))
    }

    fn parent(&self) -> &Inode {
        self.open.last().map_or(&self.top, |open| &open.inode)
    }

    /// Closes entries, the innermost first, until `depth` of them are open.
    fn close_to(&mut self, depth: usize) -> Result<()> {
        self.content = None;
        let depth = depth.min(self.open.len());
        for OpenEntry { entry, inode } in self.open.drain(depth..).rev() {
            inode.restore(&entry).map_err(CopyError::at(&entry.path))?;
        }
        Ok(())
    }

    /// Makes the directory of a path the current entry. That directory must be open.
    fn return_to_parent(&mut self, path: &EntryPath) -> Result<()> {
        path.check().map_err(CopyError::at(path))?;
        self.close_to(path.depth())?;

        let is_inside = self.open.len() == path.depth()
            && self.open.last().is_none_or(|parent| path.is_below(&parent.entry.path));
        if !is_inside {
            return Err(CopyError::Protocol("an entry precedes its directory"));
        }
        Ok(())
    }

    fn put(&mut self, entry: &TreeEntry, is_new: bool) -> io::Result<()> {
        let is_root = self.open.is_empty();
        if is_root && (entry.kind != EntryKind::Directory || entry.link.is_some()) {
            return Err(io::ErrorKind::NotADirectory.into());
        }

        if is_new {
            self.parent().create(entry, &self.top)?;
        }
        if entry.link.is_some() {
            return Ok(());
        }

        let inode = self.parent().open_child(entry.path.name())?;
        let status = inode.0.metadata()?;
        if inode.read_kind(&status)? != entry.kind {
            return Err(io::Error::other("the copy has another kind of file there"));
        }

        // A read-only entry must be writable until it is closed, which restores its mode.
        if status.permissions().mode() & 0o200 == 0 {
            fs::set_permissions(inode.path(), Permissions::from_mode(0o700))?;
        }
        if entry.kind == EntryKind::File {
            let file = File::options().write(true).open(inode.path())?;
            self.content.insert(file).set_len(entry.size)?;
        }
        self.open.push(OpenEntry { entry: entry.clone(), inode });
        Ok(())
    }

    /// Writes bytes into a new file, and leaves holes for zeros.
    pub(crate) fn write_sparse(&mut self, mut offset: u64, mut bytes: &[u8]) -> Result<()> {
        while !bytes.is_empty() {
            // The first piece ends at a block boundary. The blocks after it join its run while they
            // are of the same sort.
            let to_boundary = (BLOCK_BYTES - offset % BLOCK_BYTES) as usize;
            let (first, rest) = bytes.split_at(bytes.len().min(to_boundary));
            let is_hole = is_zero(first);
            let alike =
                rest.chunks(BLOCK_BYTES as usize).take_while(|block| is_zero(block) == is_hole);
            let run_length = first.len() + alike.map(<[u8]>::len).sum::<usize>();

            let (run, after) = bytes.split_at(run_length);
            if !is_hole {
                self.write(offset, run)?;
            }
            offset += run.len() as u64;
            bytes = after;
        }
        Ok(())
    }

    /// Returns the current file and its entry, if the file is at least `end` bytes long.
    fn current_file(&self, end: u64) -> Result<(&File, &TreeEntry)> {
        match (&self.content, self.open.last()) {
            (Some(file), Some(open)) if end <= open.entry.size => Ok((file, &open.entry)),
            _ => Err(CopyError::Protocol("data is outside a file")),
        }
    }

    /// Writes bytes into the current file.
    fn write(&mut self, offset: u64, bytes: &[u8]) -> Result<()> {
        let end = offset.saturating_add(bytes.len() as u64);
        let (file, entry) = self.current_file(end)?;
        file.write_all_at(bytes, offset).map_err(CopyError::at(&entry.path))?;

        let mut start = if self.written.end == offset { self.written.start } else { offset };
        if end - start >= WRITEBACK_BYTES {
            // This advice starts the writeback. If it fails, the final sync only takes longer.
            let _ = fadvise(file, start, NonZeroU64::new(end - start), Advice::DontNeed);
            start = end;
        }
        self.written = start..end;
        Ok(())
    }

    /// Fills one block of the current file with zeros.
    fn clear_block(&mut self, offset: u64) -> Result<()> {
        let (file, entry) = self.current_file(offset)?;

        let punch_hole = FallocateFlags::PUNCH_HOLE | FallocateFlags::KEEP_SIZE;
        if fallocate(file, punch_hole, offset, BLOCK_BYTES).is_err() {
            // Not every file system has holes.
            let zeros = vec![0; BLOCK_BYTES.min(entry.size - offset) as usize];
            file.write_all_at(&zeros, offset).map_err(CopyError::at(&entry.path))?;
        }

        if self.written.end != offset {
            self.written = offset..offset;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_entry_that_cannot_be_examined_is_not_taken_for_missing() {
        let top = tempfile::tempdir().unwrap();
        let writer = TreeWriter::open(top.path()).unwrap();

        let missing = EntryPath(b"missing".to_vec());
        assert_eq!(writer.describe_child(&missing).unwrap(), None);

        // This is an error that even root gets.
        let too_long = EntryPath(vec![b'x'; 300]);
        assert!(matches!(writer.describe_child(&too_long), Err(CopyError::File { .. })));
    }
}
