//! Reads the state of a node that another version runs.
//!
//! In: the log directory. Out: the state after the last entry, or the first thing that this version
//! does not know. The last entries may still be replaced, so nothing may act on that state.

use std::{path::Path, sync::Arc};

use jaco_state::state::{State, snapshot};

use super::{error::RaftError, format, replay, storage::read_running};

/// Reads the snapshot of a node that runs, and applies its entries. Changes nothing.
pub fn read_running_state(directory: &Path) -> Result<State, RaftError> {
    let log = read_running(directory).map_err(Arc::new)?;
    let mut state = State::default();
    if let Some(stored) = log.snapshot {
        format::read_meta(&stored.meta)?;
        state = snapshot::read(&stored.data)?;
    }

    for record in &log.entries {
        // The entries before the snapshot are only kept for slow members.
        if record.index <= state.index() {
            format::read_entry(record)?;
        } else {
            state = replay::apply(&state, record)?;
        }
    }
    Ok(state)
}
