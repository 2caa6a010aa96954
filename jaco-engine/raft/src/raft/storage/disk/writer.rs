//! The thread that writes the log. It combines waiting writes into one write and one flush.
//!
//! In: operations in order. Out: bytes on disk, then the completions. A full disk makes it wait and retry. Any other
//! failure ends writing permanently, because the data lost by a failed flush is unknown.

use std::{
    path::{Path, PathBuf},
    sync::{Arc, Condvar, Mutex, PoisonError},
    time::Duration,
};

use bytes::Bytes;
use jaco_model::sync::LockExt as _;
use tokio::sync::mpsc;

use super::{
    DiskOptions, SharedDiskLog,
    ledger::{Ledger, LedgerEntry, RecordLocation},
    record::{self, RecordContent},
    recover::Recovered,
    segment::Segment,
};
use crate::raft::storage::{Completion, StorageError};

/// Size from which on a write takes no further operations.
const BATCH_BYTES: usize = 4 << 20;
/// Delay between two attempts to write to a full disk.
const FULL_DISK_RETRY_DELAY: Duration = Duration::from_millis(500);

/// An operation in the writer's queue.
pub(super) enum Operation {
    /// New records. `tickets` are those of the entries among them, in order.
    Write { contents: Vec<RecordContent>, tickets: Vec<u64>, done: Option<Completion> },
    /// Ends the writer.
    Close,
}

/// Wakes the writer out of its pauses when the storage is closed.
#[derive(Debug, Default)]
pub(super) struct Closing {
    closed: Mutex<bool>,
    woken: Condvar,
}

impl Closing {
    pub(super) fn close(&self) {
        *self.closed.lock_anyway() = true;
        self.woken.notify_all();
    }
    pub(super) fn is_closed(&self) -> bool {
        *self.closed.lock_anyway()
    }
    /// Waits for this time. Returns true if the storage was closed.
    fn pause(&self, span: Duration) -> bool {
        let closed = self.closed.lock_anyway();
        *self
            .woken
            .wait_timeout_while(closed, span, |closed| !*closed)
            .unwrap_or_else(PoisonError::into_inner)
            .0
    }
}

/// The state of the writing thread.
pub(super) struct Writer {
    directory: PathBuf,
    options: DiskOptions,
    shared: Arc<SharedDiskLog>,
    closing: Arc<Closing>,
    active: Arc<Segment>,
    /// Bytes of the active segment that are durable.
    durable: u64,
    /// The bytes after those; the first `written` of them are in the file already.
    pending: Vec<u8>,
    written: usize,
    /// The content of the files, without places.
    mirror: Ledger,
    /// Segments, oldest first, with the index after the highest entry ever written to each.
    segments: Vec<(Arc<Segment>, u64)>,
    failed: Option<Arc<StorageError>>,
}

/// The effects of one write.
#[derive(Default)]
struct WriteBatch {
    /// Index, ticket and place of new entries.
    entries: Vec<(u64, u64, RecordLocation)>,
    done: Vec<Completion>,
    purged: Option<u64>,
    flush: bool,
    close: bool,
}

impl Writer {
    pub(super) fn new(
        directory: &Path,
        options: DiskOptions,
        shared: Arc<SharedDiskLog>,
        closing: Arc<Closing>,
        recovered: &Recovered,
    ) -> Option<Self> {
        let segments: Vec<_> = recovered
            .segments
            .iter()
            .map(|(s, segment)| {
                (segment.clone(), recovered.ends.get(s).copied().unwrap_or_default())
            })
            .collect();
        Some(Self {
            directory: directory.to_owned(),
            options,
            shared,
            closing,
            active: segments.last()?.0.clone(),
            durable: recovered.end,
            pending: Vec::new(),
            written: 0,
            mirror: Ledger::from_checkpoint(&recovered.ledger.checkpoint()),
            segments,
            failed: None,
        })
    }

    pub(super) fn run(mut self, mut queue: mpsc::UnboundedReceiver<Operation>) {
        while let Some(first) = queue.blocking_recv() {
            let mut batch = WriteBatch::default();
            self.take(first, &mut batch);
            while !batch.close && self.pending.len() < BATCH_BYTES {
                let Ok(next) = queue.try_recv() else { break };
                self.take(next, &mut batch);
            }
            let close = batch.close;
            self.finish(batch);
            if close {
                break;
            }
        }
        queue.close();
        while let Ok(operation) = queue.try_recv() {
            if let Operation::Write { done: Some(done), .. } = operation {
                done(Err(Arc::new(StorageError::Closed)));
            }
        }
    }

