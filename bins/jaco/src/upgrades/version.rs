//! Compares the versions of programs. Pure.

use jaco_model::model::{NodeVersion, release_numbers};

/// Reads the output of `jaco --version`: `jaco 0.1.1 (ab12cd34ef56)`.
pub(super) fn parse_output(output: &str) -> Option<NodeVersion> {
    let mut words = output.split_whitespace().skip(1);
    let version = words.next().filter(|word| release_numbers(word).is_some())?;
    let commit = words.next().and_then(|word| word.strip_prefix('(')?.strip_suffix(')'));
    Some(NodeVersion { version: version.to_owned(), commit: commit.map(str::to_owned), held: None })
}

/// Returns whether two programs are the same build.
pub(super) fn is_same_build(one: &NodeVersion, other: &NodeVersion) -> bool {
    one.version == other.version && one.commit == other.commit
}

/// Returns whether the first version is older. Commits have no order.
pub(super) fn is_older(version: &str, than: &str) -> bool {
    release_numbers(version) < release_numbers(than)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn versions_are_read_as_programs_print_them() {
        for (output, expected) in [
            ("jaco 0.1.0\n", Some("0.1.0")),
            ("jacod 0.1.1 (ab12cd34ef56)\n", Some("0.1.1+ab12cd34ef56")),
            ("jacod", None),
            ("usage: something else", None),
        ] {
            assert_eq!(parse_output(output), expected.map(NodeVersion::from), "{output}");
        }
    }

    #[test]
    fn commits_tell_builds_apart_and_have_no_order() {
        let same = |one, other| is_same_build(&NodeVersion::from(one), &NodeVersion::from(other));
        assert!(same("0.1.1", "0.1.1") && !same("0.1.1+ab12cd34ef56", "0.1.1"));
        assert!(same("0.1.0+runs.0.1.1.ab12cd34ef56", "0.1.1+ab12cd34ef56"));
        assert!(!same("0.1.1+ab12cd34ef56", "0.1.1+001122334455") && !same("0.1.1", "0.1.0"));
        assert!(is_older("0.1.9", "0.1.10+001122334455"));
        assert!(!is_older("0.1.1+ab12cd34ef56", "0.1.1+001122334455"));
    }
}
