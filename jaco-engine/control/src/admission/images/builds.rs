//! Names the builds that only the nodes have, so that a tag can move without changing what a revision runs.

use std::collections::BTreeMap;

use jaco_model::model::{Digest, NodeId, Replica, Timestamp};
use jaco_state::state::State;

/// The text before the digits in the second tag of a build.
const MARK: &str = "jaco-";
/// Number of hexadecimal digits that identify a build.
const DIGITS: usize = 12;
/// Maximum length of a tag in Docker.
const MAX_TAG_BYTES: usize = 128;

/// The build that a tag stands for on the nodes.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct NodeBuild {
    /// The name that only this build gets.
    pub(crate) reference: String,
    /// The time of the build.
    pub(crate) created: Option<Timestamp>,
    /// Its platform.
    pub(crate) platform: String,
    /// True if a client has sent it.
    pub(crate) is_sent: bool,
    /// The time at which the first node received it, if a client has sent it.
    pub(crate) sent_at: Option<Timestamp>,
    /// The nodes that have it, each with the image's id in its engine.
    pub(crate) holders: BTreeMap<NodeId, String>,
}

impl NodeBuild {
    /// Returns what identifies a build in every image store.
    pub(crate) fn identify(layers: &[Digest], created: Option<Timestamp>) -> Digest {
        let created = created.unwrap_or_default().0.to_be_bytes();
        let identity: Vec<u8> = layers.iter().flat_map(|layer| layer.0).chain(created).collect();
        Digest::of(&identity)
    }

    /// Returns the second name of a build, or `None` if its tag would be too long.
    pub(crate) fn name(tagged: &str, build: &Digest) -> Option<String> {
        let tag = tagged.rsplit('/').next()?.split_once(':').map(|(_, tag)| tag);
        let separator = if tag.is_some() { '.' } else { ':' };
        let fits = tag.map_or(0, str::len) + MARK.len() + DIGITS < MAX_TAG_BYTES;
        fits.then(|| format!("{tagged}{separator}{MARK}{}", build.short()))
    }

    /// Returns whether a replica that knows only the tag was asked for without this build.
    pub(super) fn is_new_to(&self, state: &State, replica: &Replica) -> bool {
        // The delivery of a missing image creates the replica again, so its revision counts.
        let revision = state.stored_revision(&replica.id.deployment, replica.revision);
        let asked_at =
            revision.map_or(replica.created_at, |revision| revision.at.min(replica.created_at));

        let is_older =
            replica.starting_at.zip(self.created).is_some_and(|(start, built)| start < built);
        is_older || self.sent_at > Some(asked_at) || replica.observed.pull_failures > 0
    }
}

/// Returns a reference without the digits that end it.
fn strip_digits(reference: &str) -> Option<&str> {
    let (rest, digits) = reference.split_at_checked(reference.len().checked_sub(DIGITS)?)?;
    digits.bytes().all(|digit| digit.is_ascii_hexdigit()).then_some(rest)
}

/// Returns whether the tag identifies the image's content, as it does after `jaco apply --build`.
pub(super) fn has_content_tag(reference: &str) -> bool {
    strip_digits(reference).is_some_and(|rest| rest.ends_with(':'))
}

/// Returns whether a reference can never stand for another image.
#[must_use]
pub fn names_one_build(reference: &str) -> bool {
    has_content_tag(reference) || unpin(reference) != reference
}

/// Returns a reference as the compose file has it: without a digest or the mark of a build.
pub(crate) fn unpin(reference: &str) -> &str {
    let of_build = || strip_digits(reference)?.strip_suffix(MARK)?.strip_suffix(['.', ':']);
    reference.split_once('@').map(|(name, _)| name).or_else(of_build).unwrap_or(reference)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_name_of_a_build_leads_back_to_its_tag() {
        let build = Digest::of(b"build");
        for tagged in ["app", "app:1.2", "registry.example:5000/app", "a/b:0123456789ab"] {
            let name = NodeBuild::name(tagged, &build).unwrap();
            assert!(name.parse::<jaco_model::model::ImageName>().is_ok(), "{name}");
            assert_eq!((unpin(&name), unpin(tagged)), (tagged, tagged));
        }
        assert_eq!(NodeBuild::name(&format!("app:{}", "x".repeat(111)), &build), None);
    }
}
