//! Builds states and simulates clusters without nodes, for tests and benchmarks.

pub mod builders;
#[cfg(test)]
pub(crate) mod rows;
pub mod world;
