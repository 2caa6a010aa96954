//! The simulator, which runs whole clusters in one process from a seed.
//!
//! A seed determines the number of nodes, the operations, and the faults of hosts, networks, disks, clocks,
//! engines and containers ([`scenario`]). The code of the nodes is real; their engines, network, disks and
//! clocks are simulated ([`jaco_engine::testing`]). The [`invariants`] are checked at every step. At the
//! end, all faults are removed and the cluster must reach its desired state ([`run()`]).
//!
//! With `--ledger`, a seed instead determines what an operator does to volumes with real contents
//! ([`ledger`]). With `--reports`, it determines an incident, and what the cluster says about it is
//! compared with the truth ([`reports`]).
//!
//! The same seed always gives the same run: each process runs one seed, which determines all random values
//! ([`entropy`]).

pub mod edge;
pub mod entropy;
pub mod failover;
pub mod invariants;
pub mod ledger;
pub mod reports;
pub mod repos;
pub mod run;
pub mod runner;
pub mod sabotage;
pub mod scenario;
pub mod trace;
pub mod updates;
pub mod upgrade;
pub mod world;

pub use run::{Options, Report, run};
