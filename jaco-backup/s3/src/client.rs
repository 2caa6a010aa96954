//! Stores, reads, lists and deletes the files of one bucket, each within a time limit.

use std::{collections::BTreeMap, error::Error, fmt, ops::Range, time::Duration};

use bytes::Bytes;
use http::StatusCode;
use jaco_https::{
    HttpsError, configure_client, load_system_roots, read_body,
    reqwest::{Client, Response, redirect::Policy},
};
use jaco_model::model::{BackupBucket, Digest, Timestamp};
use sha2::{Digest as _, Sha256};
use tokio::time::timeout;

use crate::{
    AccessKey,
    error::{StoreError, StoreFailure},
    request::{BucketAccess, StoreRequest},
    responses::{InvalidList, ListPage, Refusal},
    upload::{UploadBody, UploadFile},
};

/// The time for a request or a response, besides the time for its body.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(30);
/// A body that is transferred more slowly times out.
const MIN_BYTES_PER_SECOND: u64 = 32 << 10;
/// The maximum length of a file that is read into memory.
const MAX_FILE_BYTES: usize = 1 << 30;
/// The maximum length of a list or an error. A list of a thousand files has about 500 kB.
const MAX_XML_BYTES: usize = 4 << 20;

/// Calls the store of one bucket.
pub struct BucketClient {
    pub(crate) http: Client,
    access: BucketAccess,
    clock: Box<dyn Fn() -> Timestamp + Send + Sync>,
}

/// How far a list descends into directories.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum ListDepth {
    /// Lists directories instead of the files in them.
    OneLevel,
    /// Lists the files at any depth.
    Recursive,
}

impl fmt::Debug for BucketClient {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.bucket())
    }
}

impl BucketClient {
    /// Creates a client that trusts the system's CAs, without connecting. With `is_host_style`, the
    /// bucket's name is a part of the host name instead of the path. `clock` dates the signatures.
    ///
    /// # Errors
    /// Fails if the environment specifies an invalid proxy.
    pub fn new(
        bucket: BackupBucket,
        is_host_style: bool,
        key: AccessKey,
        clock: impl Fn() -> Timestamp + Send + Sync + 'static,
    ) -> Result<Self, StoreError> {
        let http = build_http_client(bucket.tls).map_err(|error| StoreFailure::Request {
            store: bucket.to_string(),
            source: error.into(),
        })?;
        let access = BucketAccess { bucket, is_host_style, key };
        Ok(Self { http, access, clock: Box::new(clock) })
    }

    /// Returns the bucket.
    #[must_use]
    pub fn bucket(&self) -> &BackupBucket {
        &self.access.bucket
    }

    /// Stores a file and reads it back.
    ///
    /// # Errors
    /// Also fails if the store returns something else. The file is then deleted.
    pub async fn upload_checked(&self, name: &str, file: UploadFile) -> Result<(), StoreError> {
        let upload = file.into_body();
        let sent = upload.summary;
        self.send(StoreRequest::Put { name, upload }).await?;

        let failure = match self.limit_time(sent.bytes, self.download_digest(name)).await {
            Ok(stored) if stored == sent.sha256 => return Ok(()),
            Ok(_) => StoreFailure::Changed { store: self.bucket().to_string() }.into(),
            Err(error) => error,
        };

        // An unverified file must not count as one of the backups that are kept.
        if let Err(error) = self.delete(name).await {
            tracing::warn!(%error, file = name, "a damaged backup stays in the store");
        }
        Err(failure)
    }

    /// Stores a file.
    ///
    /// # Errors
    /// Fails if the store cannot be reached or refuses.
    pub async fn upload(&self, name: &str, content: Bytes) -> Result<(), StoreError> {
        self.send(StoreRequest::Put { name, upload: UploadBody::from_bytes(content) }).await?;
        Ok(())
    }

    /// Returns a file, or as much of a range as it has.
    ///
    /// # Errors
    /// Fails if the store cannot be reached or refuses; see [`StoreError::is_missing_file`].
    pub async fn download(
        &self,
        name: &str,
        range: Option<Range<u64>>,
    ) -> Result<Vec<u8>, StoreError> {
        let response = match self.send(StoreRequest::Get { name, range: range.clone() }).await {
            // The range begins after the end of the file.
            Err(error) if error.has_status(StatusCode::RANGE_NOT_SATISFIABLE) => {
                return Ok(Vec::new());
            }
            response => response?,
        };
        let is_whole_file = response.status() != StatusCode::PARTIAL_CONTENT;
        let mut bytes = self.read(response, MAX_FILE_BYTES).await?;

        // HTTP allows a server to ignore a range.
        if is_whole_file && let Some(Range { start, end }) = range {
            bytes.truncate(end as usize);
            bytes.drain(..bytes.len().min(start as usize));
        }
        Ok(bytes)
    }

