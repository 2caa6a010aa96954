#![doc = include_str!("../README.md")]
#![deny(missing_docs)]

pub mod logs;
pub mod notifications;
pub mod usage;
