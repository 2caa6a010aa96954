//! Lists, names, saves and loads images of the Docker engine.

use std::sync::{Arc, Mutex};

use bollard::{
    models::ImageInspect,
    query_parameters::{ImportImageOptionsBuilder, ListImagesOptions, TagImageOptionsBuilder},
};
use futures::{StreamExt, TryStreamExt, stream};
use jaco_model::{
    model::{StoredImage, parse_engine_digest, runs_on},
    sync::LockExt as _,
};

use super::requested_platform;
use crate::{
    container::{ImageRef, RuntimeError, TarSource, TarStream},
    docker::{
        DockerRuntime, STOP_TIMEOUT,
        containers::time,
        error::{self, EngineResult as _},
        request,
    },
};

/// Number of images that are described in parallel.
const MAX_PARALLEL_REQUESTS: usize = 8;

fn stored_image(found: ImageInspect) -> StoredImage {
    let layers = found.root_fs.and_then(|files| files.layers).unwrap_or_default();
    let platform = [found.os, found.architecture].map(Option::unwrap_or_default).join("/");
    StoredImage {
        id: found.id.unwrap_or_default(),
        names: found.repo_tags.unwrap_or_default(),
        platform: platform.trim_matches('/').to_owned(),
        layers: layers.iter().filter_map(|layer| parse_engine_digest(layer)).collect(),
        size: found.size.and_then(|size| size.try_into().ok()).unwrap_or_default(),
        created: time(found.created.as_deref()),
        digests: found.repo_digests.unwrap_or_default(),
    }
}

impl DockerRuntime {
    /// Describes an image, if the engine has it for the platform.
    pub(in crate::docker) async fn find_image(
        &self,
        image: &ImageRef,
    ) -> Result<Option<StoredImage>, RuntimeError> {
        let found = match self.describe_image(image).await {
            Ok(found) => stored_image(found),
            Err(error) if error.is_not_found() => return Ok(None),
            Err(error) => return Err(error),
        };
        let fits = image.platform.as_ref().is_none_or(|wanted| runs_on(wanted, &found.platform));
        if fits { Ok(Some(found)) } else { Ok(None) }
    }

    /// Describes all images. Leaves out those that are removed meanwhile, or that the engine cannot
    /// describe.
    pub(in crate::docker) async fn all_images(&self) -> Result<Vec<StoredImage>, RuntimeError> {
        let client = self.client().await?;
        let listed = client.list_images(None::<ListImagesOptions>).await.engine(self, "images")?;
        let requests = listed.into_iter().map(|image| {
            let client = client.clone();
            async move { client.inspect_image(&image.id).await }
        });
        let requests: Vec<_> = requests.collect();
        let found: Vec<_> =
            stream::iter(requests).buffer_unordered(MAX_PARALLEL_REQUESTS).collect().await;
        Ok(found.into_iter().filter_map(Result::ok).map(stored_image).collect())
    }

    /// Gives an image a further name.
    pub(in crate::docker) async fn tag(&self, id: &str, name: &str) -> Result<(), RuntimeError> {
        let (repository, tag) = name.rsplit_once(':').unwrap_or((name, "latest"));
        let options = TagImageOptionsBuilder::default().repo(repository).tag(tag).build();
        self.client().await?.tag_image(id, Some(options)).await.engine(self, "tag")
    }

    /// Returns the archive of an image. The engine may write all of it to its own disk before it
    /// sends the first byte.
    pub(in crate::docker) async fn export(
        &self,
        image: &ImageRef,
    ) -> Result<TarStream, RuntimeError> {
        let name = self.known_name(image).await?;
        let mut client = self.client().await?.with_timeout(STOP_TIMEOUT);
        let spoken = client.client_version();
        let requested = image.platform.as_deref();
        if let Some(platform) = requested.and_then(|name| requested_platform(name, spoken)) {
            client = client.with_request_modifier(move |sent| {
                request::with_parameter(request::correct(sent, spoken), "platform", &platform)
            });
        }
        let runtime = self.clone();
        let pieces = client.export_image(&name);
        Ok(pieces.map_err(move |e| error::from(e, &runtime, "save an image")).boxed())
    }

