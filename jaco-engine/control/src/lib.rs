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

use jaco_durable as durable;
#[cfg(test)]
use jaco_raft::testing;
use jaco_raft::{clock, enrol, pki, raft, retry, submit, watch};
use jaco_state::{command, registry_login, scheduler, seal, state, summary};
