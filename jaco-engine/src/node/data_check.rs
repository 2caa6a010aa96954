//! Checks before an upgrade that this version can continue from the data of the daemon that still runs.

use std::path::Path;

use jaco_raft::raft;
use jaco_state::{seal::Keyring, version_gate::OutdatedMembers};

use super::{data_dir::DataDirectory, error::NodeError};

/// Checks that this version can read a data directory, while another daemon uses it. Takes no lock and changes nothing. A
/// directory that is missing or has no cluster can be read.
///
/// # Errors
/// [`NodeError`] names the first file with content that this version does not know, or that cannot be read.
/// [`NodeError::OutdatedMembers`] if other members are too old to work with this version.
pub fn check_data(data_dir: &Path) -> Result<(), NodeError> {
    let directory = DataDirectory::of_running(data_dir);
    let member = directory.member()?;
    if directory.keys().is_dir() {
        Keyring::load_existing(&directory.keys())?;
    }
    if !directory.raft().is_dir() {
        return Ok(());
    }

    let state = raft::read_running_state(&directory.raft()).map_err(NodeError::Unreadable)?;
    // This node stops being outdated with the upgrade, so a single node may skip releases.
    match member.and_then(|member| OutdatedMembers::find_before_upgrade(&state, member.node)) {
        Some(members) => {
            Err(NodeError::OutdatedMembers { cause: members.to_string(), advice: members.advise() })
        }
        None => Ok(()),
    }
}
