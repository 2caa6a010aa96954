//! Keeps images up to date: asks the registries (`check`), and starts the updates that schedules
//! ask for (`schedule`). [`jaco_state::updates`] makes the decisions.

mod check;
mod schedule;

use async_trait::async_trait;
use jaco_model::model::RegistryBuild;

pub(crate) use self::check::ImageCheck;
pub use self::schedule::keep_updated;

/// The reason why a registry has not described an image.
#[derive(Debug, Clone)]
pub struct LookupFailure {
    /// The message, which every viewer of the deployment may read.
    pub message: String,
    /// True if further requests to this registry would fail too.
    pub affects_registry: bool,
}

/// A series of requests to registries, with the cluster's credentials.
#[async_trait]
pub trait TagLookup: Send {
    /// Returns the digest of an image's tag, or `None` if the tag does not exist.
    ///
    /// # Errors
    /// Fails if the registry refuses or cannot be asked.
    async fn read_digest(&mut self, image: &str) -> Result<Option<String>, LookupFailure>;

    /// Describes a build with its date for a platform, or returns `None` if it does not exist. A
    /// registry may count this as a pull.
    ///
    /// # Errors
    /// Fails if the registry refuses or cannot be asked.
    async fn describe_build(
        &mut self,
        image: &str,
        digest: &str,
        platform: &str,
    ) -> Result<Option<RegistryBuild>, LookupFailure>;
}
