//! Writes the access log in batches, from a thread of its own. Requests never wait for the log.

use std::{
    cell::RefCell,
    io, mem,
    sync::{
        Arc, Mutex,
        atomic::{AtomicBool, AtomicU64, Ordering::Relaxed},
    },
    thread::{self, JoinHandle, Thread},
    time::{Duration, Instant},
};

use jaco_api::sync::LockExt as _;
use jaco_ingress::proxy::ACCESS_LOG;
use tracing::{Event, Subscriber};
use tracing_subscriber::{Layer, layer::Context};

/// The time for which lines are collected.
const BATCH_INTERVAL: Duration = Duration::from_millis(20);
/// The size of the waiting lines above which new ones are dropped.
const MAX_BATCH_BYTES: usize = 4 << 20;
/// The pause after dropped lines have been reported.
const WARNING_INTERVAL: Duration = Duration::from_secs(60);

/// Appends a log line to a buffer.
pub(super) type Encode = fn(&Event<'_>, &mut Vec<u8>);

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

#[derive(Default)]
struct Queue {
    batch: Mutex<Batch>,
    is_full: AtomicBool,
    is_closed: AtomicBool,
    dropped: AtomicU64,
}

/// The layer that takes the events of requests. No other layer sees them.
pub(super) struct AccessLog {
    queue: Arc<Queue>,
    encode: Encode,
    writer: Thread,
}

/// Writes the last lines when it is dropped.
pub(super) struct AccessLogGuard {
    queue: Arc<Queue>,
    writer: Option<JoinHandle<()>>,
}

impl AccessLog {
    pub(super) fn start(
        encode: Encode,
        write: impl FnMut(&Batch) + Send + 'static,
    ) -> io::Result<(Self, AccessLogGuard)> {
        let queue = Arc::<Queue>::default();
        let shared = Arc::clone(&queue);
        let writer = thread::Builder::new()
            .name("access-log".to_owned())
            .spawn(move || shared.write_batches(write))?;
        let layer = Self { queue: Arc::clone(&queue), encode, writer: writer.thread().clone() };
        Ok((layer, AccessLogGuard { queue, writer: Some(writer) }))
    }

    fn push(&self, line: &[u8]) {
        let mut batch = self.queue.batch.lock_anyway();
        if batch.ends.is_empty() {
            self.writer.unpark();
        }
        batch.bytes.extend_from_slice(line);
        let end = batch.bytes.len();
        batch.ends.push(end);
        self.queue.is_full.store(end >= MAX_BATCH_BYTES, Relaxed);
    }
}

impl<S: Subscriber> Layer<S> for AccessLog {
    fn event_enabled(&self, event: &Event<'_>, _: Context<'_, S>) -> bool {
        thread_local!(static LINE: RefCell<Vec<u8>> = const { RefCell::new(Vec::new()) });
        if event.metadata().target() != ACCESS_LOG {
            return true;
        }

        if self.queue.is_full.load(Relaxed) {
            self.queue.dropped.fetch_add(1, Relaxed);
            return false;
        }

        // The buffer is gone only while its thread ends.
        let _ = LINE.try_with(|line| {
            let mut line = line.borrow_mut();
            line.clear();
            (self.encode)(event, &mut line);
            self.push(&line);
        });
        false
    }
}

impl Queue {
    fn write_batches(&self, mut write: impl FnMut(&Batch)) {
        let mut taken = Batch::default();
        let mut warned_at = None::<Instant>;
        loop {
            if !self.is_closed.load(Relaxed) {
                // The first line of a batch wakes this thread, which then lets more lines arrive.
                thread::park();
                thread::park_timeout(BATCH_INTERVAL);
            }
            let is_last = self.is_closed.load(Relaxed);

            let mut waiting = self.batch.lock_anyway();
            mem::swap(&mut taken, &mut *waiting);
            self.is_full.store(false, Relaxed);
            drop(waiting);

            write(&taken);
            if self.dropped.load(Relaxed) > 0
                && warned_at.is_none_or(|at| at.elapsed() > WARNING_INTERVAL)
            {
                warned_at = Some(Instant::now());
                tracing::warn!(
                    lines = self.dropped.swap(0, Relaxed),
                    "dropped access log lines because the log is too slow"
                );
            }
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

impl Drop for AccessLogGuard {
    fn drop(&mut self) {
        self.queue.is_closed.store(true, Relaxed);
        if let Some(writer) = self.writer.take() {
            writer.thread().unpark();
            // A failure to log cannot be logged.
            let _ = writer.join();
        }
    }
}

#[cfg(test)]
mod tests {
    use tracing_subscriber::layer::SubscriberExt as _;

    use super::*;

    #[test]
    fn requests_do_not_wait_for_the_log_and_only_an_overflow_is_dropped() {
        for (requests, expected) in [(100, 100..=100), (10_000, 4096..=8192)] {
            let written = Arc::new(Mutex::new(0));
            let counter = Arc::clone(&written);
            let blocked = written.lock().unwrap();
            let count = move |batch: &Batch| {
                *counter.lock().unwrap() += batch.lines().filter(|line| line.len() == 1024).count()
            };
            let (layer, guard) =
                AccessLog::start(|_, line| line.resize(1024, b'x'), count).unwrap();
            tracing::subscriber::with_default(tracing_subscriber::registry().with(layer), || {
                tracing::info!("another line");
                (0..requests).for_each(|_| tracing::info!(target: ACCESS_LOG, "request"));
            });
            drop((blocked, guard));
            assert!(expected.contains(&*written.lock().unwrap()), "{written:?}");
        }
    }
}
