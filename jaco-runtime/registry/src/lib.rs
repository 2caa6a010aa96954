#![doc = include_str!("../README.md")]
#![deny(missing_docs)]

mod challenge;
mod check;
mod client;
mod documents;
mod error;
#[cfg(feature = "fuzzing")]
pub mod fuzzing;
mod session;
mod tags;
#[cfg(test)]
mod tests;

pub use check::{DOCKER_CERTIFICATES, check_login};
pub use error::RegistryError;
pub use tags::TagReader;
