//! Images of the Docker engine.

mod incomplete;
pub(super) mod list;
pub(super) mod registries;
pub(super) mod saved;

use std::{collections::BTreeSet, sync::Arc};

use bollard::{
    ClientVersion,
    models::{CreateImageInfo, ImageInspect, OciPlatform},
    query_parameters::CreateImageOptionsBuilder,
};
use bytes::Bytes;
use futures::{StreamExt, TryStreamExt};

use jaco_model::model::{MountSource, Timestamp, canonical_architecture};

use super::{DockerRuntime, containers::time, error::EngineResult as _, request};
use crate::container::{
    ContainerRequest, ContainerRuntime as _, Credential, ImageRef, PullProgress, RuntimeError,
    digest_as_tag, with_default_tag,
};
use incomplete::is_incomplete;
use registries::login_for;

/// Number of times that a pull is tried while the engine answers but the connection of the pull breaks.
const MAX_PULL_ATTEMPTS: usize = 2;

/// Major and minor number of the first API version that describes an image for a requested platform.
const PLATFORM_API: (usize, usize) = (1, 49);

/// Returns a platform as an engine expects it in a request. `None` if an engine of this version would ignore it.
pub(super) fn requested_platform(platform: &str, spoken: ClientVersion) -> Option<String> {
    let mut parts = platform.split('/').map(str::to_owned);
    let os = parts.next();
    let architecture = parts.next()?;
    let platform = OciPlatform {
        os,
        architecture: Some(canonical_architecture(&architecture).to_owned()),
        variant: parts.next(),
        ..OciPlatform::default()
    };
    let is_known = (spoken.major_version, spoken.minor_version) >= PLATFORM_API;
    serde_json::to_string(&platform).ok().filter(|_| is_known)
}

/// Reads a key of `ExposedPorts` if its protocol is TCP, which is also the default. A range
/// stands for its first port.
fn parse_tcp_port(exposed: &str) -> Option<u16> {
    let (ports, protocol) = exposed.split_once('/').unwrap_or((exposed, "tcp"));
    let first = ports.split('-').next()?.parse().ok()?;
    (protocol.eq_ignore_ascii_case("tcp") && first > 0).then_some(first)
}

fn progress_of(info: CreateImageInfo) -> PullProgress {
    let bytes = |n: Option<i64>| n.and_then(|n| n.try_into().ok());
    let detail = info.progress_detail.unwrap_or_default();
    PullProgress {
        layer: info.id,
        status: info.status.unwrap_or_default(),
        current: bytes(detail.current),
        total: bytes(detail.total),
    }
}

impl DockerRuntime {
    /// Returns the engine's description of an image. One that was loaded from an archive has its digest as a tag.
    pub(super) async fn describe_image(
        &self,
        image: &ImageRef,
    ) -> Result<ImageInspect, RuntimeError> {
        let found = self.inspect_image(image).await;
        let is_missing = found.as_ref().is_err_and(RuntimeError::is_not_found);
        match digest_as_tag(&image.name).filter(|_| is_missing) {
            Some(name) => self.inspect_image(&ImageRef { name, ..image.clone() }).await,
            None => found,
        }
    }

    /// Returns the name by which the engine knows an image.
    pub(super) async fn known_name(&self, image: &ImageRef) -> Result<String, RuntimeError> {
        let Some(name) = digest_as_tag(&image.name) else {
            return Ok(with_default_tag(&image.name));
        };
        let loaded = ImageRef { name, ..image.clone() };
        let is_loaded = match self.inspect_image(image).await {
            Err(error) if error.is_not_found() => self.inspect_image(&loaded).await.is_ok(),
            found => found.map(|_| false)?,
        };
        Ok(if is_loaded { loaded.name } else { image.name.clone() })
    }

    /// Gives the images of a container, its own and those it mounts, the names by which the engine knows them.
    pub(super) async fn with_known_images(
        &self,
        mut request: ContainerRequest,
    ) -> Result<ContainerRequest, RuntimeError> {
        let with_digest = |image: &ImageRef| image.name.contains('@');
        for image in ImageRef::all(&request.spec.clone()).filter(with_digest) {
            let known = self.known_name(&image).await?;
            let spec = Arc::make_mut(&mut request.spec);
            let mounted = spec.mounts.iter_mut().filter_map(|mount| match &mut mount.source {
                MountSource::Image { name, .. } => Some(name),
                _ => None,
            });
            for name in mounted.chain([&mut spec.image]).filter(|name| **name == image.name) {
                name.clone_from(&known);
            }
        }
        Ok(request)
    }

