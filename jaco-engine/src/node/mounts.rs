//! Gives the parts of a node the mounts of its host, which tests replace.

use std::sync::Arc;

use jaco_control::mount_table::MountTable;

/// Reads the current mounts of the host.
pub(crate) type MountReader = Arc<dyn Fn() -> MountTable + Send + Sync>;
