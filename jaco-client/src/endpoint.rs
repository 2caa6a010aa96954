//! Connects to one server.
//!
//! The client opens connections itself instead of leaving it to tonic. So every failure keeps its cause: unreachable,
//! no TLS, or the wrong CA.

use std::{fmt, io, path::PathBuf, str::FromStr, sync::Arc, time::Duration};

use hyper_util::rt::TokioIo;
use rustls_pki_types::ServerName;
use tokio::net::UnixStream;
use tonic::transport::{Channel, Uri};

use crate::{
    Error, InvalidEndpoint, SshDestination,
    tls::{TlsConfig, connect_ssh, connect_tls},
};

/// Flow control windows. The window of a connection covers as many streams as a connection carries, so streams with
/// slow readers do not block the others.
const STREAM_WINDOW_BYTES: u32 = 512 << 10;
const CONNECTION_WINDOW_BYTES: u32 = 256 * STREAM_WINDOW_BYTES;

/// `host:port` of an operator API.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct ServerAddr {
    text: String,
    name: ServerName<'static>,
}

impl FromStr for ServerAddr {
    type Err = InvalidEndpoint;
    fn from_str(text: &str) -> Result<Self, InvalidEndpoint> {
        let invalid = || InvalidEndpoint { value: text.to_owned() };
        let (host, port) = text.rsplit_once(':').ok_or_else(invalid)?;
        let port: u16 = port.parse().map_err(|_| invalid())?;
        let bare = host.strip_prefix('[').and_then(|h| h.strip_suffix(']')).unwrap_or(host);
        if port == 0 || (bare == host && host.contains(':')) {
            return Err(invalid());
        }
        let name = ServerName::try_from(bare.to_owned()).map_err(|_| invalid())?;
        Ok(Self { text: text.to_owned(), name })
    }
}

/// A node that is reached through `ssh`.
#[derive(Clone)]
pub(crate) struct SshServer {
    pub(crate) destination: SshDestination,
    /// Contains the sockets of shared logins. Absent if logins are not shared.
    pub(crate) socket_directory: Option<PathBuf>,
}

/// The address of a server.
#[derive(Clone)]
pub(crate) enum ServerEndpoint {
    /// The local daemon.
    Unix(PathBuf),
    /// A node's operator API.
    Tls(ServerAddr, Arc<TlsConfig>),
    /// The same through `ssh`.
    Ssh(SshServer, Arc<TlsConfig>),
    /// An existing connection, usually inside the process.
    Ready(Channel),
    /// The node that runs in this process.
    OwnNode(Channel),
}

impl fmt::Display for ServerEndpoint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Unix(path) => path.display().fmt(f),
            Self::Tls(addr, _) => f.write_str(&addr.text),
            Self::Ssh(to, _) => to.destination.fmt(f),
            Self::Ready(_) | Self::OwnNode(_) => f.write_str("this process"),
        }
    }
}

impl ServerEndpoint {
    /// Connects to the server. Later connections are opened when this one breaks.
    pub(crate) async fn dial(&self) -> Result<Channel, Error> {
        match self {
            Self::Ready(channel) | Self::OwnNode(channel) => Ok(channel.clone()),
            Self::Unix(path) => {
                self.channel(path.clone(), |path| async move { connect_unix(&path).await }).await
            }
            Self::Tls(addr, config) => {
                self.channel((addr.clone(), Arc::clone(config)), |(addr, config)| async move {
                    connect_tls(&addr.text, &addr.name, &config).await
                })
                .await
            }
            Self::Ssh(to, config) => {
                self.channel((to.clone(), Arc::clone(config)), |(to, config)| async move {
                    let directory = to.socket_directory.as_deref();
                    Box::pin(connect_ssh(&to.destination, directory, &config)).await
                })
                .await
            }
        }
    }

    async fn channel<T, F, S>(&self, target: T, connect: fn(T) -> F) -> Result<Channel, Error>
    where
        T: Clone + Send + 'static,
        F: Future<Output = Result<S, Error>> + Send + 'static,
        S: tokio::io::AsyncRead + tokio::io::AsyncWrite + Send + Unpin + 'static,
    {
        // The channel would hide the type of the error.
        let mut first = Some(Box::new(Box::pin(connect(target.clone())).await?));
        let connector = tower::service_fn(move |_: Uri| {
            let ready = first.take();
            let next = connect(target.clone());
            async move {
                match ready {
                    Some(stream) => Ok(TokioIo::new(*stream)),
                    None => next.await.map(TokioIo::new),
                }
            }
        });
        // The connector has already secured the connection, so the scheme does not matter.
        tonic::transport::Endpoint::from_static("http://jaco.local")
            .http2_keep_alive_interval(Duration::from_secs(10))
            .keep_alive_while_idle(true)
            .initial_stream_window_size(STREAM_WINDOW_BYTES)
            .initial_connection_window_size(CONNECTION_WINDOW_BYTES)
            .connect_with_connector(connector)
            .await
            .map_err(|source| Error::Connect {
                target: self.to_string(),
                source: io::Error::other(source),
            })
    }
}

async fn connect_unix(path: &PathBuf) -> Result<UnixStream, Error> {
    UnixStream::connect(path)
        .await
        .map_err(|source| Error::Connect { target: path.display().to_string(), source })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn addresses_are_host_and_port() {
        for good in ["10.0.0.1:7000", "node-1.example:7000", "[fd00::1]:7000", "localhost:1"] {
            assert!(good.parse::<ServerAddr>().is_ok(), "{good}");
        }
        for bad in ["10.0.0.1", "fd00::1:7000", "host:0", "host:70000", ":7000", "https://h:1"] {
            assert!(bad.parse::<ServerAddr>().is_err(), "{bad}");
        }
    }
}
