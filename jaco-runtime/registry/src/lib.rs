#![doc = include_str!("../README.md")]
#![deny(missing_docs)]

mod challenge;
mod check;
mod client;
mod error;
#[cfg(feature = "fuzzing")]
pub mod fuzzing;
#[cfg(test)]
mod tests;

pub use check::{DOCKER_CERTIFICATES, check_login};
pub use error::RegistryError;
