#![doc = include_str!("../README.md")]
#![deny(missing_docs)]

pub mod assignment;
pub mod command;
pub mod edge;
pub mod registry_login;
pub mod repos;
pub mod restore;
pub mod scheduler;
pub mod seal;
pub mod state;
pub mod summary;
#[cfg(any(test, feature = "testing"))]
pub mod testing;
pub mod traffic;
pub mod updates;
pub mod version_gate;
