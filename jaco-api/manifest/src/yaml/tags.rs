//! The YAML tags of Compose that control merging.

use granit_parser::Tag;

use super::Merging;

/// The tags that are allowed besides those of YAML itself.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Tags {
    /// None.
    Plain,
    /// `!reset` and `!override`.
    Merging,
}

impl Tags {
    /// Returns the rule for merging that a tag sets.
    pub(super) fn merging(self, tag: Option<&Tag>) -> Merging {
        match (self, tag.map(Tag::original).as_deref()) {
            (Self::Merging, Some("!reset")) => Merging::Reset,
            (Self::Merging, Some("!override")) => Merging::Override,
            _ => Merging::Usual,
        }
    }
}

/// Returns whether a tag is the one that YAML defines with this name, such as `!!merge`.
pub(super) fn is_standard(tag: &Tag, name: &str) -> bool {
    let (handle, suffix) = tag.parts();
    format!("{handle}{suffix}").strip_prefix("tag:yaml.org,2002:") == Some(name)
}
