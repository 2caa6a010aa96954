//! Simulates a disk in memory that can be slow, full, or lose data that was not flushed.
//!
//! In: writes of raft. Out: the data that a restarted node finds. Every acknowledged write is there. Of the
//! writes in progress at a crash, the first ones may be there, in order, and the last of these may be
//! incomplete.

mod platter;

use std::{
    collections::{BTreeMap, VecDeque},
    io,
    path::{Path, PathBuf},
    sync::{Arc, Mutex, MutexGuard},
    time::Duration,
};

use bytes::Bytes;
use jaco_model::sync::LockExt as _;
use rand::{RngExt as _, SeedableRng as _, rngs::StdRng};
use rustix::io::Errno;

use crate::raft::{
    MemoryStorage, RaftStorage,
    storage::{Cell, Completion, Record, StorageError, StoredSnapshot},
};

use platter::{Completions, DiskChange, DiskContents, closed};

/// An entry of the raft log in its stored format.
pub type Entry = Bytes;

/// The disk of one host. Clones share the same disk.
#[derive(Clone)]
pub struct SimulatedDisk {
    contents: Arc<Mutex<DiskContents>>,
}

impl std::fmt::Debug for SimulatedDisk {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("SimulatedDisk")
    }
}

impl SimulatedDisk {
    /// Creates an empty disk that flushes at once. The seed determines what survives a crash.
    #[must_use]
    pub fn seeded(seed: u64) -> Self {
        let contents = DiskContents {
            rng: StdRng::seed_from_u64(seed),
            incarnation: 0,
            written: MemoryStorage::default(),
            durable: MemoryStorage::default(),
            queue: VecDeque::new(),
            flushing: false,
            flush: (Duration::ZERO, Duration::ZERO),
            full: false,
            broken: false,
            out_of_files: false,
            lies: false,
            archive: BTreeMap::new(),
        };
        Self { contents: Arc::new(Mutex::new(contents)) }
    }

    /// Opens the disk for a directory, as a node does. If the directory does not exist, the disk is emptied.
    ///
    /// # Errors
    /// [`StorageError::Io`] if the directory cannot be created.
    pub fn open(&self, directory: &Path) -> Result<OpenDisk, StorageError> {
        let mut contents = self.lock();
        if !directory.exists() {
            std::fs::create_dir_all(directory).map_err(|source| StorageError::Io {
                operation: "create",
                path: directory.to_owned(),
                source,
            })?;
            contents.empty();
        }
        contents.incarnation += 1;
        let path = directory.to_owned();
        Ok(OpenDisk { disk: self.clone(), incarnation: contents.incarnation, path })
    }

    /// Simulates a power failure: of the writes that were not acknowledged, the first ones may survive, or
    /// none.
    pub fn crash(&self) {
        let completions = {
            let mut contents = self.lock();
            contents.incarnation += 1;
            contents.crash()
        };
        run_completions(completions);
    }

    /// Sets the minimum and maximum duration of a flush.
    pub fn set_flush(&self, minimum: Duration, maximum: Duration) {
        self.lock().flush = (minimum, maximum.max(minimum));
    }
    /// Makes the disk full, or frees space. Writes wait while it is full.
    pub fn set_full(&self, full: bool) {
        self.lock().full = full;
        self.flush();
    }
    /// Makes every write fail from now on.
    pub fn set_broken(&self) {
        self.lock().broken = true;
    }
    /// Lets writes succeed again after [`Self::set_broken`]. The failed writes are lost, as in a
    /// crash.
    #[doc(hidden)]
    pub fn repair(&self) {
        self.crash();
        self.lock().broken = false;
    }
    /// Lets the process have too many open files, or few enough again. Snapshots cannot be read while it has too many.
    pub fn set_out_of_files(&self, out_of_files: bool) {
        self.lock().out_of_files = out_of_files;
    }
    /// Makes the disk acknowledge writes before they are durable, which no disk may do.
    pub fn set_lies(&self, lies: bool) {
        self.lock().lies = lies;
    }
    /// Returns an entry that is or was in the log. `None` if it was truncated, or came with a snapshot.
    #[must_use]
    pub fn entry(&self, index: u64) -> Option<Entry> {
        self.lock().archive.get(&index).cloned()
    }

    fn lock(&self) -> MutexGuard<'_, DiskContents> {
        self.contents.lock_anyway()
    }

    /// Flushes waiting writes, at once or in a background task.
    fn flush(&self) {
        let (completions, slow) = {
            let mut contents = self.lock();
            let waits = contents.queue.iter().any(|write| write.done.is_some());
            if !waits || contents.full || contents.flushing {
                return;
            }
            if contents.flush.1.is_zero() {
                let all = contents.queue.len();
                (contents.settle(all), false)
            } else {
                contents.flushing = true;
                (Vec::new(), true)
            }
        };
        run_completions(completions);
        if slow {
            tokio::spawn(self.clone().flush_slowly());
        }
    }

    async fn flush_slowly(self) {
        let (incarnation, count, takes) = {
            let mut contents = self.lock();
            let (minimum, maximum) = contents.flush;
            let takes = if maximum > minimum {
                contents.rng.random_range(minimum..=maximum)
            } else {
                minimum
            };
            (contents.incarnation, contents.queue.len(), takes)
        };
        tokio::time::sleep(takes).await;
        let completions = {
            let mut contents = self.lock();
            if contents.incarnation != incarnation {
                return;
            }
            contents.flushing = false;
            contents.settle(count)
        };
        run_completions(completions);
        self.flush();
    }

    fn write(&self, incarnation: u64, change: DiskChange, done: Option<Completion>) {
        let refused = {
            let mut contents = self.lock();
            if contents.incarnation == incarnation {
                contents.write(change, done)
            } else {
                done.map(closed)
            }
        };
        run_completions(refused.into_iter().collect());
        self.flush();
    }
}

