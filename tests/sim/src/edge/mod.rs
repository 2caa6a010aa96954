//! Runs a floating address and DNS records through faults and planned work.
//!
//! Clients are served again in time, planned work does not interrupt them, and afterwards exactly
//! one host has the address, the records list the nodes, and the cluster reports both truthfully.

mod incident;
mod visitor;

use std::{
    collections::BTreeSet,
    fmt,
    net::{IpAddr, Ipv4Addr},
    sync::Arc,
    time::Duration,
};

use jaco_engine::{
    node::{AcmeOptions, EdgeOptions, IngressOptions},
    testing::{Cluster, cluster::host_name},
};
use jaco_ingress::{DnsProvider as _, testing::FakeDns};
use jaco_model::model::{EdgeSettings, ProblemKind};
use jaco_net::testing::FakeLan;
use rand::{RngExt as _, SeedableRng as _, rngs::StdRng};
use tokio::time::Instant;

pub use self::incident::Incident;
use self::visitor::Visitor;
use crate::{
    Options, Report,
    invariants::Violation,
    ledger::Site,
    run::{scratch, simulate},
    trace::Trace,
    upgrade::UpgradePlan,
};

const ADDRESS: IpAddr = IpAddr::V4(Ipv4Addr::new(10, 0, 0, 50));
const NAME: &str = "edge.example.com";
const INCIDENTS: usize = 3;
const LONGEST_INCIDENT_MS: u64 = 40_000;
/// The time within which a lost node must be out of the records.
const REMOVAL_TIME: Duration = Duration::from_secs(30);
/// The time after an incident within which a second holder must have given way.
const YIELD_TIME: Duration = Duration::from_secs(4);
const WAIT_TIMEOUT: Duration = Duration::from_secs(150);
const POLL_INTERVAL: Duration = Duration::from_millis(250);

type Checked = Result<(), Violation>;

/// The usual length of a run, within which its upgrade ends.
const RUN_TIME: Duration = Duration::from_secs(80);

/// Runs a seed on this thread, with simulated time.
#[must_use]
pub fn run(options: Options) -> Report {
    simulate(async {
        let upgrade = UpgradePlan::draw(options.seed, RUN_TIME);
        let mut run = EdgeRun::start(options.seed, upgrade, Trace::new(options.trace)).await;
        let result = Box::pin(run.check_incidents()).await;
        run.site.conclude(result, run.trace).await
    })
}

/// Hosts on one network, with a floating address, a DNS provider and a client.
pub struct EdgeRun {
    site: Site,
    lan: FakeLan,
    dns: Arc<FakeDns>,
    visitor: Visitor,
    rng: StdRng,
    trace: Trace,
    began: Instant,
    _directory: tempfile::TempDir,
}

impl EdgeRun {
    /// Starts the hosts, and sets the address and the name.
    pub async fn start(seed: u64, upgrade: UpgradePlan, trace: Trace) -> Self {
        let began = Instant::now();
        let directory = scratch();
        let lan = FakeLan::default();
        let dns = Arc::new(FakeDns::new("example.com"));
        let prepare = |cluster: &mut Cluster, at| equip_host(cluster, at, &lan, &dns);
        let site = Box::pin(Site::start_with(directory.path(), seed, upgrade, prepare)).await;

        let visitor = Visitor::start(lan.clone());
        let rng = StdRng::seed_from_u64(seed);
        let run = Self { site, lan, dns, visitor, rng, trace, began, _directory: directory };
        run.configure().await;
        run
    }

    async fn configure(&self) {
        let is_ready = async || {
            let state = self.site.state();
            self.site.is_whole() && state.edge().reports.len() == state.nodes().count()
        };
        self.wait_until(is_ready).await;

        let client = self.site.client();
        let set = client.set_setting(EdgeSettings::FLOATING_ADDRESS, &ADDRESS.to_string()).await;
        set.expect("the address is free");
        client.set_setting(EdgeSettings::DNS_NAME, NAME).await.expect("the zone exists");
    }

    async fn check_incidents(&mut self) -> Checked {
        for _ in 0..INCIDENTS {
            let incident = Incident::draw(&mut self.rng);
            // Short incidents end in the middle of a move.
            let longest = if self.rng.random() { LONGEST_INCIDENT_MS } else { 6_000 };
            let time = Duration::from_millis(self.rng.random_range(100..longest));
            Box::pin(self.check(incident, time)).await?;
        }
        Ok(())
    }

