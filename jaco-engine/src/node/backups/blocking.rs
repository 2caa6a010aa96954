//! Lets async code wait for the disk, and threads that copy files wait for async code.

use std::{io, sync::mpsc};

use jaco_model::error::{ApiError, ErrorCode};
use tokio::{runtime::Handle, task::spawn_blocking};

use super::error::TargetError;

/// Runs work that waits for the disk.
pub(super) async fn run_blocking<T: Send + 'static>(
    work: impl FnOnce() -> Result<T, TargetError> + Send + 'static,
) -> Result<T, ApiError> {
    let result = spawn_blocking(work).await.map_err(|panicked| {
        ApiError::new(ErrorCode::BackupFailed, format!("the backup has failed: {panicked}"))
    })?;
    Ok(result?)
}

/// Waits for async work on a thread outside the runtime. Unlike `block_on`, it fails cleanly if the
/// runtime stops.
pub(in crate::node) fn wait_for<T: Send + 'static>(
    runtime: &Handle,
    work: impl Future<Output = T> + Send + 'static,
) -> io::Result<T> {
    let (sender, result) = mpsc::channel();
    runtime.spawn(async move { drop(sender.send(work.await)) });
    result.recv().map_err(io::Error::other)
}
