//! Checks that the examples and READMEs of the last release work with today's crates.

use crate::{
    error::Result,
    machine::{cargo, run, target},
    programs::git,
    released::LATEST_RELEASE,
    sources::{read_sources, write_if_changed},
};

/// Builds and tests a copy of the workspace in which these files are the release's, unchanged.
pub(super) fn check() -> Result<()> {
    let mut sources = read_sources()?;
    let released = git(&["ls-tree", "-r", "-z", "--name-only", LATEST_RELEASE])?;
    for name in released.split('\0').filter(|name| shows_a_program(name)) {
        let text = git(&["show", &format!("{LATEST_RELEASE}:{name}")])?;
        sources.insert(name.to_owned(), text.into_bytes());
    }

    let directory = target().join("released-programs");
    let copy = directory.join("workspace");
    for (name, content) in &sources {
        write_if_changed(&copy.join(name), content)?;
    }

    // Each crate includes its README, so the examples in it are documentation tests.
    for arguments in [
        &["test", "-q", "--workspace", "--doc"][..],
        &["build", "-q", "--workspace", "--bins", "--examples"],
    ] {
        let mut command = cargo(arguments);
        run(command.current_dir(&copy).env("CARGO_TARGET_DIR", directory.join("target")))?;
    }
    Ok(())
}

/// Returns whether a file is a README or a part of an example in Rust.
fn shows_a_program(name: &str) -> bool {
    let is_example = name.split('/').any(|folder| folder == "examples");
    let is_rust = name.ends_with(".rs") || name.ends_with("/Cargo.toml");
    let is_test_data = name.starts_with("tests/");
    !is_test_data && (name.ends_with("/README.md") || is_example && is_rust)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_examples_and_readmes_come_from_the_release() {
        for name in [
            "examples/embed-node/Cargo.toml",
            "examples/embed-node/src/main.rs",
            "jaco-ingress/examples/reverse_proxy.rs",
            "jaco-client/README.md",
        ] {
            assert!(shows_a_program(name), "{name}");
        }
        for name in ["Cargo.toml", "jaco-client/Cargo.toml", "jaco-client/src/lib.rs"] {
            assert!(!shows_a_program(name), "{name}");
        }
    }
}