    /// Returns the engine's description of an image with exactly this name.
    ///
    /// An engine that keeps images in containerd may have an image for several platforms. It describes the one for its
    /// own platform, unless it is asked for another one. Engines before Docker 28.1 cannot be asked.
    async fn inspect_image(&self, image: &ImageRef) -> Result<ImageInspect, RuntimeError> {
        let client = self.client().await?;
        let spoken = client.client_version();
        let Some(platform) =
            image.platform.as_deref().and_then(|name| requested_platform(name, spoken))
        else {
            return self.inspect_leniently(&image.name).await;
        };
        let client = client.with_request_modifier(move |sent| {
            request::with_parameter(request::correct(sent, spoken), "platform", &platform)
        });
        let found = client.inspect_image(&image.name).await.engine(self, "image");
        if !self.reuses_blobs() {
            return found;
        }
        match (found, self.inspect_leniently(&image.name).await?) {
            // The id of one platform is the digest of its manifest, but the engine finds an image only by its index.
            (Ok(found), whole) => Ok(ImageInspect { id: whole.id, ..found }),
            (Err(_), whole) if is_incomplete(&whole) => Ok(whole),
            (failed, _) => failed,
        }
    }

    pub(super) async fn has_image(&self, image: &ImageRef) -> Result<bool, RuntimeError> {
        Ok(self.find_image(image).await?.is_some())
    }

    /// Returns `Metadata.LastTagTime`. The engine writes the year 1 for never.
    pub(super) async fn image_tagged_at(
        &self,
        image: &ImageRef,
    ) -> Result<Option<Timestamp>, RuntimeError> {
        match self.describe_image(image).await {
            Ok(found) => Ok(time(found.metadata.and_then(|m| m.last_tag_time).as_deref())),
            Err(error) if error.is_not_found() => Ok(None),
            Err(error) => Err(error),
        }
    }

    /// Returns the paths that the image declares as volumes.
    pub(super) async fn volumes_of_image(
        &self,
        image: &ImageRef,
    ) -> Result<BTreeSet<String>, RuntimeError> {
        let found = self.describe_image(image).await.map_err(|error| match error {
            RuntimeError::NotFound { message } => {
                RuntimeError::ImageNotFound { image: image.name.clone(), message }
            }
            other => other,
        })?;
        if is_incomplete(&found) {
            let volumes = self.probe_config(found.id).await?.volumes;
            return Ok(volumes.into_iter().flatten().collect());
        }
        let volumes = found.config.and_then(|config| config.volumes);
        Ok(volumes.into_iter().flatten().collect())
    }

    /// Returns the TCP ports that the image exposes, if the engine has it for the platform.
    pub(super) async fn ports_of_image(
        &self,
        image: &ImageRef,
    ) -> Result<Option<BTreeSet<u16>>, RuntimeError> {
        if !self.has_image(image).await? {
            return Ok(None);
        }

        let found = self.describe_image(image).await?;
        let exposed = if is_incomplete(&found) {
            self.probe_config(found.id).await?.exposed_ports
        } else {
            found.config.and_then(|config| config.exposed_ports)
        };
        Ok(Some(exposed.iter().flatten().filter_map(|port| parse_tcp_port(port)).collect()))
    }

    /// Fetches an image. The client library sometimes takes the end of a complete response for a broken connection. So a
    /// pull is repeated if the engine still answers, and then finds the image.
    pub(super) async fn fetch_image(
        &self,
        image: &ImageRef,
        credential: Option<&Credential>,
        progress: &(dyn Fn(PullProgress) + Send + Sync),
    ) -> Result<(), RuntimeError> {
        for _ in 0..MAX_PULL_ATTEMPTS {
            match self.fetch_once(image, credential, progress).await {
                Err(error) if error.is_unreachable() => {
                    if self.ping().await.is_err() {
                        return Err(error);
                    }
                    tracing::debug!(%image, %error, "the response to a pull ended early");
                }
                result => return result,
            }
        }
        let message = "the container engine closed the connection".to_owned();
        Err(RuntimeError::PullFailed { image: image.name.clone(), message })
    }

