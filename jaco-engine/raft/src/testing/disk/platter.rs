//! The contents of a simulated disk, both written and durable.

use std::{
    collections::{BTreeMap, VecDeque},
    sync::Arc,
    time::Duration,
};

use bytes::Bytes;
use rand::{RngExt as _, rngs::StdRng};

use crate::raft::{
    MemoryStorage, RaftStorage as _, format,
    storage::{Cell, Completion, Record, StorageError},
};

pub(super) struct DiskContents {
    pub(super) rng: StdRng,
    /// Increases each time that the disk is opened. Writes from an earlier opening are refused.
    pub(super) incarnation: u64,
    /// The data that readers see.
    pub(super) written: MemoryStorage,
    /// The data that survives a crash.
    pub(super) durable: MemoryStorage,
    /// Written changes that are not durable yet, in order.
    pub(super) queue: VecDeque<Write>,
    pub(super) flushing: bool,
    /// Minimum and maximum duration of a flush.
    pub(super) flush: (Duration, Duration),
    pub(super) full: bool,
    /// Refuses every write with an error that does not pass.
    pub(super) broken: bool,
    /// The process has too many open files to read a snapshot.
    pub(super) out_of_files: bool,
    /// Acknowledges writes before they are flushed.
    pub(super) lies: bool,
    /// Every entry that was ever in the log and was not truncated, including purged ones.
    pub(super) archive: BTreeMap<u64, Bytes>,
}

pub(super) struct Write {
    pub(super) change: DiskChange,
    pub(super) done: Option<Completion>,
}

pub(super) enum DiskChange {
    Append(Vec<Record>),
    Truncate(u64),
    Purge(u64, Bytes),
    Set(Cell, Bytes),
}

impl DiskChange {
    fn apply(self, to: &MemoryStorage) {
        match self {
            Self::Append(records) => to.append(records, Box::new(|_| ())),
            Self::Truncate(from) => to.truncate(from),
            Self::Purge(through, mark) => to.purge(through, mark),
            Self::Set(cell, value) => to.set_cell(cell, value, None),
        }
    }
}

pub(super) type Completions = Vec<(Completion, Result<(), Arc<StorageError>>)>;

pub(super) fn closed(done: Completion) -> (Completion, Result<(), Arc<StorageError>>) {
    (done, Err(Arc::new(StorageError::Closed)))
}

impl DiskContents {
    pub(super) fn empty(&mut self) {
        self.written = MemoryStorage::default();
        self.durable = MemoryStorage::default();
        self.queue.clear();
        self.flushing = false;
        self.archive.clear();
    }

    /// Applies a write. Returns a completion that must be called at once, if there is one.
    pub(super) fn write(
        &mut self,
        change: DiskChange,
        done: Option<Completion>,
    ) -> Option<(Completion, Result<(), Arc<StorageError>>)> {
        match &change {
            DiskChange::Append(records) => {
                let first = records.first().map(|r| r.index);
                let next = self.written.extent().end;
                if !self.written.extent().is_empty() && first.is_some_and(|first| first != next) {
                    let found = first.unwrap_or_default();
                    let gap = Arc::new(StorageError::Gap { expected: next, found });
                    return done.map(|done| (done, Err(gap)));
                }
                self.archive.extend(records.iter().map(|r| (r.index, r.bytes.clone())));
            }
            DiskChange::Truncate(from) => drop(self.archive.split_off(from)),
            DiskChange::Purge(through, mark) => self.drop_replaced_entries(*through, mark),
            DiskChange::Set(..) => {}
        }
        change.copy().apply(&self.written);

        // As with the real storage, readers see a write although it will never be durable.
        if self.broken {
            let operation = "write";
            let path = "the simulated disk".into();
            let source = std::io::Error::other("the disk is broken");
            let error = Arc::new(StorageError::Io { operation, path, source });
            return done.map(|done| (done, Err(error)));
        }

        let (completions, done) = if self.lies { (done, None) } else { (None, done) };
        self.queue.push_back(Write { change, done });
        completions.map(|done| (done, Ok(())))
    }

    /// Drops archived entries that a snapshot of another log has replaced, because they may not have been
    /// committed. This is the case if the last purged entry is not the one that the snapshot ends with.
    fn drop_replaced_entries(&mut self, through: u64, mark: &Bytes) {
        let last = self.archive.get(&through).cloned();
        let last =
            last.and_then(|bytes| format::read_entry(&Record { index: through, bytes }).ok());
        let purged = format::read_log_id(mark).ok().flatten();
        if purged.is_none() || last.map(|entry| entry.log_id) != purged {
            let first = self.written.extent().start;
            self.archive.retain(|index, _| *index < first || *index > through);
        }
    }

    /// Makes the first `count` writes durable.
    pub(super) fn settle(&mut self, count: usize) -> Completions {
        let mut completions = Vec::new();
        for write in self.queue.drain(..count.min(self.queue.len())) {
            write.change.apply(&self.durable);
            completions.extend(write.done.map(|done| (done, Ok(()))));
        }
        completions
    }

    pub(super) fn crash(&mut self) -> Completions {
        let kept = self.rng.random_range(0..=self.queue.len());
        let settled = self.settle(kept).into_iter();
        let mut completions: Completions = settled.map(|(done, _)| closed(done)).collect();
        if let Some(Write { change: DiskChange::Append(records), .. }) = self.queue.front() {
            let torn = self.rng.random_range(0..=records.len());
            DiskChange::Append(records[..torn].to_vec()).apply(&self.durable);
        }
        completions.extend(self.queue.drain(..).filter_map(|write| write.done).map(closed));
        self.flushing = false;
        self.written = self.durable.copy();
        self.archive.split_off(&self.durable.extent().end);
        completions
    }
}

impl DiskChange {
    fn copy(&self) -> Self {
        match self {
            Self::Append(records) => Self::Append(records.clone()),
            Self::Truncate(from) => Self::Truncate(*from),
            Self::Purge(through, mark) => Self::Purge(*through, mark.clone()),
            Self::Set(cell, value) => Self::Set(*cell, value.clone()),
        }
    }
}
