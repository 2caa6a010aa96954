//! Writes the records of one pass into a tree. Repeating an interrupted pass from its start gives the same result.

use std::{
    fs::{self, File, Permissions},
    io,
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

/// Writeback starts in pieces of this size, so that the final sync does not stall other writers of the disk.
const WRITEBACK_BYTES: u64 = 8 << 20;

#[derive(Debug)]
pub(crate) struct TreeWriter {
    top: Inode,
    /// The current entry and its directories. Each gets its metadata when it is closed.
    open: Vec<(TreeEntry, Inode)>,
    content: Option<File>,
    /// The offset from which the current file was written without a gap, and the end of the last write.
    written: (u64, u64),
}

impl TreeWriter {
    pub(crate) fn open(top: &Path) -> io::Result<Self> {
        Ok(Self { top: Inode::open_root(top)?, open: Vec::new(), content: None, written: (0, 0) })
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
            CopyRecord::Data { offset, bytes } => self.write(*offset, Some(bytes)),
            CopyRecord::Zero { offset } => self.write(*offset, None),
            CopyRecord::End { .. } => self.close_to(0),
            _ => Err(CopyError::Protocol("a request is inside a pass")),
        }
    }

    /// Writes an entry that arrives in any order. Missing directories are created like `template`.
    pub(crate) fn insert(&mut self, entry: TreeEntry, template: &TreeEntry) -> Result<()> {
        entry.path.check().map_err(CopyError::at(&entry.path))?;
        self.close_to(
            self.open.iter().take_while(|(open, _)| entry.path.is_below(&open.path)).count(),
        )?;
        for name in entry.path.names().take(entry.path.depth()).skip(self.open.len()) {
            let name = name.as_encoded_bytes();
            let path = self
                .open
                .last()
                .map_or_else(|| EntryPath(name.into()), |(parent, _)| parent.path.join(name));
            let existing = self.describe_child(&path);
            let is_new = existing.is_none();
            self.apply(&CopyRecord::Put {
                entry: existing.unwrap_or(TreeEntry { path, ..template.clone() }),
                is_new,
            })?;
        }
        let is_kept = entry.kind == EntryKind::Directory
            && self.describe_child(&entry.path).is_some_and(|old| old.kind == entry.kind);
        self.apply(&CopyRecord::Put { entry, is_new: !is_kept })
    }

    fn describe_child(&self, path: &EntryPath) -> Option<TreeEntry> {
        let inode = self.parent().open_child(path.name()).ok()?;
        inode.describe(path.clone(), &inode.0.metadata().ok()?).ok()
    }

    fn parent(&self) -> &Inode {
        self.open.last().map_or(&self.top, |(_, inode)| inode)
    }

    fn close_to(&mut self, depth: usize) -> Result<()> {
        self.content = None;
        let closed = self.open.drain(depth.min(self.open.len())..);
        closed.rev().try_for_each(|(entry, inode)| {
            inode.restore(&entry).map_err(CopyError::at(&entry.path))
        })
    }

    fn return_to_parent(&mut self, path: &EntryPath) -> Result<()> {
        path.check().map_err(CopyError::at(path))?;
        self.close_to(path.depth())?;
        let is_inside = self.open.len() == path.depth()
            && self.open.last().is_none_or(|(parent, _)| path.is_below(&parent.path));
        is_inside.then_some(()).ok_or(CopyError::Protocol("an entry precedes its directory"))
    }

    fn put(&mut self, entry: &TreeEntry, is_new: bool) -> io::Result<()> {
        if self.open.is_empty() && (entry.kind != EntryKind::Directory || entry.link.is_some()) {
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
        if status.permissions().mode() & 0o200 == 0 {
            fs::set_permissions(inode.path(), Permissions::from_mode(0o700))?;
        }
        if entry.kind == EntryKind::File {
            self.content
                .insert(File::options().write(true).open(inode.path())?)
                .set_len(entry.size)?;
        }
        self.open.push((entry.clone(), inode));
        Ok(())
    }

    /// Writes bytes into a new file, and leaves holes for zeros.
    pub(crate) fn write_sparse(&mut self, mut offset: u64, mut bytes: &[u8]) -> Result<()> {
        while !bytes.is_empty() {
            let (first, rest) =
                bytes.split_at(bytes.len().min((BLOCK_BYTES - offset % BLOCK_BYTES) as usize));
            let is_hole = is_zero(first);
            let alike =
                rest.chunks(BLOCK_BYTES as usize).take_while(|block| is_zero(block) == is_hole);
            let (run, after) = bytes.split_at(first.len() + alike.map(<[u8]>::len).sum::<usize>());
            if !is_hole {
                self.write(offset, Some(run))?;
            }
            offset = offset + run.len() as u64;
            bytes = after;
        }
        Ok(())
    }

    /// Writes bytes into the current file, or clears one block.
    fn write(&mut self, offset: u64, bytes: Option<&[u8]>) -> Result<()> {
        let end = offset.saturating_add(bytes.map_or(0, <[u8]>::len) as u64);
        let current =
            self.content.as_ref().zip(self.open.last()).filter(|(_, (entry, _))| end <= entry.size);
        let (file, (entry, _)) = current.ok_or(CopyError::Protocol("data is outside a file"))?;
        let written = match bytes {
            Some(bytes) => file.write_all_at(bytes, offset),
            None => fallocate(
                file,
                FallocateFlags::PUNCH_HOLE | FallocateFlags::KEEP_SIZE,
                offset,
                BLOCK_BYTES,
            )
            .or_else(|_| {
                file.write_all_at(&vec![0; BLOCK_BYTES.min(entry.size - offset) as usize], offset)
            }),
        };
        let start = if self.written.1 == offset { self.written.0 } else { offset };
        self.written = (start, end);
        if end - start >= WRITEBACK_BYTES {
            let _ = fadvise(file, start, (end - start).try_into().ok(), Advice::DontNeed);
            self.written.0 = end;
        }
        written.map_err(CopyError::at(&entry.path))
    }
}
