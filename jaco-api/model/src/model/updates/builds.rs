//! The builds to which the tags of registries point.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use crate::model::{Timestamp, runs_on};

const SHORT_DIGEST_DIGITS: usize = 12;

/// One build of an image, possibly for several platforms.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct RegistryBuild {
    /// The digest of its index or its only manifest.
    pub digest: String,
    /// The digests of its manifests, by platform; empty if they are unknown.
    pub platforms: BTreeMap<String, String>,
    /// The time of the build, as the image states it.
    pub created_at: Option<Timestamp>,
}

impl RegistryBuild {
    /// Describes a build of which only the digest is known.
    #[must_use]
    pub fn from_digest(digest: &str) -> Self {
        Self { digest: digest.to_owned(), ..Self::default() }
    }

    /// Lists the digests of its manifests that run on a platform.
    #[must_use]
    pub fn list_manifests(&self, platform: &str) -> BTreeSet<&str> {
        let fitting = self.platforms.iter().filter(|(built_for, _)| runs_on(built_for, platform));
        fitting.map(|(_, digest)| digest.as_str()).collect()
    }

    /// Returns whether two builds are known to be the same on all of these platforms.
    #[must_use]
    pub fn matches(&self, other: &Self, platforms: &BTreeSet<String>) -> bool {
        let is_same_on = |platform: &String| {
            let own = self.list_manifests(platform);
            !own.is_empty() && own == other.list_manifests(platform)
        };
        self.digest == other.digest || (!platforms.is_empty() && platforms.iter().all(is_same_on))
    }
}

/// Abbreviates a digest such as `sha256:9f86…` as Docker does.
#[must_use]
pub fn shorten_digest(digest: &str) -> &str {
    let digits = digest.split_once(':').map_or(digest, |(_, digits)| digits);
    digits.get(..SHORT_DIGEST_DIGITS).unwrap_or(digits)
}

/// Returns the tag of a reference that has no digest.
#[must_use]
pub fn read_tag(image: &str) -> &str {
    let name = image.rsplit('/').next().unwrap_or(image);
    name.split_once(':').map_or("latest", |(_, tag)| tag)
}