    /// Encodes an operation after those that wait already.
    fn take(&mut self, operation: Operation, batch: &mut WriteBatch) {
        let Operation::Write { contents, tickets, done } = operation else {
            batch.close = true;
            batch.flush = true;
            return;
        };
        let mut tickets = tickets.into_iter();
        for content in contents {
            let at = self.pending.len();
            record::encode(&mut self.pending, self.active.salt, self.durable, &content);
            let place = RecordLocation {
                segment: self.active.sequence,
                offset: self.durable + at as u64,
                len: self.pending.len() - at,
            };
            match &content {
                RecordContent::Entry { index, .. } => {
                    batch.entries.extend(tickets.next().map(|ticket| (*index, ticket, place)));
                }
                RecordContent::Purge { through, .. } => {
                    batch.purged = batch.purged.max(Some(*through));
                    batch.flush = true;
                }
                _ => {}
            }
            self.mirror_content(&content);
        }
        if let Some(done) = done {
            batch.done.push(done);
            batch.flush = true;
        }
    }

    fn mirror_content(&mut self, content: &RecordContent) {
        match content {
            RecordContent::Entry { index, .. } => {
                let end = self.segments.last_mut().map(|(_, end)| end);
                if let Some(end) = end {
                    *end = (*end).max(index + 1);
                }
                // The storage has refused gaps already.
                let _ = self.mirror.append(*index, LedgerEntry::default());
            }
            RecordContent::Cell { cell, value } => self.mirror.set_cell(*cell, value.clone()),
            RecordContent::Truncate { from } => self.mirror.truncate(*from),
            RecordContent::Purge { through, mark } => self.mirror.purge(*through, mark.clone()),
            RecordContent::Checkpoint(_) => {}
        }
    }

    /// Writes the pending records and completes their operations.
    fn finish(&mut self, batch: WriteBatch) {
        let result = self.write_until_done(batch.flush);
        if result.is_ok() && batch.flush {
            self.shared.record_places(&batch.entries, self.options.cache_bytes);
        }
        for done in batch.done {
            done(result.clone());
        }
        if result.is_err() {
            return;
        }
        if let Some(through) = batch.purged {
            self.drop_segments(through);
        }
        if batch.flush && self.durable >= self.options.segment_bytes {
            self.rotate();
        }
    }

    /// Retries until everything is on disk or writing has failed permanently.
    fn write_until_done(&mut self, flush: bool) -> Result<(), Arc<StorageError>> {
        if let Some(failed) = &self.failed {
            return Err(failed.clone());
        }
        loop {
            let error = match self.write(flush) {
                Ok(()) => {
                    self.shared.set_fault(None);
                    return Ok(());
                }
                Err(error) => Arc::new(error),
            };
            if self.shared.set_fault(Some(error.clone())) {
                tracing::error!(%error, "the raft log cannot be written");
            }
            // After a failed write everything since the last flush is written again.
            self.written = 0;
            if !error.passes() || self.closing.pause(FULL_DISK_RETRY_DELAY) {
                self.failed = Some(error.clone());
                return Err(error);
            }
        }
    }

    fn write(&mut self, flush: bool) -> Result<(), StorageError> {
        let fresh = &self.pending[self.written..];
        if !fresh.is_empty() {
            let offset = self.durable + self.written as u64;
            let room = self.options.room(fresh.len());
            self.active.write(&fresh[..room], offset)?;
            if room < fresh.len() {
                return Err(super::segment::write_error(
                    &self.active.path,
                    std::io::ErrorKind::StorageFull.into(),
                ));
            }
            self.written = self.pending.len();
        }
        if flush && !self.pending.is_empty() {
            self.active.flush()?;
            self.durable += self.pending.len() as u64;
            self.pending.clear();
            self.written = 0;
        }
        Ok(())
    }

    /// Begins the next segment. If there is no space for it, the present one continues to grow.
    fn rotate(&mut self) {
        let sequence = self.active.sequence + 1;
        match Segment::create(&self.directory, sequence, self.mirror.checkpoint()) {
            Ok((segment, len)) => {
                self.active = Arc::new(segment);
                self.durable = len;
                self.segments.push((self.active.clone(), 0));
                self.shared.add_segment(self.active.clone());
            }
            Err(error) => tracing::warn!(%error, "cannot begin a new segment of the raft log"),
        }
    }

    /// Removes the oldest segments that hold no entry after `through`. The purge is durable by now.
    fn drop_segments(&mut self, through: u64) {
        let dead = self
            .segments
            .iter()
            .take(self.segments.len() - 1)
            .take_while(|(_, end)| *end <= through + 1)
            .count();
        for (segment, _) in self.segments.drain(..dead).collect::<Vec<_>>() {
            self.shared.remove_segment(segment.sequence);
            // A segment that cannot be removed now is removed with the next purge after a restart.
            if let Err(error) = segment.remove() {
                tracing::warn!(%error, "cannot remove a purged segment of the raft log");
            }
        }
        if dead > 0 {
            let _ = jaco_durable::flush_directory_of(&self.active.path);
        }
    }
}

/// Creates the record of an entry.
pub(super) fn entry(index: u64, bytes: Bytes) -> RecordContent {
    RecordContent::Entry { index, bytes }
}
