//! Gets single layers out of this machine's engine, by letting it push to a [registry on loopback](super::registry).
//!
//! `docker save` writes a whole image, however little of it is needed. A push asks before each blob, but only the manifest at
//! its end tells which blob is which layer. So a first push yields the manifest, and a second one the blobs that are still missing.

use std::{collections::BTreeSet, error::Error, os::unix::fs::FileExt as _, time::Duration};

use base64::{Engine as _, prelude::BASE64_URL_SAFE};
use http::{Method, Request, header};
use http_body_util::BodyExt as _;
use hyper_util::rt::TokioIo;
use indicatif::ProgressBar;
use jaco_api::{
    model::{Digest, StoredImage, layers_in_config, parse_engine_digest},
    sync::LockExt as _,
};
use jaco_client::ImageLayers;
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use serde_json::{Value, json};
use tokio::{net::UnixStream, sync::Mutex, time::timeout};

use super::registry::{Contents, LoopbackRegistry, REPOSITORY};

/// The time in which the engine must reach the registry.
const LOGIN_TIMEOUT: Duration = Duration::from_secs(3);

/// A reason to fall back to the archive.
type Failure = Box<dyn Error + Send + Sync>;

/// Exports layers of one image. It keeps them for further attempts to send it.
pub(crate) struct LayerExport {
    image: StoredImage,
    progress: ProgressBar,
    session: Mutex<Option<Session>>,
}

impl LayerExport {
    pub(crate) fn new(image: StoredImage, progress: ProgressBar) -> Self {
        Self { image, progress, session: Mutex::default() }
    }

    /// Returns these layers. `None` if the engine cannot push them to this process.
    pub(crate) async fn export(&self, layers: &BTreeSet<Digest>) -> Option<ImageLayers> {
        let exported = async {
            match &mut *self.session.lock().await {
                Some(session) => session,
                none => none.insert(Session::open(self.progress.clone()).await?),
            }
            .export(&self.image, layers)
            .await
        };
        exported.await.inspect_err(|error| tracing::info!(%error, "exporting the whole image instead of single layers")).ok()
    }
}

/// A registry that the engine reaches.
struct Session {
    socket: String,
    registry: LoopbackRegistry,
}

impl Session {
    async fn open(progress: ProgressBar) -> Result<Self, Failure> {
        let host =
            super::run(&["context", "inspect", "--format", "{{.Endpoints.docker.Host}}"]).await?;
        let socket =
            str::from_utf8(&host)?.trim().strip_prefix("unix://").ok_or("the engine is remote")?;
        let session =
            Self { socket: socket.to_owned(), registry: LoopbackRegistry::start(progress).await? };
        // An engine in a virtual machine has its own loopback, where another program could take the image.
        timeout(
            LOGIN_TIMEOUT,
            session.call(Method::POST, "/auth", session.registry.login.to_string()),
        )
        .await??;
        let is_reached = session.registry.contents.lock_anyway().has_logged_in;
        if is_reached { Ok(session) } else { Err("the engine has another loopback".into()) }
    }

    async fn export(
        &self,
        image: &StoredImage,
        layers: &BTreeSet<Digest>,
    ) -> Result<ImageLayers, Failure> {
        let collect = || collect_layers(&mut self.registry.contents.lock_anyway(), image, layers);
        if let Some(found) = collect() {
            return Ok(found);
        }
        let name = format!("{}/{REPOSITORY}", self.registry.address);
        self.call(
            Method::POST,
            &format!("/images/{}/tag?repo={name}&tag=latest", image.id),
            String::new(),
        )
        .await?;
        let (os, architecture) = image.platform.split_once('/').unwrap_or_default();
        let platform = json!({"os": os, "architecture": architecture}).to_string();
        let push = format!(
            "/images/{name}/push?tag=latest&platform={}",
            utf8_percent_encode(&platform, NON_ALPHANUMERIC)
        );
        let pushed = async {
            let mut output = String::new();
            for _ in 0..2 {
                output = self.call(Method::POST, &push, String::new()).await?;
                if let Some(found) = collect() {
                    return Ok(found);
                }
            }
            Err(output.lines().last().unwrap_or_default().into())
        };
        let pushed = pushed.await;
        // Removing an image's only name would delete it.
        let described =
            self.call(Method::GET, &format!("/images/{}/json", image.id), String::new()).await?;
        if serde_json::from_str::<Value>(&described)?["RepoTags"].get(1).is_some() {
            self.call(Method::DELETE, &format!("/images/{name}:latest"), String::new()).await?;
        }
        pushed
    }

    /// Calls the engine directly, because the `docker` program could only get the password from a file.
    async fn call(&self, method: Method, path: &str, body: String) -> Result<String, Failure> {
        let stream = TokioIo::new(UnixStream::connect(&self.socket).await?);
        let (mut sender, connection) = hyper::client::conn::http1::handshake(stream).await?;
        tokio::spawn(connection);
        let request = Request::builder()
            .method(method)
            .uri(path)
            .header(header::HOST, "docker")
            .header(header::CONTENT_TYPE, "application/json")
            .header("x-registry-auth", BASE64_URL_SAFE.encode(self.registry.login.to_string()));
        let (head, body) = sender.send_request(request.body(body)?).await?.into_parts();
        let text = String::from_utf8_lossy(&body.collect().await?.to_bytes()).into_owned();
        if head.status.is_success() { Ok(text) } else { Err(text.trim().into()) }
    }
}

/// Returns the layers if all have arrived. Otherwise, marks the blobs that the next push must bring.
fn collect_layers(
    contents: &mut Contents,
    image: &StoredImage,
    layers: &BTreeSet<Digest>,
) -> Option<ImageLayers> {
    let Contents { wanted, blobs, manifests, .. } = contents;
    // In Docker's own image store, the id is the digest of the configuration.
    wanted.extend(parse_engine_digest(&image.id).iter().chain(layers));
    let digest = |descriptor: &Value| parse_engine_digest(descriptor["digest"].as_str()?);
    manifests.iter().rev().find_map(|manifest| {
        let listed = manifest["layers"].as_array().filter(|all| all.len() == image.layers.len())?;
        let needed = image.layers.iter().zip(listed).filter(|(layer, _)| layers.contains(layer));
        let needed: Vec<_> =
            needed.map(|(layer, blob)| Some((*layer, digest(blob)?))).collect::<Option<_>>()?;
        let config = digest(&manifest["config"])?;
        wanted.extend(needed.iter().map(|(_, blob)| *blob).chain([config]));
        let file = blobs.get(&config)?;
        let mut config = vec![0; file.metadata().ok()?.len().try_into().ok()?];
        file.read_exact_at(&mut config, 0).ok()?;
        let files = needed
            .into_iter()
            .map(|(layer, blob)| Some((layer, (blob, blobs.get(&blob)?.clone()))));
        let files = files.collect::<Option<_>>()?;
        (layers_in_config(&config)? == image.layers).then_some(ImageLayers { config, files })
    })
}
