//! Changes certificates of domains: stores the steps of the issuer and imported certificates.

use std::{collections::BTreeMap, sync::Arc};

use jaco_model::{
    convert::{InvalidMessage, parse},
    error::ErrorCode,
    model::{
        AuditKind, CertificateSource, Domain, IssuancePhase, IssuanceProgress, Sealed,
        StoredCertificate, TlsMode,
    },
    pb,
};

use super::{Outcome, rejection::Rejection};
use crate::state::{
    Issuance, Published, State, Transaction, payload,
    row::{Row, optional, required},
};

/// Maximum number of certificates in the cluster if another one is imported.
const MAX_CERTIFICATES: usize = 10_000;
/// Maximum number of challenges of one domain. An order has one for each address that proves its domain.
const MAX_CHALLENGES: usize = 16;

/// Stores the next step of a domain's issuance, which the issuer derived from the present row.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AdvanceIssuance {
    /// The next row. Its version is that of the present row, or 0 if there is none. Its challenges
    /// are ignored: the state keeps its own.
    pub issuance: Issuance,
    /// The certificate that the attempt has obtained. Nodes serve it from this entry on.
    pub certificate: Option<StoredCertificate>,
}

/// Publishes a challenge that every node answers.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PublishChallenge {
    /// The domain.
    pub domain: Domain,
    /// The attempt that the challenge belongs to.
    pub attempt: u32,
    /// The challenge and its end.
    pub challenge: Published,
}

/// Withdraws a challenge, so that no node answers it any more.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct WithdrawChallenge {
    /// The domain.
    pub domain: Domain,
    /// The challenge. Its end is ignored.
    pub challenge: Published,
}

/// Stores or deletes the credentials of an account at a CA.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct KeepAccount {
    /// The directory of the CA.
    pub directory: String,
    /// The e-mail address of the account; empty if it has none.
    pub email: String,
    /// The encrypted credentials; absent if the CA does not know the account any more.
    pub credentials: Option<Sealed>,
}

/// Stores an imported certificate that is already validated.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ImportCertificate {
    /// The certificate.
    pub certificate: StoredCertificate,
}

/// Deletes a certificate that was imported, or that no route needs any more.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DeleteCertificate {
    /// Its domain.
    pub domain: Domain,
}

/// Requests the next attempt at the certificate of a domain now.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RetryIssuance {
    /// The domain.
    pub domain: Domain,
}

impl AdvanceIssuance {
    pub(super) fn apply(&self, tx: &mut Transaction<'_>) -> Result<Outcome, Rejection> {
        let domain = &self.issuance.domain;
        let present = tx.view().issuances().find(domain).cloned();
        let version = present.as_ref().map_or(0, |issuance| issuance.version);
        if version != self.issuance.version {
            return Err(Rejection::conflict(format!(
                "the issuance for {domain} has changed since"
            )));
        }
        if !tx.view().is_to_obtain(domain) {
            return Err(Rejection::conflict(format!("{domain} needs no certificate from a CA")));
        }
        let next = &self.issuance.row;
        if let Some((kind, facts)) = audit_event(tx.view(), domain, next, self.certificate.as_ref())
        {
            tx.audit(kind, facts);
        }
        if let Some(certificate) = &self.certificate {
            tx.put_certificate(domain.clone(), certificate.clone());
        }
        let challenges = present.map(|issuance| issuance.challenges.clone()).unwrap_or_default();
        // Challenges are useless once their order is over.
        let challenges = if next.order.is_some() { challenges } else { Vec::new() };
        tx.put_issuance(Issuance { challenges, ..self.issuance.clone() });
        Ok(Outcome::Done)
    }
}

/// Returns the audit event for a step, if there is one.
fn audit_event(
    state: &State,
    domain: &Domain,
    next: &IssuanceProgress,
    certificate: Option<&StoredCertificate>,
) -> Option<(AuditKind, BTreeMap<String, String>)> {
    let before = state.issuances().find(domain).map(|issuance| &issuance.row);
    if let Some(certificate) = certificate {
        let kind = if state.certificates().contains(domain) {
            AuditKind::CertificateRenewed
        } else {
            AuditKind::CertificateIssued
        };
        return Some((kind, facts(certificate)));
    }
    let failed = next.phase == IssuancePhase::Failed
        && before.is_none_or(|before| {
            before.phase != IssuancePhase::Failed || before.attempt != next.attempt
        });
    failed.then(|| {
        let reason = next.reason.clone().unwrap_or_default();
        let facts = payload([
            ("domain", domain.to_string()),
            ("reason", reason),
            ("again_at", next.deadline.to_string()),
        ]);
        (AuditKind::CertificateFailed, facts)
    })
}

