//! Gets single layers out of this machine's engine, by letting it push to a [registry on
//! loopback](super::registry).
//!
//! `docker save` writes a whole image, however little of it is needed. A push asks before each
//! blob, but only the manifest at its end tells which blob is which layer. So a first push yields
//! the manifest, and a second one the blobs that are still missing.

use std::{
    collections::{BTreeMap, BTreeSet},
    error::Error,
    fs::File,
    os::unix::fs::FileExt as _,
    sync::Arc,
    time::Duration,
};

use base64::{Engine as _, prelude::BASE64_URL_SAFE};
use http::{Method, Request, header};
use indicatif::ProgressBar;
use jaco_client::ImageLayers;
use jaco_model::{
    model::{Digest, StoredImage, layers_in_config, parse_engine_digest},
    sync::LockExt as _,
};
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use serde_json::{Value, json};
use tokio::{sync::Mutex, time::timeout};

use super::{
    api::EngineApi,
    registry::{Contents, LoopbackRegistry, REPOSITORY},
    relay::EngineRelay,
};

/// The time in which the engine must reach the registry.
const LOGIN_TIMEOUT: Duration = Duration::from_secs(3);

/// A reason to fall back to the archive.
pub(super) type Failure = Box<dyn Error + Send + Sync>;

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
        match self.try_export(layers).await {
            Ok(exported) => Some(exported),
            Err(error) => {
                tracing::info!(%error, "exporting the whole image instead of single layers");
                None
            }
        }
    }

    async fn try_export(&self, layers: &BTreeSet<Digest>) -> Result<ImageLayers, Failure> {
        let mut slot = self.session.lock().await;
        let session = match &mut *slot {
            Some(session) => session,
            None => slot.insert(Session::open(self.progress.clone()).await?),
        };
        session.export(&self.image, layers).await
    }
}

/// A registry that the engine reaches.
struct Session {
    engine: EngineApi,
    registry: LoopbackRegistry,
    relay: Option<EngineRelay>,
}

impl Session {
    async fn open(progress: ProgressBar) -> Result<Self, Failure> {
        let engine = EngineApi::find().await?;
        let registry = LoopbackRegistry::start(progress.clone()).await?;
        let mut session = Self { engine, registry, relay: None };

        let may_share_loopback = cfg!(target_os = "linux") && session.engine.is_local();
        if may_share_loopback && session.log_in().await.is_ok() {
            return Ok(session);
        }

        // The failed login may have shown the password to another program.
        session.registry = LoopbackRegistry::start(progress).await?;
        let relay = EngineRelay::start(session.registry.address).await?;
        session.registry.login["serveraddress"] = json!(relay.address);
        session.relay = Some(relay);
        session.log_in().await?;
        Ok(session)
    }

    /// Proves that the engine reaches this registry. Otherwise, another program could get the image.
    async fn log_in(&mut self) -> Result<(), Failure> {
        let credentials = self.registry.login.to_string();
        timeout(LOGIN_TIMEOUT, self.call(Method::POST, "/auth", credentials)).await??;
        if !self.registry.contents.lock_anyway().has_logged_in {
            return Err("the engine has reached another registry".into());
        }
        Ok(())
    }

    async fn export(
        &mut self,
        image: &StoredImage,
        layers: &BTreeSet<Digest>,
    ) -> Result<ImageLayers, Failure> {
        if let Some(found) = self.collect_layers(image, layers) {
            return Ok(found);
        }

        // The name of an image decides where the engine pushes it.
        let address = self.relay.as_ref().map_or(self.registry.address, |relay| relay.address);
        let name = format!("{address}/{REPOSITORY}");
        let tag = format!("/images/{}/tag?repo={name}&tag=latest", image.id);
        self.call(Method::POST, &tag, String::new()).await?;

        let pushed = self.push(&name, image, layers).await;
        self.remove_name(&name, image).await?;
        pushed
    }

