//! Asks the container engine about tags. It cannot compare the builds for single platforms.

use std::sync::Arc;

use async_trait::async_trait;
use jaco_control::updates::{LookupFailure, TagLookup};
use jaco_model::model::{RegistryBuild, RegistryPath};
use jaco_runtime::{ContainerRuntime, RuntimeError, container::Credential};

use super::ClusterLogins;
use crate::node::optional::OptionalPart;

pub(crate) struct EngineTags {
    pub(crate) engine: Arc<dyn ContainerRuntime>,
    pub(crate) logins: ClusterLogins,
}

fn describe_failure(error: RuntimeError) -> LookupFailure {
    // The engine puts each error of a registry on a line of its own.
    let message = error.to_string().split_whitespace().collect::<Vec<_>>().join(" ");
    LookupFailure { message, affects_registry: error.is_unreachable() }
}

impl EngineTags {
    /// Returns the best way to ask the registries of this engine.
    pub(crate) fn into_lookup(self) -> Box<dyn TagLookup> {
        #[cfg(feature = "registry")]
        if self.engine.pulls_from_registries() {
            return Box::new(super::direct_tags::DirectTags::new(self));
        }
        Box::new(self)
    }

    pub(super) fn find_credential(&self, image: &str) -> Result<Option<Credential>, LookupFailure> {
        Ok(self.logins.select(image).map_err(describe_failure)?.credential)
    }
}

#[async_trait]
impl TagLookup for EngineTags {
    async fn read_digest(&mut self, image: &str) -> Result<Option<String>, LookupFailure> {
        // Docker reads the manifest, which Docker Hub counts as a pull.
        if self.engine.pulls_from_registries()
            && RegistryPath::of_image(image).host() == "docker.io"
        {
            return Err(LookupFailure {
                message: OptionalPart::REGISTRY.to_string(),
                affects_registry: true,
            });
        }

        let credential = self.find_credential(image)?;
        let unsupported = RuntimeError::Unsupported { operation: "look up tags" };
        match self.engine.registry_digest(image, credential.as_ref()).await {
            Ok(None) => Err(describe_failure(unsupported)),
            Err(RuntimeError::NotFound { .. } | RuntimeError::ImageNotFound { .. }) => Ok(None),
            result => result.map_err(describe_failure),
        }
    }

    async fn describe_build(
        &mut self,
        _image: &str,
        digest: &str,
        _platform: &str,
    ) -> Result<Option<RegistryBuild>, LookupFailure> {
        let platforms = self.engine.registry_platforms(digest).await.map_err(describe_failure)?;
        let platforms =
            platforms.into_iter().map(|platform| (platform, digest.to_owned())).collect();
        Ok(Some(RegistryBuild { platforms, ..RegistryBuild::from_digest(digest) }))
    }
}
