//! Keeps backups in a bucket of an S3-compatible store.
//!
//! In: checked backups. Out: signed requests, each sent to the host in the settings only. Redirects are errors.

use std::{collections::BTreeMap, error::Error, ops::Range, sync::Arc, time::Duration};

use base64::prelude::*;
use bytes::Bytes;
use http::{
    Method, StatusCode,
    header::{AUTHORIZATION, CONTENT_LENGTH, HOST, RANGE},
};
use jaco_https::{
    HttpsError, configure_client, load_system_roots, read_body,
    reqwest::{Body, Client, Response, redirect::Policy},
};
use jaco_model::model::{BackupBucket, Digest, Timestamp};
use md5::Md5;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use sha2::{Digest as _, Sha256};
use tokio::{fs::File, time::timeout};
use tokio_util::io::ReaderStream;

use super::{
    error::StoreError,
    signature::{AccessKey, CONTENT_HEADER, DATE_HEADER, SignedRequest},
};

/// Maximum time for a request or a response, besides the time for its body.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(30);
/// A body that is transferred more slowly times out.
const MIN_BYTES_PER_SECOND: u64 = 32 << 10;
/// Maximum length of a file that is read into memory.
const MAX_OBJECT_BYTES: usize = 1 << 30;
/// The characters that a signature expects to be encoded in a parameter.
const RESERVED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_').remove(b'~');
/// Maximum length of an answer that is not a backup. A list of a thousand files has about 500 kB.
const MAX_ANSWER_BYTES: usize = 4 << 20;
/// Size of the pieces in which a backup is read from the disk.
const PIECE_BYTES: usize = 256 << 10;

/// Calls the store of one bucket.
pub struct BucketClient {
    pub(crate) http: Client,
    pub bucket: BackupBucket,
    /// True if the bucket's name is a part of the host name instead of the path.
    is_host_style: bool,
    key: AccessKey,
    clock: Arc<dyn Fn() -> Timestamp + Send + Sync>,
}

/// One request to the store.
#[derive(Default)]
struct StoreCall<'a> {
    /// Name of a file; absent for a list.
    file: Option<&'a str>,
    /// Encoded parameters in alphabetical order.
    query: &'a str,
    range: Option<Range<u64>>,
    upload: Option<Upload>,
}

/// The content of a file, with its length and its digests.
pub struct Upload {
    body: Body,
    bytes: u64,
    digest: Digest,
    md5: [u8; 16],
}

/// A complete backup in a file without a name, which disappears with this value or with the process.
#[derive(Debug)]
pub struct LocalCopy {
    pub file: std::fs::File,
    /// Its length.
    pub bytes: u64,
    pub digest: Digest,
    pub md5: [u8; 16],
}

impl Upload {
    pub fn from_bytes(bytes: &[u8]) -> Self {
        Self {
            body: Bytes::copy_from_slice(bytes).into(),
            bytes: bytes.len() as u64,
            digest: Digest::of(bytes),
            md5: Md5::digest(bytes).into(),
        }
    }
}

impl BucketClient {
    /// Creates a client that trusts the CAs of the system.
    pub fn new(
        bucket: BackupBucket,
        is_host_style: bool,
        key: AccessKey,
        clock: Arc<dyn Fn() -> Timestamp + Send + Sync>,
    ) -> Result<Self, StoreError> {
        let client = configure_client(if bucket.tls { load_system_roots() } else { Vec::new() });
        let http = client.and_then(|client| Ok(client.redirect(Policy::none()).build()?));
        let http = http.map_err(|error| StoreError::Request(bucket.to_string(), error.into()))?;
        Ok(Self { http, bucket, is_host_style, key, clock })
    }

    /// Stores a backup and reads it back. Deletes it if the store returns something else.
    pub async fn store(&self, name: &str, backup: &LocalCopy) -> Result<(), StoreError> {
        let LocalCopy { bytes, digest, md5, .. } = *backup;
        let file = backup.file.try_clone().map_err(|error| self.failed(error))?;
        let body =
            Body::wrap_stream(ReaderStream::with_capacity(File::from_std(file), PIECE_BYTES));
        self.upload(name, Upload { body, bytes, digest, md5 }).await?;
        let stored = self.limit(bytes, self.download_digest(name)).await;
        if stored.as_ref().is_ok_and(|digest| *digest == backup.digest) {
            return Ok(());
        }
        if let Err(error) = self.delete(name).await {
            tracing::warn!(%error, file = name, "a damaged backup stays in the store");
        }
        Err(stored.err().unwrap_or_else(|| StoreError::Changed(self.bucket.to_string())))
    }

