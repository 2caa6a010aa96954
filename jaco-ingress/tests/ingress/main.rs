//! Tests the proxy, its routes and its certificates.

#![allow(clippy::unwrap_used, reason = "a panic is how a test fails")]

mod acme;
#[cfg(all(feature = "cloudflare", feature = "rfc2136"))]
mod cloudflare;
mod conformance;
mod dns;
#[cfg(feature = "proxy")]
mod l4;
#[cfg(feature = "proxy")]
mod proxy;
#[cfg(feature = "proxy")]
mod routes;
mod tls;
