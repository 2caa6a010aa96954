#![doc = include_str!("../README.md")]
#![deny(missing_docs)]
#![forbid(unsafe_code)]

#[doc(inline)]
pub use jaco_client::*;
#[cfg(feature = "engine-core")]
pub use jaco_engine as engine;