    pub async fn upload(&self, name: &str, upload: Upload) -> Result<(), StoreError> {
        self.send(
            Method::PUT,
            StoreCall { file: Some(name), upload: Some(upload), ..StoreCall::default() },
        )
        .await
        .map(drop)
    }

    async fn download_digest(&self, name: &str) -> Result<Digest, StoreError> {
        let mut response =
            self.send(Method::GET, StoreCall { file: Some(name), ..StoreCall::default() }).await?;
        let mut digest = Sha256::new();
        while let Some(piece) = response.chunk().await.map_err(|error| self.failed(error))? {
            digest.update(&piece);
        }
        Ok(Digest(digest.finalize().into()))
    }

    /// Returns a file, or as much of a range as it has.
    pub async fn download(
        &self,
        name: &str,
        range: Option<Range<u64>>,
    ) -> Result<Vec<u8>, StoreError> {
        let response = match self
            .send(
                Method::GET,
                StoreCall { file: Some(name), range: range.clone(), ..StoreCall::default() },
            )
            .await
        {
            Err(StoreError::Refused { status: StatusCode::RANGE_NOT_SATISFIABLE, .. }) => {
                return Ok(Vec::new());
            }
            response => response?,
        };
        let ignored = range.filter(|_| response.status() != StatusCode::PARTIAL_CONTENT);
        let mut bytes = self.read(response, MAX_OBJECT_BYTES).await?;
        if let Some(Range { start, end }) = ignored {
            bytes.truncate(end as usize);
            bytes.drain(..bytes.len().min(start as usize));
        }
        Ok(bytes)
    }

    /// Returns the last names and the sizes of the files whose paths have this beginning. Unless the list `is_recursive`, it has
    /// directories instead of the files in them.
    pub async fn list(
        &self,
        beginning: &str,
        is_recursive: bool,
    ) -> Result<BTreeMap<String, u64>, StoreError> {
        let mut files = BTreeMap::new();
        let mut token = String::new();
        let delimiter = if is_recursive { "" } else { "delimiter=%2F&" };
        let prefix = self.bucket.key(beginning);
        loop {
            let query = &format!(
                "{token}{delimiter}list-type=2&prefix={}",
                utf8_percent_encode(&prefix, RESERVED)
            );
            let page = self
                .read(
                    self.send(Method::GET, StoreCall { query, ..StoreCall::default() }).await?,
                    MAX_ANSWER_BYTES,
                )
                .await?;
            let page = String::from_utf8_lossy(&page);
            for entry in [elements(&page, "Contents"), elements(&page, "CommonPrefixes")].concat() {
                let [key, directory, size] =
                    ["Key", "Prefix", "Size"].map(|name| elements(entry, name).concat());
                let name = (key + &directory)
                    .trim_end_matches('/')
                    .rsplit('/')
                    .next()
                    .unwrap_or_default()
                    .to_owned();
                files.insert(name, size.parse().unwrap_or_default());
            }
            let next = elements(&page, "NextContinuationToken")
                .pop()
                .map(|next| format!("continuation-token={}&", utf8_percent_encode(next, RESERVED)));
            match (elements(&page, "IsTruncated").pop(), next) {
                (Some("false"), _) => return Ok(files),
                (_, Some(next)) if next != token => token = next,
                _ => return Err(self.failed("it returns no complete list of the bucket")),
            }
        }
    }

    /// Deletes a file.
    pub async fn delete(&self, name: &str) -> Result<(), StoreError> {
        match self
            .send(Method::DELETE, StoreCall { file: Some(name), ..StoreCall::default() })
            .await
        {
            Err(StoreError::Refused { status: StatusCode::NOT_FOUND, .. }) => Ok(()),
            other => other.map(drop),
        }
    }

