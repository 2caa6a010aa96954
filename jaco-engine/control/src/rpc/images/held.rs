//! Decides which build a tag stands for: that of the nodes, or that of its registry. Pure.
//!
//! Of several images with the same tag, the one that was built last counts, as for a node that needs the image. A digest of
//! an engine only proves something if the registry knows it: the image store of containerd has one for every image.

use std::collections::BTreeSet;

use jaco_model::model::{Digest, NodeId, Timestamp};

use crate::admission::{NodeBuild, TagMeaning, TagUse};

/// The image that a node has under a tag.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct HeldImage {
    pub(super) node: NodeId,
    /// Its id in the engine of that node.
    pub(super) id: String,
    pub(super) platform: String,
    /// Time of its build.
    pub(super) created: Option<Timestamp>,
    /// Digests of its uncompressed layers. Unlike the others, they are the same on every node.
    pub(super) layers: Vec<Digest>,
    /// Its digests in the requested repository, `sha256:…`.
    pub(super) digests: BTreeSet<String>,
    /// True if the node has got it from a registry.
    pub(super) in_registry: bool,
    /// True if a client has sent it.
    pub(super) sent: bool,
    /// The time at which a sent image last got a name on that node.
    pub(super) tagged_at: Option<Timestamp>,
}

impl HeldImage {
    /// Returns true if another node has the same build.
    fn is_same_build(&self, other: &Self) -> bool {
        (self.created, &self.layers) == (other.created, &other.layers)
    }

    /// Returns the digests of this build on all nodes.
    fn all_digests<'a>(&self, held: &'a [Self]) -> BTreeSet<&'a String> {
        let same = held.iter().filter(|other| self.is_same_build(other));
        same.flat_map(|other| &other.digests).collect()
    }
}

/// Returns the images that were built last.
fn newest(held: &[HeldImage]) -> impl Iterator<Item = &HeldImage> {
    let created = held.iter().map(|image| image.created).max().flatten();
    held.iter().filter(move |image| image.created == created)
}

/// Describes the build that counts for a tag.
pub(super) fn describe_build(name: &str, held: &[HeldImage]) -> Option<NodeBuild> {
    let image = newest(held).max_by_key(|image| (image.sent, &image.layers))?;
    // The builds for several platforms differ, and only their common tag leads each node to its own.
    if held.iter().any(|other| other.platform != image.platform) {
        return None;
    }
    let identity = NodeBuild::identify(&image.layers, image.created);
    let same = held.iter().filter(|other| image.is_same_build(other));
    Some(NodeBuild {
        reference: NodeBuild::name(name, &identity)?,
        created: image.created,
        platform: image.platform.clone(),
        is_sent: image.sent,
        sent_at: same
            .clone()
            .filter(|other| other.sent)
            .map(|other| other.tagged_at)
            .min()
            .flatten(),
        holders: same.map(|other| (other.node, other.id.clone())).collect(),
    })
}

/// Decides if a client has sent the image that counts. `None` if not: then its registry has to be asked.
pub(super) fn interpret_sent(held: &[HeldImage], tag_use: &TagUse) -> Option<TagMeaning> {
    let mut sent = newest(held).filter(|image| image.sent).peekable();
    sent.peek()?;
    // Services may run this very image already, if a node has pulled it before.
    let mut digests = sent.flat_map(|image| &image.digests);
    Some(match digests.find(|digest| tag_use.digests.contains(*digest)) {
        Some(digest) => {
            TagMeaning::InRegistry { digest: digest.clone(), outdated: BTreeSet::new() }
        }
        None => TagMeaning::OnNodes,
    })
}

/// Returns true if services run an image that no node has found, and that perhaps no registry has. A node that does not
/// answer may have it, while a registry has an unrelated one with this name.
pub(super) fn is_hidden(held: &[HeldImage], tag_use: &TagUse) -> bool {
    held.is_empty() && tag_use.without_digest && tag_use.digests.is_empty()
}

/// Returns true if services run no other build than the one with this digest, as far as that is known.
pub(super) fn is_in_force(held: &[HeldImage], tag_use: &TagUse, digest: &str) -> bool {
    let is_other = |image: &HeldImage| {
        let digests = image.all_digests(held);
        !digests.is_empty() && digests.iter().all(|held| held.as_str() != digest)
    };
    // A service with a digest does not run what the nodes have under the tag.
    let follows_nodes = tag_use.without_digest || tag_use.digests.is_empty();
    tag_use.digests.iter().all(|held| held == digest)
        && !(follows_nodes && held.iter().any(is_other))
}

/// Returns true if a node has got the image that counts from a registry.
pub(super) fn is_from_registry(held: &[HeldImage]) -> bool {
    newest(held).any(|image| image.in_registry)
}

/// Returns true if the image that counts can only have been built on a node, or loaded from a file.
pub(super) fn has_no_digest(held: &[HeldImage]) -> bool {
    !held.is_empty() && newest(held).all(|image| image.all_digests(held).is_empty())
}

