//! Keeps a repository of volume backups in a bucket.

use std::{
    collections::BTreeMap,
    fmt, io,
    ops::Range,
    sync::{Arc, mpsc},
    time::Duration,
};

use http::StatusCode;
use jaco_api::error::ApiError;
use jaco_s3::{BucketClient, StoreError, Upload};
use jaco_volumes::backup::BackupStore;
use tokio::runtime::Handle;

use super::error::TargetError;
use crate::retry::Backoff;

/// A backup has thousands of requests, and stores expect clients to repeat a few of them.
const MAX_ATTEMPTS: usize = 5;

/// Waits for async work on a thread outside the runtime. Unlike `block_on`, it fails cleanly if the runtime stops.
pub(in crate::node) fn wait_for<T: Send + 'static>(
    runtime: &Handle,
    work: impl Future<Output = T> + Send + 'static,
) -> io::Result<T> {
    let (sender, result) = mpsc::channel();
    runtime.spawn(async move { drop(sender.send(work.await)) });
    result.recv().map_err(io::Error::other)
}

pub(super) struct BucketStore(pub(super) Arc<BucketClient>, pub(super) Handle);

impl fmt::Debug for BucketStore {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.bucket.fmt(f)
    }
}

impl BucketStore {
    fn call<T: Send + 'static, F>(
        &self,
        path: &str,
        request: impl Fn(Arc<BucketClient>, String) -> F,
    ) -> io::Result<T>
    where
        F: Future<Output = Result<T, StoreError>> + Send + 'static,
    {
        let mut delays = Backoff::new(Duration::from_millis(500), Duration::from_secs(8));
        let mut attempts = 1..MAX_ATTEMPTS;
        loop {
            let error = match wait_for(&self.1, request(Arc::clone(&self.0), path.to_owned()))? {
                Ok(response) => return Ok(response),
                Err(error) => error,
            };
            let (may_pass, kind) = match &error {
                StoreError::Refused { reason, .. } if reason.starts_with("NoSuchKey") => {
                    (false, io::ErrorKind::NotFound)
                }
                StoreError::Refused { status, .. } => (
                    status.is_server_error() || *status == StatusCode::TOO_MANY_REQUESTS,
                    io::ErrorKind::Other,
                ),
                other => (matches!(other, StoreError::Request(..)), io::ErrorKind::Other),
            };
            if !may_pass || attempts.next().is_none() {
                return Err(io::Error::new(kind, ApiError::from(TargetError::from(error)).message));
            }
            let delay = delays.pause();
            wait_for(&self.1, async move { tokio::time::sleep(delay).await })?;
        }
    }
}

impl BackupStore for BucketStore {
    fn list(&self, directory: &str) -> io::Result<BTreeMap<String, u64>> {
        self.call(
            directory,
            |client, path| async move { client.list(&format!("{path}/"), true).await },
        )
    }

    fn read(&self, path: &str, range: Option<Range<u64>>) -> io::Result<Vec<u8>> {
        self.call(path, |client, path| {
            let range = range.clone();
            async move { client.download(&path, range).await }
        })
    }

    fn write(&self, path: &str, bytes: &[u8]) -> io::Result<()> {
        self.call(path, |client, path| {
            let upload = Upload::from_bytes(bytes);
            async move { client.upload(&path, upload).await }
        })
    }

    fn remove(&self, path: &str) -> io::Result<()> {
        self.call(path, |client, path| async move { client.delete(&path).await })
    }
}
