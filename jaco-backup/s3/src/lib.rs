#![doc = include_str!("../README.md")]
#![deny(missing_docs)]

mod client;
mod error;
#[cfg(feature = "fuzzing")]
pub mod fuzzing;
mod request;
mod responses;
mod signature;
#[cfg(any(test, feature = "testing"))]
pub mod testing;
#[cfg(test)]
mod tests;
mod upload;

pub use client::{BucketClient, ListDepth};
pub use error::StoreError;
pub use signature::AccessKey;
pub use upload::UploadFile;
