//! Writes backups of the cluster, also from the data directory of a stopped node.

mod offline;

pub use jaco_control::backup::*;
pub use offline::{OfflineError, open_stopped};