    /// Lets an incident last for some time, and checks its consequences.
    ///
    /// # Errors
    /// The invariant that it has broken.
    pub async fn check(&mut self, incident: Incident, time: Duration) -> Checked {
        let holder = self.settle().await?;
        let head_start = self.rng.random_range(0..2_000);
        self.pass(Duration::from_millis(head_start)).await;
        self.visitor.take_longest_outage();

        let leader = self.site.cluster.leader();
        self.note(format_args!("{incident:?} for {time:.1?}; holder {holder}, leader {leader:?}"));
        Box::pin(self.begin(incident, holder)).await;
        // The rival has just made its last change, and its problem may end from now on.
        if incident == Incident::RecordsOverwritten {
            self.check_report(ProblemKind::DnsRecords).await?;
        }
        self.pass(time).await;
        let successor = self.lan.find_receiver(ADDRESS);
        let records = self.list_records().await;
        if incident == Incident::Restore {
            self.check_suspension().await?;
        }

        self.note(format_args!("  it ends; holder {successor:?}, records {records:?}"));
        Box::pin(self.end(incident, holder)).await;
        self.pass(YIELD_TIME).await;
        let holders = self.lan.list_holders(ADDRESS);
        let last = self.settle().await?;
        let outage = self.visitor.take_longest_outage();
        self.note(format_args!("  holder {last}; {incident:?} has cost {outage:.2?}"));

        let broken = |invariant, what: String| Err(Violation { invariant, what });
        let has_lasted = time >= REMOVAL_TIME;
        if holders.len() > 1 {
            return broken("one host has the address", format!("{holders:?} have it"));
        }
        if outage > incident.allowed_outage() {
            return broken("clients are served in time", format!("they waited for {outage:.2?}"));
        }
        if has_lasted && successor.is_some_and(|successor| successor != holder) && last == holder {
            return broken("the address does not move back", format!("{holder} has it again"));
        }
        let is_stale = incident.must_change_records() && records.contains(&public_address(holder));
        if records.is_empty() || (has_lasted && is_stale) {
            return broken("the records follow the nodes", format!("they were {records:?}"));
        }
        Ok(())
    }

    /// Checks that a restored cluster leaves the clients alone, and says so.
    async fn check_suspension(&self) -> Checked {
        self.check_report(ProblemKind::FloatingAddress).await?;
        self.check_report(ProblemKind::DnsRecords).await?;
        let holders = self.lan.list_holders(ADDRESS);
        if holders.is_empty() {
            return Ok(());
        }
        let what = format!("{holders:?} have the address");
        Err(Violation { invariant: "a restored cluster waits for its operator", what })
    }

    async fn check_report(&self, kind: ProblemKind) -> Checked {
        let is_reported = async || {
            let problems = self.site.client().problems().await.unwrap_or_default();
            problems.iter().any(|problem| problem.kind == kind)
        };
        if self.wait_until(is_reported).await {
            return Ok(());
        }
        Err(Violation { invariant: "the operator is told", what: format!("no problem {kind}") })
    }

    /// Waits until the network, the provider and the status agree, and returns the holder.
    async fn settle(&self) -> Result<usize, Violation> {
        let all: BTreeSet<_> = self.site.hosts().map(public_address).collect();
        let is_settled = async || {
            let [holder] = self.lan.list_holders(ADDRESS)[..] else { return false };
            if !self.site.is_whole() || self.list_records().await != all {
                return false;
            }
            let status = self.site.client().edge_status().await.unwrap_or_default();
            let address = status.floating_address.filter(|address| address.problem.is_none());
            let records = status.dns_records.filter(|records| records.problem.is_none());

            self.lan.find_receiver(ADDRESS) == Some(holder)
                && address.is_some_and(|address| address.holder == Some(host_name(holder)))
                && records.is_some_and(|records| records.addresses == all)
                && status.excluded_nodes.is_empty()
        };
        let is_settled = self.wait_until(is_settled).await;

        let holders = self.lan.list_holders(ADDRESS);
        if is_settled {
            return Ok(holders[0]);
        }
        let records = self.list_records().await;
        let what = format!("{holders:?}, {records:?}, {:?}", self.site.state().edge());
        Err(Violation { invariant: "the status names the one holder and all nodes", what })
    }

    async fn list_records(&self) -> BTreeSet<IpAddr> {
        let name = NAME.parse().expect("the name is valid");
        self.dns.list_addresses(&name).await.expect("the zone exists")
    }

    async fn overwrite_records(&self) {
        let name = NAME.parse().expect("the name is valid");
        self.dns.set_addresses(&name, &[ADDRESS].into()).await.expect("the zone exists");
    }

    async fn pass(&self, time: Duration) {
        self.site.pass(time).await;
    }

    /// Returns false if a condition does not hold in time.
    async fn wait_until(&self, holds: impl AsyncFn() -> bool) -> bool {
        let deadline = Instant::now() + WAIT_TIMEOUT;
        while Instant::now() < deadline {
            self.pass(POLL_INTERVAL).await;
            if holds().await {
                return true;
            }
        }
        false
    }

    fn note(&mut self, what: fmt::Arguments<'_>) {
        self.trace.note(self.began.elapsed(), what);
    }
}

fn public_address(host: usize) -> IpAddr {
    [203, 0, 113, host as u8].into()
}

fn equip_host(cluster: &mut Cluster, at: usize, lan: &FakeLan, dns: &Arc<FakeDns>) {
    let mut edge = EdgeOptions::default();
    edge.interfaces = Some(lan.connect(at));
    edge.public_addresses.insert(public_address(at));
    let dns = Arc::clone(dns);
    let acme = AcmeOptions { enabled: false, dns: Some(dns), ..AcmeOptions::default() };

    cluster.configure(at, move |builder| {
        builder.ingress(IngressOptions::default()).edge(edge.clone()).acme(acme.clone())
    });
}
