//! Tests that this version reads and computes what the releases have stored in `tests/released`.
//!
//! These tests compare encoded bytes, and name no type of a row or a command. They therefore stay
//! the same when those types change.

mod fields;
mod json;
mod logs;

const RELEASED: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../tests/released");
