//! Errors of the client.

use std::{io, path::PathBuf, time::Duration};

use jaco_model::{
    convert::has_error_code,
    error::{ApiError, ErrorCode, ErrorSubcode},
    model::{Hazard, InvalidName, Span, TransferId},
};

use crate::{Goal, ManifestError, context::ContextError, hint::hint};

/// The hint for a node that does not know a call. Earlier versions only say that they do not.
const OLD_NODE_HINT: &str = concat!(
    "upgrade the nodes to version ",
    env!("CARGO_PKG_VERSION"),
    " or later, and those before 0.1.3 to 0.1.3 first; \
     `Client::nodes` has their versions"
);
/// The hint for an answer that this client does not know.
const OLD_CLIENT_HINT: &str =
    concat!("this client has version ", env!("CARGO_PKG_VERSION"), "; use one as new as the nodes");

/// An invalid server address.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{value:?} is not of the form <host>:<port>")]
pub struct InvalidEndpoint {
    /// The address as given.
    pub value: String,
}

/// The reason why a call failed.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// The cluster answered with an error.
    #[error(transparent)]
    Api(#[from] ApiError),
    /// The connection to the server failed.
    #[error("cannot connect to {target}: {source}")]
    Connect {
        /// Socket path or `host:port`.
        target: String,
        /// The error of the operating system.
        source: io::Error,
    },
    /// None of several servers is reachable.
    #[error("none of {count} servers is reachable; the last one: {last}")]
    NoServer {
        /// The number of servers.
        count: usize,
        /// The error of the last server.
        #[source]
        last: Box<Error>,
    },
    /// The server's certificate was not issued by the trusted CA.
    #[error("{target} is not a node of this cluster: {}", crate::tls::explain(source))]
    CaMismatch {
        /// `host:port`.
        target: String,
        /// The result of the check.
        source: crate::tls::TlsError,
    },
    /// The TLS handshake failed for another reason.
    #[error("TLS handshake with {target} failed: {}", crate::tls::explain(source))]
    Tls {
        /// `host:port`.
        target: String,
        /// The error of the handshake.
        source: crate::tls::TlsError,
    },
    /// A remote server was given to a program that is built without TLS.
    #[error(
        "this binary was built without TLS, which remote servers require: \
         enable the `tls` feature of jaco-client"
    )]
    TlsDisabled,
    /// The server does not use TLS.
    #[error("{target} does not speak TLS, so it is not the operator API of a JACO node")]
    Plaintext {
        /// `host:port`.
        target: String,
    },
    /// The file with the CA certificate cannot be read.
    #[error("CA certificate {path}: {source}", path = path.display())]
    CaFile {
        /// Path of the file. Empty when the certificate was given as text.
        path: PathBuf,
        /// The reason.
        source: io::Error,
    },
    /// The CA certificate is not valid PEM.
    #[error("the CA certificate holds no usable PEM certificate")]
    CaContent,
    /// The CA fingerprint is invalid.
    #[error(transparent)]
    Fingerprint(#[from] crate::InvalidFingerprint),
    /// A server address is invalid.
    #[error(transparent)]
    Endpoint(#[from] InvalidEndpoint),
    /// A remote server was given without an operator token.
    #[error("a remote server needs an operator token")]
    TokenMissing,
    /// The operator token is invalid.
    #[error("the operator token must be 64 hexadecimal digits")]
    TokenMalformed,
    /// A remote server was given without a CA certificate or fingerprint.
    #[error("a remote server needs a CA certificate or fingerprint to trust")]
    TrustMissing,
    /// A saved context cannot be used.
    #[error(transparent)]
    Context(#[from] ContextError),
    /// A name is invalid.
    #[error(transparent)]
    Name(#[from] InvalidName),
    /// A manifest cannot be read, or has problems. It was not sent.
    #[error(transparent)]
    Manifest(#[from] ManifestError),
    /// A deployment or service cannot reach the goal of a wait.
    #[error("{}{}", describe_missed_goal(what, *goal, None), format_reasons(reasons))]
    NotReached {
        /// The deployment or service.
        what: String,
        /// Its goal.
        goal: Goal,
        /// The reasons, then the last output of failed replicas.
        reasons: Vec<String>,
    },
    /// A deployment or service has not reached the goal of a wait in time. The cluster continues with the change.
    #[error("{}{}", describe_missed_goal(what, *goal, Some(*after)), format_reasons(reasons))]
    NotInTime {
        /// The deployment or service.
        what: String,
        /// Its goal.
        goal: Goal,
        /// The time limit.
        after: Duration,
        /// The reasons, then the last output of failed replicas.
        reasons: Vec<String>,
    },
    /// The call exceeded its time limit.
    #[error("no answer within {}", Span::from(*after))]
    Timeout {
        /// The time limit.
        after: Duration,
    },
    /// The connection failed after the call was sent.
    #[error("the connection failed: {} ({})", status.message(), status.code())]
    Transport {
        /// The underlying gRPC failure.
        status: Box<tonic::Status>,
    },
    /// The archive to send could not be read.
    #[error("the archive cannot be read: {source}")]
    Archive {
        /// The reason.
        source: io::Error,
    },
    /// The received data could not be written.
    #[error("the received data cannot be written: {source}")]
    Write {
        /// The reason.
        source: io::Error,
    },
    /// The client cannot read the server's response, usually because the versions differ.
    #[error("cannot read the server's response: {source}")]
    Answer {
        /// The reason.
        source: Box<dyn std::error::Error + Send + Sync>,
    },
    /// A transfer has not ended within the time limit of a wait. The cluster continues with it.
    #[error("the transfer {id} did not complete within {}", Span::from(*after))]
    #[non_exhaustive]
    TransferNotInTime {
        /// The transfer.
        id: TransferId,
        /// The time limit.
        after: Duration,
    },
}

/// Formats reasons as the end of a sentence.
fn format_reasons(reasons: &[String]) -> String {
    if reasons.is_empty() { String::new() } else { format!(": {}", reasons.join("; ")) }
}

/// Says that a wait has failed, or has exceeded its time limit. The command line uses the same words.
#[doc(hidden)]
#[must_use]
pub fn describe_missed_goal(what: &str, goal: Goal, limit: Option<Duration>) -> String {
    match (goal, limit.map(Span::from)) {
        (Goal::Rollout, None) => format!("the rollout of {what} failed"),
        (Goal::Rollout, Some(limit)) => {
            format!("the rollout of {what} did not complete within {limit}")
        }
        (_, None) => format!("{what} did not become {goal}"),
        (_, Some(limit)) => format!("{what} was not {goal} within {limit}"),
    }
}

impl Error {
    /// Returns the stable error code, if there is one.
    #[must_use]
    pub fn code(&self) -> Option<ErrorCode> {
        match self {
            Self::Api(e) => Some(e.code),
            Self::CaMismatch { .. } => Some(ErrorCode::CaMismatch),
            Self::TokenMissing | Self::TokenMalformed => Some(ErrorCode::TokenInvalid),
            Self::Answer { .. } => Some(ErrorCode::VersionMismatch),
            Self::NoServer { last, .. } => last.code(),
            Self::Name(_) => Some(ErrorCode::ValidationFailed),
            Self::Manifest(e) => Some(e.code()),
            Self::NotReached { .. } => Some(ErrorCode::RolloutFailed),
            _ => None,
        }
    }

    /// Returns the specific case of the [code](Self::code), if it has several. Nodes before 0.1.3
    /// report none.
    #[must_use]
    pub fn subcode(&self) -> Option<ErrorSubcode> {
        match self {
            Self::Api(error) => error.subcode(),
            _ => None,
        }
    }

    /// Returns the hazards for which an apply failed with `confirmation_required`. The list is empty for other errors.
    /// [`Manifest::allow`](crate::Manifest::allow) accepts a hazard.
    #[must_use]
    pub fn hazards(&self) -> Vec<Hazard> {
        match self {
            Self::Api(error) => Hazard::from_error(error),
            _ => Vec::new(),
        }
    }

    /// Returns advice for programs on how to solve the problem, if there is any. Advice of the cluster may name commands of
    /// `jaco`.
    #[must_use]
    pub fn hint(&self) -> Option<&str> {
        match self {
            Self::Api(e) => e.details.get("hint").map(String::as_str).or_else(|| match e.code {
                ErrorCode::VersionMismatch => Some(OLD_NODE_HINT),
                code => hint(code),
            }),
            Self::Answer { .. } => Some(OLD_CLIENT_HINT),
            Self::Connect { target, source } if target.starts_with('/') => {
                Some(match source.kind() {
                    io::ErrorKind::NotFound => {
                        "is jacod running here? If not, set JACO_SERVER or call `Builder::server`"
                    }
                    io::ErrorKind::PermissionDenied => {
                        "run the process as root, or as a member of the jaco group"
                    }
                    _ => "is jacod running here?",
                })
            }
            Self::TransferNotInTime { .. } => {
                Some("the transfer continues; wait again, or call `TransferHandle::cancel`")
            }
            Self::TrustMissing => {
                Some("set JACO_CA_CERT or JACO_CA_FINGERPRINT, or call `Builder::trust`")
            }
            Self::Context(ContextError::Unknown { .. }) => Some("`Contexts::load` lists them"),
            Self::NoServer { last, .. } => last.hint(),
            // The problems have hints of their own.
            Self::Manifest(_) => None,
            other => other.code().and_then(hint),
        }
    }

    /// Returns true when a later attempt may succeed: the connection is lost, the server is gone, or the cluster has no
    /// leader. A request that the cluster refuses is refused again.
    #[must_use]
    pub fn is_transient(&self) -> bool {
        crate::retry::is_transient(self)
    }

    /// Returns true when another server may answer.
    pub(crate) const fn is_unreachable(&self) -> bool {
        matches!(self, Self::Connect { .. })
    }

    /// Adds a subcode to an error of the cluster that has the matching code and no subcode yet.
    pub(crate) fn or_subcode(self, subcode: ErrorSubcode) -> Self {
        match self {
            Self::Api(error) => Self::Api(error.or_subcode(subcode)),
            other => other,
        }
    }

    pub(crate) fn answer(source: impl Into<Box<dyn std::error::Error + Send + Sync>>) -> Self {
        Self::Answer { source: source.into() }
    }
}

impl From<tonic::Status> for Error {
    /// Converts a gRPC status. One with JACO's error details comes from the cluster, any other one from the transport.
    fn from(status: tonic::Status) -> Self {
        if has_error_code(&status) {
            return Self::Api(ApiError::from(status));
        }
        match status.code() {
            tonic::Code::Unimplemented => Self::Api(ApiError::new(
                ErrorCode::VersionMismatch,
                "the server does not support this call",
            )),
            _ => Self::Transport { status: Box::new(status) },
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_call_between_two_versions_says_which_side_is_too_old() {
        let own = env!("CARGO_PKG_VERSION");
        let refused = ApiError::new(ErrorCode::VersionMismatch, "this node has no method /new");
        let statuses = [tonic::Status::unimplemented(""), refused.clone().into()];
        for error in statuses.map(Error::from) {
            assert_eq!(error.code(), Some(ErrorCode::VersionMismatch));
            let expected = format!("upgrade the nodes to version {own} or later");
            assert!(error.hint().unwrap().starts_with(&expected), "{error}");
        }
        let explained = Error::from(refused.with("hint", "finish the upgrade"));
        assert_eq!(explained.hint(), Some("finish the upgrade"));
        let unreadable = Error::answer("unknown state 9");
        assert!(unreadable.hint().unwrap().contains("use one as new as the nodes"));
    }
}
