//! Exposes private readers, so that the fuzzer can call each one directly.

pub use jaco_raft::testing::fuzzing::*;
