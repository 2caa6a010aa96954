#![doc = include_str!("../README.md")]
#![deny(missing_docs)]

// `jacod` exports the data of a stopped node with it.
#[doc(hidden)]
pub mod backup;
pub mod node;
#[cfg(any(test, feature = "testing"))]
pub mod testing;

pub use jaco_api as api;
pub use jaco_backup::RecoveryKey;
pub use jaco_client as client;
pub use jaco_ingress as ingress;
pub use jaco_net as net;
#[doc(inline)]
pub use jaco_raft::{clock, raft};
pub use jaco_runtime as runtime;
pub use node::{Builder, Node, NodeConfig, NodeError};

/// A filter for the log lines of a node: those of JACO from `info`, and those of other libraries from `warn`.
///
/// Without a filter, the libraries write many lines for developers. The text has the syntax of `EnvFilter` of the crate
/// `tracing-subscriber`, so `jaco=debug` instead of `jaco=info` shows more.
///
/// ```ignore
/// tracing_subscriber::fmt().with_env_filter(jaco_engine::LOG_FILTER).init();
/// ```
pub const LOG_FILTER: &str = "warn,jaco=info";
