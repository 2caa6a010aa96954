//! Reads the last lines of failed containers that are gone.
//!
//! Their logs were deleted with them, so only the lines in the state are left.

use std::collections::BTreeMap;

use jaco_model::{
    model::{LogPosition, Replica, ReplicaId},
    pb,
};
use jaco_state::{
    seal::{self, Keyring},
    state::State,
};

use super::{LogSelector, ReplicaLogQuery};

/// Returns the last lines of the selected containers that have failed and are gone, oldest first. A gap for each of
/// them tells that the rest is missing. Leaves out containers that the client has read in an earlier stream.
pub(super) fn read_former(
    state: &State,
    selector: &LogSelector,
    query: ReplicaLogQuery,
    after: &BTreeMap<ReplicaId, LogPosition>,
    keyring: &Keyring,
) -> pb::LogBatch {
    let is_new = |row: &&Replica| {
        let exists = state.replica(&row.id).is_some_and(|r| r.generation == row.generation);
        let is_read = after.get(&row.id).is_some_and(|read| read.generation >= row.generation);
        let is_archived =
            state.node(row.node).is_some_and(|node| super::archived::has_archive(state, node));
        !exists
            && !is_read
            && query.since.is_none_or(|since| !is_archived && row.observed_at >= since)
    };
    let mut rows: Vec<&Replica> = selector.former_replicas(state).filter(is_new).collect();
    rows.sort_by_key(|row| row.observed_at);
    let mut batch = pb::LogBatch::default();
    for row in rows {
        let opened = row.log_tail.as_ref().map(|sealed| keyring.open(seal::LOG_TAIL, sealed));
        let Some(Ok(output)) = opened else { continue };
        let text = String::from_utf8_lossy(&output);
        let lines: Vec<&str> = text.lines().collect();
        let hidden = query.tail.map_or(0, |tail| lines.len().saturating_sub(tail as usize));
        if lines.len() == hidden {
            continue;
        }
        let replica = row.id.to_string();
        let node = state.node_name_of(&row.id, row.node).to_string();
        batch.gaps.push(pb::LogGap {
            replica: replica.clone(),
            node: node.clone(),
            message: format!(
                "the container of revision {} failed and is gone, only its last lines are kept",
                row.revision
            ),
        });
        batch.lines.extend(lines[hidden..].iter().map(|line| pb::LogLine {
            replica: replica.clone(),
            node: node.clone(),
            at: row.observed_at.0,
            stderr: false,
            text: line.as_bytes().to_vec(),
            generation: row.generation,
        }));
    }
    batch
}
