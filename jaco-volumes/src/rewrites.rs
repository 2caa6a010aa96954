//! Remembers which parts of its files a mirror has written since its index was current, so that it
//! reads back only these. Pure.

use std::collections::{BTreeMap, BTreeSet};

use crate::format::{BLOCK_BYTES, CHUNK_BYTES, CopyRecord, EntryKind, EntryPath};

/// Bounds the memory. Further files are read back whole.
const MAX_FILES: usize = 16_384;
/// The unit in which writes are remembered.
const REGION_BYTES: u64 = CHUNK_BYTES as u64;

/// The writes to one file.
#[derive(Debug)]
pub(crate) struct FileRewrites {
    /// The smallest size that the file has had. Everything after that is new.
    kept_bytes: u64,
    /// The numbers of the regions that were written.
    regions: BTreeSet<u64>,
}

impl FileRewrites {
    /// Records a size that the file has had.
    pub(crate) fn note_size(&mut self, size: u64) {
        self.kept_bytes = self.kept_bytes.min(size);
    }

    /// Returns the first block from `offset` on that may have changed.
    pub(crate) fn find_next(&self, offset: u64) -> u64 {
        let tail = self.kept_bytes / BLOCK_BYTES * BLOCK_BYTES;
        let region = self.regions.range(offset / REGION_BYTES..).next();
        let next = region.map_or(tail, |number| tail.min(number * REGION_BYTES));
        next.max(offset)
    }
}

/// The writes to the files of a tree. A file that is not listed may have changed anywhere.
#[derive(Debug, Default)]
pub(crate) struct TreeRewrites {
    files: BTreeMap<EntryPath, FileRewrites>,
    /// The entry that the last `Put` has opened.
    current: Option<EntryPath>,
}

impl TreeRewrites {
    /// Returns whether no entry was written.
    pub(crate) fn is_empty(&self) -> bool {
        self.current.is_none()
    }

    /// Records what a record is about to change.
    pub(crate) fn note(&mut self, record: &CopyRecord<'_>) {
        match record {
            CopyRecord::Put { entry, is_new } => {
                if entry.kind == EntryKind::File {
                    self.note_size(&entry.path, if *is_new { 0 } else { entry.size });
                }
                self.current = Some(entry.path.clone());
            }
            CopyRecord::Data { offset, bytes } => self.note_write(*offset, bytes.len() as u64),
            CopyRecord::Zero { offset } => self.note_write(*offset, BLOCK_BYTES),
            _ => {}
        }
    }

    fn note_size(&mut self, path: &EntryPath, size: u64) {
        if let Some(file) = self.files.get_mut(path) {
            file.note_size(size);
        } else if self.files.len() < MAX_FILES {
            let file = FileRewrites { kept_bytes: size, regions: BTreeSet::new() };
            self.files.insert(path.clone(), file);
        }
    }

    fn note_write(&mut self, offset: u64, length: u64) {
        let Some(file) = self.current.as_ref().and_then(|path| self.files.get_mut(path)) else {
            return;
        };
        let end = offset.saturating_add(length).min(file.kept_bytes);
        file.regions.extend(offset / REGION_BYTES..end.div_ceil(REGION_BYTES));
    }

    /// Removes and returns the writes to a file, if all of them are known.
    pub(crate) fn take(&mut self, path: &EntryPath) -> Option<FileRewrites> {
        self.files.remove(path)
    }
}
