//! Runs the file operations of a transfer outside the async runtime.

use std::{
    io,
    sync::{Arc, Mutex},
    time::Duration,
};

use jaco_model::{model::NodeName, sync::LockExt as _};
use jaco_volumes::{Cancellation, CopyError, LowPriorityThread};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    runtime::{Handle, RuntimeFlavor},
    sync::oneshot,
    task::spawn_blocking,
    time::{Instant, sleep},
};

use super::error::TransferError;

/// The time for which an earlier user of a copy may take to let go of it.
const LOCK_TIMEOUT: Duration = Duration::from_secs(30);
const LOCK_POLL_INTERVAL: Duration = Duration::from_millis(20);

/// Owns a source, a mirror or a repository. Dropping it cancels the work, and a panic becomes an
/// error.
pub(super) struct FileWorker<T> {
    node: NodeName,
    value: Arc<Mutex<Option<T>>>,
    thread: Option<LowPriorityThread>,
    cancellation: Cancellation,
    /// True while services wait for the work. It then has normal priority.
    pub(super) is_urgent: bool,
}

/// Starts a thread for background work. Without one, the work runs at normal priority.
fn start_thread() -> Option<LowPriorityThread> {
    // The paused clock of a simulation waits only for the runtime's own threads.
    if Handle::current().runtime_flavor() == RuntimeFlavor::CurrentThread {
        return None;
    }
    LowPriorityThread::start().ok()
}

impl FileWorker<()> {
    /// Starts a worker for jobs that keep nothing open.
    pub(super) async fn start(node: &NodeName) -> Result<Self, TransferError> {
        Self::open(node, |_| Ok(())).await
    }
}

impl<T: Send + 'static> FileWorker<T> {
    /// Starts a worker, and opens its value as soon as no other worker has it open.
    pub(super) async fn open(
        node: &NodeName,
        open: impl Fn(Cancellation) -> Result<T, CopyError> + Clone + Send + 'static,
    ) -> Result<Self, TransferError> {
        Self::open_with(node, Cancellation::default(), open).await
    }

    /// Works like [`Self::open`], for a value whose parts already know its cancellation.
    pub(super) async fn open_with(
        node: &NodeName,
        cancellation: Cancellation,
        open: impl Fn(Cancellation) -> Result<T, CopyError> + Clone + Send + 'static,
    ) -> Result<Self, TransferError> {
        let worker = Self {
            node: node.clone(),
            value: Arc::default(),
            thread: start_thread(),
            cancellation,
            is_urgent: false,
        };

        let began = Instant::now();
        loop {
            let open = open.clone();
            let cancellation = worker.cancellation.clone();
            let opening = worker.execute(move |value| {
                *value = Some(open(cancellation)?);
                Ok(())
            });
            match opening.await? {
                Ok(()) => return Ok(worker),
                Err(CopyError::Busy) if began.elapsed() < LOCK_TIMEOUT => {}
                Err(error) => return Err(TransferError::from_copy(node, error)),
            }
            sleep(LOCK_POLL_INTERVAL).await;
        }
    }

    pub(super) async fn run<R: Send + 'static>(
        &self,
        job: impl FnOnce(&mut T) -> Result<R, CopyError> + Send + 'static,
    ) -> Result<R, TransferError> {
        let result = self.execute(|value| job(value.as_mut().ok_or(CopyError::Cancelled)?)).await?;
        result.map_err(|error| TransferError::from_copy(&self.node, error))
    }

    /// Returns the result of a job, or an error if it has panicked.
    async fn execute<R: Send + 'static>(
        &self,
        job: impl FnOnce(&mut Option<T>) -> R + Send + 'static,
    ) -> Result<R, TransferError> {
        let (sender, result) = oneshot::channel();
        let value = Arc::clone(&self.value);
        let job = move || {
            // The receiver is gone if the transfer has ended meanwhile.
            let _ = sender.send(job(&mut value.lock_anyway()));
        };

        match &self.thread {
            Some(thread) if !self.is_urgent => thread.spawn(job),
            _ => {
                // A panic drops the sender, and so is noticed below.
                let _ = spawn_blocking(job).await;
            }
        }
        result.await.map_err(|_| {
            TransferError::fail(format!(
                "{}: the copy has crashed; see the daemon's log",
                self.node
            ))
        })
    }
}

impl<T> Drop for FileWorker<T> {
    fn drop(&mut self) {
        self.cancellation.cancel();
    }
}

/// Lets the jobs of a [`FileWorker`] use an async stream.
pub(in crate::node) struct BlockingStream<S> {
    stream: S,
    runtime: Handle,
}

impl<S> BlockingStream<S> {
    pub(in crate::node) fn new(stream: S) -> Self {
        Self { stream, runtime: Handle::current() }
    }
}

impl<S: AsyncReadExt + Unpin> io::Read for BlockingStream<S> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        self.runtime.block_on(self.stream.read(buffer))
    }
}

impl<S: AsyncWriteExt + Unpin> io::Write for BlockingStream<S> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.runtime.block_on(self.stream.write(bytes))
    }

    fn flush(&mut self) -> io::Result<()> {
        self.runtime.block_on(self.stream.flush())
    }
}
