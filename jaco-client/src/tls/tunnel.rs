//! Runs TLS through `ssh -W`. The token and the CA are checked as on a direct connection.

use std::{io, os::fd::OwnedFd, process::Stdio, sync::Arc, time::Duration};

use rustls_pki_types::ServerName;
use tokio::{net::UnixStream, time::timeout};
use tokio_rustls::{TlsConnector, client::TlsStream};

use super::{TlsConfig, handshake_error};
use crate::{Error, SshDestination};

/// Leaves time to type a passphrase.
const LOGIN_TIMEOUT: Duration = Duration::from_mins(2);
const EXIT_TIMEOUT: Duration = Duration::from_secs(1);

pub(super) type SshTunnel = TlsStream<UnixStream>;

/// Runs `ssh` with further options. It inherits no standard stream, so a master process that stays
/// behind cannot keep a reader of this program's output waiting.
pub(super) async fn open_tunnel(
    to: &SshDestination,
    options: &[&str],
    config: &Arc<TlsConfig>,
) -> Result<SshTunnel, Error> {
    let failed = |source| Error::Connect { target: to.to_string(), source };
    let start = || {
        let (own, other) = std::os::unix::net::UnixStream::pair()?;
        own.set_nonblocking(true)?;
        let mut command = to.command(&[options, &["-W", &to.api.to_string()]].concat());
        let other = OwnedFd::from(other);
        let child =
            command.stdin(other.try_clone()?).stdout(other).stderr(Stdio::piped()).spawn()?;
        io::Result::Ok((UnixStream::from_std(own)?, child))
    };
    let (stream, child) =
        start().map_err(|error| failed(io::Error::other(format!("cannot run ssh: {error}"))))?;
    let handshake =
        TlsConnector::from(Arc::clone(config)).connect(ServerName::from(to.api.ip()), stream);
    match timeout(LOGIN_TIMEOUT, handshake).await.unwrap_or_else(|elapsed| Err(elapsed.into())) {
        Ok(stream) => {
            // It exits when the stream is closed.
            tokio::spawn(child.wait_with_output());
            Ok(stream)
        }
        Err(error) => Err(
            match (
                handshake_error(&to.to_string(), error),
                timeout(EXIT_TIMEOUT, child.wait_with_output()).await,
            ) {
                (Error::Connect { .. }, Ok(Ok(output))) if !output.stderr.is_empty() => {
                    failed(io::Error::other(
                        String::from_utf8_lossy(&output.stderr)
                            .lines()
                            .collect::<Vec<_>>()
                            .join("; "),
                    ))
                }
                (error, _) => error,
            },
        ),
    }
}
