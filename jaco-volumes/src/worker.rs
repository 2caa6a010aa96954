//! Keeps long file operations from disturbing the process that runs them.

use std::{
    io,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
        mpsc,
    },
    thread,
};

use crate::error::{CopyError, Result};

/// The I/O priority of a thread follows its niceness.
const NICENESS: i32 = 10;
const MAX_QUEUED_JOBS: usize = 8;

/// Ends the work of a source or a mirror from another thread.
#[derive(Debug, Clone, Default)]
pub struct Cancellation(Arc<AtomicBool>);

impl Cancellation {
    /// Makes the work fail with [`CopyError::Cancelled`] after its current chunk.
    pub fn cancel(&self) {
        self.0.store(true, Ordering::Relaxed);
    }

    /// Returns whether the work was cancelled.
    #[doc(hidden)]
    #[must_use]
    pub fn is_cancelled(&self) -> bool {
        self.0.load(Ordering::Relaxed)
    }

    pub(crate) fn check(&self) -> Result<()> {
        if self.is_cancelled() { Err(CopyError::Cancelled) } else { Ok(()) }
    }
}

/// A thread with low CPU and I/O priority. It ends when its last handle is dropped, or a job
/// panics.
#[derive(Debug, Clone)]
pub struct LowPriorityThread(mpsc::SyncSender<Box<dyn FnOnce() + Send>>);

impl LowPriorityThread {
    /// Starts the thread.
    ///
    /// # Errors
    /// Fails if the process may not have more threads.
    pub fn start() -> io::Result<Self> {
        let (sender, jobs) = mpsc::sync_channel::<Box<dyn FnOnce() + Send>>(MAX_QUEUED_JOBS);
        thread::Builder::new().name("volume-copy".to_owned()).spawn(move || {
            // This fails only if the priority is even lower already.
            let _ = rustix::process::setpriority_process(Some(rustix::thread::gettid()), NICENESS);
            for job in jobs {
                job();
            }
        })?;
        Ok(Self(sender))
    }

    /// Queues a job, and blocks while eight are waiting. If the thread has ended, the job is
    /// dropped.
    pub fn spawn(&self, job: impl FnOnce() + Send + 'static) {
        let _ = self.0.send(Box::new(job));
    }
}
