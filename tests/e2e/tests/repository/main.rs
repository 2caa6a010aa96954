//! Checks the repository itself: its documentation, example stacks and layers.

#![allow(clippy::unwrap_used, reason = "a panic is how a test fails")]

mod ci;
mod deletions;
mod documentation;
mod features;
mod layers;
mod ports;
mod purity;
mod readability;
mod source_text;
mod stacks;
mod versions;
