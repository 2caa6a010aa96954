//! Supports a web interface in the node's process, without giving it the node's own permissions.

use std::{fs, io, net::SocketAddr, path::PathBuf, sync::Arc};

use futures::{Stream, StreamExt as _};
use jaco_client::{Client, model::Domain};
use jaco_ingress::tls::Resolver;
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

use crate::{
    control::open_certificate,
    durable, pki,
    rpc::{self, Membership},
};

/// Provides TLS for a web interface, and clients for its visitors.
#[derive(Debug, Clone)]
pub struct WebAccess {
    pub(super) visitors: mpsc::Sender<(SocketAddr, mpsc::Receiver<DuplexStream>)>,
    pub(super) resolver: Arc<Resolver>,
    pub(super) membership: watch::Receiver<Option<Arc<Membership>>>,
    /// The file with the self-signed certificate. Browsers do not accept the Ed25519 certificate of a node.
    pub(super) certificate: PathBuf,
}

#[derive(Debug)]
struct WebCertificates {
    node: WebAccess,
    self_signed: Arc<CertifiedKey>,
}

impl ResolvesServerCert for WebCertificates {
    fn resolve(&self, hello: ClientHello<'_>) -> Option<Arc<CertifiedKey>> {
        let name = hello.server_name().map(str::to_owned);
        name.and_then(|name| {
            self.node.resolver.resolve(hello).or_else(|| self.node.find_certificate(&name))
        })
        .or_else(|| Some(Arc::clone(&self.self_signed)))
    }
}

fn parse_certificate(chain: &[u8], key: &[u8]) -> Option<Arc<CertifiedKey>> {
    let chain = CertificateDer::pem_slice_iter(chain).collect::<Result<_, _>>().ok()?;
    CertifiedKey::from_der(chain, PrivateKeyDer::from_pem_slice(key).ok()?, &default_provider())
        .ok()
        .map(Arc::new)
}

impl WebAccess {
    /// Finds a certificate in the cluster's state. The ingress loads only those that routes use.
    fn find_certificate(&self, name: &str) -> Option<Arc<CertifiedKey>> {
        let membership = self.membership.borrow().clone()?;
        let state = membership.state.newest();
        let find = |name: &str| state.certificates().find(&name.parse::<Domain>().ok()?);
        let stored = find(name).or_else(|| find(&format!("*.{}", name.split_once('.')?.1)))?;
        let opened = open_certificate(stored, &membership.keyring)?;
        parse_certificate(opened.chain.as_bytes(), opened.key.as_bytes())
    }

    /// Returns a client with the permissions of a token. Wrong tokens count against the visitor's address.
    ///
    /// # Errors
    /// Fails if the token is malformed. The node checks it with each call.
    pub fn connect(&self, token: &str, visitor: SocketAddr) -> Result<Client, jaco_client::Error> {
        let (dial, incoming) = mpsc::channel(1);
        // If the node is too busy or has stopped, the client's first call fails.
        let _ = self.visitors.try_send((visitor, incoming));
        Client::from_channel_with_token(rpc::client(dial), token)
    }

    /// Accepts TLS connections, with the cluster's certificate for the requested name, or else with a self-signed one.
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
        let read =
            || fs::read(&self.certificate).ok().and_then(|pem| parse_certificate(&pem, &pem));
        if read().is_none() {
            let new = rcgen::generate_simple_self_signed(["localhost".to_owned()])
                .map_err(io::Error::other)?;
            durable::write_file(
                &self.certificate,
                0o600,
                (new.cert.pem() + &new.signing_key.serialize_pem()).as_bytes(),
            )?;
        }
        let certificates = WebCertificates {
            node: self.clone(),
            self_signed: read().ok_or(io::ErrorKind::InvalidData)?,
        };
        let config = ServerConfig::builder_with_provider(Arc::new(default_provider()))
            .with_safe_default_protocol_versions()
            .map_err(io::Error::other)?;
        let incoming = pki::incoming(
            listener,
            Arc::new(config.with_no_client_auth().with_cert_resolver(Arc::new(certificates))),
        );
        Ok(incoming.filter_map(|tls| {
            std::future::ready(
                tls.and_then(|tls| tls.get_ref().0.peer_addr().map(|address| (tls, address))).ok(),
            )
        }))
    }
}
