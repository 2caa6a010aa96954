//! Defines the errors of the developer commands.

use std::{io, path::Path};

use jaco_harness::HarnessError;

pub(crate) type Result<T, E = TaskError> = std::result::Result<T, E>;

#[derive(Debug, thiserror::Error)]
pub(crate) enum TaskError {
    #[error("cannot start {program}")]
    Start {
        program: String,
        #[source]
        source: io::Error,
    },
    #[error("{line} failed ({status})")]
    Failed { line: String, status: String },
    #[error("cannot {operation} {path}")]
    File {
        operation: &'static str,
        path: String,
        #[source]
        source: io::Error,
    },
    #[error("{what} needs root: run it with sudo")]
    NotRoot { what: &'static str },
    #[error("missing: {packages}. This machine has no apt-get: install them with its own tools")]
    NoApt { packages: String },
    #[error("missing: {packages}. Install them with apt-get, or run this command as root")]
    NotInstalled { packages: String },
    #[error("still missing after the installation: {packages}")]
    StillMissing { packages: String },
    #[error("{count} of {total} steps failed: {names}")]
    Steps { count: usize, total: usize, names: String },
    #[error("--require-rig is set, but the rig cannot run: {reason}")]
    RigRequired { reason: String },
    #[error("cargo-fuzz is not installed: run `cargo install --locked cargo-fuzz`")]
    NoFuzzer,
    #[error("the check failed: {what}")]
    Check { what: String },
    #[error("{0}")]
    Release(String),
    #[error("cannot pack for rpm")]
    Rpm(#[source] Box<dyn std::error::Error + Send + Sync>),
    #[error(transparent)]
    Rig(#[from] HarnessError),
    #[error(transparent)]
    Soak(#[from] jaco_soak::SoakError),
}

impl From<rpm::Error> for TaskError {
    fn from(error: rpm::Error) -> Self {
        Self::Rpm(error.into())
    }
}

/// Adds the path of the file to an error.
pub(crate) fn file_error(
    operation: &'static str,
    path: &Path,
) -> impl FnOnce(io::Error) -> TaskError + use<> {
    let path = path.display().to_string();
    move |source| TaskError::File { operation, path, source }
}
