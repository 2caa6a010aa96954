//! Fakes, simulations and builders for tests, up to whole clusters in one process.

pub mod cluster;
pub mod engine;
#[doc(hidden)]
pub mod fuzzing;

pub use cluster::{Cluster, Host};
pub use jaco_raft::testing::*;

#[doc(hidden)]
pub use crate::node::monitoring::traffic::{NodeOutcomes, TrafficSource};
