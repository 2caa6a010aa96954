//! A store on the loopback interface, for tests.
#![allow(clippy::unwrap_used, reason = "a panic is how a test fails")]

use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex},
};

use axum::{
    Router,
    body::{Body, to_bytes},
    extract::{Request, State},
    http::{HeaderMap, Method, Response, StatusCode, header},
};
use base64::prelude::*;
use jaco_model::model::{BackupTarget, Digest, Timestamp};
use md5::{Digest as _, Md5};
use tokio::net::TcpListener;

use crate::{
    AccessKey, BucketClient,
    signature::{CONTENT_HEADER, DATE_HEADER, SignedRequest, TOKEN_HEADER},
};

/// Number of files in one response of the store.
const FILES_PER_PAGE: usize = 2;

pub(crate) fn access_key(secret: &str) -> AccessKey {
    AccessKey::parse(format!("id:{secret}").as_bytes()).unwrap()
}

/// The way in which a fake store misbehaves.
#[derive(Debug, Clone, Copy, PartialEq)]
#[non_exhaustive]
pub enum Fault {
    /// Behaves correctly.
    None,
    /// Stores another byte at the end of each file.
    Damage,
    /// Redirects every request.
    Redirect,
    /// Refuses some requests, and then behaves correctly.
    Refuse {
        /// The status of the responses.
        status: u16,
        /// The number of requests that it still refuses.
        requests: usize,
    },
}

/// A bucket in memory that checks signatures.
#[derive(Debug)]
#[non_exhaustive]
pub struct FakeStore {
    /// The files by their keys.
    pub files: Mutex<BTreeMap<String, Vec<u8>>>,
    /// Its current fault.
    pub fault: Mutex<Fault>,
    /// The number of requests so far.
    pub requests: Mutex<usize>,
}

impl FakeStore {
    /// Starts a store, and returns it with a client whose secret key is `secret`.
    pub async fn start(secret: &str) -> (Arc<Self>, BucketClient) {
        let files = Mutex::default();
        let fault = Mutex::new(Fault::None);
        let requests = Mutex::default();
        let store = Arc::new(Self { files, fault, requests });
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        let router = Router::new().fallback(respond).with_state(store.clone());
        tokio::spawn(async move { axum::serve(listener, router).await });
        let target = format!("s3+http://{address}/backups/jaco").parse::<BackupTarget>();
        let Ok(BackupTarget::Bucket(bucket)) = target else { panic!("{target:?}") };
        let client = BucketClient::new(bucket, false, access_key(secret), || Timestamp(0));
        (store, client.unwrap())
    }

    /// Returns the keys of all files.
    pub fn names(&self) -> Vec<String> {
        self.files.lock().unwrap().keys().cloned().collect()
    }

    fn list(&self, query: &str) -> String {
        let parameter = |name: &str| {
            let mut pairs = query.split('&').filter_map(|pair| pair.split_once('='));
            pairs.find(|(key, _)| *key == name).map(|(_, value)| value.replace("%2F", "/"))
        };
        let prefix = parameter("prefix").unwrap();
        let after = parameter("continuation-token");
        let mut names = self.names();
        names.retain(|name| name.starts_with(&prefix) && Some(name) > after.as_ref());
        let is_truncated = names.len() > FILES_PER_PAGE;
        names.truncate(FILES_PER_PAGE);
        let keys: String =
            names.iter().map(|name| format!("<Contents><Key>{name}</Key></Contents>")).collect();
        let last = names.pop().unwrap_or_default();
        format!(
            "<ListBucketResult><IsTruncated>{is_truncated}</IsTruncated>{keys}\
             <NextContinuationToken>{last}</NextContinuationToken></ListBucketResult>"
        )
    }
}

async fn respond(State(store): State<Arc<FakeStore>>, request: Request) -> Response<Body> {
    *store.requests.lock().unwrap() += 1;
    let fault = *store.fault.lock().unwrap();
    let (head, body) = request.into_parts();
    let body = to_bytes(body, usize::MAX).await.unwrap();
    let query = head.uri.query().unwrap_or_default();
    let respond = |status: StatusCode, body: Vec<u8>| {
        Response::builder()
            .status(status)
            .header(header::LOCATION, "/elsewhere")
            .body(body.into())
            .unwrap()
    };
    if !is_signed(&head.method, head.uri.path(), query, &head.headers, &body) {
        let error = "<Error><Code>SignatureDoesNotMatch</Code><Message>Check it</Message></Error>";
        return respond(StatusCode::FORBIDDEN, error.into());
    }
    let bucket = if head.headers["host"] == "backups.store.test" { "/" } else { "/backups/" };
    let file = head.uri.path().strip_prefix(bucket).unwrap_or_default().to_owned();
    match (fault, head.method) {
        (Fault::Refuse { status, requests: requests @ 1.. }, _) => {
            *store.fault.lock().unwrap() = Fault::Refuse { status, requests: requests - 1 };
            respond(StatusCode::from_u16(status).unwrap(), Vec::new())
        }
        (Fault::Redirect, _) => respond(StatusCode::TEMPORARY_REDIRECT, Vec::new()),
        (_, Method::PUT) => {
            let mut body = body.to_vec();
            if fault == Fault::Damage {
                body.push(0);
            }
            store.files.lock().unwrap().insert(file, body);
            respond(StatusCode::OK, Vec::new())
        }
        (_, Method::DELETE) => {
            store.files.lock().unwrap().remove(&file);
            respond(StatusCode::NO_CONTENT, Vec::new())
        }
        (_, _) if file.is_empty() => respond(StatusCode::OK, store.list(query).into_bytes()),
        (_, _) => {
            let content = store.files.lock().unwrap().get(&file).cloned();
            respond(StatusCode::OK, content.unwrap_or_default())
        }
    }
}

/// Returns whether the request has the signature of the right key.
fn is_signed(method: &Method, path: &str, query: &str, headers: &HeaderMap, body: &[u8]) -> bool {
    let text = |name: &str| headers[name].to_str().unwrap();
    let content = Digest::of(body);
    // A bucket with Object Lock requires this header.
    let md5 = (method == Method::PUT).then(|| BASE64_STANDARD.encode(Md5::digest(body)));
    let signed = SignedRequest {
        md5: md5.as_deref(),
        method: method.as_str(),
        path,
        query,
        host: text("host"),
        content,
        time: text(DATE_HEADER),
    };
    let token = if headers.contains_key(TOKEN_HEADER) { text(TOKEN_HEADER) } else { "" };
    let key = access_key(&format!("right\n{token}"));
    text(CONTENT_HEADER) == content.to_string()
        && md5.as_ref().is_none_or(|md5| text("content-md5") == md5)
        && text("authorization") == key.sign(&signed, "us-east-1")
}
