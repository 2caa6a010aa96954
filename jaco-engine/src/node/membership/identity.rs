//! Provides the node's TLS certificate and renews it before it expires.

use std::{sync::Arc, time::Duration};

use jaco_control::rpc::Membership;
use jaco_model::{
    error::{ApiError, ErrorCode},
    model::{ClusterId, NodeId},
    pb,
};
use jaco_raft::{
    clock::Clock,
    enrol,
    pki::{Credentials, NodeFiles, NodeIdentity, SigningRequest},
    raft::{PeerAnswer, PeerQuery},
    retry::Backoff,
};

use crate::node::{consensus::Consensus, error::NodeError, parts::NodeParts};

/// Maximum time for the leader to sign a certificate.
const SIGN_TIMEOUT: Duration = Duration::from_secs(5);
/// Longest interval between two checks of the certificate's dates. The clock may be set at any time.
const MAX_CHECK_INTERVAL: Duration = Duration::from_secs(60);

/// Appends the CA's certificate to the certificate chain of an identity.
pub(crate) fn append_ca_certificate(identity: NodeIdentity, ca_pem: &str) -> NodeIdentity {
    NodeIdentity { cert_pem: enrol::chained(identity.cert_pem, ca_pem), ..identity }
}

/// The certificate of this node and that of its CA.
pub(crate) struct NodeCertificate {
    pub(crate) ca_pem: String,
    pub(crate) credentials: Credentials,
}

/// Loads the certificate from disk. Issues a new one if it is missing, belongs to a failed attempt to create a
/// cluster, or does not fit its key because a renewal was interrupted.
pub(crate) async fn load_or_issue(
    node: &NodeParts,
    consensus: &Consensus,
    cluster: ClusterId,
    id: NodeId,
) -> Result<NodeCertificate, NodeError> {
    let files = NodeFiles::at(node.data_dir.node());
    if let Some((ca_pem, identity)) = files.load(&node.name)? {
        let state = consensus.raft.state().newest();
        let same_ca = state.cluster().is_none_or(|c| c.ca_pem == ca_pem);
        match Credentials::new(&identity) {
            Ok(credentials) => {
                let subject = credentials.identity();
                if (subject.cluster, subject.member) == (cluster, id) && same_ca {
                    return Ok(NodeCertificate { ca_pem, credentials });
                }
            }
            Err(error) => tracing::warn!(%error, "replacing the node's TLS certificate"),
        }
    }
    let missing =
        || NodeError::NoCertificate { node: node.name.clone(), directory: node.data_dir.node() };
    // The other members cannot elect a leader together with a node that has no certificate.
    let known = consensus.raft.state().newest();
    let state = if known.node(id).is_some() {
        known
    } else {
        consensus.committed_state().await.map_err(|_| missing())?
    };
    let member = state.node(id).ok_or_else(missing)?;
    let request = SigningRequest::new()?;
    let clock = &*node.dependencies.clock;
    let cert_pem = enrol::sign(&state, &consensus.keyring, member, &request.csr_pem, clock)?;
    let identity = request.signed(cert_pem);
    let ca_pem = state.cluster().map(|c| c.ca_pem.clone()).ok_or_else(missing)?;
    files.save(&ca_pem, &node.name, &identity)?;
    Ok(NodeCertificate { ca_pem, credentials: Credentials::new(&identity)? })
}

/// Renews the certificate of a member.
pub(crate) struct CertificateRenewal {
    pub(crate) membership: Arc<Membership>,
    pub(crate) files: NodeFiles,
    pub(crate) credentials: Credentials,
    pub(crate) clock: Arc<dyn Clock>,
}

impl CertificateRenewal {
    /// Renews the certificate when two thirds of its lifetime have passed. Open connections keep the old one.
    pub(crate) async fn run(self) {
        let mut pauses = Backoff::new(Duration::from_secs(1), Duration::from_secs(600));
        loop {
            let now = self.clock.now();
            if !self.credentials.renew_due(now) {
                pauses.reset();
                let due = self.credentials.validity().renew_at().since(now);
                self.clock.sleep(due.min(MAX_CHECK_INTERVAL)).await;
                continue;
            }
            match self.renew().await {
                Ok(()) => tracing::info!("renewed the node's TLS certificate"),
                Err(error) => {
                    tracing::error!(
                        %error,
                        "cannot renew the node's TLS certificate; trying again"
                    );
                }
            }
            // If this clock differs much from that of the leader, the new certificate is due at once again.
            self.clock.sleep(pauses.pause()).await;
        }
    }

    /// Obtains a certificate for a new key, and uses it.
    async fn renew(&self) -> Result<(), ApiError> {
        let m = &self.membership;
        let request = SigningRequest::new().map_err(NodeError::from)?;
        let cert_pem = self.sign(&request.csr_pem).await?;
        let identity = request.signed(cert_pem);
        let state = m.state.newest();
        let Some(cluster) = state.cluster() else { return Ok(()) };
        self.files.save(&cluster.ca_pem, &m.name, &identity).map_err(NodeError::from)?;
        Ok(self.credentials.replace(&identity).map_err(NodeError::from)?)
    }

    /// Requests a certificate from the leader. Signs it on this node if there is no leader and clients no longer accept
    /// the present one: every member has the key of the CA.
    async fn sign(&self, csr_pem: &str) -> Result<String, ApiError> {
        let m = &self.membership;
        let request = PeerQuery::Sign(pb::SignRequest { csr_pem: csr_pem.to_owned() });
        let error = match m.raft.ask_leader(request, SIGN_TIMEOUT).await {
            Ok(PeerAnswer::Signed(reply)) => return Ok(reply.cert_pem),
            Ok(_) => {
                let message = "the leader sent an unexpected response to a signing request";
                ApiError::new(ErrorCode::Internal, message)
            }
            Err(error) => error,
        };
        let state = m.state.newest();
        match state.node(m.id) {
            Some(node) if !self.credentials.is_valid(self.clock.now()) => {
                Ok(enrol::sign(&state, &m.keyring, node, csr_pem, &*self.clock)?)
            }
            _ => Err(error),
        }
    }
}
