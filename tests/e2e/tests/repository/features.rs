//! Checks which crates the features of the engine bring into a build.

use std::{collections::BTreeSet, process::Command};

/// The crates that only the optional parts of the engine need.
const OPTIONAL_CRATES: [&str; 5] =
    ["jaco-monitoring", "jaco-registry", "jaco-s3", "lettre", "quick-xml"];

/// Returns the optional crates that a build with these arguments compiles.
fn find_optional_crates(arguments: &[&str]) -> Vec<&'static str> {
    let output = Command::new(env!("CARGO"))
        .args(["tree", "--frozen", "--edges", "no-dev", "--prefix", "none"])
        .args(arguments)
        // An embedder's build does not get the features of this workspace's other crates.
        .env_remove("CARGO_RESOLVER_FEATURE_UNIFICATION")
        .output()
        .unwrap();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));

    let tree = String::from_utf8(output.stdout).unwrap();
    let names: BTreeSet<&str> = tree.lines().filter_map(|line| line.split(' ').next()).collect();
    assert!(names.contains("jaco-engine"), "{tree}");
    OPTIONAL_CRATES.into_iter().filter(|name| names.contains(name)).collect()
}

#[test]
fn an_embedder_can_leave_out_the_optional_parts() {
    assert_eq!(find_optional_crates(&["-p", "example-embed-node"]), [""; 0]);
    assert_eq!(find_optional_crates(&["-p", "jaco", "--features", "engine-core"]), [""; 0]);
    let chats = find_optional_crates(&["-p", "jaco", "--features", "notifications"]);
    assert_eq!(chats, ["jaco-monitoring"]);
}

#[test]
fn the_daemon_and_default_builds_have_all_parts() {
    for arguments in [
        &["-p", "jacod"][..],
        &["-p", "jaco-engine"],
        &["-p", "jaco", "--no-default-features", "--features", "engine"],
    ] {
        assert_eq!(find_optional_crates(arguments), OPTIONAL_CRATES, "{arguments:?}");
    }
}
