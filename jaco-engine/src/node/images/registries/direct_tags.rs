//! Asks registries about tags directly, or else through the container engine.

use std::{collections::BTreeMap, path::Path};

use async_trait::async_trait;
use jaco_control::updates::{LookupFailure, TagLookup};
use jaco_model::model::{RegistryBuild, RegistryPath};
use jaco_registry::{DOCKER_CERTIFICATES, RegistryError, TagReader};

use super::EngineTags;

pub(super) struct DirectTags {
    fallback: EngineTags,
    /// The readers by host; `None` for a registry that only the engine reaches.
    readers: BTreeMap<String, Option<TagReader>>,
}

fn describe_failure(error: RegistryError) -> LookupFailure {
    let affects_registry = error.is_unreachable() || error.is_rate_limit();
    LookupFailure { message: error.into_public_message(), affects_registry }
}

impl DirectTags {
    pub(super) fn new(fallback: EngineTags) -> Self {
        Self { fallback, readers: BTreeMap::new() }
    }

    async fn find_reader(&mut self, image: &str) -> Result<Option<&mut TagReader>, LookupFailure> {
        let registry = RegistryPath::of_image(image);
        let host = registry.host();
        if !self.readers.contains_key(host) {
            // An engine that does not respond has not allowed it.
            let allows_plain =
                self.fallback.engine.allows_plain_registry(host).await.unwrap_or(false);
            let reader = TagReader::new(&registry, allows_plain, Path::new(DOCKER_CERTIFICATES));
            self.readers.insert(host.to_owned(), Some(reader.map_err(describe_failure)?));
        }
        Ok(self.readers.get_mut(host).and_then(Option::as_mut))
    }
}

#[async_trait]
impl TagLookup for DirectTags {
    async fn read_digest(&mut self, image: &str) -> Result<Option<String>, LookupFailure> {
        let credential = self.fallback.find_credential(image)?;
        let Some(reader) = self.find_reader(image).await? else {
            return self.fallback.read_digest(image).await;
        };
        let error = match reader.read_digest(image, credential.as_ref()).await {
            Err(error) if error.is_unreachable() => error,
            result => return result.map_err(describe_failure),
        };

        // The engine may have a proxy, a CA or a client certificate for the registry.
        tracing::debug!(image, %error, "asking the container engine about a tag");
        let digest = self.fallback.read_digest(image).await.map_err(|_| describe_failure(error))?;
        self.readers.insert(RegistryPath::of_image(image).host().to_owned(), None);
        Ok(digest)
    }

    async fn describe_build(
        &mut self,
        image: &str,
        digest: &str,
        platform: &str,
    ) -> Result<Option<RegistryBuild>, LookupFailure> {
        let credential = self.fallback.find_credential(image)?;
        match self.find_reader(image).await? {
            Some(reader) => {
                let build = reader.describe_build(image, digest, platform, credential.as_ref());
                build.await.map_err(describe_failure)
            }
            None => self.fallback.describe_build(image, digest, platform).await,
        }
    }
}
