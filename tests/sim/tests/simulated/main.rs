//! Tests clusters in simulated time.

#![recursion_limit = "256"]
#![allow(clippy::unwrap_used, reason = "a panic is how a test fails")]

mod cluster;
mod data;
mod hundred_nodes;
mod reports;
mod repos;
mod seeds;
mod updates;
