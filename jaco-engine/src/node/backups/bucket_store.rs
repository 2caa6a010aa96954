//! Lets a repository of volume backups, whose calls block, use a bucket.

use std::{collections::BTreeMap, fmt, io, ops::Range, sync::Arc, time::Duration};

use bytes::Bytes;
use jaco_api::error::ApiError;
use jaco_s3::{BucketClient, ListDepth, StoreError};
use jaco_volumes::backup::BackupStore;
use tokio::runtime::Handle;

use super::{blocking::wait_for, error::TargetError};
use crate::retry::Backoff;

/// A backup has thousands of requests, and stores expect clients to repeat a few of them.
const MAX_ATTEMPTS: usize = 5;
const FIRST_RETRY_DELAY: Duration = Duration::from_millis(500);
const MAX_RETRY_DELAY: Duration = Duration::from_secs(8);

pub(super) struct BucketStore {
    pub(super) client: Arc<BucketClient>,
    pub(super) runtime: Handle,
}

impl fmt::Debug for BucketStore {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.client.fmt(f)
    }
}

impl BucketStore {
    /// Sends a request about a path, and repeats it after transient errors.
    fn call<T: Send + 'static, F>(
        &self,
        path: &str,
        request: impl Fn(Arc<BucketClient>, String) -> F,
    ) -> io::Result<T>
    where
        F: Future<Output = Result<T, StoreError>> + Send + 'static,
    {
        let mut delays = Backoff::new(FIRST_RETRY_DELAY, MAX_RETRY_DELAY);
        let mut attempt = 1;
        loop {
            let response = request(Arc::clone(&self.client), path.to_owned());
            let error = match wait_for(&self.runtime, response)? {
                Ok(response) => return Ok(response),
                Err(error) => error,
            };
            if !error.is_transient() || attempt == MAX_ATTEMPTS {
                return Err(convert_store_error(error));
            }

            tracing::debug!(%error, path, attempt, "repeating a request to the store");
            let delay = delays.pause();
            wait_for(&self.runtime, async move { tokio::time::sleep(delay).await })?;
            attempt += 1;
        }
    }
}

/// Converts an error. Repositories recognize a missing file by the error's kind.
fn convert_store_error(error: StoreError) -> io::Error {
    let kind = if error.is_missing_file() { io::ErrorKind::NotFound } else { io::ErrorKind::Other };
    io::Error::new(kind, ApiError::from(TargetError::Store(error)).message)
}

impl BackupStore for BucketStore {
    fn list(&self, directory: &str) -> io::Result<BTreeMap<String, u64>> {
        self.call(&format!("{directory}/"), |client, beginning| async move {
            client.list(&beginning, ListDepth::Recursive).await
        })
    }

    fn read(&self, path: &str, range: Option<Range<u64>>) -> io::Result<Vec<u8>> {
        self.call(path, |client, path| {
            let range = range.clone();
            async move { client.download(&path, range).await }
        })
    }

    fn write(&self, path: &str, bytes: &[u8]) -> io::Result<()> {
        let content = Bytes::copy_from_slice(bytes);
        self.call(path, |client, path| {
            let content = content.clone();
            async move { client.upload(&path, content).await }
        })
    }

    fn remove(&self, path: &str) -> io::Result<()> {
        self.call(path, |client, path| async move { client.delete(&path).await })
    }
}
