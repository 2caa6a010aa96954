//! Checks before an upgrade that this version can continue from the data of the daemon that still runs.

use std::path::Path;

use jaco_raft::raft;
use jaco_state::seal::Keyring;

use super::{data_dir::DataDirectory, error::NodeError};

/// Checks that this version can read a data directory, while another daemon uses it. Takes no lock and changes nothing. A
/// directory that is missing or has no cluster can be read.
///
/// # Errors
/// [`NodeError`] names the first file with content that this version does not know, or that cannot be read.
pub fn check_data(data_dir: &Path) -> Result<(), NodeError> {
    let directory = DataDirectory::of_running(data_dir);
    directory.member()?;
    if directory.keys().is_dir() {
        Keyring::load_existing(&directory.keys())?;
    }
    if directory.raft().is_dir() {
        raft::check_running(&directory.raft()).map_err(NodeError::Unreadable)?;
    }
    Ok(())
}