    /// Pushes an image until the layers have arrived, at most twice.
    async fn push(
        &mut self,
        name: &str,
        image: &StoredImage,
        layers: &BTreeSet<Digest>,
    ) -> Result<ImageLayers, Failure> {
        let (os, architecture) = image.platform.split_once('/').unwrap_or_default();
        let platform = json!({"os": os, "architecture": architecture}).to_string();
        let platform = utf8_percent_encode(&platform, NON_ALPHANUMERIC);
        let path = format!("/images/{name}/push?tag=latest&platform={platform}");

        let mut output = String::new();
        for _ in 0..2 {
            output = self.call(Method::POST, &path, String::new()).await?;
            if let Some(found) = self.collect_layers(image, layers) {
                return Ok(found);
            }
        }

        // The engine reports a failed push in the last line of a successful response.
        Err(output.lines().last().unwrap_or_default().into())
    }

    /// Removes a name of an image, unless it is the only one: the engine would delete the image
    /// with it.
    async fn remove_name(&mut self, name: &str, image: &StoredImage) -> Result<(), Failure> {
        let path = format!("/images/{}/json", image.id);
        let description = self.call(Method::GET, &path, String::new()).await?;
        let description: Value = serde_json::from_str(&description)?;

        let has_other_names = description["RepoTags"].get(1).is_some();
        if has_other_names {
            self.call(Method::DELETE, &format!("/images/{name}:latest"), String::new()).await?;
        }
        Ok(())
    }

    /// Returns the layers if all have arrived. Otherwise, marks the blobs that the next push must
    /// bring.
    fn collect_layers(
        &self,
        image: &StoredImage,
        layers: &BTreeSet<Digest>,
    ) -> Option<ImageLayers> {
        let mut contents = self.registry.contents.lock_anyway();
        let Contents { wanted, blobs, manifests, .. } = &mut *contents;

        // In Docker's own image store, the id is the digest of the configuration.
        if let Some(id) = parse_engine_digest(&image.id) {
            wanted.insert(id);
        }
        wanted.extend(layers);

        for manifest in manifests.iter().rev() {
            let Some(needed) = NeededBlobs::from_manifest(manifest, image, layers) else {
                continue;
            };
            wanted.insert(needed.config);
            wanted.extend(needed.layers.iter().map(|layer| layer.blob));

            if let Some(found) = needed.collect(blobs, image) {
                return Some(found);
            }
        }
        None
    }

    async fn call(&mut self, method: Method, path: &str, body: String) -> Result<String, Failure> {
        let request = Request::builder()
            .method(method)
            .uri(path)
            .header(header::HOST, "docker")
            .header(header::CONTENT_TYPE, "application/json")
            .header("x-registry-auth", BASE64_URL_SAFE.encode(self.registry.login.to_string()))
            .body(body)?;
        self.engine.call(request).await
    }
}

/// The blobs of a manifest that an export needs.
struct NeededBlobs {
    config: Digest,
    layers: Vec<LayerBlob>,
}

/// A layer, and the blob that contains it. Their digests differ if the blob is compressed.
struct LayerBlob {
    layer: Digest,
    blob: Digest,
}

impl NeededBlobs {
    /// Returns `None` if the manifest cannot be that of the image.
    fn from_manifest(
        manifest: &Value,
        image: &StoredImage,
        wanted: &BTreeSet<Digest>,
    ) -> Option<Self> {
        let parse_digest = |descriptor: &Value| parse_engine_digest(descriptor["digest"].as_str()?);
        let descriptors = manifest["layers"].as_array()?;
        if descriptors.len() != image.layers.len() {
            return None;
        }

        let mut layers = Vec::new();
        for (&layer, descriptor) in image.layers.iter().zip(descriptors) {
            if wanted.contains(&layer) {
                layers.push(LayerBlob { layer, blob: parse_digest(descriptor)? });
            }
        }
        Some(Self { config: parse_digest(&manifest["config"])?, layers })
    }

    /// Returns the files if all have arrived, and if the configuration lists the image's layers.
    fn collect(
        &self,
        blobs: &BTreeMap<Digest, Arc<File>>,
        image: &StoredImage,
    ) -> Option<ImageLayers> {
        let file = blobs.get(&self.config)?;
        let length = file.metadata().ok()?.len();
        let mut config = vec![0; length.try_into().ok()?];
        file.read_exact_at(&mut config, 0).ok()?;
        if layers_in_config(&config)? != image.layers {
            return None;
        }

        let mut files = BTreeMap::new();
        for &LayerBlob { layer, blob } in &self.layers {
            files.insert(layer, (blob, blobs.get(&blob)?.clone()));
        }
        Some(ImageLayers { config, files })
    }
}
