//! The log on disk: append-only segments, one writer thread, group commit.
//!
//! `<directory>/LOCK`, `log-<sequence>.seg`, `snapshot-<number>.snap`. Entries, truncations, purges,
//! votes and the committed index are records of one sequence, so one flush makes all of them
//! durable and their order is never in doubt. Nothing is ever overwritten except a torn tail.
//! `docs/design/storage.md` says why.

#[cfg(any(test, feature = "testing"))]
pub(crate) mod fuzzing;
mod ledger;
mod record;
mod recover;
mod running;
mod scan;
mod segment;
mod snapshot;
#[cfg(test)]
mod tests;
mod writer;

use std::{
    collections::BTreeMap,
    fs::{File, TryLockError},
    ops::Range,
    path::{Path, PathBuf},
    sync::{
        Arc, Mutex, MutexGuard,
        atomic::{AtomicU64, Ordering},
    },
    thread::JoinHandle,
};

use bytes::Bytes;
use jaco_model::sync::LockExt as _;
use tokio::sync::mpsc;

pub(crate) use self::running::read_running;
use self::{
    ledger::{Ledger, LedgerEntry, RecordLocation},
    record::RecordContent,
    segment::{Segment, io_error},
    writer::{Closing, Operation, Writer},
};
use super::{Cell, Completion, RaftStorage, Record, StorageError, StoredSnapshot};

/// The options of a log on disk.
#[derive(Debug, Clone)]
pub struct DiskOptions {
    /// Size at which a segment is followed by a new one.
    pub segment_bytes: u64,
    /// Bytes of the newest entries that stay in memory.
    pub cache_bytes: usize,
    /// Bytes that can still be written: simulates a disk that fills up.
    #[cfg(test)]
    room: Option<Arc<AtomicU64>>,
}

impl Default for DiskOptions {
    fn default() -> Self {
        Self {
            segment_bytes: 8 << 20,
            // Most entries have a few hundred bytes. Only a member that catches up needs old ones.
            cache_bytes: 512 << 10,
            #[cfg(test)]
            room: None,
        }
    }
}

impl DiskOptions {
    /// Returns how many of `wanted` bytes can be written.
    #[cfg(not(test))]
    fn room(&self, wanted: usize) -> usize {
        wanted
    }
    #[cfg(test)]
    fn room(&self, wanted: usize) -> usize {
        let Some(room) = &self.room else { return wanted };
        let granted = usize::try_from(room.load(Ordering::SeqCst)).unwrap().min(wanted);
        room.fetch_sub(granted as u64, Ordering::SeqCst);
        granted
    }
}

/// A raft log in a directory of its own.
#[derive(Debug)]
pub struct DiskStorage {
    directory: PathBuf,
    shared: Arc<SharedDiskLog>,
    closing: Arc<Closing>,
    queue: mpsc::UnboundedSender<Operation>,
    writer: Mutex<Option<JoinHandle<()>>>,
    tickets: AtomicU64,
    saving: Mutex<()>,
    /// Held until the storage is closed.
    lock: Mutex<Option<File>>,
}

/// The data that the writer and the readers share.
#[derive(Debug)]
struct SharedDiskLog {
    inner: Mutex<DiskLogState>,
}

#[derive(Debug)]
struct DiskLogState {
    ledger: Ledger,
    segments: BTreeMap<u64, Arc<Segment>>,
    fault: Option<Arc<StorageError>>,
}

