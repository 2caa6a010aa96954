//! The reasons why an upgrade is refused or fails.

use std::{
    io,
    path::{Path, PathBuf},
};

use jaco_model::error::ErrorCode;

/// The reason why this host is not upgraded. Each text continues a line that says what runs now.
#[derive(Debug, thiserror::Error)]
pub(crate) enum UpgradeError {
    #[error("it needs root")]
    NotRoot,
    #[error("--url must be a path or a URL that begins with https://, http:// or file://")]
    Url,
    #[error("cannot read {file}: {problem}")]
    Download { file: String, problem: String },
    #[error("there are no release keys to check the signature with")]
    NoKeys { file: PathBuf },
    #[error("line {line} of {} is not a minisign public key", file.display())]
    Key { file: PathBuf, line: usize },
    #[error("the signature of {file} was not made with a trusted release key")]
    Signature { file: String },
    #[error("{sums} does not list {name:?}")]
    NotListed { sums: String, name: String },
    #[error("the checksum of {file} does not match the signed checksum")]
    Checksum { file: String },
    #[error("the release cannot be unpacked: {0}")]
    Unpack(String),
    #[error(
        "{} MiB are needed in {}, and {} MiB are free",
        needed >> 20,
        path.display(),
        free >> 20
    )]
    NoSpace { path: PathBuf, needed: u64, free: u64 },
    #[error("{program} {problem}")]
    Program { program: String, problem: String },
    #[error("{offered} is older")]
    Older { offered: String },
    #[error("no earlier version is installed in {}", .0.display())]
    NoFormerVersion(PathBuf),
    #[error("jacod is not responding: {0}")]
    NoDaemon(String),
    #[error("the node must be ready first: {0}")]
    NotReady(String),
    #[error(
        "jacod runs from {}, and not from a directory `bin` below {}",
        program.display(),
        prefix.display()
    )]
    OtherPrefix { program: PathBuf, prefix: PathBuf },
    #[error("jacod runs from {}, which is not in a directory `bin`", .0.display())]
    NoPrefix(PathBuf),
    #[error("{owner} manages its files, so run `{command}`")]
    Package { owner: &'static str, command: String },
    #[error("jacod is not managed by systemd")]
    NoService,
    #[error("it was not ready in time: {0}")]
    NeverReady(String),
    #[error("`{command}` has failed: {problem}")]
    Restart { command: String, problem: String },
    #[error("another upgrade is running")]
    Busy,
    #[error("cannot {operation} {}: {source}", path.display())]
    File { operation: &'static str, path: PathBuf, source: io::Error },
}

impl UpgradeError {
    /// Returns a function that adds the operation and the path to an error of the system.
    pub(super) fn file(operation: &'static str, path: &Path) -> impl FnOnce(io::Error) -> Self {
        let path = path.to_owned();
        move |source| Self::File { operation, path, source }
    }

    /// Returns the stable code, if there is one.
    pub(crate) fn code(&self) -> Option<ErrorCode> {
        match self {
            Self::NoKeys { .. }
            | Self::Key { .. }
            | Self::Signature { .. }
            | Self::NotListed { .. }
            | Self::Checksum { .. } => Some(ErrorCode::UpgradeVerificationFailed),
            Self::Url => Some(ErrorCode::ValidationFailed),
            Self::NeverReady(_) => Some(ErrorCode::UpgradeFailed),
            _ => None,
        }
    }

    /// Returns what to do about it.
    pub(crate) fn hint(&self) -> Option<String> {
        let text = match self {
            Self::NoKeys { file } => {
                return Some(format!(
                    "write the minisign public key for your releases to {}",
                    file.display()
                ));
            }
            Self::NotRoot => "run it with sudo",
            Self::OtherPrefix { .. } => "leave out --prefix",
            Self::Older { .. } => "--allow-downgrade permits it",
            Self::NoDaemon(_) | Self::NoPrefix(_) => {
                "start it, or install the release with its install.sh"
            }
            Self::NotReady(_) => "`jaco doctor` and `jaco cluster status` show more",
            Self::NoService => "use --restart-command to specify the command that restarts it",
            Self::NeverReady(_) => {
                "run `journalctl -u jaco` to see why; if the host is just slow, \
                 allow more time with --ready-timeout"
            }
            _ => return None,
        };
        Some(text.to_owned())
    }
}