    async fn fetch_once(
        &self,
        image: &ImageRef,
        credential: Option<&Credential>,
        progress: &(dyn Fn(PullProgress) + Send + Sync),
    ) -> Result<(), RuntimeError> {
        let mut options =
            CreateImageOptionsBuilder::default().from_image(&with_default_tag(&image.name));
        if let Some(platform) = &image.platform {
            options = options.platform(platform);
        }
        let login = credential.map(|credential| login_for(&image.name, credential));
        let client = self.client().await?;
        let mut steps = client.create_image(Some(options.build()), None, login).boxed();
        while let Some(step) = steps.next().await {
            match step.engine(self, "pull") {
                Ok(info) => progress(progress_of(info)),
                Err(error) => return Err(pull_error(&image.name, error)),
            }
        }
        Ok(())
    }

    /// Creates an image with one layer from a tar archive.
    ///
    /// # Errors
    /// The error of the engine.
    pub async fn import_image(&self, name: &str, layer: Bytes) -> Result<(), RuntimeError> {
        let (repository, tag) = name.rsplit_once(':').unwrap_or((name, "latest"));
        let options =
            CreateImageOptionsBuilder::default().from_src("-").repo(repository).tag(tag).build();
        let client = self.client().await?;
        let body = bollard::body_full(layer);
        let steps = client.create_image(Some(options), Some(body), None);
        steps.try_collect::<Vec<_>>().await.engine(self, "import")?;
        Ok(())
    }
}

