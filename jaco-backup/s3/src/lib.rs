#![doc = include_str!("../README.md")]

mod client;
mod error;
mod signature;
#[cfg(any(test, feature = "testing"))]
pub mod testing;
#[cfg(test)]
mod tests;

pub use client::{BucketClient, LocalCopy, Upload};
pub use error::StoreError;
pub use signature::AccessKey;
