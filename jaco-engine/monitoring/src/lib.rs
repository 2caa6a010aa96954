#![doc = include_str!("../README.md")]

pub mod logs;
pub mod notifications;
pub mod usage;
