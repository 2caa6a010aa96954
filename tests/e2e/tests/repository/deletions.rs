//! Checks that no code creates a revision, starts a container or deletes data without its check.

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

/// Lists the files of some folders that have one of the calls.
fn list_callers(folders: &[&str], calls: &[&str]) -> BTreeSet<String> {
    let mut callers = BTreeSet::new();
    for (file, text) in folders.iter().flat_map(|folder| shipped_sources(&workspace().join(folder)))
    {
        let code: String = text.split_whitespace().collect();
        if calls.iter().any(|call| code.contains(call)) {
            callers.insert(file.strip_prefix(workspace()).unwrap().display().to_string());
        }
    }
    callers
}

/// `Membership` refuses a revision without its review, so only code that bypasses it could submit one.
#[test]
fn only_a_drill_creates_a_revision_without_a_comparison() {
    let folders = ["jaco-engine/src", "jaco-engine/control/src"];
    let commands = [
        "ApplyDeployment",
        "ApplyWithVolumes",
        "RollbackDeployment",
        "ScaleDeployment",
        "ImageChange::Start",
        "ImageChange::RollBack",
    ];
    let makers = [
        "admission::rollback(",
        "admission::scale(",
        "build_update(",
        "admit_update(",
        "admit_manifest(",
        "DrillCopy::new(",
        "RequestedManifest::read(",
    ];
    let creating = list_callers(&folders, &[&commands[..], &makers].concat());

    let bypassing = list_callers(&folders, &["submitter.submit("]);
    assert_eq!(
        Vec::from_iter(creating.intersection(&bypassing)),
        ["jaco-engine/control/src/rpc/volumes/drills.rs"]
    );
}

#[test]
fn a_container_starts_only_with_the_permit_of_its_check() {
    // The loader of a dump has only a scratch volume.
    let starting = [
        "jaco-engine/src/node/transfers/dumps/loader.rs",
        "jaco-runtime/src/reconcile/worker/steps.rs",
    ];
    assert_eq!(Vec::from_iter(list_callers(&NODE_CODE, &["runtime.start("])), starting);

    let steps = fs::read_to_string(workspace().join(starting[1])).unwrap();
    let lines = Vec::from_iter(steps.lines());
    let starts = Vec::from_iter(lines.windows(2).filter(|pair| pair[1].contains("self.start(")));
    assert_eq!((starts.len(), steps.matches("runtime.start(").count()), (1, 1));
    assert!(starts[0][0].contains("self.request_start("), "{starts:?}");
}

#[test]
fn every_place_that_deletes_data_is_in_the_design_with_its_permit() {
    assert_eq!(list_callers(&NODE_CODE, &CALLS), list_documented());
}

#[test]
fn a_copy_leaves_the_state_only_with_a_tombstone_or_with_its_node() {
    for (file, text) in shipped_sources(&workspace().join("jaco-engine/state/src")) {
        let removes = text.contains("state.copies.remove(");
        assert_eq!(removes, file.ends_with("transaction/copies.rs"), "{}", file.display());
    }
}