    /// Loads an archive. The client library sometimes takes the end of a complete response for a
    /// broken connection.
    pub(in crate::docker) async fn import(&self, archive: TarSource) -> Result<(), RuntimeError> {
        let broken = Arc::new(Mutex::new(None));
        let note = Arc::clone(&broken);
        let archive = archive.inspect_err(move |e| {
            let seen = std::io::Error::new(e.kind(), e.to_string());
            *note.lock_anyway() = Some(seen);
        });
        // Without progress, the first message says that the image is loaded.
        let options = ImportImageOptionsBuilder::default().quiet(true).build();
        let client = self.client().await?.with_timeout(STOP_TIMEOUT);
        let body = bollard::body_try_stream(archive);
        let mut steps = client.import_image(options, body, None).boxed();
        let mut is_loaded = false;
        let mut failure = None;
        while let Some(step) = steps.next().await {
            match step.engine(self, "load an image") {
                Ok(_) => is_loaded = true,
                Err(error) => failure = Some(error),
            }
        }
        // The archive was incomplete, whatever the engine answers.
        let broken = broken.lock_anyway().take();
        match (broken, failure) {
            (Some(source), _) => Err(RuntimeError::BrokenOff { source: source.into() }),
            (None, Some(error)) if !(is_loaded && error.is_unreachable()) => Err(error),
            (None, _) => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::container::ContainerRuntime as _;
    use crate::docker::mock::{Answer, MockEngine};

    const LAYER: &str = "1111111111111111111111111111111111111111111111111111111111111111";

    fn image(name: &str) -> ImageRef {
        ImageRef { name: name.to_owned(), platform: None }
    }

    #[tokio::test]
    async fn an_image_is_found_by_its_digest_after_it_was_loaded() {
        const MISSING: Answer = ("GET /images/web:1@sha256:00/json", &[]);
        const LOADED: Answer = (
            "GET /images/web:sha256-00/json",
            &[r#"{"Id": "sha256:22", "Os": "linux", "Architecture": "amd64", "Size": 7,
                  "RepoTags": ["web:sha256-00"],
                  "RootFS": {"Type": "layers", "Layers": [
                      "sha256:1111111111111111111111111111111111111111111111111111111111111111"]}}"#],
        );
        let engine = MockEngine::start("1.47", json!({}), &[MISSING, LOADED]);
        let runtime = engine.runtime();
        let found = runtime.stored_image(&image("web:1@sha256:00")).await.unwrap().unwrap();
        let expected = StoredImage {
            id: "sha256:22".to_owned(),
            names: vec!["web:sha256-00".to_owned()],
            platform: "linux/amd64".to_owned(),
            layers: vec![LAYER.parse().unwrap()],
            size: 7,
            created: None,
            digests: Vec::new(),
        };
        assert_eq!(found, expected);
        assert!(runtime.image_present(&image("web:1@sha256:00")).await.unwrap());
        assert_eq!(runtime.stored_image(&image("other:1")).await.unwrap(), None);
    }

    #[tokio::test]
    async fn only_docker_s_own_store_completes_images() {
        let containerd = json!({"DriverStatus": [["driver-type", "io.containerd.snapshotter.v1"]]});
        let own = json!({"DriverStatus": [["Backing Filesystem", "extfs"]]});
        for (info, expected) in [(containerd, false), (own, true), (json!({}), false)] {
            let engine = MockEngine::start("1.47", info, &[]);
            let runtime = engine.runtime();
            assert!(!runtime.completes_images(), "not asked yet");
            runtime.ping().await.unwrap();
            assert_eq!(runtime.completes_images(), expected);
        }
    }
}
