//! Images that an engine has, and the disk that they are on.

pub(super) mod name;
pub(super) mod source;

use super::full_reference;

/// An image of the engine.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct EngineImage {
    /// Id in the engine.
    pub id: String,
    /// Names with a tag, for example `nginx:1.27`.
    pub tags: Vec<String>,
    /// Names with a digest, for example `nginx@sha256:…`.
    pub digests: Vec<String>,
    /// Size in bytes, including layers that other images share.
    pub size_bytes: u64,
    /// Names of the containers that were created from it, running or not.
    pub containers: Vec<String>,
}

impl EngineImage {
    /// Returns everything that a compose file may call this image, in full.
    pub(crate) fn references(&self) -> impl Iterator<Item = String> {
        let names = self.tags.iter().chain(&self.digests).chain([&self.id]);
        names.map(|name| full_reference(name))
    }
}

/// Used part of a disk above which it is full, and the part at which it no longer is, in thousandths.
const FULL_PERMILLE: (u32, u32) = (950, 930);
/// Free bytes with which no disk counts as full, and the free bytes with which a full one recovers.
const SUFFICIENT_BYTES: (u64, u64) = (10 << 30, 12 << 30);

/// A disk is exhausted if less than these bytes and less than this part of it are free. Copies
/// stop at twice as much, so they never exhaust it.
const EXHAUSTED_BYTES: u64 = 512 << 20;
const EXHAUSTED_DIVISOR: u64 = 40;

/// Space on a disk.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct DiskSpace {
    /// Used bytes.
    pub used_bytes: u64,
    /// Bytes that are left, without those that are reserved for root.
    pub available_bytes: u64,
}

impl DiskSpace {
    /// Returns the used part in thousandths, as `df` calculates it.
    #[must_use]
    pub fn used_permille(self) -> u32 {
        let used = u128::from(self.used_bytes);
        let available = u128::from(self.available_bytes);
        let permille = (used * 1000).div_ceil((used + available).max(1));
        u32::try_from(permille).unwrap_or(1000)
    }

    /// Returns whether applications have taken half of the space that copies of volumes leave to them.
    #[doc(hidden)]
    #[must_use]
    pub fn is_exhausted(self) -> bool {
        let total = self.used_bytes.saturating_add(self.available_bytes);
        self.available_bytes < EXHAUSTED_BYTES.min(total / EXHAUSTED_DIVISOR)
    }

    /// Returns whether too little is left for new replicas. A disk that `was_full` needs more, so that the answer does not flap.
    #[doc(hidden)]
    #[must_use]
    pub fn is_full(self, was_full: bool) -> bool {
        let (limit, enough) = if was_full {
            (FULL_PERMILLE.1, SUFFICIENT_BYTES.1)
        } else {
            (FULL_PERMILLE.0, SUFFICIENT_BYTES.0)
        };
        self.used_permille() > limit && self.available_bytes < enough
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_image_is_known_by_its_tags_its_digests_and_its_id() {
        let image = EngineImage {
            id: "sha256:aa".to_owned(),
            tags: vec!["web:1".to_owned()],
            digests: vec!["web@sha256:bb".to_owned()],
            ..EngineImage::default()
        };
        let references: Vec<String> = image.references().collect();
        for name in ["web:1", "docker.io/library/web:1", "web:1@sha256:bb", "sha256:aa"] {
            assert!(references.contains(&full_reference(name)), "{name}: {references:?}");
        }
        assert!(!references.contains(&full_reference("web")));
    }

    #[test]
    fn the_used_part_of_a_disk_is_that_of_df() {
        let used =
            |used_bytes, available_bytes| DiskSpace { used_bytes, available_bytes }.used_permille();
        assert_eq!((used(0, 0), used(0, 10), used(10, 0)), (0, 0, 1000));
        assert_eq!((used(95, 5), used(951, 49)), (950, 951));
        assert_eq!(used(u64::MAX, u64::MAX), 500);
    }
}
