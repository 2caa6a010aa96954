//! Connects to remote nodes over TLS.

mod shared_login;
mod tunnel;
mod verifier;

use std::{io, sync::Arc, time::Duration};

use rustls::{CertificateError, InvalidMessage};
use rustls_pki_types::ServerName;
use tokio::net::TcpStream;
use tokio_rustls::{TlsConnector, client::TlsStream};

pub(crate) use self::{shared_login::connect_ssh, verifier::explain};
use crate::Error;

/// The error of a handshake.
pub(crate) type TlsError = rustls::Error;

/// The configuration of a connection, with the check of the server.
pub(crate) type TlsConfig = rustls::ClientConfig;

/// Time limit for connecting to one server.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);

/// The text of the error when the server closes the connection before it has answered.
const CLOSED_DURING_HANDSHAKE: &str = "the server closed the connection during the TLS handshake; \
                                       it is stopping, or does not speak TLS";

/// Connects to `host:port`. `name` is its host.
///
/// # Errors
/// When the server is unreachable, does not use TLS, or is not a node of the cluster.
pub(crate) async fn connect_tls(
    address: &str,
    name: &ServerName<'static>,
    config: &Arc<TlsConfig>,
) -> Result<TlsStream<TcpStream>, Error> {
    let attempt = async {
        let connect = |source| Error::Connect { target: address.to_owned(), source };
        let tcp = TcpStream::connect(address).await.map_err(connect)?;
        tcp.set_nodelay(true).map_err(connect)?;
        TlsConnector::from(Arc::clone(config))
            .connect(name.clone(), tcp)
            .await
            .map_err(|e| handshake_error(address, e))
    };
    tokio::time::timeout(CONNECT_TIMEOUT, attempt).await.unwrap_or_else(|_| {
        Err(Error::Connect {
            target: address.to_owned(),
            source: io::Error::new(io::ErrorKind::TimedOut, "no answer within 5 s"),
        })
    })
}

fn handshake_error(target: &str, error: io::Error) -> Error {
    let target = target.to_owned();
    match error.get_ref().and_then(|e| e.downcast_ref::<rustls::Error>()).cloned() {
        Some(rustls::Error::InvalidMessage(
            InvalidMessage::InvalidContentType | InvalidMessage::UnknownProtocolVersion,
        )) => Error::Plaintext { target },
        Some(
            source @ rustls::Error::InvalidCertificate(
                CertificateError::UnknownIssuer
                | CertificateError::BadSignature
                | CertificateError::Other(_),
            ),
        ) => Error::CaMismatch { target, source },
        Some(source) => Error::Tls { target, source },
        // A node that stops at this moment does the same as a server that does not expect TLS.
        None if error.kind() == io::ErrorKind::UnexpectedEof => {
            let source = io::Error::new(error.kind(), CLOSED_DURING_HANDSHAKE);
            Error::Connect { target, source }
        }
        None => Error::Connect { target, source: error },
    }
}
