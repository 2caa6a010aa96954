//! Compares JACO with other software: the same work on the same test rig in the same run. The same observer
//! measures all of them. Returns times and ratios and does not judge them.

#![deny(missing_docs)]

mod backups;
mod contender;
mod engines;
mod host_loss;
mod images;
mod ingress;
mod jaco;
mod kubernetes;
mod monitoring;
mod names;
mod nomad;
mod observer;
mod overview;
mod race;
mod samples;
mod scale;
mod startup;
mod swarm;
mod tunnel;
mod usage;
mod volumes;

pub use backups::{compare_backup_memory, compare_backups};
pub use contender::Contender;
pub use engines::{start_with_compose, start_with_engines};
pub use host_loss::lose_host;
pub use images::{ChangeTimes, ImageProject, compare_images, count_written_bytes};
pub use ingress::compare_proxies;
pub use jaco::Jaco;
pub use kubernetes::Kubernetes;
pub use monitoring::measure_monitoring;
pub use names::{NameServer, QueryRate};
pub use nomad::Nomad;
pub use observer::IdleCost;
pub use race::{Times, race};
pub use samples::{Measure, Samples, median};
pub use scale::measure_scale;
pub use startup::compare_startup;
pub use swarm::Swarm;
pub use tunnel::{Cable, JacoMesh, Traffic, Tunnel, WireguardGo, throughput};
pub use volumes::compare_volumes;
