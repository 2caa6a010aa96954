//! Obtains certificates at a CA while this node leads.
//!
//! In: the newest state, the options of this node, a way to write. Out: proposals, and requests to the CA.
//! [`step`](jaco_ingress::acme::phase::step) decides the next step of a domain, and this module executes it. It must not keep anything that
//! another leader would need.

mod account;
mod attempt;
mod certificate;
mod recorder;
mod task;
#[cfg(any(test, feature = "testing"))]
pub(super) mod testing;

use std::{fmt, sync::Arc};

use jaco_ingress::{
    CertStore, Certificate, DnsProvider,
    acme::{
        AcmeClient, AcmeError, ExternalAccount, Limits,
        phase::{IssuanceFailure, IssuanceFailureKind, IssuanceSettings, LETS_ENCRYPT},
    },
};
use jaco_model::{
    error::{ApiError, ErrorCode},
    model::{ChallengeKind, Domain, NodeCondition, NodeId, Timestamp},
};
use jaco_raft::{clock::Clock, watch::StateWatch};
use jaco_state::{
    command::{AdvanceIssuance, Command},
    seal::Keyring,
    state::{Issuance, State},
};

pub(super) use account::AccountLocks;
pub use certificate::{open_certificate, seal_certificate};
pub use jaco_ingress::Certificate as PemCertificate;
pub(super) use task::Certs;

use super::{Propose, Sessions, sessions::LEASE};

/// The options for obtaining certificates while this node leads.
#[derive(Clone)]
pub struct AcmeOptions {
    /// False if the node must not contact any CA.
    pub enabled: bool,
    /// The directory of the CA, an `https` URL.
    pub directory: String,
    /// Email address for the CA. A deployment can have its own.
    pub email: Option<String>,
    /// The directory for dry runs of new domains, an `https` URL. Absent means the staging directory of Let's Encrypt,
    /// if that is the CA.
    pub staging: Option<String>,
    /// Skips the dry run before a new domain's first certificate.
    pub skip_staging: bool,
    /// Additional roots for the CA's own server: a PEM bundle.
    pub extra_roots: Option<String>,
    /// An external account at the CA, to which our account is bound.
    pub external_account: Option<ExternalAccount>,
    /// The challenge that proves domains. Absent means those that the listeners allow, in turn.
    pub challenge: Option<ChallengeKind>,
    /// Publishes TXT records. Wildcard domains need it.
    pub dns: Option<Arc<dyn DnsProvider>>,
    /// Time limits for the CA.
    pub limits: Limits,
}

impl Default for AcmeOptions {
    fn default() -> Self {
        Self {
            enabled: true,
            directory: LETS_ENCRYPT.to_owned(),
            email: None,
            staging: None,
            skip_staging: false,
            extra_roots: None,
            external_account: None,
            challenge: None,
            dns: None,
            limits: Limits::default(),
        }
    }
}

impl fmt::Debug for AcmeOptions {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut out = f.debug_struct("AcmeOptions");
        out.field("enabled", &self.enabled).field("directory", &self.directory);
        out.field("challenge", &self.challenge).field("dns", &self.dns.is_some());
        out.finish_non_exhaustive()
    }
}

/// The protocols of this cluster over which a CA can validate a domain.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ServedProtocols {
    /// HTTP is served.
    pub http: bool,
    /// HTTPS is served.
    pub https: bool,
}

/// Obtains certificates.
pub struct Issuer {
    /// The options from this node's configuration.
    pub options: AcmeOptions,
    /// The protocols that this node serves. The other nodes are assumed to serve the same.
    pub ways: ServedProtocols,
    /// Seals keys and accounts.
    pub keyring: Keyring,
    /// A cache of certificates that outlives the cluster's state.
    pub cache: Arc<dyn CertStore>,
}

impl fmt::Debug for Issuer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Issuer").field("options", &self.options).finish_non_exhaustive()
    }
}

impl Issuer {
    /// Returns the settings for the decisions about domains.
    pub(super) fn settings(&self) -> IssuanceSettings {
        let AcmeOptions { enabled, directory, staging, skip_staging, .. } = &self.options;
        IssuanceSettings::new(*enabled, directory, staging.as_deref(), *skip_staging)
    }

