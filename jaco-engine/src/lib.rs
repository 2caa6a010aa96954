#![doc = include_str!("../README.md")]
#![deny(missing_docs)]

// The documentation shows what embedders need. The hidden modules are the parts of a node, which tests and programs for the
// first release use. With the feature `testing`, they are shown to those who work on JACO, and to tools that compare the
// public items of two versions.
#[cfg_attr(any(docsrs, not(feature = "testing")), doc(hidden))]
pub mod backup;
pub mod node;
#[cfg(any(test, feature = "testing"))]
pub mod testing;

#[cfg_attr(any(docsrs, not(feature = "testing")), doc(hidden))]
pub use jaco_control::{admission, contents, control, rpc};
#[cfg_attr(any(docsrs, not(feature = "testing")), doc(hidden))]
pub use jaco_raft::{enrol, pki, retry, submit, watch};
#[cfg_attr(any(docsrs, not(feature = "testing")), doc(hidden))]
pub use jaco_state::{assignment, command, scheduler, seal, state, summary};

pub use jaco_api as api;
pub use jaco_backup::RecoveryKey;
pub use jaco_client as client;
use jaco_control::mount_table;
use jaco_durable as durable;
pub use jaco_ingress as ingress;
pub use jaco_net as net;
#[doc(inline)]
pub use jaco_raft::{clock, raft};
pub use jaco_runtime as runtime;
use jaco_state::{registry_login, restore};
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
