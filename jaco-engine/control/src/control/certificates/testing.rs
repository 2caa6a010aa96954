//! Gives tests the issuer of one term, without a leader.

use std::sync::Arc;

use jaco_ingress::{
    Certificate,
    acme::{AcmeClient, AcmeError, phase::IssuanceFailure},
};
use jaco_model::{
    error::ApiError,
    model::{Domain, Timestamp},
};
use jaco_raft::{clock::Clock, watch::StateWatch};
use zeroize::Zeroizing;

use super::{AccountLocks, Certs, Issuer, IssuerContext, attempt::run_attempt, certificate};
use crate::control::{Propose, Sessions, driver::Task as _};

/// The issuer during one term.
pub struct TermIssuer {
    /// The options, keys and certificates of this node.
    pub issuer: Arc<Issuer>,
    /// The newest state.
    pub state: StateWatch,
    /// Writes commands.
    pub propose: Arc<dyn Propose>,
    context: IssuerContext,
}

impl TermIssuer {
    /// Creates the issuer of a term that begins now.
    pub fn new(
        issuer: Issuer,
        state: StateWatch,
        propose: Arc<dyn Propose>,
        clock: Arc<dyn Clock>,
    ) -> Self {
        let issuer = Arc::new(issuer);
        let context = IssuerContext {
            issuer: Arc::clone(&issuer),
            state: state.subscribe(),
            propose: Arc::clone(&propose),
            clock,
            sessions: Sessions::default(),
            accounts: AccountLocks::default(),
        };
        Self { issuer, state, propose, context }
    }

    /// Creates a client for the CA.
    ///
    /// # Errors
    /// As [`AcmeClient::new`].
    pub fn client(&self) -> Result<AcmeClient, AcmeError> {
        self.issuer.client(&self.issuer.options.directory)
    }

    /// Returns the credentials of the cluster's account at the CA, but not the `refused` ones.
    ///
    /// # Errors
    /// The reason why there is no account.
    pub async fn account(
        &self,
        client: &AcmeClient,
        refused: Option<&Zeroizing<String>>,
    ) -> Result<Zeroizing<String>, IssuanceFailure> {
        self.context.account(client, refused).await
    }

    /// Runs the first pass of the term. Returns the time at which the next one is due without a change.
    ///
    /// # Errors
    /// The reason for the failure.
    pub async fn pass(&self) -> Result<Option<Timestamp>, ApiError> {
        Certs::new(self.context.clone()).pass(self.state.newest()).await
    }

    /// Runs the attempt that a pass has begun for a domain, until its result is written.
    pub async fn finish_attempt(&self, domain: Domain) {
        let state = self.state.newest();
        let Some(issuance) = state.issuances().find(&domain) else { return };
        Box::pin(run_attempt(self.context.clone(), domain, issuance.row.attempt)).await;
    }
}

/// Adds the ACME directory of its CA to a certificate.
pub fn name_directory(certificate: Certificate, directory: &str) -> Certificate {
    certificate::name_directory(certificate, directory)
}
