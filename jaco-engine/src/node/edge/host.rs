//! Gives the API and the tasks of the edge access to this host's network and DNS provider.

use std::{collections::BTreeSet, io, net::IpAddr, sync::Arc};

use async_trait::async_trait;
use jaco_control::rpc::OwnEdge;
use jaco_ingress::DnsProvider;
use jaco_model::{
    error::{ApiError, ErrorCode},
    model::{Domain, is_public_address, units},
    pb,
};
use jaco_net::edge::{AddressRole, FloatingError, HostInterfaces, find_network};

use super::{describe, hook::AddressHook};
use crate::node::dependencies::{EdgeOptions, NodeDependencies};

/// The number of probes before an address counts as free. A single one may get lost.
const SURVEY_PROBES: usize = 5;

/// The means with which this node leads clients to the cluster.
pub(super) struct NodeEdge {
    options: EdgeOptions,
    pub(super) hook: Option<AddressHook>,
    dns: Option<Arc<dyn DnsProvider>>,
    /// The addresses of the listeners for HTTP and HTTPS; absent without an ingress.
    listeners: Option<Vec<IpAddr>>,
}

fn refuse(reason: impl Into<String>) -> ApiError {
    ApiError::new(ErrorCode::ValidationFailed, reason)
}

impl NodeEdge {
    pub(super) fn new(dependencies: &NodeDependencies) -> Self {
        let options = dependencies.edge.clone();
        let listeners = dependencies.ingress.as_ref().map(|ingress| {
            [ingress.http, ingress.https].into_iter().flatten().map(|at| at.ip()).collect()
        });
        Self {
            hook: options.hook.as_deref().map(AddressHook::new),
            dns: dependencies.acme.as_ref().and_then(|acme| acme.dns.clone()),
            options,
            listeners,
        }
    }

    pub(super) fn has_ingress(&self) -> bool {
        self.listeners.is_some()
    }

    pub(super) fn has_dns_provider(&self) -> bool {
        self.dns.is_some()
    }

    /// Returns whether the routes are served on an address.
    fn listens_on(&self, address: IpAddr) -> bool {
        let covers = |bound: &IpAddr| {
            *bound == address || (bound.is_unspecified() && (bound.is_ipv6() || address.is_ipv4()))
        };
        self.listeners.as_ref().is_some_and(|listeners| listeners.iter().all(covers))
    }

    /// Returns the interfaces, or the reason why this node's configuration rules an address out.
    pub(super) fn find_interfaces(
        &self,
        address: IpAddr,
    ) -> Result<Arc<dyn HostInterfaces>, &'static str> {
        let interfaces = self.options.interfaces.clone();
        let interfaces = interfaces.ok_or("the node does not manage its host's network")?;
        if !self.listens_on(address) {
            return Err("`http_addr` and `https_addr` in jacod.yaml do not cover it");
        }
        Ok(interfaces)
    }

    /// Checks that this host could take an address now.
    pub(super) async fn check_network(
        &self,
        interfaces: &dyn HostInterfaces,
        address: IpAddr,
    ) -> Result<(), FloatingError> {
        if self.hook.is_none() {
            return interfaces.check(address).await;
        }
        match find_network(&interfaces.list_addresses().await?, address) {
            Ok(_) | Err(FloatingError::NoNetwork) => Ok(()),
            Err(error) => Err(error),
        }
    }

    /// Returns the configured addresses, or else the first public one of each family.
    pub(super) async fn list_public_addresses(&self) -> Result<BTreeSet<IpAddr>, FloatingError> {
        let configured = &self.options.public_addresses;
        let (Some(interfaces), true) = (&self.options.interfaces, configured.is_empty()) else {
            return Ok(configured.clone());
        };

        let all = interfaces.list_addresses().await?;
        let own =
            all.iter().filter(|held| held.role == AddressRole::Own).map(|held| held.network.addr());
        let public: Vec<_> =
            own.filter(|ip| is_public_address(*ip) && self.listens_on(*ip)).collect();

        // Hosts behind NAT have public IPv6 addresses, which alone would lock out most clients.
        let Some(ipv4) = public.iter().find(|ip| ip.is_ipv4()) else { return Ok(BTreeSet::new()) };
        let ipv6 = public.iter().find(|ip| ip.is_ipv6());
        Ok(ipv6.into_iter().chain([ipv4]).copied().collect())
    }

    fn find_provider(&self) -> Result<&dyn DnsProvider, ApiError> {
        self.dns.as_deref().ok_or_else(|| refuse("it has no DNS provider"))
    }

    async fn survey_network(
        &self,
        interfaces: &dyn HostInterfaces,
        address: IpAddr,
    ) -> Result<pb::AddressSurvey, FloatingError> {
        self.check_network(interfaces, address).await?;
        let is_held = has_floating_address(interfaces, address).await?;

        let mut rival = None;
        for _ in 0..SURVEY_PROBES {
            if rival.is_none() && self.hook.is_none() {
                rival = interfaces.probe(address).await?.map(|machine| machine.to_string());
            }
        }
        Ok(pb::AddressSurvey { obstacle: None, rival, is_held })
    }
}

/// Returns whether the kernel has an address that this daemon or the previous one has added.
pub(super) async fn has_floating_address(
    interfaces: &dyn HostInterfaces,
    address: IpAddr,
) -> Result<bool, FloatingError> {
    let all = interfaces.list_addresses().await?;
    Ok(all.iter().any(|held| held.role == AddressRole::Floating && held.network.addr() == address))
}

#[async_trait]
impl OwnEdge for NodeEdge {
    async fn survey_address(&self, address: IpAddr) -> Result<pb::AddressSurvey, ApiError> {
        let blocked = |why| Ok(pb::AddressSurvey { obstacle: Some(why), ..Default::default() });
        let interfaces = match self.find_interfaces(address) {
            Ok(interfaces) => interfaces,
            Err(why) => return blocked(why.to_owned()),
        };
        if let Some(hook) = &self.hook {
            hook.check(address).await.map_err(|error| refuse(describe(&error)))?;
        }

        match self.survey_network(&*interfaces, address).await {
            Ok(survey) => Ok(survey),
            Err(error @ FloatingError::OwnAddress) => Err(refuse(error.to_string())),
            Err(error) => blocked(describe(&error)),
        }
    }

    async fn read_records(&self, name: &Domain) -> Result<BTreeSet<IpAddr>, ApiError> {
        self.find_provider()?.list_addresses(name).await.map_err(|error| refuse(describe(&error)))
    }

    async fn write_records(
        &self,
        name: &Domain,
        wanted: &BTreeSet<IpAddr>,
    ) -> Result<BTreeSet<IpAddr>, ApiError> {
        let old = self.read_records(name).await?;
        if old == *wanted {
            return Ok(old);
        }

        tracing::info!(%name, ?old, new = ?wanted, "changing the DNS records");
        let written = self.find_provider()?.set_addresses(name, wanted).await;
        written.map_err(|error| refuse(describe(&error)))?;

        // A script that knows only challenges may succeed without doing anything.
        if self.read_records(name).await? != *wanted {
            let wanted = units::join(wanted);
            return Err(refuse(format!(
                "the DNS provider accepted {wanted}, but does not list them"
            )));
        }
        Ok(old)
    }

    async fn resolve(&self, domain: &str) -> Option<io::Result<BTreeSet<IpAddr>>> {
        if !self.options.resolves_domains {
            return None;
        }
        let found = tokio::net::lookup_host((domain, 0)).await;
        Some(found.map(|addresses| addresses.map(|at| at.ip()).collect()))
    }
}
