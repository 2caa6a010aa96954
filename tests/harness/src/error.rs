//! Defines the errors of the harness.

use std::{io, path::PathBuf, time::Duration};

/// An error of the harness.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum HarnessError {
    /// The process does not run as root, which namespaces, interfaces and engines need.
    #[error("the rig needs root")]
    NotRoot,
    /// A program is not installed.
    #[error("{program} is not installed; `cargo xtask setup` installs it")]
    Missing {
        /// The name of the program.
        program: String,
    },
    /// A program cannot be started.
    #[error("cannot start {program}")]
    Start {
        /// The name of the program.
        program: String,
        /// The cause.
        #[source]
        source: io::Error,
    },
    /// A program failed.
    #[error("{line} ended with {status}\n{output}")]
    Command {
        /// The command line.
        line: String,
        /// The exit status.
        status: String,
        /// The output.
        output: String,
    },
    /// A file or directory cannot be used.
    #[error("cannot {operation} {}", path.display())]
    File {
        /// The operation that failed.
        operation: &'static str,
        /// The file or directory.
        path: PathBuf,
        /// The cause.
        #[source]
        source: io::Error,
    },
    /// A condition did not become true in time.
    #[error("waited {}s for {what}\n{report}", waited.as_secs())]
    Timeout {
        /// The condition.
        what: String,
        /// The timeout.
        waited: Duration,
        /// The last observation.
        report: String,
    },
    /// An error in a cluster.
    #[error("status and last log lines of every node:\n{report}")]
    Cluster {
        /// The error.
        source: Box<HarnessError>,
        /// The status and the last log lines of each node.
        report: String,
    },
    /// A program did not print JSON as requested.
    #[error("{line} did not print JSON: {output}")]
    NotJson {
        /// The command line.
        line: String,
        /// The output.
        output: String,
        /// The error of the parser.
        #[source]
        source: serde_json::Error,
    },
    /// A certificate cannot be created.
    #[error("cannot create a certificate")]
    Certificate(#[source] rcgen::Error),
    /// A file is not a capture of packets.
    #[error("{} is not a capture of Ethernet frames", path.display())]
    BadCapture {
        /// The file.
        path: PathBuf,
    },
    /// A rig in another `JACO_RIG_DIR` has the name.
    #[error(
        "the rig {name} is running in {}: remove it first, with its JACO_RIG_DIR and \
         `cargo xtask rig down`",
        directory.display()
    )]
    RigNameTaken {
        /// The name.
        name: String,
        /// The directory of the running rig.
        directory: PathBuf,
    },
    /// There is no rig with this name.
    #[error("there is no rig {name:?}")]
    UnknownRig {
        /// The name.
        name: String,
    },
    /// `JACO_RIG_ENGINE` names no release of the engine.
    #[error(
        "JACO_RIG_ENGINE is {name:?}; it can be `installed`, \
         `newest` or a Debian suite such as `trixie`"
    )]
    UnknownEngine {
        /// The value of the variable.
        name: String,
    },
    /// The engine that `JACO_RIG_ENGINE` names is not unpacked.
    #[error(
        "the Docker Engine of {name} is not unpacked: `JACO_RIG_ENGINE={name} cargo xtask setup` \
         does that"
    )]
    MissingEngine {
        /// The name of the Debian suite.
        name: String,
    },
    /// `JACO_RIG_IMAGES` names no image store.
    #[error("JACO_RIG_IMAGES is {name:?}; it can be `classic` or `containerd`")]
    UnknownImageStore {
        /// The value of the variable.
        name: String,
    },
    /// An engine keeps its images elsewhere than it should.
    #[error(
        "Docker Engine {version} does not support the image store `{store}`: \
         set JACO_RIG_IMAGES to another one, \
         or JACO_RIG_ENGINE to another engine"
    )]
    UnsupportedImageStore {
        /// The version of the engine.
        version: String,
        /// The name of the store.
        store: &'static str,
    },
    /// There is no node with this name.
    #[error("there is no node {name}")]
    UnknownNode {
        /// The name.
        name: String,
    },
    /// A host that was named for a test cannot be used.
    #[error("cannot use {host}: {reason}")]
    UnsuitableHost {
        /// The destination for `ssh`.
        host: String,
        /// What is wrong, and what to do.
        reason: String,
    },
    /// All address blocks for rigs are in use.
    #[error("no free address block for a switch: too many rigs exist")]
    NoFreeBlock,
}

impl HarnessError {
    pub(crate) fn file(
        operation: &'static str,
        path: impl Into<PathBuf>,
    ) -> impl FnOnce(io::Error) -> Self {
        let path = path.into();
        move |source| Self::File { operation, path, source }
    }
}
