//! Runs the phases of a domain with the client, like an issuer: from a dry run at one CA to a certificate of another,
//! while issuers change.

use std::{sync::Mutex, time::Duration};

use async_trait::async_trait;
use jaco_ingress::{
    Certificate,
    acme::{
        AcmeClient, Cause, OrderRequest, PlacedOrder, Publisher,
        phase::{
            IssuanceAction, IssuanceFacts, IssuanceOutcome, IssuanceSettings, IssuanceStep, step,
        },
    },
};
use jaco_model::model::{
    AcmeOrder, CertificateValidity, Challenge, ChallengeKind, Domain, IssuanceAttempt,
    IssuancePhase, IssuanceProgress, Timestamp,
};
use zeroize::Zeroizing;

use crate::acme::lab::{Options, TestCa, domain, limits, now};

/// The state that survives a change of the issuer.
struct ReplicatedState {
    domain: Domain,
    settings: IssuanceSettings,
    row: Mutex<IssuanceProgress>,
    served: Mutex<Option<(Certificate, CertificateValidity)>>,
    /// The time by which the clock was set forward.
    clock_offset: Mutex<Duration>,
    phases: Mutex<Vec<IssuancePhase>>,
}

impl ReplicatedState {
    fn now(&self) -> Timestamp {
        now().after(*self.clock_offset.lock().unwrap())
    }

    fn write(&self, row: &IssuanceProgress) {
        let mut phases = self.phases.lock().unwrap();
        if phases.last() != Some(&row.phase) {
            phases.push(row.phase);
        }
        *self.row.lock().unwrap() = row.clone();
    }

    fn step(&self, outcome: Option<(u32, &IssuanceOutcome)>) -> IssuanceStep {
        let certificate = self.served.lock().unwrap().as_ref().map(|(_, validity)| *validity);
        let facts = IssuanceFacts { now: self.now(), certificate, window: None, outcome };
        let row = self.row.lock().unwrap().clone();
        let next = step(&row, &self.domain, &self.settings, &facts);
        self.write(&next.row);
        next
    }
}

/// The publisher of one attempt.
struct AttemptPublisher<'a> {
    ca: &'a TestCa,
    replicated: &'a ReplicatedState,
    attempt: u32,
}

#[async_trait]
impl Publisher for AttemptPublisher<'_> {
    async fn keep(&self, order: &PlacedOrder) -> Result<(), Cause> {
        let kept = AcmeOrder {
            directory: self.ca.directory.clone(),
            url: order.url.clone(),
            sealed_key: order.key.as_bytes().to_vec(),
        };
        let placed = self.replicated.row.lock().unwrap().placed(self.attempt, kept);
        self.replicated.write(&placed.ok_or("the attempt is over")?);
        Ok(())
    }

    async fn publish(&self, challenge: &Challenge) -> Result<(), Cause> {
        self.ca.node.publish(challenge).await
    }

    async fn withdraw(&self, challenge: &Challenge) {
        self.ca.node.withdraw(challenge).await;
    }
}

/// The two CAs, each with an account.
struct Cas {
    staging: (TestCa, Zeroizing<String>),
    production: (TestCa, Zeroizing<String>),
}

/// Runs an issuer until there is a certificate.
async fn run_issuer(replicated: &ReplicatedState, cas: &Cas) {
    let mut ended: Option<(u32, IssuanceOutcome)> = None;
    loop {
        let next = replicated.step(ended.as_ref().map(|(attempt, outcome)| (*attempt, outcome)));
        ended = None;
        let (ca, account) = match next.action {
            IssuanceAction::Wait { .. } => return,
            IssuanceAction::GiveUp { until } => {
                let wait = until.since(replicated.now());
                *replicated.clock_offset.lock().unwrap() += wait;
                continue;
            }
            IssuanceAction::OrderAtStaging => &cas.staging,
            IssuanceAction::OrderAtProduction | IssuanceAction::Renew => &cas.production,
        };
        let resume = next.row.order.as_ref().map(|order| PlacedOrder {
            url: order.url.clone(),
            key: String::from_utf8(order.sealed_key.clone()).unwrap().into(),
        });
        let attempt = next.row.attempt;
        let publisher = AttemptPublisher { ca, replicated, attempt };
        let client = AcmeClient::new(&ca.directory, Some(&ca.root), limits()).unwrap();
        let domain = &replicated.domain;
        let challenge = ChallengeKind::Http01;
        let order = OrderRequest { domain, challenge, replaces: None, resume };
        let outcome = match client.obtain(account, order, &publisher).await {
            Ok(obtained) => {
                if next.row.phase.attempt() != Some(IssuanceAttempt::Staging) {
                    *replicated.served.lock().unwrap() =
                        Some((obtained.certificate, obtained.validity));
                }
                IssuanceOutcome::Obtained(obtained.validity)
            }
            Err(error) => IssuanceOutcome::Failed(error.failure()),
        };
        ended = Some((attempt, outcome));
    }
}

#[tokio::test]
async fn issuers_come_and_go_and_each_ca_makes_one_certificate() {
    let options = || Options { rejected_nonces: 15, ..Options::default() };
    let Some(staging) = TestCa::start(options()).await else { return };
    let Some(production) = TestCa::start(options()).await else { return };
    let settings =
        IssuanceSettings::new(true, &production.directory, Some(&staging.directory), false);
    let at_staging = staging.account().await;
    let at_production = production.account().await;
    let cas = Cas { staging: (staging, at_staging), production: (production, at_production) };
    let replicated = ReplicatedState {
        domain: domain("shop.example"),
        settings,
        row: Mutex::new(IssuanceProgress::new(now())),
        served: Mutex::default(),
        clock_offset: Mutex::default(),
        phases: Mutex::default(),
    };

    let mut term = Duration::from_millis(60);
    let terms = async {
        while tokio::time::timeout(term, run_issuer(&replicated, &cas)).await.is_err() {
            term = term.mul_f32(1.25);
        }
    };
    tokio::time::timeout(Duration::from_secs(60), terms).await.unwrap();

    let phases = replicated.phases.lock().unwrap().clone();
    assert_eq!(phases, [IssuancePhase::Staging, IssuancePhase::Promoting, IssuancePhase::Issued]);
    assert_eq!((cas.staging.0.certificates(), cas.production.0.certificates()), (1, 1));
    let row = replicated.row.lock().unwrap().clone();
    assert_eq!((row.order, row.failures), (None, 0));
    let served = replicated.served.lock().unwrap();
    let checked = jaco_ingress::tls::check_certificate(
        &served.as_ref().unwrap().0.chain,
        &served.as_ref().unwrap().0.key,
        &replicated.domain,
        now(),
    );
    checked.unwrap();
}
