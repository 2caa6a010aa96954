//! The errors of this crate. Their messages contain no credentials.

use std::{io, time::Duration};

use jaco_model::model::units;

/// The reason why a repository cannot be read, built or reported to.
#[derive(Debug, thiserror::Error)]
pub enum GitError {
    /// A URL is malformed or not supported.
    #[error("the URL {0}")]
    Url(&'static str),
    /// A tool is missing.
    #[error("`{0}` is not installed; install it on every node")]
    NotInstalled(&'static str),
    /// The daemon cannot drop its privileges.
    #[error("cannot drop privileges: {0}; the service needs CAP_SETUID and CAP_SETGID")]
    Privileges(#[source] io::Error),
    /// Temporary files or processes cannot be used.
    #[error("{0}")]
    Io(#[from] io::Error),
    /// A tool has exceeded its time limit.
    #[error("`{program}` did not finish within {}", units::span(*limit))]
    Timeout {
        /// The tool.
        program: &'static str,
        /// The limit.
        limit: Duration,
    },
    /// A commit exceeds this number of bytes.
    #[error("the commit is larger than {}; `--max-size` raises the limit", units::bytes(*.0))]
    TooLarge(u64),
    /// The list of files or branches is too long.
    #[error("the repository has too many files or branches")]
    TooManyEntries,
    /// The SSH server has shown another key than the pinned one.
    #[error(
        "the server's SSH host key has changed; if that is expected, pin the new fingerprint with \
         `jaco repo set --host-key`"
    )]
    HostKeyChanged,
    /// The SSH server does not accept the deploy key.
    #[error(
        "the server refuses the deploy key; add the key from `jaco repo show` to the repository"
    )]
    KeyRefused,
    /// The HTTP server does not accept the token, or requires one.
    #[error("authentication failed; check the URL, and pass a valid token with `--token-file`")]
    TokenRefused,
    /// A tool has failed for another reason.
    #[error("{program}: {message}")]
    Failed {
        /// The tool.
        program: &'static str,
        /// Its message.
        message: String,
    },
    /// The forge will never accept a commit status.
    #[error("the forge rejects the status: {0}")]
    StatusRejected(String),
    /// A commit status was not accepted.
    #[error("{0}")]
    Forge(String),
}

impl GitError {
    /// Returns whether another attempt with the same commit would fail in the same way.
    #[must_use]
    pub const fn is_permanent(&self) -> bool {
        matches!(self, Self::TooLarge(_) | Self::TooManyEntries | Self::StatusRejected(_))
    }
}
