//! Derives this node's network configuration from the newest state.

use std::{collections::BTreeSet, sync::Arc, time::Duration};

use jaco_control::rpc::Membership;
use jaco_model::{
    model::{NodeName, NodeNetworkConfig, Protocol},
    sync::replace_if_different,
};
use jaco_state::assignment::{NameServers, name_servers, node_network_config};
use tokio::{sync::watch, time::sleep};

use super::silent_nodes::avoid_nodes;
use crate::node::containers::documents::OpenedDocuments;

/// Changes within this time are handled together.
const COALESCE_DELAY: Duration = Duration::from_millis(20);

/// Channels for the network configuration and the DNS servers of containers.
pub(crate) struct NetworkConfigSenders {
    pub(crate) network_configs: watch::Sender<Option<Arc<NodeNetworkConfig>>>,
    pub(crate) name_servers: watch::Sender<NameServers>,
    /// Index of the newest state that both were made from.
    pub(crate) index: watch::Sender<u64>,
}

/// Derives the configuration from every newest state until the state machine stops. An unchanged configuration
/// causes no notification. `ingress_ports` are the ports of this node's HTTP and HTTPS listeners.
pub(crate) async fn project_network_config(
    membership: Arc<Membership>,
    ingress_ports: BTreeSet<(u16, Protocol)>,
    mut silent_nodes: watch::Receiver<BTreeSet<NodeName>>,
    projections: NetworkConfigSenders,
) {
    let NetworkConfigSenders { network_configs, name_servers: servers, index } = projections;
    let mut state = membership.subscribe_to_local_view();
    let mut documents = OpenedDocuments::new(membership.keyring.clone());
    loop {
        let newest = state.newest();
        let (mut next, own_servers) = documents.project_with(&newest, |documents| {
            let own_servers = name_servers(&newest, membership.id, documents);
            (node_network_config(&newest, membership.id, documents), own_servers)
        });
        servers.send_if_modified(|current| replace_if_different(current, own_servers));
        if let Some(network_config) = &mut next {
            network_config.served.extend(&ingress_ports);
            avoid_nodes(network_config, &silent_nodes.borrow_and_update());
        }
        network_configs.send_if_modified(|current| {
            let differs = !is_same_config(current.as_deref(), next.as_ref());
            if differs {
                *current = next.map(Arc::new);
            }
            differs
        });
        index.send_replace(newest.index());
        tokio::select! {
            changed = state.changed() => if changed.is_err() { return },
            Ok(()) = silent_nodes.changed() => continue,
        }
        sleep(COALESCE_DELAY).await;
    }
}

/// Compares two configurations without the index of their state.
fn is_same_config(a: Option<&NodeNetworkConfig>, b: Option<&NodeNetworkConfig>) -> bool {
    match (a, b) {
        (None, None) => true,
        (Some(a), Some(b)) => *a == NodeNetworkConfig { index: a.index, ..b.clone() },
        _ => false,
    }
}
