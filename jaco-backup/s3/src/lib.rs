#![doc = include_str!("../README.md")]
#![deny(missing_docs)]

mod access_key;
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

pub use access_key::AccessKey;
pub use client::{BucketClient, ListDepth};
pub use error::StoreError;
pub use upload::UploadFile;
