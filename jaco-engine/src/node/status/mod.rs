//! The status of a node: its readiness, its load, and what it reports about itself to the cluster.

pub(super) mod disk;
pub(super) mod host;
pub(super) mod load;
pub(super) mod ports;
pub(super) mod readiness;
pub(super) mod report;
