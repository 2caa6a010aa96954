//! Takes the place of `tls` in programs that are built without it. They cannot connect to remote nodes.

use std::{io, sync::Arc};

use rustls_pki_types::ServerName;
use tokio::net::TcpStream;

use crate::{Error, Trust};

/// The type of errors that never occur. So programs can handle the same errors with and without TLS.
pub(crate) type TlsError = io::Error;

pub(crate) fn explain(error: &TlsError) -> String {
    error.to_string()
}

/// Has no values, so no connection is configured.
pub(crate) enum TlsConfig {}

impl Trust {
    /// Returns [`Error::TlsDisabled`].
    pub(crate) async fn tls_config(&self) -> Result<Arc<TlsConfig>, Error> {
        Err(Error::TlsDisabled)
    }
}

/// Returns [`Error::TlsDisabled`].
pub(crate) async fn connect_tls(
    _address: &str,
    _name: &ServerName<'static>,
    _config: &Arc<TlsConfig>,
) -> Result<TcpStream, Error> {
    Err(Error::TlsDisabled)
}

pub(crate) async fn connect_ssh(
    _to: &crate::SshDestination,
    _socket_directory: Option<&std::path::Path>,
    _config: &Arc<TlsConfig>,
) -> Result<TcpStream, Error> {
    Err(Error::TlsDisabled)
}
