//! Tests whole clusters in one process with simulated time. The seeds of the simulator may never cause
//! these situations.

mod cron;
mod damaged_files;
mod digests;
mod engines;
mod failover;
mod idle;
mod jobs;
mod joining;
mod lagging;
mod minority;
mod moves;
mod notifications;
mod removed;
mod support;
mod traffic;
mod volume_recovery;
mod voters;
mod witness;
