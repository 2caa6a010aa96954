#![doc = include_str!("../README.md")]
#![deny(missing_docs)]

#[cfg(feature = "log-archive")]
pub mod logs;
#[cfg(feature = "notifications")]
pub mod notifications;
#[cfg(feature = "usage-history")]
pub mod usage;