impl SharedDiskLog {
    fn lock(&self) -> MutexGuard<'_, DiskLogState> {
        self.inner.lock_anyway()
    }
    /// Records the places of entries that have become durable.
    fn record_places(&self, entries: &[(u64, u64, RecordLocation)], budget: usize) {
        let mut inner = self.lock();
        for (index, ticket, place) in entries {
            inner.ledger.place(*index, *ticket, *place);
        }
        inner.ledger.evict(budget);
    }
    /// Sets or clears the fault. Returns true if there was none before.
    fn set_fault(&self, fault: Option<Arc<StorageError>>) -> bool {
        let mut inner = self.lock();
        let news = inner.fault.is_none() && fault.is_some();
        inner.fault = fault;
        news
    }
    fn add_segment(&self, segment: Arc<Segment>) {
        self.lock().segments.insert(segment.sequence, segment);
    }
    fn remove_segment(&self, sequence: u64) {
        self.lock().segments.remove(&sequence);
    }
}

impl DiskStorage {
    /// Opens the log in `directory`, which is created if it does not exist. Cuts off a torn tail.
    ///
    /// # Errors
    /// [`StorageError`] when the directory is in use, cannot be read, or acknowledged data in it is
    /// damaged or missing.
    pub fn open(directory: impl AsRef<Path>) -> Result<Self, StorageError> {
        Self::open_with(directory, DiskOptions::default())
    }

    /// Opens the log like [`Self::open`], with other sizes.
    ///
    /// # Errors
    /// As [`Self::open`].
    pub fn open_with(
        directory: impl AsRef<Path>,
        options: DiskOptions,
    ) -> Result<Self, StorageError> {
        let directory = directory.as_ref().to_owned();
        jaco_durable::create_private_directory(&directory)
            .map_err(|e| io_error("create", &directory, e))?;
        let lock = lock(&directory.join("LOCK"))?;
        let recovered = recover::recover(&directory)?;
        let ledger = Ledger::default();
        let shared = Arc::new(SharedDiskLog {
            inner: Mutex::new(DiskLogState {
                ledger,
                segments: recovered.segments.clone(),
                fault: None,
            }),
        });
        let closing = Arc::<Closing>::default();
        let writer = Writer::new(&directory, options, shared.clone(), closing.clone(), &recovered);
        shared.lock().ledger = recovered.ledger;
        let (queue, operations) = mpsc::unbounded_channel();
        let writer = writer.map(|w| {
            std::thread::Builder::new()
                .name("raft-log".to_owned())
                .spawn(move || w.run(operations))
                .map_err(|e| io_error("start the thread that writes", &directory, e))
        });
        Ok(Self {
            shared,
            closing,
            queue,
            writer: Mutex::new(writer.transpose()?),
            tickets: AtomicU64::new(1),
            saving: Mutex::new(()),
            lock: Mutex::new(Some(lock)),
            directory,
        })
    }

    fn send(&self, contents: Vec<RecordContent>, tickets: Vec<u64>, done: Option<Completion>) {
        let operation = Operation::Write { contents, tickets, done };
        if let Err(mpsc::error::SendError(Operation::Write { done: Some(done), .. })) =
            self.queue.send(operation)
        {
            done(Err(Arc::new(StorageError::Closed)));
        }
    }
}

fn lock(path: &Path) -> Result<File, StorageError> {
    let file = File::options()
        .create(true)
        .truncate(false)
        .write(true)
        .open(path)
        .map_err(|e| io_error("open", path, e))?;
    match file.try_lock() {
        Ok(()) => Ok(file),
        Err(TryLockError::WouldBlock) => Err(StorageError::Locked { path: path.to_owned() }),
        Err(TryLockError::Error(e)) => Err(io_error("lock", path, e)),
    }
}

impl RaftStorage for DiskStorage {
    fn extent(&self) -> Range<u64> {
        self.shared.lock().ledger.extent()
    }

