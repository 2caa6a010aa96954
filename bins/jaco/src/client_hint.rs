//! Advice about errors of the SDK for users of the command line. The SDK has its own for programs. Pure.

use std::io;

use jaco_client::Error;
use jaco_model::error::ErrorCode;

/// The hint for a node that does not know a call. Earlier versions only say that they do not.
const OLD_NODE_HINT: &str = concat!(
    "upgrade the nodes to version ",
    env!("CARGO_PKG_VERSION"),
    " or later, and those before 0.1.3 to 0.1.3 first; \
     `jaco node list` shows their versions"
);

/// Returns what the user can do about an error, in terms of commands and flags.
pub(crate) fn client_hint(error: &Error) -> Option<&str> {
    match error {
        Error::Api(e) if e.code == ErrorCode::VersionMismatch => e.hint().or(Some(OLD_NODE_HINT)),
        Error::Api(e) => e.hint(),
        // It compares versions, which are the same for both.
        Error::Answer { .. } => error.hint(),
        Error::Connect { target, source } if target.starts_with('/') => Some(match source.kind() {
            io::ErrorKind::NotFound => {
                "is jacod running on this host? Check with `systemctl status jaco`, \
                 or connect to another node with --server"
            }
            io::ErrorKind::PermissionDenied => {
                "run the command with sudo, or add your user to the jaco group; \
                 see docs/operations/install.md (packages install it under /usr/share/doc/jaco)"
            }
            _ => "is jacod running on this host? Check with `systemctl status jaco`",
        }),
        Error::Connect { target, .. } if target.starts_with("ssh://") => Some(
            "check that you can log in with ssh, that sshd allows TCP forwarding, \
             and that jacod is running",
        ),
        Error::NoServer { last, .. } => client_hint(last),
        other => other.code().map(ErrorCode::hint).filter(|hint| !hint.is_empty()),
    }
}

#[cfg(test)]
mod tests {
    use jaco_model::error::ApiError;

    use super::*;

    #[test]
    fn users_are_told_which_command_or_flag_helps() {
        let socket = |kind: io::ErrorKind| Error::Connect {
            target: "/var/run/jaco/jaco.sock".to_owned(),
            source: kind.into(),
        };
        let refused = |code| Error::from(ApiError::new(code, "refused"));
        for (error, hint) in [
            (socket(io::ErrorKind::NotFound), "--server"),
            (socket(io::ErrorKind::PermissionDenied), "sudo"),
            (refused(ErrorCode::VersionMismatch), "`jaco node list`"),
            (refused(ErrorCode::DeploymentNotFound), "`jaco get deployments`"),
            (Error::TokenMalformed, "--token"),
        ] {
            assert!(client_hint(&error).is_some_and(|text| text.contains(hint)), "{error}");
        }
    }
}
