//! The simulator, which runs whole clusters in one process from a seed.
//!
//! The code of the nodes is real; their engines, network, disks and clocks are simulated ([`site`]).
//! A seed [mixes](mix) some [`workloads`] in one [`world`], where they meet the [faults](fault).
//! The [`invariants`] and a ledger of all writes are checked at every step.
//!
//! Each process runs one seed, which determines all random values ([`entropy`]).

pub mod entropy;
pub mod fault;
pub mod feature;
pub mod invariants;
mod ledger;
pub mod mix;
pub mod pairs;
pub mod run;
pub mod runner;
pub mod sabotage;
pub mod scenario;
pub mod site;
pub mod trace;
pub mod upgrade;
pub mod workloads;
pub mod world;

pub use run::{Options, Report, run};
