//! Defines the errors of commands, their exit codes and how they are printed.

use std::{fmt::Write as _, io, path::PathBuf, time::Duration};

pub use jaco_client::FileError;
use jaco_client::{Goal, ManifestError, NodeGoal, context::ContextError, describe_missed_goal};
use jaco_manifest::{Diagnostic, Severity};
use jaco_model::{
    error::ErrorCode,
    model::{InvalidName, NodeName, Span},
};

use crate::{
    client_hint::client_hint,
    commands::audit::suggest_audit_types,
    output::{Printable, style},
};

/// The reason why a command failed.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// A step on a host has failed.
    #[error("{message}")]
    Host {
        /// The host and the step.
        message: String,
        /// The last lines of its error output.
        reasons: Vec<String>,
        /// What to do.
        hint: String,
    },
    /// The request to the cluster failed.
    #[error(transparent)]
    Client(jaco_client::Error),
    /// The manifest has problems. It was not sent.
    #[error("{}", problems(.0))]
    Manifest(Vec<Diagnostic>),
    /// A file cannot be used.
    #[error("{path} {source}", path = path.display())]
    File {
        /// The file.
        path: PathBuf,
        /// The problem with it.
        source: FileError,
    },
    /// There is no compose file next to jaco.yaml.
    #[error(
        "no compose file in {}: expected one of {}",
        dir.display(),
        jaco_manifest::COMPOSE_FILE_NAMES.join(", ")
    )]
    NoCompose {
        /// The directory that was searched.
        dir: PathBuf,
    },
    /// Neither file has this attribute.
    #[error(transparent)]
    UnknownField(#[from] jaco_manifest::UnknownField),
    /// The command line is incomplete or ambiguous.
    #[error("{message}")]
    Usage {
        /// The problem.
        message: String,
        /// The command or option to use instead.
        hint: String,
    },
    /// The command would not do what the user asked for, so nothing was changed.
    #[error("{message}")]
    Refused {
        /// The problem.
        message: String,
        /// The command or option to use instead.
        hint: String,
    },
    /// A name is invalid.
    #[error(transparent)]
    Name(#[from] InvalidName),
    /// An argument of `scale` has the wrong form.
    #[error("{0:?} is not of the form <deployment>/<service>=<replicas>")]
    ScaleTarget(String),
    /// The arguments of `scale` name more than one deployment.
    #[error("cannot scale services of several deployments at once: {0} and {1}")]
    TwoDeployments(String, String),
    /// A time has the wrong form.
    #[error(transparent)]
    Time(#[from] crate::args::time::InvalidTime),
    /// A regular expression is invalid.
    #[error("--grep: {0}")]
    Pattern(#[from] regex::Error),
    /// The audit type does not exist.
    #[error("unknown audit type {name:?}; {}", suggest_audit_types(name))]
    AuditType {
        /// The type as given.
        name: String,
    },
    /// The setting does not exist.
    #[error("unknown setting {key:?}; the settings are {known}")]
    UnknownSetting {
        /// The setting as given.
        key: String,
        /// The names of all settings.
        known: String,
    },
    /// `--server` was given without a token.
    #[error("--server needs an operator token")]
    TokenMissing,
    /// The configured CA certificate cannot be read.
    #[error("the CA certificate {path} cannot be read: {source}", path = path.display())]
    CaMissing {
        /// The path of the certificate.
        path: PathBuf,
        /// The cause.
        source: io::Error,
    },
    /// A saved context cannot be used.
    #[error(transparent)]
    Context(#[from] ContextError),
    /// `context add` was called without a server or token.
    #[error("a context needs --server and --token (or JACO_TOKEN)")]
    IncompleteContext,
    /// The name of a context is invalid.
    #[error("invalid context name {0:?}: use letters, digits, '-', '_' and '.'")]
    ContextName(String),
    /// A deployment or service cannot reach the goal of a wait.
    #[error("{}", describe_missed_goal(what, *goal, None))]
    NotReached {
        /// The deployment or service.
        what: String,
        /// Its goal.
        goal: Goal,
        /// The reasons.
        reasons: Vec<String>,
    },
    /// A deployment or service has not reached the goal of a wait in time.
    #[error("{}", describe_missed_goal(what, *goal, Some(*after)))]
    NotInTime {
        /// The deployment or service.
        what: String,
        /// Its goal.
        goal: Goal,
        /// The time limit.
        after: Duration,
        /// The reasons.
        reasons: Vec<String>,
        /// True if the command has changed the deployment before it waited.
        follows_change: bool,
    },
    /// The command in the container has ended with this exit code. Its own output tells the reason.
    #[error("the command exited with code {0}")]
    Exited(i32),
    /// The connection ended before the exit code of the command arrived.
    #[error("the connection to the command was lost")]
    ConnectionLost,
    /// `exec -it` needs a terminal.
    #[error("standard input is not a terminal")]
    NoTerminal,
    /// The mode of the terminal cannot be read or changed.
    #[error("the terminal cannot be used: {0}")]
    Terminal(io::Error),
    /// A copy must be between a container and this machine.
    #[error(
        "one side of a copy must be <service>:<path> or <replica>:<path>, \
         and the other a local path or -"
    )]
    CopySides,
    /// A file cannot be copied as requested.
    #[error("{path}: {problem}", path = path.display())]
    Copy {
        /// The file or directory.
        path: PathBuf,
        /// The problem with it.
        problem: &'static str,
    },
    /// A local file or directory cannot be read or written.
    #[error("cannot {operation} {path}: {source}", path = path.display())]
    Local {
        /// The operation that failed.
        operation: &'static str,
        /// The file or directory.
        path: PathBuf,
        /// The cause.
        source: io::Error,
    },
    /// A local address cannot be used for listening.
    #[error("cannot listen on {address}: {source}")]
    Listen {
        /// The address.
        address: std::net::SocketAddr,
        /// The cause.
        source: io::Error,
    },
    /// A node cannot reach the goal of a wait.
    #[error("{node} did not become {goal}")]
    NodeNotReached {
        /// The node.
        node: NodeName,
        /// Its goal.
        goal: NodeGoal,
        /// The reasons.
        reasons: Vec<String>,
    },
    /// A node has not reached the goal of a wait in time.
    #[error("{node} was not {goal} within {}", Span::from(*after))]
    NodeNotInTime {
        /// The node.
        node: NodeName,
        /// Its goal.
        goal: NodeGoal,
        /// The time limit.
        after: Duration,
        /// The reasons.
        reasons: Vec<String>,
    },
    /// An argument of `node label` has the wrong form.
    #[error("{0:?} is neither KEY=VALUE nor KEY-")]
    Label(String),
    /// A setting was given without a value.
    #[error("{key} needs a value")]
    ValueMissing {
        /// The setting.
        key: String,
    },
    /// `rotate-key` was given a value.
    #[error("rotate-key takes no value")]
    ValueNotTaken,
    /// Two files cannot be read from the same standard input.
    #[error("--cert and --key cannot both be read from standard input")]
    StdinUsedTwice,
    /// An upgrade of the cluster has ended before every node had the new version.
    #[error("the upgrade of the cluster is not complete: {reason}")]
    UpgradeIncomplete {
        /// The reason.
        reason: String,
        /// The versions of all nodes, one node per line.
        nodes: Vec<String>,
    },
    /// `doctor` found problems, which were already printed.
    #[error(
        "{failures} {} failed on {}",
        if *failures == 1 { "check" } else { "checks" },
        names(nodes)
    )]
    ChecksFailed {
        /// The number of failed checks.
        failures: usize,
        /// The nodes on which they failed.
        nodes: Vec<NodeName>,
    },
    /// `image prune` had no answer from some nodes. The images of the others were already printed.
    #[error("some nodes did not prune their images")]
    ImagesNotPruned {
        /// The reasons, one node per line.
        reasons: Vec<String>,
    },
    /// Some images could not be checked, or some deployments were not updated.
    #[error("{message}")]
    UpdatesIncomplete {
        /// The work that has failed.
        message: String,
        /// The reasons that have not been printed yet.
        reasons: Vec<String>,
    },
    /// The `docker` program of this machine has failed, or is missing.
    #[error("`{command}` has failed: {message}")]
    Docker {
        /// The program with its arguments.
        command: String,
        /// Its last words, or the reason why it did not start.
        message: String,
    },
    /// The image of a service cannot be built as the compose file says.
    #[error("cannot build the image of service {service}: {problem}")]
    Build {
        /// The service.
        service: String,
        /// The reason.
        problem: String,
    },
    /// `diff --detailed-exitcode` found differences, which were already printed.
    #[error("there are differences")]
    Differences,
    /// The text that was given to open a backup is not a recovery key.
    #[error(transparent)]
    NoRecoveryKey(jaco_backup::InvalidRecoveryKey),
    /// No secret was given on standard input.
    #[error("the {what} is missing")]
    SecretMissing {
        /// The secret.
        what: &'static str,
    },
    /// Docker's configuration does not have a login that can be used.
    #[error("{path}: {problem}", path = path.display())]
    DockerLogin {
        /// Docker's configuration file.
        path: PathBuf,
        /// The problem with it.
        problem: String,
    },
    /// Some of several logins were not stored. Their errors were already printed.
    #[error("not stored: {}", .0.join(", "))]
    LoginsNotStored(Vec<String>),
    /// A new passphrase was typed in two ways.
    #[error("the two passphrases differ")]
    PassphrasesDiffer,
    /// A backup cannot be written, read or restored.
    #[error(transparent)]
    Backup(#[from] jaco_backup::BackupError),
    /// A recovery key or passphrase cannot be used.
    #[error(transparent)]
    RecoveryKey(#[from] jaco_backup::InvalidRecoveryKey),
    /// The daemon's program could not read the data directory. Its own output tells the reason.
    #[error("the data directory could not be read")]
    ExportFailed,
    /// The programs of this host were not replaced, or the former ones run again.
    #[error("{message}")]
    SelfUpgrade {
        /// One line that says what runs now, and why.
        message: String,
        /// The stable code.
        code: Option<ErrorCode>,
        /// The hint.
        hint: Option<String>,
    },
    /// The shell is not supported.
    #[error("no completion for {0:?}; supported shells: bash, zsh, fish, elvish and powershell")]
    Shell(String),
    /// The command does not exist.
    #[error("there is no command {0:?}")]
    NoCommand(String),
    /// The program cannot start.
    #[error("cannot start: {0}")]
    Runtime(io::Error),
    /// Standard output is closed.
    #[error("cannot write the result: {0}")]
    Output(io::Error),
}

impl From<jaco_client::Error> for Error {
    fn from(error: jaco_client::Error) -> Self {
        match error {
            jaco_client::Error::Manifest(error) => error.into(),
            other => Self::Client(other),
        }
    }
}

impl From<ManifestError> for Error {
    fn from(error: ManifestError) -> Self {
        match error {
            ManifestError::File { path, source } => Self::File { path, source },
            ManifestError::NoCompose { dir } => Self::NoCompose { dir },
            ManifestError::Invalid(problems) => Self::Manifest(problems),
            other => Self::Client(other.into()),
        }
    }
}

fn problems(diagnostics: &[Diagnostic]) -> String {
    let errors = diagnostics.iter().filter(|d| d.severity == Severity::Error).count();
    if errors == 1 { "1 problem".to_owned() } else { format!("{errors} problems") }
}

fn names(nodes: &[NodeName]) -> String {
    nodes.iter().map(NodeName::as_str).collect::<Vec<_>>().join(", ")
}

impl Error {
    pub(crate) fn usage(message: impl Into<String>, hint: impl Into<String>) -> Self {
        Self::Usage { message: message.into(), hint: hint.into() }
    }

    pub(crate) fn refused(message: impl Into<String>, hint: impl Into<String>) -> Self {
        Self::Refused { message: message.into(), hint: hint.into() }
    }

    /// Returns the stable error code, if there is one.
    #[must_use]
    pub fn code(&self) -> Option<&'static str> {
        Some(
            match self {
                Self::Client(e) => return e.code().map(ErrorCode::as_str),
                Self::Backup(e) => return e.code().map(ErrorCode::as_str),
                Self::SecretMissing { .. } | Self::PassphrasesDiffer | Self::RecoveryKey(_) => {
                    ErrorCode::ValidationFailed
                }
                Self::Manifest(diagnostics) => {
                    diagnostics.first().map_or(ErrorCode::ValidationFailed, |d| {
                        if diagnostics.len() == 1 { d.code } else { ErrorCode::ValidationFailed }
                    })
                }
                Self::File { .. } | Self::NoCompose { .. } => ErrorCode::ParseFailed,
                Self::Name(_)
                | Self::UnknownField(_)
                | Self::ScaleTarget(_)
                | Self::TwoDeployments(..)
                | Self::Time(_)
                | Self::Pattern(_)
                | Self::UnknownSetting { .. }
                | Self::Label(_)
                | Self::ValueMissing { .. }
                | Self::ValueNotTaken
                | Self::StdinUsedTwice
                | Self::Build { .. }
                | Self::Refused { .. }
                | Self::AuditType { .. } => ErrorCode::ValidationFailed,
                Self::NodeNotInTime { goal: NodeGoal::Empty | NodeGoal::Gone, .. } => {
                    ErrorCode::DrainTimeout
                }
                Self::TokenMissing => ErrorCode::TokenInvalid,
                Self::CaMissing { .. } => ErrorCode::CaMismatch,
                Self::NotReached { .. } => ErrorCode::RolloutFailed,
                Self::NoRecoveryKey(_) => ErrorCode::RecoveryKeyWrong,
                Self::SelfUpgrade { code, .. } => return code.map(ErrorCode::as_str),
                _ => return None,
            }
            .as_str(),
        )
    }

    /// Returns the exit code of the process.
    #[must_use]
    pub fn exit_code(&self) -> u8 {
        match self {
            Self::Differences => 3,
            Self::CopySides | Self::Usage { .. } => 2,
            Self::Exited(code) => u8::try_from(code & 0xff).unwrap_or(1).max(1),
            Self::Client(jaco_client::Error::Api(e)) if e.code == ErrorCode::ExecFailed => {
                e.details.get("exit_code").and_then(|code| code.parse().ok()).unwrap_or(126)
            }
            Self::Output(e) if e.kind() == io::ErrorKind::BrokenPipe => 0,
            _ => 1,
        }
    }

    fn hint(&self) -> Option<&str> {
        match self {
            Self::Client(e) => client_hint(e),
            Self::Backup(jaco_backup::BackupError::File { source, .. })
                if source.kind() == io::ErrorKind::PermissionDenied =>
            {
                Some("run the command as root, or specify another path")
            }
            Self::Backup(e) => e.code().map(ErrorCode::hint).filter(|hint| !hint.is_empty()),
            Self::SecretMissing { .. } => Some("type it, or send it to standard input as one line"),
            Self::DockerLogin { .. } => {
                Some("run `docker login` on this machine, or leave out --from-docker")
            }
            Self::UnknownField(e) => e.hint.as_deref().or(Some(
                "for all keys, see docs/manifests/keys.md (packages install it under \
                 /usr/share/doc/jaco)",
            )),
            Self::Usage { hint, .. } | Self::Refused { hint, .. } | Self::Host { hint, .. } => {
                Some(hint)
            }
            Self::TokenMissing => Some("pass --token or set JACO_TOKEN"),
            Self::CaMissing { .. } => {
                Some("copy it from a node (/var/lib/jaco/node/ca.crt), or pass --ca-fingerprint")
            }
            Self::NoCompose { .. } => {
                Some("run the command in the project's directory, or name the file with -f")
            }
            Self::NoTerminal => Some("leave out -t when the input is a pipe"),
            Self::Context(ContextError::Unknown { .. }) => {
                Some("`jaco context list` shows the contexts")
            }
            Self::NodeNotReached { .. } | Self::NodeNotInTime { goal: NodeGoal::Ready, .. } => {
                Some("`jaco node inspect` shows more")
            }
            Self::NodeNotInTime { .. } => {
                Some("draining continues; to cancel it, use `jaco node uncordon`")
            }
            Self::UpgradeIncomplete { .. } => Some(
                "run `jaco cluster upgrade resume` to continue, or `jaco cluster upgrade abort` to \
                 roll back to the previous version",
            ),
            Self::ChecksFailed { .. } => Some(
                "each check is explained in docs/operations/doctor.md (packages install it under \
                 /usr/share/doc/jaco)",
            ),
            Self::Docker { .. } => {
                Some("check that `docker image list` works on this machine and lists the image")
            }
            Self::SelfUpgrade { hint, .. } => hint.as_deref(),
            Self::NotReached { .. } | Self::NotInTime { follows_change: false, .. } => {
                Some("`jaco status` and `jaco events` show more")
            }
            Self::NotInTime { .. } => {
                Some("the change was applied and continues; `jaco status` shows its progress")
            }
            _ => None,
        }
    }

    fn reasons(&self) -> Vec<String> {
        use std::error::Error as _;
        match self {
            Self::Client(jaco_client::Error::Api(e)) => e
                .details
                .iter()
                .filter(|(key, _)| !["hint", "exit_code"].contains(&key.as_str()))
                .map(|(key, value)| format!("{}: {value}", key.replace('_', " ")))
                .collect(),
            Self::Backup(e) => {
                let causes = std::iter::successors(e.source(), |cause| (*cause).source());
                causes.map(ToString::to_string).collect()
            }
            Self::NotReached { reasons, .. }
            | Self::NotInTime { reasons, .. }
            | Self::NodeNotReached { reasons, .. }
            | Self::NodeNotInTime { reasons, .. }
            | Self::UpgradeIncomplete { nodes: reasons, .. }
            | Self::Host { reasons, .. }
            | Self::UpdatesIncomplete { reasons, .. }
            | Self::ImagesNotPruned { reasons } => reasons.clone(),
            _ => Vec::new(),
        }
    }

    /// Returns the problems of the manifest, if the command failed because of them.
    #[must_use]
    pub fn diagnostics(&self) -> &[Diagnostic] {
        match self {
            Self::Manifest(diagnostics) => diagnostics,
            Self::Client(jaco_client::Error::Api(e)) => &e.diagnostics,
            _ => &[],
        }
    }

    /// Returns the problems for JSON and YAML output. A file that cannot be read is a problem of its own.
    #[must_use]
    pub fn problems_as_data(&self) -> Vec<Diagnostic> {
        let file = match self {
            Self::File { path, .. } => path,
            Self::NoCompose { dir } => dir,
            _ => return self.diagnostics().to_vec(),
        };
        let hint = self.hint().map(str::to_owned);
        vec![Diagnostic {
            severity: Severity::Error,
            code: ErrorCode::ParseFailed,
            file: file.display().to_string(),
            ..Diagnostic::of_cluster(self.to_string(), hint)
        }]
    }

    /// Returns the text for standard error, or `None` if there is nothing to print. Leaves out the
    /// diagnostics if `diagnostics` is false because they are printed as data on standard output.
    #[must_use]
    pub fn report(&self, color: bool, diagnostics: bool) -> Option<String> {
        if matches!(self, Self::Differences | Self::Exited(_) | Self::ExportFailed)
            || self.exit_code() == 0
        {
            return None;
        }
        // The code is printed first, so an API error contributes only its message.
        let message = match self {
            Self::Client(jaco_client::Error::Api(e)) => e.message.clone(),
            other => other.to_string(),
        };
        let mut text = Printable::painted(style::ERROR, "Error:", color).to_string();
        if let Some(code) = self.code() {
            let _ = write!(text, " {code}:");
        }
        // The error of a pattern points at the user's own input from the line below.
        let is_pattern = matches!(self, Self::Pattern(_));
        let message =
            if is_pattern { Printable::from_lines(&message) } else { Printable::from(&message) };
        let _ = writeln!(text, " {message}");
        for reason in self.reasons() {
            let reason = Printable::from_lines(&reason).to_string();
            let _ = writeln!(text, "  {}", reason.trim_end().replace('\n', "\n    "));
        }
        if diagnostics && !self.diagnostics().is_empty() {
            text.push_str(&jaco_manifest::render(self.diagnostics(), color));
            if !text.ends_with('\n') {
                text.push('\n');
            }
        }
        if let Some(hint) = self.hint().map(Printable::from) {
            let _ = writeln!(text, "{} {hint}", Printable::painted(style::HINT, "hint:", color));
        }
        Some(text)
    }
}
