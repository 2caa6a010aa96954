//! Summarizes the certificates of domains, including missing ones.

use std::collections::BTreeMap;

use jaco_model::model::{
    CertificatePhase, CertificateSource, CertificateSummary, DeploymentName, Domain, IssuancePhase,
    ServedCertificate, TlsMode,
};

use crate::state::{Issuance, State};

/// Returns the certificates by domain: those that exist, those that are needed, and those that a route names but
/// that are missing. Takes time proportional to all routes.
#[must_use]
pub fn certificates(state: &State) -> BTreeMap<String, CertificateSummary> {
    let mut users = users(state);
    let stored = state.certificates().iter().map(|(domain, _)| domain);
    let underway = state.issuances().iter().map(|(domain, _)| domain);
    let wanted: Vec<_> = state.domains_to_obtain().map(|(domain, _)| domain).collect();
    let mut all = BTreeMap::new();
    for domain in stored.chain(underway).chain(&wanted) {
        let of = users.remove(domain.as_str());
        let row = || summarize(state, domain, of.unwrap_or_default().names);
        all.entry(domain.to_string()).or_insert_with(row);
    }
    let missing = users.into_iter().filter(|(_, users)| users.named);
    all.extend(missing.map(|(name, users)| (name.clone(), missing_row(name, users.names))));
    all
}

/// Returns the certificate of one name, or `None` if it does not exist and is not needed.
#[must_use]
pub fn certificate(state: &State, name: &str) -> Option<CertificateSummary> {
    let domain: Option<Domain> = name.parse().ok();
    let known = domain.as_ref().filter(|domain| {
        state.certificates().contains(*domain)
            || state.issuances().contains(*domain)
            || state.is_to_obtain(domain)
    });
    if let Some(domain) = known {
        return Some(summarize(state, domain, state.users_of_certificate(domain)));
    }
    let users = users(state).remove(name).filter(|users| users.named)?;
    Some(missing_row(name.to_owned(), users.names))
}

/// The deployments with routes that use a certificate.
#[derive(Default)]
struct Users {
    names: Vec<DeploymentName>,
    /// True if a route names the certificate, instead of leaving it to the cluster.
    named: bool,
}

/// Returns the users of each certificate, in one pass over all routes.
fn users(state: &State) -> BTreeMap<String, Users> {
    let mut all: BTreeMap<String, Users> = BTreeMap::new();
    for deployment in state.deployments() {
        let owner = &deployment.name;
        for route in state.active_revision(owner).into_iter().flat_map(|r| &r.routes) {
            let name = match &route.tls {
                TlsMode::Auto => &route.domain,
                TlsMode::Imported(name) => name,
                TlsMode::Off => continue,
            };
            if state.route_owner(&route.domain, &route.path) != Some(owner) {
                continue;
            }
            let users = all.entry(name.clone()).or_default();
            users.named |= matches!(route.tls, TlsMode::Imported(_));
            if users.names.last() != Some(owner) {
                users.names.push(owner.clone());
            }
        }
    }
    all
}

fn summarize(
    state: &State,
    domain: &Domain,
    deployments: Vec<DeploymentName>,
) -> CertificateSummary {
    let stored = state.certificates().find(domain);
    let row = CertificateSummary {
        domain: domain.to_string(),
        phase: CertificatePhase::Pending,
        deployments,
        certificate: stored.map(|stored| ServedCertificate::from(&**stored)),
        next_at: None,
        attempts: 0,
        failures: 0,
        reason: None,
    };
    if stored.is_some_and(|stored| stored.source == CertificateSource::Imported) {
        return CertificateSummary { phase: CertificatePhase::Imported, ..row };
    }
    if state.is_unrenewed(domain) {
        let reason = if row.deployments.is_empty() {
            "unused: no route has this domain"
        } else {
            "not renewed: no route with `tls: auto` has this domain"
        };
        let reason = Some(reason.to_owned());
        return CertificateSummary { phase: CertificatePhase::Issued, reason, ..row };
    }
    match state.issuances().find(domain) {
        Some(issuance) => with_issuance(row, issuance),
        None if stored.is_some() => CertificateSummary { phase: CertificatePhase::Issued, ..row },
        None => {
            CertificateSummary { reason: Some("the leader has not begun yet".to_owned()), ..row }
        }
    }
}

fn with_issuance(row: CertificateSummary, issuance: &Issuance) -> CertificateSummary {
    let now = &issuance.row;
    CertificateSummary {
        phase: match now.phase {
            IssuancePhase::Pending => CertificatePhase::Pending,
            IssuancePhase::Staging => CertificatePhase::Staging,
            IssuancePhase::Promoting => CertificatePhase::Promoting,
            IssuancePhase::Issued => CertificatePhase::Issued,
            IssuancePhase::Renewing => CertificatePhase::Renewing,
            IssuancePhase::Failed => CertificatePhase::Failed,
        },
        next_at: (now.phase != IssuancePhase::Pending).then_some(now.deadline),
        attempts: now.attempt,
        failures: now.failures,
        reason: now.reason.clone(),
        ..row
    }
}

fn missing_row(name: String, deployments: Vec<DeploymentName>) -> CertificateSummary {
    let reason =
        format!("it was not imported: run `jaco cert import {name} --cert FILE --key FILE`");
    CertificateSummary {
        domain: name,
        phase: CertificatePhase::Missing,
        deployments,
        certificate: None,
        next_at: None,
        attempts: 0,
        failures: 0,
        reason: Some(reason),
    }
}
