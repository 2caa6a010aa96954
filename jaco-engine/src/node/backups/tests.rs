//! Tests both kinds of targets. The store is a server on the loopback interface.

use std::{collections::BTreeMap, fs, os::unix::fs::PermissionsExt as _, path::Path, sync::Mutex};

use axum::{
    Router,
    body::{Body, to_bytes},
    extract::{Request, State},
    http::{HeaderMap, Method, Response, StatusCode, header},
};
use base64::prelude::*;
use jaco_api::model::{ClusterId, Digest};
use jaco_backup::{RecoveryKey, check_archive};
use md5::{Digest as _, Md5};
use tokio::net::TcpListener;

use super::{
    signature::{CONTENT_HEADER, DATE_HEADER, SignedRequest},
    *,
};
use crate::{clock::SystemClock, contents::ContentStore, seal::Keyring, testing::world::World};

/// Number of files in one answer of the store.
const PAGE: usize = 2;

fn cluster() -> ClusterId {
    ClusterId(uuid::Uuid::from_u128(7))
}

fn source(directory: &Path) -> BackupSource {
    BackupSource {
        cluster: cluster(),
        state: World::new(&["a"]).state().clone(),
        keyring: Keyring::ephemeral(),
        contents: Arc::new(ContentStore::new(directory.join("contents"))),
        recipients: vec![RecoveryKey::generate().recipient()],
        term: 1,
        leader: None,
        version: "0.1.1".to_owned(),
        taken_at: Timestamp(1_000_000),
        stale: false,
    }
}

fn access_key(secret: &str) -> AccessKey {
    AccessKey::parse(format!("id:{secret}").as_bytes()).unwrap()
}

#[derive(Debug, Clone, Copy, PartialEq)]
enum Fault {
    None,
    /// Stores another byte at the end of each file.
    Damage,
    /// Redirects every request.
    Redirect,
}

/// A bucket in memory that checks signatures.
struct FakeStore {
    files: Mutex<BTreeMap<String, Vec<u8>>>,
    fault: Mutex<Fault>,
    requests: Mutex<usize>,
}

impl FakeStore {
    /// Starts a store, and returns it with a client whose secret key is `secret`.
    async fn start(secret: &str) -> (Arc<Self>, BucketClient) {
        let files = Mutex::default();
        let fault = Mutex::new(Fault::None);
        let requests = Mutex::default();
        let store = Arc::new(Self { files, fault, requests });
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        let router = Router::new().fallback(answer).with_state(store.clone());
        tokio::spawn(async move { axum::serve(listener, router).await });
        let target = format!("s3+http://{address}/backups/jaco").parse::<BackupTarget>();
        let Ok(BackupTarget::Bucket(bucket)) = target else { panic!("{target:?}") };
        let client = BucketClient::new(bucket, false, access_key(secret), Arc::new(SystemClock));
        (store, client.unwrap())
    }

    fn names(&self) -> Vec<String> {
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
        let is_truncated = names.len() > PAGE;
        names.truncate(PAGE);
        let keys: String =
            names.iter().map(|name| format!("<Contents><Key>{name}</Key></Contents>")).collect();
        let last = names.pop().unwrap_or_default();
        format!(
            "<ListBucketResult><IsTruncated>{is_truncated}</IsTruncated>{keys}\
             <NextContinuationToken>{last}</NextContinuationToken></ListBucketResult>"
        )
    }
}

