//! The reasons why a manifest is not sent.

use std::path::PathBuf;

use jaco_manifest::{COMPOSE_FILE_NAMES, Diagnostic, Severity};
use jaco_model::error::ErrorCode;

use crate::FileError;

/// The reason why a manifest cannot be used. Nothing was sent to the cluster.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum ManifestError {
    /// A file of the manifest cannot be used.
    #[error("{path} {source}", path = path.display())]
    File {
        /// The file.
        path: PathBuf,
        /// The problem with it.
        source: FileError,
    },
    /// There is no compose file next to `jaco.yaml`.
    #[error(
        "no compose file in {}: expected one of {}",
        dir.display(),
        COMPOSE_FILE_NAMES.join(", ")
    )]
    NoCompose {
        /// The directory that was searched.
        dir: PathBuf,
    },
    /// The manifest has these problems. [`Diagnostic`] has the position, and a hint for many.
    #[error("the manifest is invalid{}", format_problems(.0))]
    Invalid(Vec<Diagnostic>),
    /// The name in `jaco.yaml` is written in a form that cannot be replaced.
    #[error("cannot rename the deployment: write `deployment: <name>` on one line in jaco.yaml")]
    NotRenamed,
}

impl ManifestError {
    /// Returns the stable error code.
    #[must_use]
    pub fn code(&self) -> ErrorCode {
        match self {
            Self::File { .. } | Self::NoCompose { .. } | Self::NotRenamed => ErrorCode::ParseFailed,
            Self::Invalid(problems) => match problems.as_slice() {
                [only] => only.code,
                _ => ErrorCode::ValidationFailed,
            },
        }
    }
}

/// Lists the errors with their positions, one on each line. Lines of the files are not quoted: they may have secrets.
fn format_problems(problems: &[Diagnostic]) -> String {
    let errors = problems.iter().filter(|problem| problem.severity == Severity::Error);
    errors.map(|problem| format!("\n{problem}")).collect()
}
