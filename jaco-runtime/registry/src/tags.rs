//! Reads to which builds the tags of a registry point.
//!
//! A tag costs one `HEAD` request, which Docker Hub does not count as a pull. Only describing a
//! build reads manifests.

use std::{collections::BTreeMap, path::Path};

use http::{Method, StatusCode};
use jaco_model::model::{Digest, RegistryBuild, RegistryPath, read_tag};
use jaco_runtime::container::Credential;

use super::{
    client::RegistryResponse,
    documents::{ImageConfig, ImageManifest, is_digest},
    error::{RegistryError, RegistryFailure},
    session::RegistrySession,
};

/// Reads the tags of one registry. It keeps its tokens, and is meant for one series of requests.
/// Its calls have no time limit.
pub struct TagReader {
    session: RegistrySession,
    /// The `Authorization` headers, by repository.
    authorizations: BTreeMap<String, String>,
}

impl TagReader {
    /// Creates a reader. It takes the same arguments as [`check_login`](crate::check_login).
    ///
    /// # Errors
    /// Fails if TLS cannot be configured.
    pub fn new(
        registry: &RegistryPath,
        allows_plain: bool,
        certificates: &Path,
    ) -> Result<Self, RegistryError> {
        let session = RegistrySession::new(registry, allows_plain, certificates)?;
        Ok(Self { session, authorizations: BTreeMap::new() })
    }

    /// Returns the digest of an image's tag, or `None` if the registry does not have the tag.
    ///
    /// # Errors
    /// Fails if the registry refuses or cannot be asked.
    pub async fn read_digest(
        &mut self,
        image: &str,
        credential: Option<&Credential>,
    ) -> Result<Option<String>, RegistryError> {
        let path = format!("manifests/{}", read_tag(image));
        let Some(response) = self.request(Method::HEAD, image, &path, credential).await? else {
            return Ok(None);
        };
        let header = response.headers.get("docker-content-digest");
        if let Some(digest) =
            header.and_then(|value| value.to_str().ok()).filter(|text| is_digest(text))
        {
            return Ok(Some(digest.to_owned()));
        }

        // The header is optional.
        let response = self.request(Method::GET, image, &path, credential).await?;
        Ok(response.map(|response| format!("sha256:{}", Digest::of(&response.body))))
    }

    /// Describes a build, with the date that it has for `platform`. Returns `None` if the registry
    /// lacks the build or a part of it.
    ///
    /// # Errors
    /// Fails if the registry refuses, cannot be asked, or returns something other than an image.
    pub async fn describe_build(
        &mut self,
        image: &str,
        digest: &str,
        platform: &str,
        credential: Option<&Credential>,
    ) -> Result<Option<RegistryBuild>, RegistryError> {
        let mut build = RegistryBuild::from_digest(digest);
        let mut manifest = self.read_manifest(image, digest, credential).await?;
        if let Some(ImageManifest::Index(platforms)) = manifest {
            build.platforms = platforms;
            let Some(own) = build.list_manifests(platform).pop_first() else {
                return Ok(Some(build));
            };
            manifest = self.read_manifest(image, own, credential).await?;
        }
        let Some(ImageManifest::Image { config }) = manifest else { return Ok(None) };

        let path = format!("blobs/{config}");
        let Some(response) = self.request(Method::GET, image, &path, credential).await? else {
            return Ok(None);
        };
        let config = ImageConfig::parse(&response.body).ok_or_else(|| self.refuse_document())?;
        build.created_at = config.created_at;
        if build.platforms.is_empty() {
            build.platforms.insert(config.platform, digest.to_owned());
        }
        Ok(Some(build))
    }

    async fn read_manifest(
        &mut self,
        image: &str,
        digest: &str,
        credential: Option<&Credential>,
    ) -> Result<Option<ImageManifest>, RegistryFailure> {
        let path = format!("manifests/{digest}");
        let response = self.request(Method::GET, image, &path, credential).await?;
        response
            .map(|response| {
                ImageManifest::parse(&response.body).ok_or_else(|| self.refuse_document())
            })
            .transpose()
    }

    fn refuse_document(&self) -> RegistryFailure {
        let response = "the tag does not point to a container image".to_owned();
        RegistryFailure::Unexpected { host: self.session.host().to_owned(), response }
    }

    /// Sends a request for a path in the repository of an image. Returns `None` if it is not found.
    async fn request(
        &mut self,
        method: Method,
        image: &str,
        path: &str,
        credential: Option<&Credential>,
    ) -> Result<Option<RegistryResponse>, RegistryFailure> {
        let repository = RegistryPath::of_image(image).path().to_owned();
        let scope = format!("repository:{repository}:pull");
        let path = format!("{repository}/{path}");
        let mut authorization = match self.authorizations.remove(&repository) {
            None => self.session.authorize(credential, &scope).await?,
            known => known,
        };
        let mut response =
            self.session.send(method.clone(), &path, authorization.as_deref()).await?;

        // This is the first request to the registry, or the token has expired.
        if response.status == StatusCode::UNAUTHORIZED
            && self.session.learn_challenge(&response).is_ok()
        {
            let renewed = self.session.authorize(credential, &scope).await?;
            if renewed != authorization {
                authorization = renewed;
                response = self.session.send(method, &path, authorization.as_deref()).await?;
            }
        }

        if let Some(authorization) = authorization {
            self.authorizations.insert(repository, authorization);
        }
        if response.status == StatusCode::NOT_FOUND {
            return Ok(None);
        }
        self.session.accept(response, credential).map(Some)
    }
}
