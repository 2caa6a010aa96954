//! Obtains certificates for the domains of routes, renews them, and removes expired ones that no route uses.
//!
//! Every step of a domain is written before it is executed, so that another leader can continue. Attempts and queries
//! run in the background and end with the term. This task must not contact anything but the CA, and places only orders
//! that a row demands.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};

use async_trait::async_trait;
use jaco_ingress::acme::phase::{
    IssuanceAction, IssuanceFacts, IssuanceStep, start_over, step_with_extra_time,
};
use jaco_model::{
    error::{ApiError, ErrorCode},
    model::{
        CertificateValidity, Digest, Domain, IssuancePhase, IssuanceProgress, RenewalWindow,
        Timestamp,
    },
};
use jaco_state::{
    command::{AdvanceIssuance, Command, DeleteCertificate},
    state::{Issuance, State},
};
use tokio::task::{AbortHandle, JoinSet};

use super::{
    Issuer, IssuerContext,
    attempt::{run_attempt, validity},
    certificate::is_from_other_ca,
};
use crate::control::driver::Task;

/// Maximum number of domains whose certificates are obtained at a time; the others wait.
const MAX_ATTEMPTS: usize = 16;
/// Delay before the domains that wait are checked again.
const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// Delay before a CA is asked again that did not say when to renew.
const QUERY_DELAY: Duration = Duration::from_secs(6 * 60 * 60);
/// Minimum time between two queries about a certificate.
const MIN_QUERY_DELAY: Duration = Duration::from_secs(60);
/// Maximum time between two queries about a certificate. The CA suggests an earlier renewal if it must revoke it.
const MAX_QUERY_DELAY: Duration = Duration::from_secs(24 * 60 * 60);

/// Executes the next step of every domain.
pub(in crate::control) struct Certs {
    context: IssuerContext,
    attempts: JoinSet<()>,
    /// The running attempt of each domain.
    running: BTreeMap<Domain, (u32, AbortHandle)>,
    queries: JoinSet<RenewalAnswer>,
    /// The CA's renewal information for each certificate.
    renewals: BTreeMap<Domain, RenewalInfo>,
}

/// The CA's renewal information for one certificate.
struct RenewalInfo {
    /// The fingerprint of the certificate.
    certificate: Digest,
    window: Option<RenewalWindow>,
    /// Time of the next query; absent while one is running.
    next_query: Option<Timestamp>,
}

/// The CA's answer about the renewal of a certificate.
struct RenewalAnswer {
    domain: Domain,
    certificate: Digest,
    answer: Option<(RenewalWindow, Duration)>,
}

impl Certs {
    pub(in crate::control) fn new(context: IssuerContext) -> Self {
        Self {
            context,
            attempts: JoinSet::new(),
            running: BTreeMap::new(),
            queries: JoinSet::new(),
            renewals: BTreeMap::new(),
        }
    }

    /// Decides the next step of a domain: a new row to write, or an action of the present one.
    async fn step(&self, state: &State, domain: &Domain, now: Timestamp) -> DomainStep {
        let present = state.issuances().find(domain);
        let row = present.map_or_else(|| IssuanceProgress::new(now), |present| present.row.clone());
        let renewal = self.renewals.get(domain).and_then(|renewal| renewal.window);
        let issuer = &self.context.issuer;
        let served = issuer.present_certificate(state, domain);
        // A certificate of another CA is served until there is one of this CA.
        let row = match served {
            None if state.certificates().contains(domain) => start_over(&row, now),
            _ => row,
        };
        let decided = |certificate: Option<CertificateValidity>| {
            let facts = IssuanceFacts { now, certificate, window: renewal, outcome: None };
            step_with_extra_time(&row, domain, &issuer.settings(), &facts, issuer.extra_time())
        };
        let mut decision = decided(served.map(|c| validity(c)));
        // The cache on disk is read only when a request to the CA would follow.
        let begins = row.phase.attempt().is_none() && decision.row.phase.attempt().is_some();
        let cached = match served {
            None if begins => self.context.cached(domain, now).await,
            _ => None,
        };
        let cached = cached.and_then(|c| issuer.stored(domain, &c, now));
        let cached = cached.filter(|c| !is_from_other_ca(c, &issuer.options.directory));
        if let Some(found) = &cached {
            decision = decided(Some(validity(found)));
        }
        let IssuanceStep { row: next, action } = decision;
        if present.is_some_and(|present| present.row == next) {
            return DomainStep::Act { row: next, action };
        }
        let certificate = cached.filter(|_| next.phase == IssuancePhase::Issued);
        let issuance = Issuance {
            domain: domain.clone(),
            row: next,
            challenges: Vec::new(),
            version: present.map_or(0, |present| present.version),
        };
        DomainStep::Write(Box::new(AdvanceIssuance { issuance, certificate }))
    }

