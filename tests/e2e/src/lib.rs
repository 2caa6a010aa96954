//! Runs end-to-end scenarios on real engines. Each scenario gets new nodes, and a failed one prints the
//! report of each node.
//!
//! A scenario is a function that panics or returns an error on failure. Its engines are empty at the start and are
//! cleared after it. Scenarios with one host share a [`Bench`], those with several hosts a [`Fleet`].

mod accounting;
mod asking_containers;
mod bench;
mod client_load;
mod fleet;
mod images;
mod observe;
mod pattern;
mod run;
mod selection;
mod stage;
pub mod talk;

pub use accounting::{Incident, RecordedRequest, explain_failures};
pub use asking_containers::{AskingContainers, Questions};
pub use bench::Bench;
pub use client_load::{ClientFailure, ClientLoad, ClientLoadOptions, ClientResults};
pub use fleet::{Fleet, Replica};
pub use observe::observe;
pub use pattern::{TransferDigest, pattern};
pub use run::{Scenario, Scenarios, main};
pub use stage::Stage;

/// The result of a scenario. Any error ends it.
pub type Outcome<T = ()> = Result<T, Box<dyn std::error::Error + Send + Sync>>;

/// Returns true if `JACO_LONG` is set. Scenarios then have their full sizes and times.
#[must_use]
pub fn is_long_run() -> bool {
    std::env::var_os("JACO_LONG").is_some()
}

/// Returns the number of repetitions of a slow step: `full` in a long run, otherwise `usual`.
#[must_use]
pub fn times(usual: usize, full: usize) -> usize {
    if is_long_run() { full } else { usual }
}
