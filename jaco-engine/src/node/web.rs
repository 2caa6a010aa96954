//! Supports a web interface in the node's process, without giving it the node's own permissions.

use std::{
    fs, io,
    net::SocketAddr,
    path::PathBuf,
    sync::{Arc, Mutex},
};

use futures::{Stream, StreamExt as _};
use jaco_client::{Client, model::Domain};
use jaco_control::{
    control::open_certificate,
    rpc::{self, Membership},
};
use jaco_ingress::tls::Resolver;
use jaco_model::sync::LockExt;
use jaco_raft::pki;
use rustls::{
    ServerConfig,
    crypto::aws_lc_rs::default_provider,
    server::{ClientHello, ResolvesServerCert},
    sign::CertifiedKey,
};
use rustls_pki_types::{CertificateDer, PrivateKeyDer, pem::PemObject as _};
use tokio::{
    io::{AsyncRead, AsyncWrite, DuplexStream},
    net::TcpListener,
    sync::{mpsc, watch},
};

use super::status::ports::DaemonPorts;

/// Provides TLS for a web interface, and clients for its users.
#[derive(Debug, Clone)]
pub struct WebAccess {
    pub(super) visitors: mpsc::Sender<(SocketAddr, mpsc::Receiver<DuplexStream>)>,
    pub(super) resolver: Arc<Resolver>,
    pub(super) membership: watch::Receiver<Option<Arc<Membership>>>,
    /// The file with the self-signed certificate. Browsers do not accept the Ed25519 certificate of
    /// a node.
    pub(super) certificate: PathBuf,
    pub(super) url: Arc<Mutex<Option<String>>>,
    pub(super) ports: DaemonPorts,
}

#[derive(Debug)]
struct WebCertificates {
    node: WebAccess,
    self_signed: Arc<CertifiedKey>,
}

impl ResolvesServerCert for WebCertificates {
    fn resolve(&self, hello: ClientHello<'_>) -> Option<Arc<CertifiedKey>> {
        if let Some(name) = hello.server_name().map(str::to_owned) {
            let of_route = self.node.resolver.resolve(hello);
            if let Some(certificate) = of_route.or_else(|| self.node.find_certificate(&name)) {
                return Some(certificate);
            }
        }
        Some(Arc::clone(&self.self_signed))
    }
}

/// Parses a chain and its key from PEM. Returns `None` if they are malformed or do not match.
fn parse_certificate(chain: &[u8], key: &[u8]) -> Option<Arc<CertifiedKey>> {
    let chain = CertificateDer::pem_slice_iter(chain).collect::<Result<_, _>>().ok()?;
    let key = PrivateKeyDer::from_pem_slice(key).ok()?;
    let certified = CertifiedKey::from_der(chain, key, &default_provider()).ok()?;
    Some(Arc::new(certified))
}

impl WebAccess {
    /// Sets the URL of the web interface. Notifications link to it while this node is the leader,
    /// unless the cluster has the setting `dashboard_url`.
    pub fn set_url(&self, url: String) {
        *self.url.lock_anyway() = Some(url);
    }

    /// Finds a certificate in the cluster's state. The ingress loads only those that routes use.
    fn find_certificate(&self, name: &str) -> Option<Arc<CertifiedKey>> {
        let membership = self.membership.borrow().clone()?;
        let state = membership.state.newest();
        let find = |name: &str| state.certificates().find(&name.parse::<Domain>().ok()?);
        let stored = find(name).or_else(|| {
            let (_, parent) = name.split_once('.')?;
            find(&format!("*.{parent}"))
        })?;

        let opened = open_certificate(stored, &membership.keyring)?;
        parse_certificate(opened.chain.as_bytes(), opened.key.as_bytes())
    }

    /// Returns the self-signed certificate. A file that is missing or damaged is replaced, because
    /// nothing depends on its key.
    fn provide_self_signed(&self) -> io::Result<Arc<CertifiedKey>> {
        if let Ok(pem) = fs::read(&self.certificate)
            && let Some(stored) = parse_certificate(&pem, &pem)
        {
            return Ok(stored);
        }

        let new = rcgen::generate_simple_self_signed(["localhost".to_owned()])
            .map_err(io::Error::other)?;
        let pem = new.cert.pem() + &new.signing_key.serialize_pem();
        jaco_durable::write_file(&self.certificate, 0o600, pem.as_bytes())?;
        let path = self.certificate.display();
        tracing::info!(%path, "created a self-signed certificate for the web interface");
        parse_certificate(pem.as_bytes(), pem.as_bytes()).ok_or(io::ErrorKind::InvalidData.into())
    }

    /// Returns a client with the permissions of a token. Wrong tokens count against the visitor's
    /// address.
    ///
    /// # Errors
    /// Fails if the token is malformed. The node checks it with each call.
    pub fn connect(&self, token: &str, visitor: SocketAddr) -> Result<Client, jaco_client::Error> {
        let (dial, incoming) = mpsc::channel(1);
        // If the node is too busy or has stopped, the client's first call fails.
        let _ = self.visitors.try_send((visitor, incoming));
        Client::from_channel_with_token(rpc::client(dial), token)
    }

    /// Accepts TLS connections, with the cluster's certificate for the requested name, or else with
    /// a self-signed one. The cluster then protects the listener's port from being published.
    ///
    /// # Errors
    /// Fails if the self-signed certificate cannot be stored.
    pub fn accept_tls(
        &self,
        listener: TcpListener,
    ) -> io::Result<
        impl Stream<Item = (impl AsyncRead + AsyncWrite + Send + Unpin + use<>, SocketAddr)>
        + Send
        + use<>,
    > {
        let certificates =
            WebCertificates { node: self.clone(), self_signed: self.provide_self_signed()? };
        let config = ServerConfig::builder_with_provider(Arc::new(default_provider()))
            .with_safe_default_protocol_versions()
            .map_err(io::Error::other)?
            .with_no_client_auth()
            .with_cert_resolver(Arc::new(certificates));

        self.ports.add(listener.local_addr()?);

        // A connection that fails before it is handed over concerns only its client.
        let incoming = pki::incoming(listener, Arc::new(config));
        Ok(incoming.filter_map(|accepted| {
            let connection = accepted.and_then(|tls| {
                let (socket, _) = tls.get_ref();
                let address = socket.peer_addr()?;
                Ok((tls, address))
            });
            std::future::ready(connection.ok())
        }))
    }
}
