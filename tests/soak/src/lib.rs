//! Runs a cluster with PostgreSQL for hours, under a random operator and random faults.
//!
//! Each round is one procedure of the operator, one fault during or after one of its steps, and an
//! audit. The soak knows JACO only by its command line, so it shares no mistakes with its code.

#![deny(missing_docs)]

mod audit;
mod clients;
mod error;
mod faults;
mod hardware;
mod ledger;
mod procedures;
mod report;
mod resources;
mod round;
mod run;
mod site;

pub use error::SoakError;
pub use procedures::Procedure;
pub use run::{PlantedBug, Programme, Soak};

type Result<T, E = SoakError> = std::result::Result<T, E>;

/// Lets time pass, where that is a part of the test.
#[expect(clippy::disallowed_methods, reason = "faults last for a time, and clients keep a rate")]
fn pause(time: std::time::Duration) {
    std::thread::sleep(time);
}
