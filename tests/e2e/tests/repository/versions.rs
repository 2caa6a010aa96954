//! Checks that only the replay of the log knows the rules of earlier releases.
//!
//! Their visibility keeps them within `jaco-state`. This test divides that crate.

use crate::source_text::{shipped_sources, workspace};

const CRATE: &str = "jaco-engine/state/src";
/// The folders of the state machine.
const REPLAY: [&str; 2] = ["command", "state"];
const GATE: &str = "version_gate";

/// Lists the lines of code that contain a name, in the top-level folders that are checked.
fn find_uses(name: &str, is_checked: impl Fn(&str) -> bool) -> Vec<String> {
    let root = workspace().join(CRATE);
    let mut found = Vec::new();
    for (file, text) in shipped_sources(&root) {
        let folder = file.strip_prefix(&root).unwrap().iter().next().unwrap();
        if !is_checked(&folder.to_string_lossy()) {
            continue;
        }
        for (index, line) in text.lines().enumerate() {
            if line.contains(name) && !line.trim_start().starts_with("//") {
                found.push(format!("{}:{}: {}", file.display(), index + 1, line.trim()));
            }
        }
    }
    found
}

#[test]
fn only_the_state_machine_asks_for_the_rules_of_earlier_releases() {
    assert!(!find_uses("V0_1_3", |folder| REPLAY.contains(&folder)).is_empty());

    let is_outside = |folder: &str| !REPLAY.contains(&folder) && folder != GATE;
    let names = ["V0_1_1", "V0_1_2", "V0_1_3", "OLDEST_SUPPORTED"];
    let found = names.map(|name| find_uses(name, is_outside)).concat();
    assert!(found.is_empty(), "rely on the version gate instead:\n{}", found.join("\n"));
}

#[test]
fn the_state_machine_never_asks_the_version_gate() {
    let found = find_uses(GATE, |folder| REPLAY.contains(&folder));
    assert!(found.is_empty(), "a later gate would change the replay:\n{}", found.join("\n"));
}
