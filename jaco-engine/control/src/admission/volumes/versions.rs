//! Orders the tags of images by their numbers. Pure.

use std::cmp::Ordering;

use crate::admission::unpin;

/// A first number with more digits is a date, a build number or the start of a hash.
const MAX_MAJOR_DIGITS: usize = 4;

/// Returns the numbers with which the tag of an image begins, such as 17 and 2 for `17.2-alpine`.
fn parse_version(image: &str) -> Option<Vec<u64>> {
    let (_, tag) = unpin(image).rsplit('/').next()?.split_once(':')?;
    let version = tag.trim_start_matches('v').split(['-', '_']).next()?;
    let is_short = version.split('.').next()?.len() <= MAX_MAJOR_DIGITS;
    version.split('.').map(|number| number.parse().ok().filter(|_| is_short)).collect()
}

/// Compares the tags of two images as far as both go, so that `17` equals `17.2`.
pub(super) fn compare_versions(image: &str, other: &str) -> Option<Ordering> {
    let own = parse_version(image)?;
    let other = parse_version(other)?;
    let length = own.len().min(other.len());
    Some(own[..length].cmp(&other[..length]))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tags_are_compared_by_their_numbers() {
        for (image, other, expected) in [
            ("postgres:9.6", "postgres:10", Some(Ordering::Less)),
            ("postgres:16-alpine@sha256:1", "postgres:17.2", Some(Ordering::Less)),
            ("mariadb:10.11", "mariadb:10.6", Some(Ordering::Greater)),
            ("registry:5000/app:v2", "registry:5000/app:2.1", Some(Ordering::Equal)),
            ("registry:5000/app", "registry:5000/app:2", None),
            ("app:latest", "app:2", None),
            ("app:1234567", "app:7654321", None),
        ] {
            assert_eq!(compare_versions(image, other), expected, "{image} and {other}");
        }
    }
}
