//! Obtains certificates from a CA with ACME (RFC 8555).
//!
//! [`phase`] decides the next action for a domain, without a clock or I/O. [`AcmeClient`] executes it at the CA.
//! [`challenge`] has the answers that any node gives to the CA. One issuer runs the client and replicates its results.
//! This module must not choose the issuer, and keeps no state between calls.

pub mod challenge;
#[cfg(feature = "acme")]
mod client;
#[cfg(feature = "acme")]
mod error;
#[cfg(feature = "acme")]
mod http;
#[cfg(feature = "acme")]
mod order;
pub mod phase;

#[cfg(feature = "acme")]
pub use client::{AcmeClient, ExternalAccount, Limits};
#[cfg(feature = "acme")]
pub use error::{AcmeError, Cause};
#[cfg(feature = "acme")]
pub use http::CaErrorResponse;
#[cfg(feature = "acme")]
pub use order::{Obtained, OrderRequest, PlacedOrder, Publisher};
