//! The certificate that both proxies present, and that the client trusts.

use std::sync::Arc;

use rcgen::{CertifiedKey, KeyPair};
use rustls::{
    ClientConfig, RootCertStore, ServerConfig, crypto::aws_lc_rs::default_provider,
    pki_types::PrivateKeyDer,
};

/// The server name of every handshake. Both proxies route by the `Host` header, so one connection
/// can carry the requests for all hosts.
pub(crate) const SERVER_NAME: &str = "proxy.test";

pub(crate) struct ProxyCertificate(CertifiedKey<KeyPair>);

impl ProxyCertificate {
    pub(crate) fn new() -> Self {
        Self(rcgen::generate_simple_self_signed([SERVER_NAME.to_owned()]).expect("a certificate"))
    }

    pub(crate) fn chain_pem(&self) -> String {
        self.0.cert.pem()
    }

    pub(crate) fn key_pem(&self) -> String {
        self.0.signing_key.serialize_pem()
    }

    pub(crate) fn build_server_config(&self) -> Arc<ServerConfig> {
        let key = PrivateKeyDer::Pkcs8(self.0.signing_key.serialize_der().into());
        let config = ServerConfig::builder_with_provider(Arc::new(default_provider()))
            .with_safe_default_protocol_versions()
            .expect("supported versions")
            .with_no_client_auth()
            .with_single_cert(vec![self.0.cert.der().clone()], key)
            .expect("a matching key");
        Arc::new(config)
    }

    pub(crate) fn build_client_config(&self) -> Arc<ClientConfig> {
        let mut roots = RootCertStore::empty();
        roots.add(self.0.cert.der().clone()).expect("a valid root");
        let config = ClientConfig::builder_with_provider(Arc::new(default_provider()))
            .with_safe_default_protocol_versions()
            .expect("supported versions")
            .with_root_certificates(roots)
            .with_no_client_auth();
        Arc::new(config)
    }
}
