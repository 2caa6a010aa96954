//! Tests the command line against fake nodes.

#![allow(clippy::unwrap_used, reason = "a panic is how a test fails")]

mod bundle;
mod hints;
mod inside;
mod invocations;
mod reference;
mod render;
