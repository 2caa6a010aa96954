#![doc = include_str!("../README.md")]
#![deny(missing_docs)]

pub mod admission;
pub mod backup;
pub mod contents;
pub mod control;
pub mod mount_table;
pub mod repos;
pub mod rpc;
pub mod updates;
