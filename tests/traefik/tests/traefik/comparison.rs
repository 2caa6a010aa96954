//! Gives a set to both proxies, sends requests to them, and collects the faults.

use std::{collections::BTreeMap, fmt};

use crate::{
    backends::Backends,
    certificate::ProxyCertificate,
    client::{ClientRequest, ProxyOutcome},
    ingress::{self, IngressUnderTest},
    label_set::LabelSet,
    rule::{self, FaultKind},
    traefik::{self, ReferenceTraefik},
};

/// A request with which JACO breaks the rule.
pub(crate) struct Fault {
    pub(crate) kind: FaultKind,
    pub(crate) set: LabelSet,
    pub(crate) request: ClientRequest,
    pub(crate) traefik: ProxyOutcome,
    jaco: ProxyOutcome,
    traefik_errors: Vec<String>,
}

impl fmt::Display for Fault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "{:?}\n{}", self.kind, self.set)?;
        writeln!(f, "request: {}", self.request)?;
        writeln!(f, "Traefik: {:?}", self.traefik)?;
        writeln!(f, "JACO:    {:?}", self.jaco)?;
        for error in &self.traefik_errors {
            writeln!(f, "Traefik logged: {error}")?;
        }
        Ok(())
    }
}

/// Numbers of requests, which show that a comparison is not vacuous.
#[derive(Default)]
pub(crate) struct RequestCounts {
    pub(crate) sent: usize,
    pub(crate) served_by_traefik: usize,
    pub(crate) served_by_both: usize,
    /// The requests that Traefik challenged or refused.
    pub(crate) guarded: usize,
}

impl RequestCounts {
    pub(crate) fn add(&mut self, other: &Self) {
        self.sent += other.sent;
        self.served_by_traefik += other.served_by_traefik;
        self.served_by_both += other.served_by_both;
        self.guarded += other.guarded;
    }

    fn record(&mut self, traefik: &ProxyOutcome, jaco: &ProxyOutcome) {
        self.sent += 1;
        match (traefik, jaco) {
            (ProxyOutcome::Served(_), ProxyOutcome::Served(_)) => {
                self.served_by_traefik += 1;
                self.served_by_both += 1;
            }
            (ProxyOutcome::Served(_), _) => self.served_by_traefik += 1,
            (ProxyOutcome::Refused(_), _) => self.guarded += 1,
            _ => {}
        }
    }
}

/// The result for a set that JACO accepts.
pub(crate) struct SetReport {
    pub(crate) counts: RequestCounts,
    /// The first fault of each kind.
    pub(crate) faults: BTreeMap<FaultKind, Fault>,
}

pub(crate) struct Comparison {
    pub(crate) traefik: ReferenceTraefik,
    pub(crate) jaco: IngressUnderTest,
}

impl Comparison {
    /// Starts the backends and the ingress. Returns `None` if this machine has no Traefik.
    pub(crate) async fn start() -> Option<Self> {
        let binary = traefik::find_binary()?;
        let backends = Backends::start().await;
        let certificate = ProxyCertificate::new();
        let traefik = ReferenceTraefik::new(binary, backends.clone(), &certificate);
        let jaco = IngressUnderTest::start(backends, &certificate).await;
        Some(Self { traefik, jaco })
    }

    /// Compares both proxies. Returns JACO's reason if it refuses the set.
    pub(crate) async fn run(
        &mut self,
        set: &LabelSet,
        requests: &[ClientRequest],
    ) -> Result<SetReport, String> {
        let routes = ingress::translate(set)?;
        self.jaco.load(&routes);
        self.traefik.load(set).await;

        let mut counts = RequestCounts::default();
        let mut faults = BTreeMap::new();
        for request in requests {
            let jaco = self.jaco.send(request).await;
            let verdict = rule::judge(&mut self.traefik, request, &jaco).await;
            counts.record(&verdict.traefik, &jaco);

            let Some(kind) = verdict.fault else { continue };
            faults.entry(kind).or_insert_with(|| Fault {
                kind,
                set: set.clone(),
                request: request.clone(),
                traefik: verdict.traefik,
                jaco,
                traefik_errors: self.traefik.errors().to_vec(),
            });
        }
        Ok(SetReport { counts, faults })
    }
}
