//! Checks that this version can read the raft log of a node that another version runs.
//!
//! In: the log directory. Out: nothing, or the first thing that this version does not know. The log is not applied,
//! because its last entries may still be replaced.

use std::{path::Path, sync::Arc};

use jaco_state::{command, state::snapshot};
use openraft::EntryPayload;

use super::{error::RaftError, format, storage::read_running};

/// Reads the snapshot and the entries of a node that runs. Changes nothing.
pub fn check_running(directory: &Path) -> Result<(), RaftError> {
    let log = read_running(directory).map_err(Arc::new)?;
    let mut applied = 0;
    if let Some(stored) = log.snapshot {
        format::read_meta(&stored.meta)?;
        applied = snapshot::read(&stored.data)?.index();
    }
    for record in &log.entries {
        let entry = format::read_entry(record)?;
        let EntryPayload::Normal(proposal) = entry.payload else { continue };
        // The commands before the snapshot are only kept for slow members.
        if record.index > applied {
            let index = record.index;
            command::decode(&proposal.0).map_err(|source| RaftError::Entry { index, source })?;
        }
    }
    Ok(())
}