    /// Signs and sends a request.
    async fn send(
        &self,
        method: Method,
        StoreCall { file, query, range, upload }: StoreCall<'_>,
    ) -> Result<Response, StoreError> {
        let BackupBucket { tls, authority, name, .. } = &self.bucket;
        let (host, path) = match (self.is_host_style, file.map(|file| self.bucket.key(file))) {
            (true, key) => (format!("{name}.{authority}"), format!("/{}", key.unwrap_or_default())),
            (false, Some(key)) => (authority.clone(), format!("/{name}/{key}")),
            (false, None) => (authority.clone(), format!("/{name}")),
        };
        let time = basic_time((self.clock)());
        let md5 = upload.as_ref().map(|upload| BASE64_STANDARD.encode(upload.md5));
        let (content, bytes) =
            upload.as_ref().map_or((Digest::of(b""), 0), |upload| (upload.digest, upload.bytes));
        let signed = SignedRequest {
            method: method.as_str(),
            path: &path,
            query,
            host: &host,
            content,
            md5: md5.as_deref(),
            time: &time,
        };
        let scheme = if *tls { "https" } else { "http" };
        let separator = if query.is_empty() { "" } else { "?" };
        let mut request = self
            .http
            .request(method.clone(), format!("{scheme}://{host}{path}{separator}{query}"))
            .header(AUTHORIZATION, self.key.sign(&signed, self.bucket.region()))
            .header(HOST, host)
            .header(CONTENT_HEADER, content.to_string())
            .header(DATE_HEADER, time);
        if let Some(Range { start, end }) = range {
            request = request.header(RANGE, format!("bytes={start}-{}", end.saturating_sub(1)));
        }
        if let Some((upload, md5)) = upload.zip(md5) {
            request =
                request.header(CONTENT_LENGTH, bytes).header("content-md5", md5).body(upload.body);
        }
        let response = self
            .limit(bytes, async {
                request.send().await.map_err(|error| self.failed(HttpsError::from(error)))
            })
            .await?;
        if response.status().is_success() {
            return Ok(response);
        }
        let operation = match (method, file) {
            (_, None) => "list backups",
            (Method::PUT, _) => "store a backup",
            (Method::DELETE, _) => "delete a backup",
            _ => "return a backup",
        };
        let status = response.status();
        let text = self.read(response, MAX_ANSWER_BYTES).await.unwrap_or_default();
        let text = String::from_utf8_lossy(&text);
        let mut reason = [elements(&text, "Code"), elements(&text, "Message")].concat().join(": ");
        if (file, status) == (None, StatusCode::NOT_FOUND) {
            reason +=
                "; write the target as s3://<host>/<bucket>, without the bucket in the host name";
        }
        Err(StoreError::Refused { store: self.bucket.to_string(), operation, status, reason })
    }

    async fn read(&self, response: Response, max_bytes: usize) -> Result<Vec<u8>, StoreError> {
        let expected =
            response.content_length().unwrap_or(MAX_ANSWER_BYTES as u64).min(max_bytes as u64);
        self.limit(expected, async {
            read_body(response, max_bytes).await.map_err(|error| self.failed(error))
        })
        .await
    }

    fn failed(&self, error: impl Into<Box<dyn Error + Send + Sync>>) -> StoreError {
        StoreError::Request(self.bucket.to_string(), error.into())
    }

    /// Limits the time of work that transfers this number of bytes.
    async fn limit<T>(
        &self,
        bytes: u64,
        work: impl Future<Output = Result<T, StoreError>>,
    ) -> Result<T, StoreError> {
        let timed_out = |_| Err(StoreError::TimedOut(self.bucket.to_string()));
        timeout(ANSWER_TIMEOUT + Duration::from_secs(bytes / MIN_BYTES_PER_SECOND), work)
            .await
            .unwrap_or_else(timed_out)
    }
}

/// Returns the texts of all elements of this name. The answers of stores have none inside of each other.
fn elements<'x>(xml: &'x str, name: &str) -> Vec<&'x str> {
    let start = format!("<{name}>");
    let end = format!("</{name}>");
    let rests = xml.split(start.as_str()).skip(1);
    rests.filter_map(|rest| rest.split_once(end.as_str()).map(|(text, _)| text)).collect()
}

/// Formats a time as `20130524T000000Z`.
fn basic_time(time: Timestamp) -> String {
    let text = time.to_string();
    let seconds = text.split('.').next().unwrap_or_default();
    seconds.chars().filter(char::is_ascii_alphanumeric).chain(['Z']).collect()
}