/// Calls the completions. The caller must not hold the lock, because a completion may write again.
fn run_completions(completions: Completions) {
    for (done, result) in completions {
        done(result);
    }
}

/// The disk as one process of a node has opened it.
#[derive(Debug)]
pub struct OpenDisk {
    disk: SimulatedDisk,
    incarnation: u64,
    path: PathBuf,
}

impl RaftStorage for OpenDisk {
    fn extent(&self) -> std::ops::Range<u64> {
        self.disk.lock().written.extent()
    }
    fn read(&self, range: std::ops::Range<u64>) -> Result<Vec<Record>, StorageError> {
        self.disk.lock().written.read(range)
    }
    fn append(&self, records: Vec<Record>, done: Completion) {
        self.disk.write(self.incarnation, DiskChange::Append(records), Some(done));
    }
    fn truncate(&self, from: u64) {
        self.disk.write(self.incarnation, DiskChange::Truncate(from), None);
    }
    fn purge(&self, through: u64, mark: Bytes) {
        self.disk.write(self.incarnation, DiskChange::Purge(through, mark), None);
    }
    fn cell(&self, cell: Cell) -> Option<Bytes> {
        self.disk.lock().written.cell(cell)
    }
    fn set_cell(&self, cell: Cell, value: Bytes, done: Option<Completion>) {
        self.disk.write(self.incarnation, DiskChange::Set(cell, value), done);
    }
    fn snapshot(&self) -> Result<Option<StoredSnapshot>, StorageError> {
        let contents = self.disk.lock();
        if contents.out_of_files {
            let operation = "read";
            let path = self.path.clone();
            return Err(StorageError::Io { operation, path, source: Errno::MFILE.into() });
        }
        contents.written.snapshot()
    }
    fn save_snapshot(&self, snapshot: StoredSnapshot) -> Result<(), StorageError> {
        let contents = self.disk.lock();
        if contents.incarnation != self.incarnation {
            return Err(StorageError::Closed);
        }
        if contents.full {
            let path = self.path.clone();
            let source = io::ErrorKind::StorageFull.into();
            return Err(StorageError::DiskFull { path, source });
        }
        // Snapshots are separate files. They are durable when this returns, even if log entries still wait.
        contents.durable.save_snapshot(snapshot.clone())?;
        contents.written.save_snapshot(snapshot)
    }
    fn fault(&self) -> Option<Arc<StorageError>> {
        let full = self.disk.lock().full;
        full.then(|| {
            let path = self.path.clone();
            let source = io::ErrorKind::StorageFull.into();
            Arc::new(StorageError::DiskFull { path, source })
        })
    }
    fn close(&self) {
        let completions = {
            let mut contents = self.disk.lock();
            if contents.incarnation != self.incarnation {
                return;
            }
            contents.incarnation += 1;
            contents.flushing = false;
            let all = contents.queue.len();
            contents.settle(all)
        };
        run_completions(completions);
    }
    fn in_memory(&self) -> bool {
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::raft::storage::conformance;

    fn append(storage: &dyn RaftStorage, index: u64) {
        let bytes = Bytes::from(index.to_string());
        storage.append(vec![Record { index, bytes }], Box::new(|_| ()));
    }

    #[test]
    fn it_conforms() {
        let dir = tempfile::tempdir().unwrap();
        let disk = SimulatedDisk::seeded(1);
        conformance::check(|| disk.open(dir.path()).unwrap());
    }

    #[tokio::test(start_paused = true)]
    async fn a_crash_keeps_what_was_acknowledged_and_a_part_of_the_rest_in_order() {
        let mut ends = std::collections::BTreeSet::new();
        for seed in 0..40 {
            let dir = tempfile::tempdir().unwrap();
            let disk = SimulatedDisk::seeded(seed);
            let storage = disk.open(dir.path()).unwrap();
            (0..3).for_each(|index| append(&storage, index));
            disk.set_flush(Duration::from_secs(1), Duration::from_secs(1));
            (3..6).for_each(|index| append(&storage, index));
            disk.crash();
            append(&storage, 6);
            let storage = disk.open(dir.path()).unwrap();
            let extent = storage.extent();
            assert!(extent.start == 0 && (3..=6).contains(&extent.end), "{extent:?}");
            assert_eq!(disk.entry(extent.end), None);
            ends.insert(extent.end);
        }
        assert_eq!(ends.len(), 4, "every possible length occurs: {ends:?}");
    }

    #[tokio::test(start_paused = true)]
    async fn a_slow_disk_acknowledges_late_and_a_full_one_when_there_is_room() {
        let dir = tempfile::tempdir().unwrap();
        let disk = SimulatedDisk::seeded(1);
        let storage = disk.open(dir.path()).unwrap();
        let write = |index: u64| {
            let (done, completions) = tokio::sync::oneshot::channel();
            let record = Record { index, bytes: Bytes::new() };
            storage.append(vec![record], Box::new(|result| drop(done.send(result))));
            completions
        };
        let began = tokio::time::Instant::now();
        disk.set_flush(Duration::from_millis(300), Duration::from_millis(300));
        write(0).await.unwrap().unwrap();
        assert_eq!(began.elapsed(), Duration::from_millis(300));
        disk.set_full(true);
        assert!(storage.fault().is_some());
        let waits = write(1);
        tokio::time::sleep(Duration::from_secs(60)).await;
        disk.set_full(false);
        waits.await.unwrap().unwrap();
        assert!(began.elapsed() > Duration::from_secs(60));
    }
}
