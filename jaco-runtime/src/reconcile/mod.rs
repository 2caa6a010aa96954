//! Makes a container engine agree with the assignment of its node.
//!
//! Inputs: the newest [`Assignment`](jaco_model::model::Assignment), an engine, credentials. Output: [`AgentReport`]s
//! with the differences from the state that the assignment shows. The deciding modules (`step`, `memory`, `hooks`,
//! `images::usage`, `last_line`, `dependencies`, `observe`, `diff`, `volumes::wait`) are pure. Each replica has a
//! worker that takes one step and looks again, so that a stuck pull does not delay other replicas. The agent never
//! touches a container, network or volume without this cluster's label, nor an image that it has not fetched, and never
//! acts on an assignment that has not caught up.

mod agent;
mod bounded;
mod dependencies;
mod diff;
mod engine;
mod engine_status;
mod fetched;
mod fill;
mod hooks;
mod housekeeping;
mod images;
mod killed;
mod last_line;
mod last_output;
mod marks;
mod masking;
mod memory;
mod network_readiness;
mod observe;
mod offline;
mod report;
mod sidecar;
mod step;
pub(crate) mod volumes;
mod worker;

pub use agent::{AgentOptions, RuntimeAgent};
pub use engine::DependencyWatch;
pub use images::cleaner::{ImageCleaner, ImageNeeds};
pub use images::usage::NeededImages;
#[doc(hidden)]
pub use killed::KilledContainers;
#[doc(hidden)]
pub use masking::{KnownSecrets, OutputTail};
pub(crate) use network_readiness::RESOLV_CONF;
pub use network_readiness::{NetworkProgress, NetworkReadiness, NetworkReadinessWatch};
#[doc(hidden)]
pub use offline::OfflineAgent;
pub use report::{AgentReplicaReport, AgentReport, EngineStatus};
pub use volumes::MountedVolumes;
pub use volumes::files::VolumeFiles;
#[cfg(any(test, feature = "testing"))]
pub(crate) use volumes::is_anonymous;
pub use volumes::pause::PauseError;
