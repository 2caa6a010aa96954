//! Builds states and simulates clusters without nodes, for tests and benchmarks.

pub mod builders;
#[cfg(test)]
pub(crate) mod rows;
pub mod world;

/// The version that all nodes run unless a test names another one.
pub const CURRENT_VERSION: &str = env!("CARGO_PKG_VERSION");
