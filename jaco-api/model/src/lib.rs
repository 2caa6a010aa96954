#![doc = include_str!("../README.md")]
#![deny(missing_docs)]
#![forbid(unsafe_code)]

pub mod build;
pub mod convert;
pub mod delay;
pub mod diagnostic;
pub mod error;
pub mod hash;
pub mod json;
pub mod model;
pub mod pb;
pub mod sync;