fn facts(certificate: &StoredCertificate) -> BTreeMap<String, String> {
    payload([
        ("domain", certificate.domain.clone()),
        ("fingerprint", certificate.fingerprint.to_string()),
        ("issuer", certificate.issuer.clone()),
        ("expires_at", certificate.not_after.to_string()),
    ])
}

impl PublishChallenge {
    pub(super) fn apply(&self, tx: &mut Transaction<'_>) -> Result<Outcome, Rejection> {
        let over =
            || Rejection::conflict(format!("attempt {} for {} is over", self.attempt, self.domain));
        let present = tx.view().issuances().find(&self.domain).cloned().ok_or_else(over)?;
        if present.row.attempt != self.attempt || present.row.phase.attempt().is_none() {
            return Err(over());
        }
        let mut challenges = remove_challenge(&present.challenges, &self.challenge);
        challenges.retain(|published| published.until > tx.at());
        if challenges.len() >= MAX_CHALLENGES {
            let message = format!("{} has {MAX_CHALLENGES} challenges already", self.domain);
            return Err(Rejection::conflict(message));
        }
        challenges.push(self.challenge.clone());
        tx.put_issuance(Issuance { challenges, ..Issuance::clone(&present) });
        Ok(Outcome::Done)
    }
}

impl WithdrawChallenge {
    pub(super) fn apply(&self, tx: &mut Transaction<'_>) -> Result<Outcome, Rejection> {
        let Some(present) = tx.view().issuances().find(&self.domain).cloned() else {
            return Ok(Outcome::Done);
        };
        let challenges = remove_challenge(&present.challenges, &self.challenge);
        if challenges.len() != present.challenges.len() {
            tx.put_issuance(Issuance { challenges, ..Issuance::clone(&present) });
        }
        Ok(Outcome::Done)
    }
}

fn remove_challenge(all: &[Published], one: &Published) -> Vec<Published> {
    all.iter().filter(|published| published.challenge != one.challenge).cloned().collect()
}

impl KeepAccount {
    pub(super) fn apply(&self, tx: &mut Transaction<'_>) -> Result<Outcome, Rejection> {
        tx.put_account((self.directory.clone(), self.email.clone()), self.credentials.clone());
        Ok(Outcome::Done)
    }
}

impl ImportCertificate {
    pub(super) fn apply(&self, tx: &mut Transaction<'_>) -> Result<Outcome, Rejection> {
        let certificate = &self.certificate;
        let domain: Domain = certificate
            .domain
            .parse()
            .map_err(|e| Rejection::new(ErrorCode::ValidationFailed, format!("{e}")))?;
        let view = tx.view();
        if !view.certificates().contains(&domain) && view.certificates().len() >= MAX_CERTIFICATES {
            let message = format!("a cluster keeps at most {MAX_CERTIFICATES} certificates");
            return Err(Rejection::new(ErrorCode::ValidationFailed, message));
        }
        tx.audit(AuditKind::CertificateImported, facts(certificate));
        tx.put_certificate(domain, certificate.clone());
        Ok(Outcome::Done)
    }
}

impl DeleteCertificate {
    pub(super) fn apply(&self, tx: &mut Transaction<'_>) -> Result<Outcome, Rejection> {
        let domain = &self.domain;
        let view = tx.view();
        let is_removable = |certificate: &Arc<StoredCertificate>| match certificate.source {
            CertificateSource::Imported => true,
            CertificateSource::Acme => {
                view.keeps_unused_certificates() && view.is_unrenewed(domain)
            }
        };
        let found = view.certificates().find(domain).cloned();
        let certificate = found.filter(is_removable).ok_or_else(|| not_found(domain))?;
        let named =
            |tls: &TlsMode| matches!(tls, TlsMode::Imported(name) if name == domain.as_str());
        let users = view.users_of_certificate(domain);
        let users = users.iter().filter(|name| {
            let routes = view.active_revision(name).into_iter().flat_map(|r| &r.routes);
            routes.map(|route| &route.tls).any(named)
        });
        let users: Vec<_> = users.map(ToString::to_string).collect();
        if !users.is_empty() {
            let users = users.join(", ");
            let message = format!("the certificate for {domain} is used by {users}");
            return Err(Rejection::conflict(message)
                .with("used_by", users)
                .hint("apply the deployments without it first"));
        }
        tx.remove_certificate(domain);
        tx.audit(AuditKind::CertificateRemoved, facts(&certificate));
        Ok(Outcome::Done)
    }
}

