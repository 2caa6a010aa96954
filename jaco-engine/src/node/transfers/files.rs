//! Runs the file operations of a transfer outside the async runtime.

use std::{
    io,
    sync::{Arc, Mutex},
    time::Duration,
};

use jaco_api::{
    error::{ApiError, ErrorCode},
    model::NodeName,
    sync::LockExt as _,
};
use jaco_volumes::{Cancellation, CopyError, LowPriorityThread};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    runtime::{Handle, RuntimeFlavor},
    sync::oneshot,
    task::spawn_blocking,
    time::{Instant, sleep},
};

/// The time for which an earlier user of a copy may take to let go of it.
const LOCK_TIMEOUT: Duration = Duration::from_secs(30);

pub(super) fn convert_copy_error(node: &NodeName, error: impl Into<CopyError>) -> ApiError {
    let error = error.into();
    let code = match error {
        CopyError::Busy | CopyError::Cancelled => ErrorCode::Conflict,
        _ if error.is_disk_full() => ErrorCode::DiskFull,
        _ => ErrorCode::TransferFailed,
    };
    ApiError::new(code, format!("{node}: {error}"))
}

/// Owns a source or a mirror. Dropping it cancels the work, and a panic becomes an error.
pub(super) struct FileWorker<T> {
    node: NodeName,
    value: Arc<Mutex<Option<T>>>,
    thread: Option<LowPriorityThread>,
    cancellation: Cancellation,
    /// True while services wait for the work. It then has normal priority.
    pub(super) is_urgent: bool,
}

impl<T: Send + 'static> FileWorker<T> {
    pub(super) async fn open(
        node: &NodeName,
        open: impl Fn(Cancellation) -> Result<T, CopyError> + Clone + Send + 'static,
    ) -> Result<Self, ApiError> {
        // The paused clock of a simulation waits only for the runtime's own threads.
        let is_threaded = Handle::current().runtime_flavor() != RuntimeFlavor::CurrentThread;
        let thread = is_threaded.then(LowPriorityThread::start).and_then(Result::ok);
        let worker = Self {
            node: node.clone(),
            value: Arc::default(),
            thread,
            cancellation: Cancellation::default(),
            is_urgent: false,
        };
        let began = Instant::now();
        loop {
            let open = open.clone();
            let cancellation = worker.cancellation.clone();
            match worker
                .execute(move |value| open(cancellation).map(|opened| *value = Some(opened)))
                .await
            {
                Err(error)
                    if error.code == ErrorCode::Conflict && began.elapsed() < LOCK_TIMEOUT =>
                {
                    sleep(Duration::from_millis(20)).await
                }
                opened => return opened.map(|()| worker),
            }
        }
    }

    pub(super) async fn run<R: Send + 'static>(
        &self,
        job: impl FnOnce(&mut T) -> Result<R, CopyError> + Send + 'static,
    ) -> Result<R, ApiError> {
        self.execute(|value| job(value.as_mut().ok_or(CopyError::Cancelled)?)).await
    }

    async fn execute<R: Send + 'static>(
        &self,
        job: impl FnOnce(&mut Option<T>) -> Result<R, CopyError> + Send + 'static,
    ) -> Result<R, ApiError> {
        let (sender, result) = oneshot::channel();
        let value = Arc::clone(&self.value);
        let job = move || drop(sender.send(job(&mut value.lock_anyway())));
        match self.thread.as_ref().filter(|_| !self.is_urgent) {
            Some(thread) => thread.spawn(job),
            None => drop(spawn_blocking(job).await),
        }
        let result = result.await.map_err(|_| {
            super::refuse(format!("{}: the copy has crashed; see the daemon's log", self.node))
        })?;
        result.map_err(|error| convert_copy_error(&self.node, error))
    }
}

impl<T> Drop for FileWorker<T> {
    fn drop(&mut self) {
        self.cancellation.cancel();
    }
}

/// Lets the jobs of a [`FileWorker`] use an async stream.
pub(super) struct BlockingStream<S>(S, Handle);

impl<S> BlockingStream<S> {
    pub(super) fn new(stream: S) -> Self {
        Self(stream, Handle::current())
    }
}

impl<S: AsyncReadExt + Unpin> io::Read for BlockingStream<S> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        self.1.block_on(self.0.read(buffer))
    }
}

impl<S: AsyncWriteExt + Unpin> io::Write for BlockingStream<S> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.1.block_on(self.0.write(bytes))
    }

    fn flush(&mut self) -> io::Result<()> {
        self.1.block_on(self.0.flush())
    }
}
