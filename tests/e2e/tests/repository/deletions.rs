//! Checks that only the places which the design lists delete volumes, copies or backups.

use std::{collections::BTreeSet, fs};

use crate::source_text::{shipped_sources, workspace};

/// The code that runs on nodes.
const NODE_CODE: [&str; 2] = ["jaco-engine", "jaco-runtime/src/reconcile"];

/// The calls that delete data.
const CALLS: [&str; 5] = [
    "runtime.remove_volume(",
    "Mirror::delete(",
    "writer.prune(",
    "writer.expire(",
    "AnonymousVolumes::Remove",
];

/// Returns the files in the table of the design page.
fn list_documented() -> BTreeSet<String> {
    let page = fs::read_to_string(workspace().join("docs/design/volumes.md")).unwrap();
    let (_, section) = page.split_once("### Every deletion").unwrap();
    let rows = section.lines().take_while(|line| !line.starts_with("## "));
    rows.filter_map(|row| Some(row.strip_prefix("| `")?.split_once('`')?.0.to_owned())).collect()
}

#[test]
fn every_place_that_deletes_data_is_in_the_design_with_its_permit() {
    let mut deleting = BTreeSet::new();
    for folder in NODE_CODE {
        for (file, text) in shipped_sources(&workspace().join(folder)) {
            let code: String = text.split_whitespace().collect();
            if CALLS.iter().any(|call| code.contains(call)) {
                deleting.insert(file.strip_prefix(workspace()).unwrap().display().to_string());
            }
        }
    }
    assert_eq!(deleting, list_documented());
}

#[test]
fn a_copy_leaves_the_state_only_with_a_tombstone_or_with_its_node() {
    for (file, text) in shipped_sources(&workspace().join("jaco-engine/state/src")) {
        let removes = text.contains("state.copies.remove(");
        assert_eq!(removes, file.ends_with("transaction/copies.rs"), "{}", file.display());
    }
}