async fn answer(State(store): State<Arc<FakeStore>>, request: Request) -> Response<Body> {
    *store.requests.lock().unwrap() += 1;
    let fault = *store.fault.lock().unwrap();
    let (head, body) = request.into_parts();
    let body = to_bytes(body, usize::MAX).await.unwrap();
    let query = head.uri.query().unwrap_or_default();
    let answer = |status: StatusCode, body: Vec<u8>| {
        let location = (header::LOCATION, "http://127.0.0.1:1/");
        Response::builder().status(status).header(location.0, location.1).body(body.into()).unwrap()
    };
    if !is_signed(&head.method, head.uri.path(), query, &head.headers, &body) {
        let error = "<Error><Code>SignatureDoesNotMatch</Code><Message>Check it</Message></Error>";
        return answer(StatusCode::FORBIDDEN, error.into());
    }
    let bucket = if head.headers["host"] == "backups.store.test" { "/" } else { "/backups/" };
    let file = head.uri.path().strip_prefix(bucket).unwrap_or_default().to_owned();
    match (fault, head.method) {
        (Fault::Redirect, _) => answer(StatusCode::TEMPORARY_REDIRECT, Vec::new()),
        (_, Method::PUT) => {
            let mut body = body.to_vec();
            body.extend((fault == Fault::Damage).then_some(0_u8));
            store.files.lock().unwrap().insert(file, body);
            answer(StatusCode::OK, Vec::new())
        }
        (_, Method::DELETE) => {
            store.files.lock().unwrap().remove(&file);
            answer(StatusCode::NO_CONTENT, Vec::new())
        }
        (_, _) if file.is_empty() => answer(StatusCode::OK, store.list(query).into_bytes()),
        (_, _) => {
            let content = store.files.lock().unwrap().get(&file).cloned();
            answer(StatusCode::OK, content.unwrap_or_default())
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
    text(CONTENT_HEADER) == content.to_string()
        && md5.as_ref().is_none_or(|md5| text("content-md5") == md5)
        && text("authorization") == access_key("right").sign(&signed, "us-east-1")
}

#[tokio::test]
async fn a_store_keeps_lists_and_deletes_backups() {
    let dir = tempfile::tempdir().unwrap();
    let (store, client) = FakeStore::start("right").await;
    let target = OpenTarget::Store(Box::new(client), dir.path().to_owned());
    let names: Vec<String> =
        (1..=5).map(|hour| file_name(cluster(), Timestamp(hour * 3_600_000))).collect();
    for name in &names {
        let bytes = target.write(source(dir.path()), name).await.unwrap();
        let stored = store.files.lock().unwrap()[&format!("jaco/{name}")].clone();
        assert_eq!(check_archive(&stored[..]).unwrap(), bytes);
        assert_eq!(fs::read_dir(dir.path()).unwrap().count(), 0, "no copy is left");
    }
    assert!(target.location("a", "x").ends_with("/backups/jaco/x"));
    store.files.lock().unwrap().insert("jaco/other".to_owned(), Vec::new());
    assert_eq!(target.list(&cluster().to_string()).await.unwrap(), names);
    target.delete(&names[0]).await.unwrap();
    assert_eq!(target.list(&cluster().to_string()).await.unwrap(), names[1..]);
}

#[tokio::test]
async fn a_backup_that_a_store_damages_or_refuses_does_not_count() {
    let dir = tempfile::tempdir().unwrap();
    let (store, client) = FakeStore::start("right").await;
    let target = OpenTarget::Store(Box::new(client), dir.path().to_owned());
    for (fault, reason) in [
        (Fault::Damage, "returns another file than it has received"),
        (Fault::Redirect, "refuses to store a backup: 307 Temporary Redirect"),
    ] {
        *store.fault.lock().unwrap() = fault;
        let error = target.write(source(dir.path()), "x").await.unwrap_err();
        assert_eq!(error.code, ErrorCode::BackupFailed);
        assert!(error.message.contains(reason), "{}", error.message);
    }
    assert_eq!(store.names(), [""; 0]);
    assert_eq!(*store.requests.lock().unwrap(), 4, "it follows no redirect");

    let (_, client) = FakeStore::start("wrong").await;
    let target = OpenTarget::Store(Box::new(client), dir.path().to_owned());
    let error = target.write(source(dir.path()), "x").await.unwrap_err();
    let reason = "403 Forbidden SignatureDoesNotMatch: Check it";
    assert!(error.message.contains(reason), "{}", error.message);
    assert!(!error.message.contains("wrong"), "{}", error.message);
}

#[tokio::test]
async fn a_directory_is_created_for_the_daemon_alone() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("backups/jaco");
    let target = OpenTarget::Directory(path.clone());
    let backup = file_name(cluster(), Timestamp(1_000_000));
    let bytes = target.write(source(dir.path()), &backup).await.unwrap();
    assert_eq!(fs::metadata(path.join(&backup)).unwrap().len(), bytes);
    assert_eq!(fs::metadata(&path).unwrap().permissions().mode() & 0o777, 0o700);
    assert_eq!(target.location("a", &backup), format!("a:{}", path.join(&backup).display()));
    assert_eq!(target.list("").await.unwrap(), std::slice::from_ref(&backup));
    target.delete(&backup).await.unwrap();
    assert_eq!(target.list("").await.unwrap(), [""; 0]);

    let blocked = OpenTarget::Directory(path.join("file/below"));
    fs::write(path.join("file"), "").unwrap();
    let error = blocked.write(source(dir.path()), &backup).await.unwrap_err();
    assert!(error.message.contains("file/below"), "{}", error.message);
}

#[tokio::test]
async fn the_bucket_can_be_in_the_host_name() {
    let (store, BucketClient { mut bucket, .. }) = FakeStore::start("right").await;
    let address =
        std::mem::replace(&mut bucket.authority, "store.test".to_owned()).parse().unwrap();
    let mut client =
        BucketClient::new(bucket, true, access_key("right"), Arc::new(SystemClock)).unwrap();
    let http = jaco_https::configure_client(Vec::new()).unwrap().no_proxy();
    client.http = http
        .resolve("backups.store.test", address)
        .resolve("store.test", ([127, 0, 0, 1], 0).into())
        .build()
        .unwrap();
    client.upload("file", s3::Upload::from_bytes(b"content")).await.unwrap();
    assert_eq!(store.names(), ["jaco/file"]);
    assert!(client.list("", false).await.unwrap().contains_key("file"));
    assert_eq!(client.download("file", Some(3..99)).await.unwrap(), b"tent");
}