    /// Returns the last names and the sizes of the files whose paths have this beginning.
    ///
    /// # Errors
    /// Also fails if the list may be incomplete.
    pub async fn list(
        &self,
        beginning: &str,
        depth: ListDepth,
    ) -> Result<BTreeMap<String, u64>, StoreError> {
        let mut files = BTreeMap::new();
        let mut tokens: Vec<String> = Vec::new();
        loop {
            let continuation = tokens.last().map(String::as_str);
            let response = self.send(StoreRequest::List { beginning, depth, continuation }).await?;
            let body = self.read(response, MAX_XML_BYTES).await?;
            let page = ListPage::parse(&body).map_err(|error| self.wrap_error(error))?;
            files.extend(page.files);

            let Some(token) = page.continuation else { return Ok(files) };
            // A store that repeats a token would never reach the end.
            if tokens.contains(&token) {
                return Err(self.wrap_error(InvalidList::Incomplete));
            }
            tokens.push(token);
        }
    }

    /// Deletes a file, which need not exist.
    ///
    /// # Errors
    /// Fails if the store cannot be reached or refuses.
    pub async fn delete(&self, name: &str) -> Result<(), StoreError> {
        match self.send(StoreRequest::Delete { name }).await {
            Err(error) if !error.has_status(StatusCode::NOT_FOUND) => Err(error),
            _ => Ok(()),
        }
    }

    async fn download_digest(&self, name: &str) -> Result<Digest, StoreError> {
        let mut response = self.send(StoreRequest::Get { name, range: None }).await?;
        let mut digest = Sha256::new();
        while let Some(piece) = response.chunk().await.map_err(|error| self.wrap_error(error))? {
            digest.update(&piece);
        }
        Ok(Digest(digest.finalize().into()))
    }

    /// Sends a request, and turns a response without success into an error.
    async fn send(&self, request: StoreRequest<'_>) -> Result<Response, StoreError> {
        let operation = request.operation();
        let bytes = request.body_bytes();
        let request = self.access.build_request(&self.http, request, (self.clock)());
        let exchange = async {
            request.send().await.map_err(|error| self.wrap_error(HttpsError::from(error)))
        };
        let response = self.limit_time(bytes, exchange).await?;

        let status = response.status();
        if status.is_success() {
            return Ok(response);
        }

        // The status is worth reporting even if its explanation does not arrive.
        let refusal = match self.read(response, MAX_XML_BYTES).await {
            Ok(body) => Refusal::parse(&body),
            Err(_) => Refusal::default(),
        };
        let store = self.bucket().to_string();
        Err(StoreFailure::Refused { store, operation, status, refusal }.into())
    }

    async fn read(&self, response: Response, max_bytes: usize) -> Result<Vec<u8>, StoreError> {
        let announced = response.content_length().unwrap_or(MAX_XML_BYTES as u64);
        let reading =
            async { read_body(response, max_bytes).await.map_err(|error| self.wrap_error(error)) };
        self.limit_time(announced.min(max_bytes as u64), reading).await
    }

    /// Limits the time of work that transfers this number of bytes.
    async fn limit_time<T>(
        &self,
        bytes: u64,
        work: impl Future<Output = Result<T, StoreError>>,
    ) -> Result<T, StoreError> {
        let limit = RESPONSE_TIMEOUT + Duration::from_secs(bytes / MIN_BYTES_PER_SECOND);
        match timeout(limit, work).await {
            Ok(result) => result,
            Err(_) => Err(StoreFailure::TimedOut { store: self.bucket().to_string() }.into()),
        }
    }

    fn wrap_error(&self, error: impl Error + Send + Sync + 'static) -> StoreError {
        StoreFailure::Request { store: self.bucket().to_string(), source: Box::new(error) }.into()
    }
}

/// Builds a client that follows no redirect, so that backups go only to the configured host.
fn build_http_client(uses_tls: bool) -> Result<Client, HttpsError> {
    let roots = if uses_tls { load_system_roots() } else { Vec::new() };
    Ok(configure_client(roots)?.redirect(Policy::none()).build()?)
}
