//! Runs the DNS server for containers with the names from the newest network configuration.

use std::{
    collections::{BTreeMap, BTreeSet},
    net::{IpAddr, SocketAddr},
    sync::Arc,
};

use jaco_model::model::{NodeName, NodeNetworkConfig};
use jaco_net::dns::{DnsSockets, Listening, Names, QueryCounters, Resolver, Responders, Zone};
use jaco_state::assignment::NameServers;
use tokio::sync::watch;

use super::{dns_forwarders::build_container_forwarders, dns_zone::Naming, plan::SharedNetworks};

/// The gateways where the DNS server listens, and the errors of those where it cannot.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct DnsListenerStatus {
    pub(crate) bound: BTreeSet<IpAddr>,
    pub(crate) failed: BTreeMap<IpAddr, String>,
    /// Index of the network configuration that the answers come from.
    pub(crate) index: u64,
}

impl DnsListenerStatus {
    fn from_status(listeners: &BTreeMap<SocketAddr, Listening>, index: u64) -> Self {
        let mut summary = Self { index, ..Self::default() };
        for (at, listening) in listeners {
            match listening {
                Listening::Bound => {
                    summary.bound.insert(at.ip());
                }
                Listening::Failed(error) => {
                    let cause = std::error::Error::source(&**error).map(ToString::to_string);
                    let cause = cause.map(|cause| format!(": {cause}")).unwrap_or_default();
                    summary.failed.insert(at.ip(), format!("{error}{cause}"));
                }
            }
        }
        summary
    }
}

/// Answers queries until the node stops. The names are updated before the server listens on a new address.
pub(crate) async fn serve_dns(
    node: NodeName,
    settings: Naming,
    counters: Arc<QueryCounters>,
    sockets: Arc<dyn DnsSockets>,
    mut network_config: watch::Receiver<Option<Arc<NodeNetworkConfig>>>,
    mut name_servers: watch::Receiver<NameServers>,
    status_sender: watch::Sender<DnsListenerStatus>,
) {
    let empty_zone = Zone::new(&Names::of(node));
    let forwarders = settings.forwarders.clone();
    let resolver = Resolver::with_counters(empty_zone, forwarders, settings.patience, counters);
    let responders = Responders::start_with(Arc::clone(&resolver), sockets);
    let mut listeners = responders.watch();
    let mut index = 0;
    loop {
        if let Some(network_config) = network_config.borrow_and_update().clone() {
            let forwarders =
                build_container_forwarders(&network_config, &name_servers.borrow_and_update());
            resolver.set_container_forwarders(forwarders);
            let shared = SharedNetworks::from_config(&network_config).groups();
            let zone = Zone::with_shared(&settings.build_names(&network_config), &shared);
            if !zone.left_out().is_empty() {
                tracing::debug!(names = ?zone.left_out(),
                    "these names are not valid in DNS and are not answered");
            }
            resolver.swap(zone);
            responders.set(settings.listen_addresses(&network_config));
            index = network_config.index;
        }
        let new_status = DnsListenerStatus::from_status(&listeners.borrow_and_update(), index);
        let changed = new_status.failed != status_sender.borrow().failed;
        status_sender.send_if_modified(|current| {
            let differs = *current != new_status;
            *current = new_status.clone();
            differs
        });
        for (at, why) in new_status.failed.iter().filter(|(at, _)| changed && at.is_loopback()) {
            tracing::warn!(%at, why,
                "cannot answer DNS queries of host programs; check `dns.listen` in jacod.yaml");
        }
        tokio::select! {
            changed = network_config.changed() => if changed.is_err() { return },
            Ok(()) = name_servers.changed() => {}
            Ok(()) = listeners.changed() => {}
        }
    }
}
