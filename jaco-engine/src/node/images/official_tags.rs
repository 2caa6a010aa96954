//! Remembers for some time which builds the tags of Docker's official images stand for.
//!
//! Docker Hub counts each question as a pull, and allows only few of them without a paid account. These tags rarely move,
//! and never because of a deployment. All other tags are asked about each time.

use std::{collections::BTreeMap, sync::Mutex, time::Duration};

use jaco_model::{model::RegistryPath, sync::LockExt as _};
use tokio::time::Instant;

/// Time for which an answer counts.
const ANSWER_LIFETIME: Duration = Duration::from_secs(3600);
/// The host and the namespace of official images.
const OFFICIAL: (&str, &str) = ("docker.io", "library/");

/// The digests of official images by their names, each with the time of the answer.
#[derive(Default)]
pub(super) struct OfficialTags(Mutex<BTreeMap<String, (Instant, String)>>);

impl OfficialTags {
    /// Returns the digest of an official image, if Docker Hub has answered recently.
    pub(super) fn get(&self, name: &str) -> Option<String> {
        let mut answers = self.0.lock_anyway();
        answers.retain(|_, (at, _)| at.elapsed() < ANSWER_LIFETIME);
        answers.get(name).map(|(_, digest)| digest.clone())
    }

    /// Remembers an answer, unless it is about another image.
    pub(super) fn set(&self, name: &str, digest: &str) {
        let repository = RegistryPath::of_image(name);
        if repository.host() == OFFICIAL.0 && repository.path().starts_with(OFFICIAL.1) {
            let answer = (Instant::now(), digest.to_owned());
            self.0.lock_anyway().insert(name.to_owned(), answer);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn only_answers_about_official_images_count_for_an_hour() {
        let tags = OfficialTags::default();
        for name in ["nginx:1", "acme/web:1", "ghcr.io/library/web:1"] {
            tags.set(name, "sha256:aa");
        }
        assert_eq!(tags.get("nginx:1").as_deref(), Some("sha256:aa"));
        assert_eq!([tags.get("acme/web:1"), tags.get("ghcr.io/library/web:1")], [None, None]);
        tokio::time::advance(ANSWER_LIFETIME).await;
        assert_eq!(tags.get("nginx:1"), None);
    }
}
