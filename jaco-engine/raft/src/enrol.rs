//! The answers of a member to another one: a certificate for its key, and the data keys.
//!
//! In: an authenticated node, the state, this node's keyring. Out: signed certificates, and data keys as messages. The
//! names in a certificate come from the state, never from the request.

use jaco_model::{
    error::{ApiError, ErrorCode},
    model::Node,
    pb,
};
use jaco_state::{
    seal::{self, DataKey, Keyring, SealError},
    state::State,
};
use zeroize::Zeroizing;

use crate::{
    clock::Clock,
    pki::{Authority, PeerIdentity, PkiError},
};

/// The reason why a certificate or a data key is refused.
#[derive(Debug, thiserror::Error)]
pub enum EnrolError {
    /// The state holds no cluster.
    #[error("the state of this node contains no cluster yet")]
    NoCluster,
    /// The key of the CA cannot be opened.
    #[error("this node cannot decrypt the key of the cluster's CA")]
    CaKey(#[source] SealError),
    /// The certificate cannot be created.
    #[error("cannot create the certificate of a node")]
    Certificate(#[source] PkiError),
    /// A data key from another member has the wrong length.
    #[error("a data key has 32 bytes")]
    NotAKey,
}

impl From<EnrolError> for ApiError {
    fn from(error: EnrolError) -> Self {
        let code = match error {
            EnrolError::NoCluster => ErrorCode::ClusterUninitialized,
            EnrolError::NotAKey => ErrorCode::ValidationFailed,
            EnrolError::CaKey(_) | EnrolError::Certificate(_) => ErrorCode::Internal,
        };
        let api = Self::new(code, error.to_string());
        match std::error::Error::source(&error) {
            Some(cause) => api.with("cause", cause),
            None => api,
        }
    }
}

/// Signs a certificate (PEM) for the public key of a request, with the node's names in the state. The CA certificate
/// follows it, because a client that pins the CA by its fingerprint must receive it.
///
/// # Errors
/// [`EnrolError`].
pub fn sign(
    state: &State,
    keyring: &Keyring,
    node: &Node,
    csr_pem: &str,
    clock: &dyn Clock,
) -> Result<String, EnrolError> {
    let cluster = state.cluster().ok_or(EnrolError::NoCluster)?;
    let key = keyring.open(seal::CA, &cluster.ca_key).map_err(EnrolError::CaKey)?;
    let authority = Authority::load(&cluster.ca_pem, &key).map_err(EnrolError::Certificate)?;
    let identity = PeerIdentity { cluster: cluster.id, node: node.name.clone(), member: node.id };
    let addresses = [node.facts.api_addr.ip(), node.facts.raft_addr.ip()];
    let signed = authority.sign_csr(csr_pem, &identity, &addresses, clock.now());
    Ok(chained(signed.map_err(EnrolError::Certificate)?, &cluster.ca_pem))
}

/// Appends the CA certificate to a certificate.
#[must_use]
pub fn chained(mut cert_pem: String, ca_pem: &str) -> String {
    if !cert_pem.ends_with('\n') {
        cert_pem.push('\n');
    }
    cert_pem.push_str(ca_pem);
    cert_pem
}

/// Converts the data keys into messages for a member.
#[must_use]
pub fn keys(keyring: &Keyring) -> Vec<pb::DataKey> {
    keyring.export().into_iter().map(|k| pb::DataKey { id: k.id, key: k.key.to_vec() }).collect()
}

/// Reads a data key that a member has sent.
///
/// # Errors
/// [`EnrolError::NotAKey`].
pub fn data_key(key: pb::DataKey) -> Result<DataKey, EnrolError> {
    let pb::DataKey { id, key } = key;
    let key = Zeroizing::new(key);
    let bytes: [u8; 32] = key.as_slice().try_into().map_err(|_| EnrolError::NotAKey)?;
    Ok(DataKey { id, key: Zeroizing::new(bytes) })
}
