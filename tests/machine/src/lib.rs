//! Lets tests share a machine with each other, and with whatever else runs on it.
//!
//! This crate must not know JACO, and nothing that is shipped may depend on it.

#![deny(missing_docs)]

mod disks;
mod ports;
mod programs;
mod stopwatch;

pub use disks::SmallDisk;
pub use ports::{reserve_address, reserve_port};
pub use programs::write_program;
pub use stopwatch::Stopwatch;