    fn read(&self, range: Range<u64>) -> Result<Vec<Record>, StorageError> {
        enum Source {
            Memory(Bytes),
            Disk(Arc<Segment>, RecordLocation),
        }
        let sources: Vec<(u64, Source)> = {
            let inner = self.shared.lock();
            let kept = inner.ledger.extent();
            (range.start.max(kept.start)..range.end.min(kept.end))
                .filter_map(|index| {
                    let slot = inner.ledger.slot(index)?;
                    let source = match (&slot.bytes, slot.place) {
                        (Some(bytes), _) => Source::Memory(bytes.clone()),
                        (None, Some(place)) => {
                            Source::Disk(inner.segments.get(&place.segment)?.clone(), place)
                        }
                        (None, None) => return None,
                    };
                    Some((index, source))
                })
                .collect()
        };
        let mut records = Vec::with_capacity(sources.len());
        for (index, source) in sources {
            let bytes = match source {
                Source::Memory(bytes) => bytes,
                Source::Disk(segment, place) => match segment.read(place)?.content {
                    RecordContent::Entry { index: found, bytes } if found == index => bytes,
                    _ => return Err(segment.corrupt(place.offset, "another record lies there")),
                },
            };
            records.push(Record { index, bytes });
        }
        Ok(records)
    }

    fn append(&self, records: Vec<Record>, done: Completion) {
        // The queue is filled under the lock, so that it has the order of the ledger.
        let mut inner = self.shared.lock();
        let kept = inner.ledger.extent();
        let first = records.first().filter(|_| kept.is_empty()).map_or(kept.end, |r| r.index);
        if let Some((expected, gap)) = (first..).zip(&records).find(|(at, r)| *at != r.index) {
            drop(inner);
            let gap = StorageError::Gap { expected, found: gap.index };
            return done(Err(Arc::new(gap)));
        }
        let mut contents = Vec::new();
        let mut tickets = Vec::new();
        for Record { index, bytes } in records {
            let ticket = self.tickets.fetch_add(1, Ordering::Relaxed);
            let slot = LedgerEntry { bytes: Some(bytes.clone()), place: None, ticket };
            // Checked above.
            let _ = inner.ledger.append(index, slot);
            contents.push(writer::entry(index, bytes));
            tickets.push(ticket);
        }
        self.send(contents, tickets, Some(done));
    }

    fn truncate(&self, from: u64) {
        let mut inner = self.shared.lock();
        inner.ledger.truncate(from);
        self.send(vec![RecordContent::Truncate { from }], Vec::new(), None);
    }

    fn purge(&self, through: u64, mark: Bytes) {
        let mut inner = self.shared.lock();
        inner.ledger.purge(through, mark.clone());
        self.send(vec![RecordContent::Purge { through, mark }], Vec::new(), None);
    }

    fn cell(&self, cell: Cell) -> Option<Bytes> {
        self.shared.lock().ledger.cell(cell).cloned()
    }

    fn set_cell(&self, cell: Cell, value: Bytes, done: Option<Completion>) {
        let mut inner = self.shared.lock();
        inner.ledger.set_cell(cell, value.clone());
        self.send(vec![RecordContent::Cell { cell, value }], Vec::new(), done);
    }

    fn snapshot(&self) -> Result<Option<StoredSnapshot>, StorageError> {
        let _one = self.saving.lock_anyway();
        snapshot::load(&self.directory)
    }

    fn save_snapshot(&self, stored: StoredSnapshot) -> Result<(), StorageError> {
        let _one = self.saving.lock_anyway();
        if self.closing.is_closed() {
            return Err(StorageError::Closed);
        }
        snapshot::save(&self.directory, &stored)
    }

    fn fault(&self) -> Option<Arc<StorageError>> {
        self.shared.lock().fault.clone()
    }

    fn close(&self) {
        self.closing.close();
        let _ = self.queue.send(Operation::Close);
        let writer = self.writer.lock_anyway().take();
        if writer.is_some_and(|w| w.join().is_err()) {
            tracing::error!("the thread that writes the raft log has panicked");
        }
        // A snapshot that is being written belongs to this process: nobody else may open the directory before its end.
        let _one = self.saving.lock_anyway();
        self.lock.lock_anyway().take();
    }
}

impl Drop for DiskStorage {
    fn drop(&mut self) {
        self.close();
    }
}
