#![doc = include_str!("../README.md")]

mod challenge;
mod check;
mod client;
mod error;
#[cfg(feature = "fuzzing")]
pub mod fuzzing;
#[cfg(test)]
mod tests;

pub use check::{ENGINE_CERTIFICATES, ask_engine, check_login};
pub use error::RegistryError;
