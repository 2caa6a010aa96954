//! Tests the network of a node, mostly in network namespaces.

#![allow(clippy::unwrap_used, reason = "a panic is how a test fails")]

mod bridges;
mod conformance;
mod doctor;
#[cfg(feature = "kernel")]
mod edge;
mod firewall;
mod mesh;
#[cfg(feature = "dns")]
mod names;
#[cfg(feature = "kernel")]
mod namespace;
