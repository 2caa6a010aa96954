//! Names this build: its version, and the commit that it was built from.

use std::sync::LazyLock;

use crate::model::{NodeVersion, is_short_commit};

/// The version, such as `0.1.1`.
pub const VERSION: &str = env!("CARGO_PKG_VERSION");

/// The first twelve digits of the commit. `None` unless the variable `JACO_COMMIT` named one at compile time, because a
/// source package has no repository.
pub const COMMIT: Option<&str> = match option_env!("JACO_COMMIT") {
    Some(commit) => shorten(commit),
    None => None,
};

/// Returns the version with the commit as build data: `0.1.1+ab12cd34ef56`, or `0.1.1` without a commit.
#[must_use]
pub fn full_version() -> &'static str {
    static TEXT: LazyLock<String> = LazyLock::new(|| own_version().to_string());
    &TEXT
}

/// Returns the version for people: `0.1.1 (ab12cd34ef56)`, or `0.1.1` without a commit.
#[must_use]
pub fn describe() -> &'static str {
    static TEXT: LazyLock<String> = LazyLock::new(|| own_version().describe());
    &TEXT
}

fn own_version() -> NodeVersion {
    // Keeps the number a string in optimised binaries, where tests of upgrades replace it.
    let version = std::hint::black_box(VERSION).to_owned();
    NodeVersion { version, commit: COMMIT.map(str::to_owned), held: None }
}

/// Returns the part of a commit that versions contain. An empty variable names no commit.
const fn shorten(commit: &str) -> Option<&str> {
    if commit.is_empty() {
        return None;
    }
    let Some((short, _)) = commit.split_at_checked(12) else {
        panic!("JACO_COMMIT must have at least 12 digits");
    };
    assert!(is_short_commit(short), "JACO_COMMIT must be a commit in hexadecimal digits");
    Some(short)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_commit_is_shortened_and_none_is_none() {
        assert_eq!(shorten("ab12cd34ef567890ab12cd34ef567890ab12cd34"), Some("ab12cd34ef56"));
        assert_eq!(shorten(""), None);
    }

    #[test]
    fn the_version_names_the_commit_if_there_is_one() {
        let commit = COMMIT.map(|commit| (format!("+{commit}"), format!(" ({commit})")));
        let (build_data, description) = commit.unwrap_or_default();
        assert_eq!(full_version(), format!("{VERSION}{build_data}"));
        assert_eq!(describe(), format!("{VERSION}{description}"));
    }
}
