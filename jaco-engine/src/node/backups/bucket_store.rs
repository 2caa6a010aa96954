//! Lets a repository of volume backups, whose calls block, use a bucket.

use std::{
    collections::BTreeMap,
    fmt, io,
    ops::Range,
    sync::{Arc, Mutex},
};

use bytes::Bytes;
use jaco_model::{error::ApiError, sync::LockExt as _};
use jaco_s3::{BucketClient, ListDepth, StoreError};
use jaco_volumes::{Cancellation, backup::BackupStore};
use tokio::runtime::Handle;

use super::{
    blocking::wait_for,
    error::TargetError,
    retries::{RequestContext, RequestRetries},
    target::StoreUser,
};

pub(super) struct BucketStore {
    client: Arc<BucketClient>,
    runtime: Handle,
    /// The context of the next request.
    context: Mutex<RequestContext>,
    cancellation: Cancellation,
}

impl fmt::Debug for BucketStore {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.client.fmt(f)
    }
}

impl BucketStore {
    pub(super) fn new(client: BucketClient, user: StoreUser) -> Self {
        let (context, cancellation) = match user {
            StoreUser::Command => (RequestContext::Interactive, Cancellation::default()),
            StoreUser::Transfer(cancellation) => (RequestContext::FirstContact, cancellation),
        };
        let context = Mutex::new(context);
        Self { client: Arc::new(client), runtime: Handle::current(), context, cancellation }
    }

    /// Sends a request about a path, and repeats it after transient errors.
    fn call<T: Send + 'static, F>(
        &self,
        path: &str,
        request: impl Fn(Arc<BucketClient>, String) -> F,
    ) -> io::Result<T>
    where
        F: Future<Output = Result<T, StoreError>> + Send + 'static,
    {
        let mut retries = RequestRetries::new(*self.context.lock_anyway());
        loop {
            let response = request(Arc::clone(&self.client), path.to_owned());
            let error = match wait_for(&self.runtime, response)? {
                Ok(response) => {
                    self.note_response();
                    return Ok(response);
                }
                Err(error) if self.cancellation.is_cancelled() => {
                    return Err(convert_store_error(error));
                }
                Err(error) => error,
            };

            let delay = retries.choose_delay(error).map_err(|error| self.give_up(error))?;
            wait_for(&self.runtime, async move { tokio::time::sleep(delay).await })?;
        }
    }

    fn note_response(&self) {
        let mut context = self.context.lock_anyway();
        if *context == RequestContext::FirstContact {
            *context = RequestContext::Ongoing;
        }
    }

    fn give_up(&self, error: StoreError) -> io::Error {
        // The requests that clean up must not delay the report of the failure by more minutes.
        if error.is_transient() {
            *self.context.lock_anyway() = RequestContext::Interactive;
        }
        convert_store_error(error)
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
