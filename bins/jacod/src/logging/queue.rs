//! Writes log lines from a thread of their own, so that a stalled journal or pipe stalls nothing else.

use std::{
    io, mem,
    sync::{
        Arc, Mutex,
        atomic::{AtomicBool, AtomicU64, Ordering::Relaxed},
        mpsc,
    },
    thread::{self, Thread},
    time::{Duration, Instant},
};

use jaco_model::sync::LockExt as _;

/// The size of the waiting lines above which new ones are dropped.
const MAX_BATCH_BYTES: usize = 4 << 20;
/// The pause after dropped lines have been reported.
const WARNING_INTERVAL: Duration = Duration::from_secs(60);
/// How long the last lines may delay the daemon's exit.
const FLUSH_TIMEOUT: Duration = Duration::from_secs(5);

/// Each kind has its own queue, so that a flood of requests cannot displace an error.
#[derive(Clone, Copy)]
pub(super) enum LogKind {
    Daemon,
    Access,
}

impl LogKind {
    fn name(self) -> &'static str {
        match self {
            Self::Daemon => "daemon",
            Self::Access => "access",
        }
    }

    /// Returns the time for which lines are collected.
    fn batch_interval(self) -> Duration {
        match self {
            // A crash would lose the lines that explain it.
            Self::Daemon => Duration::ZERO,
            Self::Access => Duration::from_millis(20),
        }
    }
}

/// Lines that wait to be written.
#[derive(Default)]
pub(super) struct Batch {
    pub(super) bytes: Vec<u8>,
    /// The offset after each line.
    ends: Vec<usize>,
}

impl Batch {
    pub(super) fn lines(&self) -> impl Iterator<Item = &[u8]> {
        let mut start = 0;
        self.ends.iter().map(move |&end| {
            let line = &self.bytes[start..end];
            start = end;
            line
        })
    }
}

/// The state that the writing thread shares with the others.
#[derive(Default)]
struct Backlog {
    batch: Mutex<Batch>,
    is_full: AtomicBool,
    is_closed: AtomicBool,
    dropped: AtomicU64,
}

/// Takes lines without ever waiting for their destination.
pub(super) struct LineQueue {
    backlog: Arc<Backlog>,
    writer: Thread,
}

/// Writes the last lines when it is dropped.
pub(super) struct FlushGuard {
    queue: Arc<LineQueue>,
    /// Disconnects when the writing thread ends.
    ended: mpsc::Receiver<()>,
}

impl LineQueue {
    pub(super) fn start(
        kind: LogKind,
        write: impl FnMut(&Batch) + Send + 'static,
    ) -> io::Result<(Arc<Self>, FlushGuard)> {
        let backlog = Arc::<Backlog>::default();
        let shared = Arc::clone(&backlog);
        let (running, ended) = mpsc::channel();
        let writer =
            thread::Builder::new().name(format!("{}-log", kind.name())).spawn(move || {
                shared.write_batches(kind, write);
                drop(running);
            })?;

        let queue = Arc::new(Self { backlog, writer: writer.thread().clone() });
        Ok((Arc::clone(&queue), FlushGuard { queue, ended }))
    }

    /// Queues a line, or counts it as dropped if the queue is full.
    pub(super) fn push(&self, line: &[u8]) {
        self.push_with(|| line);
    }

    /// Like [`Self::push`], but does not encode a line that would be dropped.
    pub(super) fn push_with<'a>(&self, encode: impl FnOnce() -> &'a [u8]) {
        if self.backlog.is_full.load(Relaxed) {
            self.backlog.dropped.fetch_add(1, Relaxed);
            return;
        }

        let line = encode();
        let mut batch = self.backlog.batch.lock_anyway();
        if batch.ends.is_empty() {
            self.writer.unpark();
        }
        batch.bytes.extend_from_slice(line);
        let end = batch.bytes.len();
        batch.ends.push(end);
        self.backlog.is_full.store(end >= MAX_BATCH_BYTES, Relaxed);
    }
}

/// `tracing-subscriber` writes each line with a single call.
impl io::Write for &LineQueue {
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        self.push(line);
        Ok(line.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl Backlog {
    fn write_batches(&self, kind: LogKind, mut write: impl FnMut(&Batch)) {
        let mut taken = Batch::default();
        let mut warned_at = None::<Instant>;
        loop {
            if !self.is_closed.load(Relaxed) {
                // The first line of a batch wakes this thread, which then lets more lines arrive.
                thread::park();
                thread::park_timeout(kind.batch_interval());
            }
            let is_last = self.is_closed.load(Relaxed);

            let mut waiting = self.batch.lock_anyway();
            mem::swap(&mut taken, &mut *waiting);
            self.is_full.store(false, Relaxed);
            drop(waiting);

            // The queue has just been emptied, so it has room for the warning.
            if self.dropped.load(Relaxed) > 0
                && warned_at.is_none_or(|at| at.elapsed() > WARNING_INTERVAL)
            {
                warned_at = Some(Instant::now());
                let lines = self.dropped.swap(0, Relaxed);
                let name = kind.name();
                tracing::warn!(lines, "dropped {name} log lines because the log is too slow");
            }

            write(&taken);
            if is_last {
                return;
            }

            // The buffer is reused, but gives back the memory of a burst.
            taken.bytes.shrink_to(taken.bytes.len() * 4);
            taken.bytes.clear();
            taken.ends.clear();
        }
    }
}

impl Drop for FlushGuard {
    fn drop(&mut self) {
        self.queue.backlog.is_closed.store(true, Relaxed);
        self.queue.writer.unpark();
        // A failure to log cannot be logged.
        let _ = self.ended.recv_timeout(FLUSH_TIMEOUT);
    }
}