fn not_found(domain: &Domain) -> Rejection {
    let message = format!("no certificate has been imported for {domain}");
    Rejection::new(ErrorCode::CertificateNotFound, message)
}

impl RetryIssuance {
    pub(super) fn apply(&self, tx: &mut Transaction<'_>) -> Result<Outcome, Rejection> {
        let domain = &self.domain;
        if let Some(present) = tx.view().issuances().find(domain).cloned() {
            if let Some(row) = present.row.without_delay(tx.at()) {
                tx.put_issuance(Issuance { row, ..Issuance::clone(&present) });
            }
            return Ok(Outcome::Done);
        }
        let present = tx.view().certificates().find(domain);
        Err(match present.map(|certificate| certificate.source) {
            Some(CertificateSource::Imported) => {
                Rejection::conflict(format!("the certificate for {domain} was imported"))
                    .hint(format!("`jaco cert import {domain}` puts another one in its place"))
            }
            Some(CertificateSource::Acme) => {
                Rejection::conflict(format!("the certificate for {domain} is not renewed"))
                    .hint("it is renewed while a route with `tls: auto` has its domain")
            }
            None => Rejection::new(
                ErrorCode::CertificateNotFound,
                format!("the cluster obtains no certificate for {domain}"),
            ),
        })
    }
}

impl Row for AdvanceIssuance {
    type Message = pb::AdvanceIssuance;
    fn write(&self) -> pb::AdvanceIssuance {
        pb::AdvanceIssuance {
            row: Some(self.issuance.write()),
            certificate: self.certificate.as_ref().map(Row::write),
        }
    }
    fn read(m: pb::AdvanceIssuance) -> Result<Self, InvalidMessage> {
        Ok(Self {
            issuance: Row::read(required("row", m.row)?)?,
            certificate: optional(m.certificate)?,
        })
    }
}

impl Row for PublishChallenge {
    type Message = pb::PublishChallenge;
    fn write(&self) -> pb::PublishChallenge {
        pb::PublishChallenge {
            domain: self.domain.to_string(),
            attempt: self.attempt,
            challenge: Some(self.challenge.write()),
        }
    }
    fn read(m: pb::PublishChallenge) -> Result<Self, InvalidMessage> {
        Ok(Self {
            domain: parse("domain", &m.domain)?,
            attempt: m.attempt,
            challenge: Row::read(required("challenge", m.challenge)?)?,
        })
    }
}

impl Row for WithdrawChallenge {
    type Message = pb::WithdrawChallenge;
    fn write(&self) -> pb::WithdrawChallenge {
        pb::WithdrawChallenge {
            domain: self.domain.to_string(),
            challenge: Some(self.challenge.write()),
        }
    }
    fn read(m: pb::WithdrawChallenge) -> Result<Self, InvalidMessage> {
        Ok(Self {
            domain: parse("domain", &m.domain)?,
            challenge: Row::read(required("challenge", m.challenge)?)?,
        })
    }
}

impl Row for KeepAccount {
    type Message = pb::KeepAccount;
    fn write(&self) -> pb::KeepAccount {
        pb::KeepAccount {
            directory: self.directory.clone(),
            email: self.email.clone(),
            credentials: self.credentials.as_ref().map(Row::write),
        }
    }
    fn read(m: pb::KeepAccount) -> Result<Self, InvalidMessage> {
        Ok(Self { directory: m.directory, email: m.email, credentials: optional(m.credentials)? })
    }
}

impl Row for ImportCertificate {
    type Message = pb::ImportCertificate;
    fn write(&self) -> pb::ImportCertificate {
        pb::ImportCertificate { certificate: Some(self.certificate.write()) }
    }
    fn read(m: pb::ImportCertificate) -> Result<Self, InvalidMessage> {
        Ok(Self { certificate: Row::read(required("certificate", m.certificate)?)? })
    }
}

impl Row for DeleteCertificate {
    type Message = pb::DeleteCertificate;
    fn write(&self) -> pb::DeleteCertificate {
        pb::DeleteCertificate { domain: self.domain.to_string() }
    }
    fn read(m: pb::DeleteCertificate) -> Result<Self, InvalidMessage> {
        Ok(Self { domain: parse("domain", &m.domain)? })
    }
}

impl Row for RetryIssuance {
    type Message = pb::HurryIssuance;
    fn write(&self) -> pb::HurryIssuance {
        pb::HurryIssuance { domain: self.domain.to_string() }
    }
    fn read(m: pb::HurryIssuance) -> Result<Self, InvalidMessage> {
        Ok(Self { domain: parse("domain", &m.domain)? })
    }
}