    /// Removes the expired certificates that no route uses. Returns the time at which the next one expires.
    async fn remove_expired(
        &self,
        state: &State,
        now: Timestamp,
    ) -> Result<Option<Timestamp>, ApiError> {
        let unrenewed =
            state.certificates().iter().filter(|(domain, _)| state.is_unrenewed(domain));
        let (expired, valid): (Vec<_>, Vec<_>) = unrenewed.partition(|(_, c)| c.not_after <= now);
        for (domain, _) in expired {
            if !state.is_unused(domain) {
                continue;
            }
            let command = Command::DeleteCertificate(DeleteCertificate { domain: domain.clone() });
            match self.context.propose.propose(None, command).await {
                // A route may use it again.
                Err(ApiError {
                    code: ErrorCode::Conflict | ErrorCode::CertificateNotFound,
                    ..
                })
                | Ok(_) => {}
                Err(error) => return Err(error),
            }
        }
        Ok(valid.into_iter().map(|(_, certificate)| certificate.not_after).min())
    }

    /// Starts an attempt, unless it is running.
    fn start_attempt(&mut self, domain: &Domain, attempt: u32) {
        let made = self.running.get(domain);
        if made.is_some_and(|(number, task)| *number == attempt && !task.is_finished()) {
            return;
        }
        let task = self.attempts.spawn(run_attempt(self.context.clone(), domain.clone(), attempt));
        if let Some((_, former)) = self.running.insert(domain.clone(), (attempt, task)) {
            former.abort();
        }
    }

    /// Ends the attempts of domains without a route, and stores the answers of the CA.
    fn tidy(&mut self, wanted: &BTreeSet<Domain>, now: Timestamp) {
        while self.attempts.try_join_next().is_some() {}
        self.running.retain(|domain, (_, task)| {
            if !wanted.contains(domain) {
                task.abort();
            }
            !task.is_finished() && wanted.contains(domain)
        });
        self.renewals.retain(|domain, _| wanted.contains(domain));
        while let Some(finished) = self.queries.try_join_next() {
            let Ok(RenewalAnswer { domain, certificate, answer }) = finished else { continue };
            let Some(renewal) = self.renewals.get_mut(&domain) else { continue };
            if renewal.certificate == certificate {
                renewal.window = answer.map(|(window, _)| window);
                renewal.next_query = Some(now.after(query_delay(answer.map(|(_, pause)| pause))));
            }
        }
    }

    /// Asks the CA when a certificate is to be renewed, if a query is due. Returns the time of the next check.
    fn query_ca(&mut self, state: &State, domain: &Domain, now: Timestamp) -> Option<Timestamp> {
        let certificate = state.certificates().find(domain)?;
        let fingerprint = certificate.fingerprint;
        match self.renewals.get(domain).filter(|renewal| renewal.certificate == fingerprint) {
            Some(RenewalInfo { next_query: None, .. }) => return Some(now.after(POLL_INTERVAL)),
            Some(RenewalInfo { next_query: Some(at), .. }) if *at > now => return Some(*at),
            _ => {}
        }
        let kept = self.renewals.get(domain).filter(|renewal| renewal.certificate == fingerprint);
        let window = kept.and_then(|renewal| renewal.window);
        let renewal = RenewalInfo { certificate: fingerprint, window, next_query: None };
        self.renewals.insert(domain.clone(), renewal);
        let issuer = Arc::clone(&self.context.issuer);
        let domain = domain.clone();
        let chain = certificate.chain.clone();
        self.queries.spawn(async move {
            let answer = fetch_renewal_window(&issuer, &domain, &chain).await;
            RenewalAnswer { domain, certificate: fingerprint, answer }
        });
        Some(now.after(POLL_INTERVAL))
    }
}

