//! Replays the stored logs, and compares each outcome and each state with what a release computed.
//!
//! `tests/released/README.md` explains where the logs come from.

use std::{collections::BTreeSet, fs, path::Path};

use prost::Message as _;
use prost_reflect::DynamicMessage;

use super::{
    RELEASED,
    fields::{describe, describe_difference, find_descriptor},
};
use crate::{
    command::{Command, decode, encode, encode_outcome},
    state::{State, snapshot},
    testing::world::World,
    version_gate::check_entry,
};

/// The files in `tests/released/logs`.
const FILES: [&str; 4] = [DATA_DIRECTORIES, CLUSTERS, SIMULATED_EXCERPTS, SCRIPTED_EXCERPTS];
const DATA_DIRECTORIES: &str = "7d58c15-data-directories.zst";
const CLUSTERS: &str = "7d58c15-clusters.zst";
const SIMULATED_EXCERPTS: &str = "7d58c15-simulated-excerpts.zst";
const SCRIPTED_EXCERPTS: &str = "7d58c15-scripted-excerpts.zst";

const MAX_REPORTED_LOGS: usize = 3;

/// A raft log. A file is a compressed sequence of these messages, each preceded by its length.
#[derive(prost::Message)]
struct StoredLog {
    #[prost(string, tag = "1")]
    name: String,
    /// The `Snapshot` that precedes the entries; empty if the log is complete.
    #[prost(bytes, tag = "2")]
    snapshot: Vec<u8>,
    #[prost(message, repeated, tag = "3")]
    entries: Vec<StoredEntry>,
}

/// An entry of a log, with the results of the release.
#[derive(prost::Message)]
struct StoredEntry {
    #[prost(uint64, tag = "1")]
    index: u64,
    /// The `LogEntry`, as a node stores it.
    #[prost(bytes, tag = "2")]
    bytes: Vec<u8>,
    /// The `LogEntry` after decoding and encoding, as a leader writes a follower's proposal.
    #[prost(bytes, tag = "3")]
    encoded_again: Vec<u8>,
    /// The `LogOutcome`.
    #[prost(bytes, tag = "4")]
    outcome: Vec<u8>,
    /// The `Snapshot` of the state after the entry.
    #[prost(bytes, tag = "5")]
    state: Vec<u8>,
}

fn read_logs(file: &str) -> Vec<StoredLog> {
    let compressed = fs::read(Path::new(RELEASED).join("logs").join(file)).unwrap();
    let bytes = zstd::decode_all(compressed.as_slice()).unwrap();

    let mut rest = bytes.as_slice();
    let mut logs = Vec::new();
    while !rest.is_empty() {
        logs.push(StoredLog::decode_length_delimited(&mut rest).unwrap());
    }
    logs
}

fn read_first_state(log: &StoredLog) -> Result<State, String> {
    if log.snapshot.is_empty() {
        return Ok(State::default());
    }
    snapshot::read(&log.snapshot).map_err(|error| format!("its snapshot is refused: {error:?}"))
}

/// Applies an entry to the state, and returns the entry with the results of this version.
fn apply_entry(state: &mut State, entry: &StoredEntry) -> Result<StoredEntry, String> {
    let envelope = decode(&entry.bytes).map_err(|error| format!("it is refused: {error:?}\n"))?;
    let (next, outcome) = state.apply(entry.index, &envelope);
    *state = next;

    Ok(StoredEntry {
        index: entry.index,
        bytes: entry.bytes.clone(),
        encoded_again: encode(&envelope),
        outcome: encode_outcome(&outcome),
        state: snapshot::write(state),
    })
}

fn compare_results(released: &StoredEntry, current: &StoredEntry) -> Result<(), String> {
    for (message, released, current) in [
        ("LogEntry", &released.encoded_again, &current.encoded_again),
        ("LogOutcome", &released.outcome, &current.outcome),
        ("Snapshot", &released.state, &current.state),
    ] {
        if released != current {
            let difference = describe_difference(message, released, current);
            return Err(format!("the {message} differs:\n{difference}"));
        }
    }
    Ok(())
}

