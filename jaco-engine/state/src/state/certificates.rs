//! Reads the certificates of domains and the progress of their issuance.

use std::sync::Arc;

use jaco_model::model::{
    CertificateSource::{Acme, Imported},
    Challenge, DeploymentName, Domain, IssuanceProgress, Sealed, StoredCertificate, Timestamp,
    TlsMode,
};

use super::{Rules, State, Table};

/// The progress of a domain's certificate issuance.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Issuance {
    /// The domain.
    pub domain: Domain,
    /// Its phase, deadline and order.
    pub row: IssuanceProgress,
    /// The challenges that every node answers for the CA.
    pub challenges: Vec<Published>,
    /// The raft index of its last change.
    pub version: u64,
}

/// A challenge that every node answers for a limited time.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Published {
    /// The proof that the cluster controls the domain.
    pub challenge: Challenge,
    /// The time at which nodes stop answering it.
    pub until: Timestamp,
}

impl State {
    /// Returns the certificate of each domain.
    #[must_use]
    pub fn certificates(&self) -> &Table<Domain, StoredCertificate> {
        &self.certificates
    }
    /// Returns the certificate issuance of each domain.
    #[must_use]
    pub fn issuances(&self) -> &Table<Domain, Issuance> {
        &self.issuances
    }
    /// Returns the encrypted credentials of an account at a CA.
    #[must_use]
    pub fn acme_account(&self, directory: &str, email: &str) -> Option<&Arc<Sealed>> {
        self.acme_accounts.find(&(directory.to_owned(), email.to_owned()))
    }
    /// Returns the accounts at a CA: the e-mail address and the encrypted credentials of each. Versions
    /// before 0.1.1 had one for each address.
    pub fn acme_accounts(&self, directory: &str) -> impl Iterator<Item = (&str, &Arc<Sealed>)> {
        let accounts = self.acme_accounts.iter();
        let accounts = accounts.filter(move |((of, _), _)| of == directory);
        accounts.map(|((_, email), credentials)| (email.as_str(), credentials))
    }

    /// Returns the domains for which a CA must issue a certificate, with their deployments. These are the
    /// domains of routes with `tls: auto` that have no imported certificate.
    pub fn domains_to_obtain(&self) -> impl Iterator<Item = (Domain, &DeploymentName)> {
        let mut last = None;
        let routes = self.routes.iter();
        let domains = routes.filter(move |((domain, _), _)| last.replace(domain) != Some(domain));
        domains.filter_map(|((domain, path), owner)| {
            let domain = parse_public(domain)?;
            self.needs_issuance(&domain, path, owner).then_some((domain, owner))
        })
    }

    /// Returns whether a CA must issue a certificate for a domain.
    #[must_use]
    pub fn is_to_obtain(&self, domain: &Domain) -> bool {
        let mut routes = self.active_routes_of_domain(domain.as_str());
        parse_public(domain.as_str()).is_some()
            && routes
                .next()
                .is_some_and(|(owner, route)| self.needs_issuance(domain, &route.path, owner))
    }

    /// Returns whether the certificate of a domain comes from a CA and is not renewed any more, because the
    /// domain has no route with `tls: auto`.
    #[must_use]
    pub fn is_unrenewed(&self, domain: &Domain) -> bool {
        self.certificates.find(domain).is_some_and(|c| c.source == Acme)
            && !self.is_to_obtain(domain)
    }
    /// Returns whether the certificate of a domain comes from a CA and no route uses it. It is kept for a
    /// later one.
    #[must_use]
    pub fn is_unused(&self, domain: &Domain) -> bool {
        self.is_unrenewed(domain) && self.users_of_certificate(domain).is_empty()
    }
    /// Returns whether unused certificates are kept. Versions before 0.1.1 remove them, and all members must
    /// compute the same state.
    pub(crate) fn keeps_unused_certificates(&self) -> bool {
        self.follows(Rules::V0_1_1)
    }

    /// Tells the same from one route: all routes of a domain have the same TLS mode.
    fn needs_issuance(&self, domain: &Domain, path: &str, owner: &DeploymentName) -> bool {
        let imported = self.certificates.find(domain).is_some_and(|c| c.source == Imported);
        let auto = || {
            let routes = self.active_revision(owner).into_iter().flat_map(|r| &r.routes);
            let mut routes = routes.filter(|r| r.domain == domain.as_str() && r.path == path);
            routes.any(|route| route.tls == TlsMode::Auto)
        };
        !imported && auto()
    }

    /// Returns the deployments with a route that uses the certificate of `domain`.
    #[must_use]
    pub fn users_of_certificate(&self, domain: &Domain) -> Vec<DeploymentName> {
        let named = |tls: &TlsMode, of: &str| match tls {
            TlsMode::Auto => of == domain.as_str(),
            TlsMode::Imported(name) => name == domain.as_str(),
            TlsMode::Off => false,
        };
        let owners = self.deployments().map(|deployment| &deployment.name);
        let uses = |owner: &&DeploymentName| {
            let routes = self.active_revision(owner).into_iter().flat_map(|r| &r.routes);
            routes
                .filter(|r| self.route_owner(&r.domain, &r.path) == Some(owner))
                .any(|route| named(&route.tls, &route.domain))
        };
        owners.filter(uses).cloned().collect()
    }
}

/// Parses a domain for which a CA may issue a certificate. Returns `None` for names of private networks.
fn parse_public(domain: &str) -> Option<Domain> {
    domain.parse::<Domain>().ok().filter(|domain| !domain.is_private())
}
