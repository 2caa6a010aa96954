//! The versions of nodes. They are text in the state, so that every version of JACO can read them.

use std::fmt;

use serde::{Deserialize, Serialize};

/// Stands between the version that a node reports and the one that it runs, if they differ.
const RUNS: &str = "+runs.";
/// Number of digits of a commit in a version.
const COMMIT_DIGITS: usize = 12;

/// The version of a node, as in its facts.
///
/// Its text is a semantic version with build data. `0.1.1+ab12cd34ef56` is version 0.1.1 with its commit.
/// `0.1.0+runs.0.1.1.ab12cd34ef56` is the same program on a node whose upgrade is not finished: the cluster treats the
/// node as one of version 0.1.0, so that it can return to that version.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeVersion {
    /// The version that runs.
    pub version: String,
    /// The first digits of its commit, if they are known.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub commit: Option<String>,
    /// The version that the cluster takes into account until the upgrade is finished.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub held: Option<String>,
}

impl NodeVersion {
    /// Holds the node at an earlier version. A later one does not count, because this version does not know what it can
    /// do. Returns `None` if the text is not a version.
    #[must_use]
    pub fn held_at(self, held: &str) -> Option<Self> {
        let limit = release_numbers(held)?;
        if release_numbers(&self.version).is_some_and(|release| release < limit) {
            return Some(self);
        }
        let release = held.split('+').next().unwrap_or(held);
        Some(Self { held: Some(release.to_owned()), ..self })
    }

    /// Returns the version that runs, with its commit: `0.1.1+ab12cd34ef56`.
    #[must_use]
    pub fn running(&self) -> String {
        Self { held: None, ..self.clone() }.to_string()
    }

    /// Returns a text for people: `0.1.1 (ab12cd34ef56), held at 0.1.0`.
    #[must_use]
    pub fn describe(&self) -> String {
        let commit = self.commit.as_ref().map(|commit| format!(" ({commit})"));
        let held = self.held.as_ref().map(|held| format!(", held at {held}"));
        format!("{}{}{}", self.version, commit.unwrap_or_default(), held.unwrap_or_default())
    }
}

impl From<&str> for NodeVersion {
    /// Reads a version. Text that is not one becomes the version that runs.
    fn from(text: &str) -> Self {
        let (held, runs, separator) = match text.split_once(RUNS) {
            Some((held, runs)) => (Some(held.to_owned()), runs, '.'),
            None => (None, text, '+'),
        };
        let (version, commit) = match runs.rsplit_once(separator) {
            Some((version, commit)) if is_short_commit(commit) => {
                (version, Some(commit.to_owned()))
            }
            _ => (runs, None),
        };
        Self { version: version.to_owned(), commit, held }
    }
}

impl fmt::Display for NodeVersion {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let separator = match &self.held {
            Some(held) => {
                write!(f, "{held}{RUNS}")?;
                '.'
            }
            None => '+',
        };
        f.write_str(&self.version)?;
        self.commit.as_ref().map_or(Ok(()), |commit| write!(f, "{separator}{commit}"))
    }
}

/// Returns the numbers of a version without what follows them: `0.1.1-rc.1` equals `0.1.1`.
#[must_use]
pub fn release_numbers(version: &str) -> Option<(u64, u64, u64)> {
    let numbers = version.split(['-', '+']).next()?;
    let mut numbers = numbers.split('.').map(|part| part.parse().ok());
    Some((numbers.next()??, numbers.next()??, numbers.next()??))
}

/// Returns whether a text is a commit as versions contain it.
pub(crate) const fn is_short_commit(text: &str) -> bool {
    let digits = text.as_bytes();
    let mut valid = digits.len() == COMMIT_DIGITS;
    let mut index = 0;
    while index < digits.len() {
        valid &= digits[index].is_ascii_hexdigit();
        index += 1;
    }
    valid
}

#[cfg(test)]
mod tests {
    use super::*;

    fn version(version: &str, commit: Option<&str>, held: Option<&str>) -> NodeVersion {
        let owned = |text: Option<&str>| text.map(str::to_owned);
        NodeVersion { version: version.to_owned(), commit: owned(commit), held: owned(held) }
    }

    #[test]
    fn versions_are_read_as_they_were_written() {
        let commit = Some("ab12cd34ef56");
        for (text, expected, description) in [
            ("0.1.0", version("0.1.0", None, None), "0.1.0"),
            ("0.1.1+ab12cd34ef56", version("0.1.1", commit, None), "0.1.1 (ab12cd34ef56)"),
            (
                "0.1.0+runs.0.1.1.ab12cd34ef56",
                version("0.1.1", commit, Some("0.1.0")),
                "0.1.1 (ab12cd34ef56), held at 0.1.0",
            ),
            ("0.1.0+runs.0.1.1", version("0.1.1", None, Some("0.1.0")), "0.1.1, held at 0.1.0"),
            (
                "0.2.0-rc.1+runs.0.2.0-rc.2.ab12cd34ef56",
                version("0.2.0-rc.2", commit, Some("0.2.0-rc.1")),
                "0.2.0-rc.2 (ab12cd34ef56), held at 0.2.0-rc.1",
            ),
            ("own build", version("own build", None, None), "own build"),
            ("", version("", None, None), ""),
        ] {
            let read = NodeVersion::from(text);
            assert_eq!((&read, &read.to_string()), (&expected, &text.to_owned()));
            assert_eq!(read.describe(), description);
        }
    }

    #[test]
    fn a_node_is_held_at_earlier_versions_only() {
        let own = || NodeVersion::from("0.1.1+ab12cd34ef56");
        let held = |at: &str| own().held_at(at).map(|version| version.to_string());
        assert_eq!(held("0.1.0").as_deref(), Some("0.1.0+runs.0.1.1.ab12cd34ef56"));
        assert_eq!(held("0.1.0+ffffffffffff").as_deref(), Some("0.1.0+runs.0.1.1.ab12cd34ef56"));
        assert_eq!(held("0.1.1").as_deref(), Some("0.1.1+runs.0.1.1.ab12cd34ef56"));
        assert_eq!(held("0.2.0").as_deref(), Some("0.1.1+ab12cd34ef56"));
        assert_eq!(held("the one before"), None);
        assert_eq!(own().held_at("0.1.0").unwrap().running(), "0.1.1+ab12cd34ef56");
    }

    #[test]
    fn only_the_numbers_of_a_release_count() {
        assert_eq!(release_numbers("0.10.2-rc.1+x"), Some((0, 10, 2)));
        assert_eq!(release_numbers("0.1.0+runs.0.1.1.ab12cd34ef56"), Some((0, 1, 0)));
        for text in ["next", "", "1.2", "1.2.x"] {
            assert_eq!(release_numbers(text), None, "{text}");
        }
    }
}
