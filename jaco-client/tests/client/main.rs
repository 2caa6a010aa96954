//! Tests the client against fake nodes.

#![allow(clippy::unwrap_used, reason = "a panic is how a test fails")]

mod backups;
mod calls;
mod handles;
mod images;
mod manifests;
mod restarts;
mod streams;
mod trust;
mod volumes;
