//! What the hosts reach outside the cluster: a Git server, their LAN, a DNS provider and clients.

use std::{
    collections::BTreeMap,
    net::{IpAddr, Ipv4Addr},
    sync::{Arc, Mutex},
};

use jaco_engine::{
    node::{AcmeOptions, EdgeOptions, IngressOptions},
    testing::{Cluster, NodeOutcomes, TrafficSource},
};
use jaco_git::testing::FakeForge;
use jaco_ingress::testing::FakeDns;
use jaco_model::sync::LockExt as _;
use jaco_net::testing::FakeLan;

use super::SitePlan;

/// An address of the LAN that belongs to no host.
pub const FLOATING_ADDRESS: IpAddr = IpAddr::V4(Ipv4Addr::new(10, 0, 0, 50));
/// The name under which clients find the cluster.
pub const DNS_NAME: &str = "edge.example.com";

/// The systems outside the cluster. They exist in every run, and the plan says which ones the nodes use.
pub struct Surroundings {
    /// The Git server.
    pub forge: FakeForge,
    /// The network on which clients reach the hosts.
    pub lan: FakeLan,
    /// The provider of the zone of [`DNS_NAME`].
    pub dns: Arc<FakeDns>,
    pub(crate) traffic: Traffic,
}

/// What each host's ingress has counted since its last report.
pub(crate) type Traffic = Arc<Mutex<BTreeMap<usize, NodeOutcomes>>>;

/// The counters of one host's ingress.
struct SimulatedIngress {
    traffic: Traffic,
    host: usize,
}

impl TrafficSource for SimulatedIngress {
    fn take_outcomes(&self) -> NodeOutcomes {
        self.traffic.lock_anyway().remove(&self.host).unwrap_or_default()
    }
}

/// Returns the address of a host on the internet.
#[must_use]
pub fn public_address(host: usize) -> IpAddr {
    [203, 0, 113, host as u8].into()
}

impl Surroundings {
    pub(super) fn new() -> Self {
        let dns = Arc::new(FakeDns::new("example.com"));
        Self {
            forge: FakeForge::default(),
            lan: FakeLan::default(),
            dns,
            traffic: Traffic::default(),
        }
    }

    /// Connects the nodes of a host to the systems of a plan.
    pub(super) fn connect(&self, cluster: &mut Cluster, at: usize, plan: &SitePlan) {
        if plan.has_traffic {
            let traffic = Arc::clone(&self.traffic);
            cluster.set_traffic(at, Arc::new(SimulatedIngress { traffic, host: at }));
        }

        let engine = cluster.host(at).engine().clone();
        let add_image = move |name: &str| engine.add_built_image(name);
        let repo_tools = plan.has_forge.then(|| self.forge.connect(add_image));
        let edge = plan.has_edge.then(|| self.describe_edge(at));

        cluster.configure(at, move |mut builder| {
            if let Some(tools) = &repo_tools {
                builder = builder.repo_tools(Arc::clone(tools));
            }
            if let Some((edge, acme)) = edge.clone() {
                builder = builder.ingress(IngressOptions::default()).edge(edge).acme(acme);
            }
            builder
        });
    }

    fn describe_edge(&self, at: usize) -> (EdgeOptions, AcmeOptions) {
        let mut edge = EdgeOptions::default();
        edge.interfaces = Some(self.lan.connect(at));
        edge.public_addresses.insert(public_address(at));

        let dns = Arc::clone(&self.dns);
        (edge, AcmeOptions { enabled: false, dns: Some(dns), ..AcmeOptions::default() })
    }
}
