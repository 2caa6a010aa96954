//! A registry on loopback that takes one image from this machine's engine, and serves nothing.
//!
//! It claims to have every blob that it does not want, so that the engine skips them. Uploads need
//! a random password, and go to files without a name.

use std::{
    collections::{BTreeMap, BTreeSet},
    env,
    fs::File,
    io::{self, Write as _},
    net::{Ipv4Addr, SocketAddr},
    sync::{Arc, Mutex},
};

use axum::{
    Router,
    body::{Body, to_bytes},
    extract::{Request, State},
    response::Response,
};
use base64::{Engine as _, prelude::BASE64_STANDARD};
use futures::TryStreamExt as _;
use http::{Method, StatusCode, header};
use indicatif::ProgressBar;
use jaco_model::{
    model::{Digest, parse_engine_digest},
    sync::LockExt as _,
};
use serde_json::{Value, json};
use tokio::{net::TcpListener, task::JoinSet};

/// The repository to which the engine pushes.
pub(super) const REPOSITORY: &str = "jaco-export";
/// Docker's own image store compresses small layers again for each new address, so this port is
/// preferred.
pub(super) const USUAL_PORT: u16 = 27001;
const MAX_MANIFEST_BYTES: usize = 4 << 20;
const USER: &str = "jaco";

/// What the engine has sent, and what it is asked for.
#[derive(Default)]
pub(super) struct Contents {
    pub(super) has_logged_in: bool,
    pub(super) wanted: BTreeSet<Digest>,
    pub(super) blobs: BTreeMap<Digest, Arc<File>>,
    pub(super) manifests: Vec<Value>,
    uploads: Vec<Arc<File>>,
}

struct Shared {
    /// The digest of the expected `Authorization` header. Comparing digests reveals nothing about
    /// the password.
    login: Digest,
    contents: Arc<Mutex<Contents>>,
    progress: ProgressBar,
}

/// The running registry. Dropping it closes its port.
pub(super) struct LoopbackRegistry {
    pub(super) address: SocketAddr,
    /// The login, as the engine expects it.
    pub(super) login: Value,
    pub(super) contents: Arc<Mutex<Contents>>,
    _server: JoinSet<io::Result<()>>,
}

impl LoopbackRegistry {
    pub(super) async fn start(progress: ProgressBar) -> io::Result<Self> {
        let addresses = [USUAL_PORT, 0].map(|port| SocketAddr::from((Ipv4Addr::LOCALHOST, port)));
        let listener = TcpListener::bind(&addresses[..]).await?;
        let address = listener.local_addr()?;

        let password = uuid::Uuid::new_v4();
        let header = format!("Basic {}", BASE64_STANDARD.encode(format!("{USER}:{password}")));

        let contents = Arc::default();
        let shared = Shared {
            login: Digest::of(header.as_bytes()),
            contents: Arc::clone(&contents),
            progress,
        };
        let router = Router::new().fallback(handle).with_state(Arc::new(shared));
        let mut server = JoinSet::new();
        server.spawn(axum::serve(listener, router).into_future());

        let login = json!({"username": USER, "password": password, "serveraddress": address});
        Ok(Self { address, login, contents, _server: server })
    }
}

/// A response of the registry. None has a body.
struct RegistryReply {
    status: StatusCode,
    headers: Vec<(&'static str, String)>,
}

impl RegistryReply {
    fn new(status: StatusCode) -> Self {
        Self { status, headers: Vec::new() }
    }

    fn with_header(mut self, name: &'static str, value: impl ToString) -> Self {
        self.headers.push((name, value.to_string()));
        self
    }

    fn with_digest(self, digest: Digest) -> Self {
        self.with_header("docker-content-digest", format!("sha256:{digest}"))
    }

    fn into_response(self) -> Response {
        let mut response = Response::builder()
            .status(self.status)
            .header("docker-distribution-api-version", "registry/2.0");
        for (name, value) in self.headers {
            response = response.header(name, value);
        }
        response.body(Body::empty()).unwrap_or_default()
    }
}

async fn handle(State(shared): State<Arc<Shared>>, request: Request) -> Response {
    let login = request.headers().get(header::AUTHORIZATION);
    let is_authorized = login.is_some_and(|login| Digest::of(login.as_bytes()) == shared.login);
    if !is_authorized {
        return RegistryReply::new(StatusCode::UNAUTHORIZED)
            .with_header("www-authenticate", "Basic realm=\"jaco\"")
            .into_response();
    }
    shared.contents.lock_anyway().has_logged_in = true;

    match shared.reply(request).await {
        Ok(reply) => reply.into_response(),
        Err(error) => {
            tracing::debug!(%error, "cannot take a layer from the engine");
            // The engine would retry other statuses for a minute.
            RegistryReply::new(StatusCode::UNAUTHORIZED).into_response()
        }
    }
}

impl Shared {
    async fn reply(&self, request: Request) -> io::Result<RegistryReply> {
        let (head, body) = request.into_parts();
        let path: Vec<_> = head.uri.path().split('/').filter(|part| !part.is_empty()).collect();
        match (head.method, &path[..]) {
            (Method::GET, ["v2"]) => Ok(RegistryReply::new(StatusCode::OK)),
            (Method::HEAD, ["v2", _, "blobs", digest]) => Ok(self.check_blob(digest)),
            (Method::POST, ["v2", _, "blobs", "uploads"]) => self.begin_upload(),
            (Method::PATCH | Method::PUT, ["v2", _, "blobs", "uploads", number]) => {
                let number = number.parse().map_err(io::Error::other)?;
                self.continue_upload(number, head.uri.query().unwrap_or_default(), body).await
            }
            (Method::PUT, ["v2", _, "manifests", _]) => self.store_manifest(body).await,
            _ => Ok(RegistryReply::new(StatusCode::NOT_FOUND)),
        }
    }

