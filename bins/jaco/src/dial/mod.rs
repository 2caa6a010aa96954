//! Decides which cluster a command connects to, and connects.
//!
//! The SDK decides from flags, environment and contexts ([`context`]). This module adds what only the command line does: it
//! names the flags in errors, and warns of servers that it cannot verify.

mod known_nodes;
mod last_server;
mod ssh_sockets;

use jaco_client::{Builder, Client, Notice, SshDestination, Trust, context::DialOptions};
pub use jaco_client::{
    context,
    context::{DialTarget, Environment},
};

pub(crate) use self::{known_nodes::KnownNodes, last_server::LastServer};
use crate::{
    cli::{Command, GlobalArgs},
    commands::node,
    error::Error,
    output::{Output, style::span},
};

/// Decides which cluster to connect to.
///
/// # Errors
/// When a server has no token, a configured CA certificate is missing, or a context does not exist.
pub fn resolve(flags: &GlobalArgs, env: &Environment) -> Result<DialTarget, Error> {
    Ok(resolve_with_context(flags, env)?.0)
}

/// Names a cluster in messages, as the user has selected it.
pub(crate) fn describe(target: &DialTarget, context: Option<&str>) -> String {
    match (context, target) {
        (Some(name), _) => format!("cluster {name}"),
        (None, DialTarget::Remote { servers, .. }) => {
            format!("the cluster at {}", servers.join(","))
        }
        (None, _) => "the local cluster".to_owned(),
    }
}

/// Does the same as [`resolve`], and also returns the name of the saved context, if one is used.
pub(crate) fn resolve_with_context(
    flags: &GlobalArgs,
    env: &Environment,
) -> Result<(DialTarget, Option<String>), Error> {
    let mut options = DialOptions::default();
    options.servers = flags.server.clone();
    options.socket = flags.socket.clone();
    options.context = flags.context.clone();
    options.token = flags.token.clone();
    options.ca_cert = flags.ca_cert.clone();
    options.ca_fingerprint = flags.ca_fingerprint.clone();
    DialTarget::resolve_with_context(&options, env).map_err(|error| match error {
        jaco_client::Error::TokenMissing => Error::TokenMissing,
        jaco_client::Error::CaFile { path, source } => Error::CaMissing { path, source },
        jaco_client::Error::Context(error) => Error::Context(error),
        other => Error::Client(other),
    })
}

/// Creates a client for one command. Only the first request reports a failed connection, so that problems with the
/// command's own files are reported first.
///
/// # Errors
/// When an address, the token or the CA certificate is invalid.
pub(crate) async fn connect(
    mut target: DialTarget,
    known: Option<KnownNodes>,
    last: Option<&LastServer>,
    flags: &GlobalArgs,
    command: &Command,
    env: &Environment,
    out: &Output,
) -> Result<Client, Error> {
    let stderr = out.stderr();
    let outdated = out.outdated.clone();
    // A context may list a node that was removed long ago.
    let reports_servers = known.is_none() || out.verbose;
    let mut builder = Client::builder().on_notice(move |notice| match notice {
        Notice::NoLeader => stderr.say("no leader, retrying"),
        Notice::ConnectionLost => stderr.say("connection lost, retrying"),
        Notice::StreamLost => stderr.say("connection lost, reconnecting"),
        Notice::NextServer { unreachable } if reports_servers => {
            stderr.say(&format!("{unreachable} is unreachable, trying the next server"));
        }
        Notice::FetchingImages { images, elapsed, .. } => {
            let images = images.join(", ");
            if elapsed.is_zero() {
                stderr.say(&format!("Pulling {images} to find the port for a route"));
            } else {
                stderr.say(&format!("Still pulling {images} after {}", span(elapsed)));
            }
        }
        Notice::Outdated { silent_for } => {
            outdated.set(true);
            stderr.warn(&format!(
                "the node has had no contact with a leader for {}: its data may be outdated",
                span(silent_for)
            ));
        }
        _ => {}
    });
    // For these commands, `--timeout` limits the whole wait instead of one request.
    let waits = matches!(command, Command::Wait(_) | Command::Node(node::Command::Join(_)));
    if !waits && let Some(timeout) = flags.timeout {
        builder = builder.timeout(timeout);
    }
    if let DialTarget::Remote { trust, .. } = &mut target
        && trust.is_none()
    {
        out.warn("the server's certificate is not verified; pass --ca-cert or --ca-fingerprint");
        *trust = Some(Trust::Unverified);
    }
    if let DialTarget::Remote { servers, .. } = &target {
        builder = share_ssh_logins(builder, servers, env);
    }

    let configure = |learned: &[String]| {
        let mut target = target.clone();
        if let DialTarget::Remote { servers, .. } = &mut target {
            servers.extend_from_slice(learned);
            if let Some(last) = last {
                last.prefer(servers);
            }
        }
        builder.clone().target(target)
    };
    Ok(match known {
        Some(known) => known.connect(configure).await?,
        None => configure(&[]).lazy().await?,
    })
}

/// Lets a client share its logins with other commands, if any of its servers needs SSH.
pub(crate) fn share_ssh_logins(builder: Builder, servers: &[String], env: &Environment) -> Builder {
    if !servers.iter().any(|server| SshDestination::from_server(server).is_some()) {
        return builder;
    }
    match ssh_sockets::find_socket_directory(env) {
        Some(directory) => builder.share_ssh_logins(directory),
        None => builder,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_flags_have_precedence_over_the_environment() {
        let variables = [("JACO_SERVER", "env:7000"), ("JACO_TOKEN", "env-token")];
        let env = Environment::new(variables, "/nonexistent");
        let flags = GlobalArgs {
            server: vec!["flag:7000".into()],
            token: Some("flag-token".into()),
            ca_fingerprint: Some("flag-print".into()),
            ..GlobalArgs::default()
        };
        let expected = DialTarget::Remote {
            servers: vec!["flag:7000".into()],
            token: "flag-token".into(),
            trust: Some(Trust::Fingerprint("flag-print".into())),
        };
        assert_eq!(resolve(&flags, &env).unwrap(), expected);
        let flags = GlobalArgs { socket: Some("/flag.sock".into()), ..GlobalArgs::default() };
        assert_eq!(resolve(&flags, &env).unwrap(), DialTarget::Socket("/flag.sock".into()));
    }

    #[test]
    fn errors_tell_which_flag_helps() {
        let home = tempfile::tempdir().unwrap();
        let env = Environment::new([("HOME", home.path().display().to_string())], "/nonexistent");
        let report = |flags: &GlobalArgs| {
            resolve(flags, &env).unwrap_err().report(false, true).unwrap_or_default()
        };
        let mut flags = GlobalArgs { server: vec!["a:7000".into()], ..GlobalArgs::default() };
        let missing = "Error: token_invalid: --server needs an operator token\n\
                       hint: pass --token or set JACO_TOKEN\n";
        assert_eq!(report(&flags), missing);
        flags.token = Some("ab".repeat(32));
        flags.ca_cert = Some("/nonexistent/ca.crt".into());
        let unreadable =
            "Error: ca_mismatch: the CA certificate /nonexistent/ca.crt cannot be read";
        assert!(report(&flags).starts_with(unreadable));
        let flags = GlobalArgs { context: Some("prod".into()), ..GlobalArgs::default() };
        let unknown = "Error: there is no context \"prod\"\n\
                       hint: `jaco context list` shows the contexts\n";
        assert_eq!(report(&flags), unknown);
    }
}