/// Decides after the registry has named the digest of the tag. `known` are the digests of the nodes that the registry also
/// has. `is_from_registry` is true if that is certain without them.
pub(super) fn interpret(
    held: &[HeldImage],
    current: String,
    known: &BTreeSet<String>,
    is_from_registry: bool,
) -> TagMeaning {
    let is_known = |digest: &&String| **digest == current || known.contains(*digest);
    let mut counting = newest(held).flat_map(|image| image.all_digests(held));
    if !is_from_registry && !held.is_empty() && !counting.any(|digest| is_known(&digest)) {
        return TagMeaning::OnNodes;
    }
    let is_outdated = |image: &&HeldImage| {
        let digests = image.all_digests(held);
        !digests.contains(&current) && digests.iter().any(is_known)
    };
    let outdated = held.iter().filter(is_outdated).map(|image| image.node).collect();
    TagMeaning::InRegistry { digest: current, outdated }
}

#[cfg(test)]
mod tests {
    use super::*;

    const OLD: &str = "sha256:01";
    const NEW: &str = "sha256:02";

    /// Returns the image of a node, from its layer and its digests.
    fn held(node: u64, layer: &str, digests: &[&str]) -> HeldImage {
        HeldImage {
            node: NodeId(node),
            layers: vec![Digest::of(layer.as_bytes())],
            digests: digests.iter().map(|digest| (*digest).to_owned()).collect(),
            ..HeldImage::default()
        }
    }

    /// Returns the nodes with another build of the registry, whose tag stands for the new one. `None` if the image of the
    /// nodes counts.
    fn outdated(held: &[HeldImage], known: &[&str], is_from_registry: bool) -> Option<Vec<u64>> {
        let known = known.iter().map(|digest| (*digest).to_owned()).collect();
        match interpret(held, NEW.to_owned(), &known, is_from_registry) {
            TagMeaning::InRegistry { digest, outdated } if digest == NEW => {
                Some(outdated.into_iter().map(|node| node.0).collect())
            }
            TagMeaning::OnNodes => None,
            other => panic!("{other:?}"),
        }
    }

    #[test]
    fn an_image_that_its_registry_does_not_know_stays_what_the_nodes_have() {
        // With the image store of containerd, a local image has a digest, too.
        let local = [held(1, "a", &["sha256:aa"])];
        assert_eq!(outdated(&local, &[], false), None);
        assert_eq!(outdated(&[], &[], false), Some(Vec::new()), "no node has an image");
        for digest in [OLD, NEW] {
            let pulled = [held(1, "a", &[digest])];
            let expected = if digest == OLD { vec![1] } else { Vec::new() };
            assert_eq!(outdated(&pulled, &[OLD], false), Some(expected));
        }
        assert!(has_no_digest(&[held(1, "a", &[])]));
        assert!(!has_no_digest(&local) && !has_no_digest(&[]));
    }

    #[test]
    fn copies_of_a_build_count_as_this_build() {
        // The second node has loaded the image from the first one, and the fourth one from the third.
        let all = [
            held(1, "a", &[OLD]),
            held(2, "a", &["sha256:aa"]),
            held(3, "b", &[NEW]),
            held(4, "b", &["sha256:bb"]),
        ];
        assert_eq!(outdated(&all, &[OLD], true), Some(vec![1, 2]));
        assert_eq!(outdated(&all, &[], true), Some(Vec::new()), "nothing proves another build");
    }

    #[test]
    fn an_image_that_a_client_has_sent_changes_nothing_if_it_runs_already() {
        let image = held(1, "a", &[OLD]);
        let sent = [HeldImage { sent: true, ..image.clone() }];
        for (digest, expected) in [(Some(OLD), Some(OLD)), (Some(NEW), None), (None, None)] {
            let digests = digest.into_iter().map(str::to_owned).collect();
            let tag_use = TagUse { digests, ..TagUse::default() };
            let found = match interpret_sent(&sent, &tag_use).unwrap() {
                TagMeaning::InRegistry { digest, .. } => Some(digest),
                _ => None,
            };
            assert_eq!(found.as_deref(), expected);
        }
        assert_eq!(interpret_sent(&[image], &TagUse::default()), None);
    }

    #[test]
    fn an_earlier_answer_counts_only_if_no_other_build_runs() {
        for (digest, without_digest, on_node, expected) in [
            (Some(OLD), false, NEW, true),
            (Some(NEW), false, OLD, false),
            (None, true, OLD, true),
            (None, true, NEW, false),
            (None, false, NEW, false),
        ] {
            let digests = digest.into_iter().map(str::to_owned).collect();
            let tag_use = TagUse { digests, without_digest, ..TagUse::default() };
            let held = [held(1, "a", &[on_node])];
            assert_eq!(is_in_force(&held, &tag_use, OLD), expected, "{tag_use:?}, {on_node}");
            assert!(!is_hidden(&held, &tag_use));
            assert_eq!(is_hidden(&[], &tag_use), without_digest);
        }
    }

    #[test]
    fn the_image_that_was_built_last_counts() {
        let at = |time, image| HeldImage { created: Some(Timestamp(time)), ..image };
        let sent = HeldImage { sent: true, ..held(1, "a", &[]) };
        let pulled = HeldImage { in_registry: true, ..held(2, "b", &[OLD]) };
        for (times, is_sent) in [((2, 1), true), ((1, 2), false)] {
            let both = [at(times.0, sent.clone()), at(times.1, pulled.clone())];
            let was_sent = interpret_sent(&both, &TagUse::default()).is_some();
            assert_eq!((was_sent, is_from_registry(&both)), (is_sent, !is_sent));
        }
    }
}