    /// Returns how long an attempt may wait for name servers.
    pub(super) fn extra_time(&self) -> std::time::Duration {
        self.options.dns.as_ref().map(|dns| dns.propagation_timeout()).unwrap_or_default()
    }

    /// Creates a client for one of the CA's directories.
    pub(super) fn client(&self, directory: &str) -> Result<AcmeClient, AcmeError> {
        AcmeClient::new(directory, self.options.extra_roots.as_deref(), self.options.limits)
    }

    /// Chooses the challenge for a domain after a number of failures. If two are possible, they alternate with each
    /// failure, because one of the ports may be blocked.
    fn choose_challenge(
        &self,
        domain: &Domain,
        failures: u32,
    ) -> Result<ChallengeKind, IssuanceFailure> {
        let AcmeOptions { challenge, dns, .. } = &self.options;
        let wildcard = domain.as_str().starts_with("*.");
        let kind = match (challenge, self.ways) {
            _ if wildcard => ChallengeKind::Dns01,
            (Some(kind), _) => *kind,
            (None, ServedProtocols { http: true, https: true }) if failures % 2 == 1 => {
                ChallengeKind::TlsAlpn01
            }
            (None, ServedProtocols { http: true, .. }) => ChallengeKind::Http01,
            (None, ServedProtocols { https: true, .. }) => ChallengeKind::TlsAlpn01,
            (None, _) => ChallengeKind::Dns01,
        };
        match kind {
            ChallengeKind::Dns01 if dns.is_none() => Err(local(format!(
                "{domain} needs a DNS challenge, and no DNS provider is configured"
            ))),
            kind => Ok(kind),
        }
    }
}

/// Creates a failure that the CA has not caused.
fn local(reason: String) -> IssuanceFailure {
    IssuanceFailure { kind: IssuanceFailureKind::Local, reason, retry_after: None }
}

/// The dependencies of the issuer during one term.
#[derive(Clone)]
pub(super) struct IssuerContext {
    pub(super) issuer: Arc<Issuer>,
    pub(super) state: StateWatch,
    pub(super) propose: Arc<dyn Propose>,
    pub(super) clock: Arc<dyn Clock>,
    pub(super) sessions: Sessions,
    pub(super) accounts: AccountLocks,
}

impl IssuerContext {
    /// Returns the row of a domain while this attempt is in progress.
    fn row(&self, domain: &Domain, attempt: u32) -> Option<Arc<Issuance>> {
        let state = self.state.newest();
        let present = state.issuances().find(domain)?;
        let goes_on = present.row.attempt == attempt && present.row.phase.attempt().is_some();
        goes_on.then(|| Arc::clone(present))
    }

    /// Writes the next row of a domain. Returns false if the row has changed in the meantime.
    pub(super) async fn advance(&self, next: AdvanceIssuance) -> Result<bool, ApiError> {
        match self.propose.propose(None, Command::AdvanceIssuance(Box::new(next))).await {
            Ok(_) => Ok(true),
            Err(error) if error.code == ErrorCode::Conflict => Ok(false),
            Err(error) => Err(error),
        }
    }

    /// Loads the certificate of a domain from this node's cache, if it can still be served.
    pub(super) async fn cached(&self, domain: &Domain, now: Timestamp) -> Option<Certificate> {
        let found = match self.issuer.cache.load(domain).await {
            Ok(found) => found?,
            Err(error) => {
                tracing::warn!(%domain, %error, "cannot read a certificate from the cache");
                return None;
            }
        };
        let checked = jaco_ingress::tls::check_certificate(&found.chain, &found.key, domain, now);
        checked.is_ok().then_some(found)
    }

    /// Returns true if every node that is not down has reported that it serves the state of this raft index. Nodes
    /// without a report to this leader count as well, because the CA may ask any node.
    fn is_served(&self, state: &State, index: u64) -> bool {
        let serves = |node: NodeId| {
            let heard = self.sessions.of(node).filter(|session| session.heard.elapsed() < LEASE);
            heard.is_some_and(|session| session.load.served.is_none_or(|served| served >= index))
        };
        let mut alive = state.nodes().filter(|node| node.condition != NodeCondition::Down);
        alive.all(|node| serves(node.id))
    }
}
