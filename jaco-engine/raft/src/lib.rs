#![doc = include_str!("../README.md")]
#![deny(missing_docs)]

pub mod clock;
pub mod enrol;
mod opaque;
pub mod pki;
pub mod raft;
pub mod retry;
pub mod submit;
#[cfg(any(test, feature = "testing"))]
pub mod testing;
pub mod watch;