/// Replays a log, and describes its first difference from the release.
fn replay(log: &StoredLog) -> Result<(), String> {
    let mut state = read_first_state(log)?;
    for released in &log.entries {
        let current = apply_entry(&mut state, released);
        if let Err(problem) = current.and_then(|current| compare_results(released, &current)) {
            let entry = describe("LogEntry", &released.bytes);
            return Err(format!("entry {}: {problem}The entry is:\n{entry}", released.index));
        }
    }
    Ok(())
}

fn assert_same_results(file: &str) {
    let logs = read_logs(file);
    assert!(!logs.is_empty());

    let mut failures = Vec::new();
    for log in &logs {
        if let Err(problem) = replay(log) {
            failures.push(format!("{}: {problem}", log.name));
        }
    }
    let count = failures.len();
    failures.truncate(MAX_REPORTED_LOGS);
    assert!(
        count == 0,
        "{count} of {} logs in {file} differ\n\n{}",
        logs.len(),
        failures.join("\n")
    );
}

#[test]
fn the_logs_of_the_released_data_directories_have_the_same_results() {
    assert_same_results(DATA_DIRECTORIES);
}

#[test]
fn the_logs_of_clusters_that_pass_through_all_releases_have_the_same_results() {
    assert_same_results(CLUSTERS);
}

#[test]
fn the_excerpts_of_simulations_have_the_same_results() {
    assert_same_results(SIMULATED_EXCERPTS);
}

#[test]
fn the_excerpts_of_scripted_tests_have_the_same_results() {
    assert_same_results(SCRIPTED_EXCERPTS);
}

#[test]
fn the_version_gate_passes_every_entry_of_0_1_3_as_this_version_encodes_it() {
    let mut world = World::new(&["a"]);
    world.set_version("0.1.3");

    for entry in FILES.into_iter().flat_map(read_logs).flat_map(|log| log.entries) {
        let envelope = decode(&entry.bytes).unwrap();
        // The logs also contain the admissions of older nodes, and invalid commands.
        let is_admission = matches!(envelope.command, Command::AdmitNode(_));
        if !is_admission && find_variant("LogOutcome", "outcome", &entry.outcome) != "rejected" {
            let checked = check_entry(world.state(), &envelope.command, &encode(&envelope));
            assert_eq!(checked, Ok(()), "{}", describe("LogEntry", &entry.bytes));
        }
    }
}

/// Returns the name of the field that is set in a `oneof` of an encoded message.
fn find_variant(message: &str, oneof: &str, bytes: &[u8]) -> String {
    let descriptor = find_descriptor(message);
    let oneof = descriptor.oneofs().find(|candidate| candidate.name() == oneof).unwrap();
    let decoded = DynamicMessage::decode(descriptor, bytes).unwrap();
    oneof.fields().find(|field| decoded.has_field(field)).unwrap().name().to_owned()
}

#[test]
fn every_command_is_accepted_in_a_stored_log() {
    // `commands!` has a variant for each field of this `oneof`, or it would not compile.
    let commands = find_descriptor("LogEntry").oneofs().find(|oneof| oneof.name() == "command");
    let mut missing: BTreeSet<_> =
        commands.unwrap().fields().map(|field| field.name().to_owned()).collect();

    for entry in FILES.into_iter().flat_map(read_logs).flat_map(|log| log.entries) {
        if find_variant("LogOutcome", "outcome", &entry.outcome) != "rejected" {
            missing.remove(&find_variant("LogEntry", "command", &entry.bytes));
        }
    }
    assert!(missing.is_empty(), "add logs with {missing:?}: see tests/released/README.md");
}

#[test]
#[ignore = "writes the results of this version into the file that JACO_RECORD_LOGS names"]
fn record_results() {
    let file = std::env::var("JACO_RECORD_LOGS").expect("JACO_RECORD_LOGS names the file");

    let mut bytes = Vec::new();
    for mut log in read_logs(&file) {
        let mut state = read_first_state(&log).unwrap();
        for entry in &mut log.entries {
            *entry = apply_entry(&mut state, entry).unwrap();
        }
        log.encode_length_delimited(&mut bytes).unwrap();
    }
    let compressed = zstd::encode_all(bytes.as_slice(), 19).unwrap();
    fs::write(Path::new(RELEASED).join("logs").join(file), compressed).unwrap();
}