/// Converts the error of a pull. A reference that is unknown or invalid is not retried.
fn pull_error(image: &str, error: RuntimeError) -> RuntimeError {
    let image = image.to_owned();
    match error {
        RuntimeError::NotFound { message } | RuntimeError::Refused { status: 400, message } => {
            RuntimeError::ImageNotFound { image, message }
        }
        RuntimeError::Refused { message, .. } | RuntimeError::Conflict { message } => {
            RuntimeError::PullFailed { image, message }
        }
        other => other,
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::{
        super::mock::{Answer, MockEngine},
        *,
    };

    const PULL: &str = "POST /images/create";
    const PULLED: Answer = (PULL, &["{\"status\":\"done\"}\r\n"]);
    /// The end of the last line arrives late.
    const PULLED_IN_PIECES: Answer = (PULL, &["{\"status\":\"done\"}", "\r\n"]);

    async fn pull(engine: &MockEngine, login: Option<&Credential>) -> Result<(), RuntimeError> {
        let image = ImageRef { name: "ghcr.io/web:1".to_owned(), platform: None };
        engine.runtime().pull(&image, login, &|_| {}).await
    }

    #[tokio::test]
    async fn a_login_is_sent_in_the_alphabet_that_the_engine_decodes() {
        let engine = MockEngine::start("1.47", json!({}), &[PULLED]);
        // In the usual alphabet of base64, this password leads to a `+`.
        let login = Credential { username: "bob".to_owned(), password: "aa~x".to_owned() };
        pull(&engine, Some(&login)).await.unwrap();
        let request = engine.requests(PULL).remove(0);
        assert!(request.target.starts_with("POST /v1.47/"), "{}", request.target);
        let sent = &request.headers["x-registry-auth"];
        assert!(sent.contains('-') && !sent.contains(['+', '/']), "{sent}");
    }

    #[tokio::test]
    async fn a_pull_that_seems_to_break_off_is_repeated_while_the_engine_answers() {
        let engine = MockEngine::start("1.47", json!({}), &[PULLED_IN_PIECES, PULLED]);
        pull(&engine, None).await.unwrap();
        let engine = MockEngine::start("1.47", json!({}), &[PULLED_IN_PIECES]);
        let error = pull(&engine, None).await.unwrap_err();
        assert!(matches!(error, RuntimeError::PullFailed { .. }), "{error:?}");
        assert_eq!(engine.requests(PULL).len(), MAX_PULL_ATTEMPTS);
    }

    #[tokio::test]
    async fn an_image_is_found_by_every_name_of_its_platform() {
        const FOUND: Answer =
            ("GET /images/web:1/json", &["{\"Os\":\"linux\",\"Architecture\":\"amd64\"}"]);
        let engine = MockEngine::start("1.47", json!({}), &[FOUND]);
        for (platform, expected) in
            [("linux/x86_64", true), ("linux/amd64", true), ("linux/arm64", false)]
        {
            let image = ImageRef { name: "web:1".to_owned(), platform: Some(platform.to_owned()) };
            let found = engine.runtime().image_present(&image).await.unwrap();
            assert_eq!(found, expected, "{platform}");
        }
    }

    #[tokio::test]
    async fn only_the_tcp_ports_of_an_image_are_read() {
        const INSPECT: &str = "GET /images/web:1/json";
        const FOUND: Answer = (
            INSPECT,
            &[r#"{"Os": "linux", "Architecture": "amd64", "Config": {"ExposedPorts":
                {"53/udp": {}, "8384/tcp": {}, "22000": {}, "9000-9010/tcp": {}, "0/tcp": {}}}}"#],
        );
        let engine = MockEngine::start("1.47", json!({}), &[FOUND, FOUND, (INSPECT, &[])]);
        let runtime = engine.runtime();
        let image = ImageRef { name: "web:1".to_owned(), platform: None };

        assert_eq!(runtime.image_ports(&image).await.unwrap(), Some([8384, 9000, 22000].into()));
        assert_eq!(runtime.image_ports(&image).await.unwrap(), None);
    }

    /// An image in containerd. Its ID is the digest of an index of several platforms, and its driver has no data.
    const IN_CONTAINERD: &str = r#"{
        "Id": "sha256:4b7ce07002c69e8f3d704a9c5d6fd3053be500b7f1c69fc0d80990c2ad8dd412",
        "Descriptor": {
            "mediaType": "application/vnd.oci.image.index.v1+json",
            "digest": "sha256:4b7ce07002c69e8f3d704a9c5d6fd3053be500b7f1c69fc0d80990c2ad8dd412",
            "size": 9218
        },
        "RepoTags": ["web:1"],
        "RepoDigests": ["web@sha256:4b7ce07002c69e8f3d704a9c5d6fd3053be500b7f1c69fc0d80990c2ad8dd412"],
        "Created": "2026-01-02T03:04:05Z",
        "Config": {"Cmd": ["sh"], "Volumes": {"/data": {}}},
        "Architecture": "arm64", "Variant": "v8", "Os": "linux", "Size": 4103245,
        "GraphDriver": {"Data": null, "Name": "overlayfs"},
        "RootFS": {"Type": "layers", "Layers": []},
        "Metadata": {"LastTagTime": "2026-01-02T03:04:06.789012345Z"}
    }"#;

    #[tokio::test]
    async fn an_image_for_several_platforms_is_described_for_the_requested_one() {
        const INSPECT: &str = "GET /images/web:1/json";
        const FOUND: Answer = (INSPECT, &[IN_CONTAINERD]);
        const MISSING: Answer = (INSPECT, &[]);
        let image =
            ImageRef { name: "web:1".to_owned(), platform: Some("linux/aarch64".to_owned()) };
        let engine = MockEngine::start("1.51", json!({}), &[FOUND, FOUND, FOUND, MISSING]);
        let runtime = engine.runtime();
        assert!(runtime.image_present(&image).await.unwrap());
        let volumes = runtime.image_volumes(&image).await.unwrap();
        assert_eq!(volumes, BTreeSet::from(["/data".to_owned()]));
        let tagged = runtime.image_fetched_at(&image).await.unwrap();
        let expected: Timestamp = "2026-01-02T03:04:06.789Z".parse().unwrap();
        assert_eq!(tagged, Some(expected));
        // The engine has the image, but not for this platform.
        assert!(!runtime.image_present(&image).await.unwrap());
        let requests = engine.requests(INSPECT);
        assert_eq!(requests.len(), 4);
        let expected = "?platform=%7B%22architecture%22%3A%22arm64%22%2C%22os%22%3A%22linux%22%7D";
        assert!(requests.iter().all(|r| r.target.ends_with(expected)), "{requests:#?}");
    }

    #[test]
    fn only_an_engine_that_understands_it_is_asked_for_a_platform() {
        for (platform, minor_version, expected) in [
            ("linux/amd64", 49, Some(r#"{"architecture":"amd64","os":"linux"}"#)),
            ("linux/arm/v7", 49, Some(r#"{"architecture":"arm","os":"linux","variant":"v7"}"#)),
            ("linux/amd64", 48, None),
            ("linux", 49, None),
        ] {
            let spoken = ClientVersion { major_version: 1, minor_version };
            let found = requested_platform(platform, spoken);
            assert_eq!(found.as_deref(), expected, "{platform}, API 1.{minor_version}");
        }
    }
}