    /// Reports a blob as missing only if it is wanted and has not arrived.
    fn check_blob(&self, digest: &str) -> RegistryReply {
        let contents = self.contents.lock_anyway();
        let is_missing =
            |digest| contents.wanted.contains(&digest) && !contents.blobs.contains_key(&digest);
        match parse_engine_digest(digest) {
            Some(digest) if !is_missing(digest) => RegistryReply::new(StatusCode::OK)
                .with_digest(digest)
                .with_header("content-length", 1),
            _ => RegistryReply::new(StatusCode::NOT_FOUND),
        }
    }

    fn begin_upload(&self) -> io::Result<RegistryReply> {
        // `/tmp` is often in memory.
        let directory = env::var_os("TMPDIR").unwrap_or("/var/tmp".into());
        let file = tempfile::tempfile_in(directory)?;

        let uploads = &mut self.contents.lock_anyway().uploads;
        uploads.push(Arc::new(file));
        Ok(accept_upload(uploads.len() - 1, 0))
    }

    /// Appends to an upload. A digest in the query completes it.
    async fn continue_upload(
        &self,
        number: usize,
        query: &str,
        body: Body,
    ) -> io::Result<RegistryReply> {
        let file = self.append(number, body).await?;

        let query = query.replace("%3A", ":");
        let digest =
            query.split('&').find_map(|pair| parse_engine_digest(pair.strip_prefix("digest=")?));
        let Some(digest) = digest else { return Ok(accept_upload(number, file.metadata()?.len())) };

        // The node compares the file with this digest.
        self.contents.lock_anyway().blobs.insert(digest, file);
        Ok(RegistryReply::new(StatusCode::CREATED).with_digest(digest))
    }

    async fn store_manifest(&self, body: Body) -> io::Result<RegistryReply> {
        let json = to_bytes(body, MAX_MANIFEST_BYTES).await.map_err(io::Error::other)?;
        let manifest = serde_json::from_slice(&json)?;
        self.contents.lock_anyway().manifests.push(manifest);
        Ok(RegistryReply::new(StatusCode::CREATED).with_digest(Digest::of(&json)))
    }

    async fn append(&self, upload: usize, body: Body) -> io::Result<Arc<File>> {
        let mut file = self
            .contents
            .lock_anyway()
            .uploads
            .get(upload)
            .cloned()
            .ok_or(io::ErrorKind::NotFound)?;

        let mut pieces = body.into_data_stream();
        while let Some(piece) = pieces.try_next().await.map_err(io::Error::other)? {
            file.write_all(&piece)?;
            self.progress.inc(piece.len() as u64);
        }
        Ok(file)
    }
}

fn accept_upload(number: usize, length: u64) -> RegistryReply {
    RegistryReply::new(StatusCode::ACCEPTED)
        .with_header("location", format!("/v2/{REPOSITORY}/blobs/uploads/{number}"))
        .with_header("docker-upload-uuid", number)
        .with_header("range", format!("0-{}", length.saturating_sub(1)))
}

#[cfg(test)]
mod tests {
    use tokio::{
        io::{AsyncReadExt as _, AsyncWriteExt as _},
        net::TcpStream,
    };

    use super::*;

    #[tokio::test]
    async fn only_the_engine_can_upload_and_nobody_can_download() {
        let registry = LoopbackRegistry::start(ProgressBar::hidden()).await.unwrap();
        let status = async |request: &str, password: &str| {
            let mut stream = TcpStream::connect(registry.address).await.unwrap();
            let mut response = [0; 12];
            let login = BASE64_STANDARD.encode(format!("{USER}:{password}"));
            let request = format!("{request} HTTP/1.1\r\nAuthorization: Basic {login}\r\n\r\n");
            stream.write_all(request.as_bytes()).await.unwrap();
            stream.read_exact(&mut response).await.unwrap();
            String::from_utf8_lossy(&response[9..]).into_owned()
        };
        let digest = Digest::of(b"");
        for (request, expected) in [
            ("POST /v2/a/blobs/uploads/".to_owned(), "202"),
            (format!("PUT /v2/a/blobs/uploads/0?digest=sha256%3A{digest}"), "201"),
            (format!("HEAD /v2/a/blobs/sha256:{digest}"), "200"),
            (format!("GET /v2/a/blobs/sha256:{digest}"), "404"),
        ] {
            assert_eq!(status(&request, "guess").await, "401");
            assert_eq!(
                status(&request, registry.login["password"].as_str().unwrap()).await,
                expected
            );
        }
    }
}
