//! The registries from which the engine in memory pulls. They have a digest only for images whose tags a test has moved.

use jaco_model::model::Timestamp;

use super::{FakeRuntime, world::FakeWorld};
use crate::container::RuntimeError;

/// Time between the builds of two digests.
const BUILD_INTERVAL: u64 = 60_000;

impl FakeRuntime {
    /// Moves the tag of an image at its registry to the build with this digest. The registry keeps the earlier ones.
    pub fn move_tag(&self, name: &str, digest: &str) -> &Self {
        self.lock().registry.entry(name.to_owned()).or_default().push(digest.to_owned());
        self
    }

    /// Adds an image that can be sent to other engines. Its content depends only on its name.
    #[doc(hidden)]
    pub fn add_built_image(&self, name: &str) {
        let digest = format!("sha256:{}", jaco_model::model::Digest::of(name.as_bytes()));
        self.lock().registry.insert(name.to_owned(), vec![digest]);
        self.add_pulled_image(name);
    }

    /// Lets the registries refuse all questions for a digest with this message, or answer them again. Pulls work.
    pub fn refuse_questions(&self, message: Option<&str>) -> &Self {
        self.lock().registry_refusal = message.map(str::to_owned);
        self
    }

    pub(super) fn find_digest(&self, image: &str) -> Result<Option<String>, RuntimeError> {
        let world = self.lock();
        world.check_reachable()?;
        if let Some(message) = world.registry_refusal.clone() {
            return Err(RuntimeError::Refused { status: 500, message });
        }
        let has_digests = world.registry.contains_key(without_digest(image));
        match world.build_at_registry(image) {
            Some((digest, _)) => Ok(Some(digest)),
            None if has_digests => {
                Err(RuntimeError::NotFound { message: "manifest unknown".to_owned() })
            }
            None => Ok(None),
        }
    }

    /// Adds an image from its registry. The engine can only save it if it has a digest there.
    pub(super) fn add_pulled_image(&self, name: &str) {
        self.add_image(name);
        let mut world = self.lock();
        if let Some((digest, built_at)) = world.build_at_registry(name) {
            world.layered_images.add_pulled(name, &digest, built_at);
        }
    }
}

impl FakeWorld {
    /// Returns the digest and the time of the build that a registry has for a name with a tag or a digest.
    fn build_at_registry(&self, image: &str) -> Option<(String, Timestamp)> {
        let builds = self.registry.get(without_digest(image))?;
        let number = match image.split_once('@') {
            Some((_, digest)) => builds.iter().position(|build| build == digest)?,
            None => builds.len().checked_sub(1)?,
        };
        Some((builds[number].clone(), Timestamp(number as u64 * BUILD_INTERVAL)))
    }
}

fn without_digest(image: &str) -> &str {
    image.split('@').next().unwrap_or(image)
}