/// Returns the delay before the next query. `asked` is the delay that the CA asks for.
fn query_delay(asked: Option<Duration>) -> Duration {
    asked.unwrap_or(QUERY_DELAY).clamp(MIN_QUERY_DELAY, MAX_QUERY_DELAY)
}

/// Returns when the CA wants a certificate to be renewed, and when to ask again. `None` if the CA does not say.
async fn fetch_renewal_window(
    issuer: &Issuer,
    domain: &Domain,
    chain: &str,
) -> Option<(RenewalWindow, Duration)> {
    let client = issuer.client(&issuer.options.directory).ok()?;
    match client.fetch_renewal_window(chain).await {
        Ok(window) => window,
        Err(error) => {
            tracing::debug!(%domain, %error, "the CA does not say when to renew");
            None
        }
    }
}

/// The next step of a domain.
enum DomainStep {
    /// Write this row. Its action follows once the state contains it.
    Write(Box<AdvanceIssuance>),
    /// Execute the action of the present row.
    Act { row: IssuanceProgress, action: IssuanceAction },
}

impl DomainStep {
    /// Returns true if the step starts an attempt for a domain that has none.
    fn begins(&self) -> bool {
        matches!(self, Self::Write(next) if next.issuance.row.phase.attempt().is_some())
    }
}

#[async_trait]
impl Task for Certs {
    fn name(&self) -> &'static str {
        "certs"
    }

    async fn pass(&mut self, state: Arc<State>) -> Result<Option<Timestamp>, ApiError> {
        let now = self.context.clock.now();
        let next_expiry = self.remove_expired(&state, now).await?;
        if !self.context.issuer.options.enabled {
            return Ok(next_expiry);
        }
        let wanted: BTreeSet<Domain> = state.domains_to_obtain().map(|(d, _)| d).collect();
        self.tidy(&wanted, now);
        let is_busy = |domain: &Domain| {
            state.issuances().find(domain).is_some_and(|i| i.row.phase.attempt().is_some())
        };
        let mut busy = wanted.iter().filter(|domain| is_busy(domain)).count();
        let mut due = Vec::from_iter(next_expiry);
        for domain in &wanted {
            let next = self.step(&state, domain, now).await;
            if next.begins() && !is_busy(domain) {
                if busy >= MAX_ATTEMPTS {
                    due.push(now.after(POLL_INTERVAL));
                    continue;
                }
                busy += 1;
            }
            match next {
                DomainStep::Write(next) => {
                    self.context.advance(*next).await?;
                }
                DomainStep::Act { row, action } => {
                    match action {
                        IssuanceAction::OrderAtStaging
                        | IssuanceAction::OrderAtProduction
                        | IssuanceAction::Renew => {
                            self.start_attempt(domain, row.attempt);
                            due.push(row.deadline);
                        }
                        IssuanceAction::Wait { until } => due.extend(until),
                        IssuanceAction::GiveUp { until } => due.push(until),
                    }
                    if row.phase == IssuancePhase::Issued {
                        due.extend(self.query_ca(&state, domain, now));
                    }
                }
            }
        }
        Ok(due.into_iter().min())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_ca_is_asked_about_renewals_at_least_once_a_day() {
        for (asked, expected) in [
            (None, QUERY_DELAY),
            (Some(0), MIN_QUERY_DELAY),
            (Some(3600), Duration::from_secs(3600)),
            (Some(365 * 24 * 3600), MAX_QUERY_DELAY),
        ] {
            assert_eq!(query_delay(asked.map(Duration::from_secs)), expected);
        }
    }
}
