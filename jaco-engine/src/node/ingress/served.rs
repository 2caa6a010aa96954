//! The ingress of this node as it is now: routes, certificates and listeners. The ingress task writes it; the
//! API, the metrics and the heartbeats read it.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{Arc, Weak},
    time::Duration,
};

use jaco_control::rpc::OwnEdge;
use jaco_ingress::{Ingress, Limits, l4::Port, tls::Resolver};
use jaco_model::model::NodeName;
use tokio::sync::watch;
use tokio_util::{sync::CancellationToken, task::TaskTracker};

use crate::node::sockets::NodeSockets;

/// Time for the requests that are open when the node begins to stop. New ones are accepted meanwhile. It is short enough
/// that a new version is ready within 30 seconds after the former one was told to stop.
const OPEN_REQUESTS_TIMEOUT: Duration = Duration::from_secs(10);

/// The listeners of a node with the error of each one that could not be opened. Names are `http`, `https`, or
/// port and protocol such as `5432/tcp`.
pub(crate) type ListenerErrors = BTreeMap<String, Option<String>>;

/// The proxy, the certificates and the listeners of a node. Clones share the same values.
#[derive(Debug, Clone)]
pub(crate) struct NodeIngress {
    /// Proxy with the current routes.
    pub(crate) ingress: Ingress,
    /// Selects the certificate for a TLS connection.
    pub(crate) resolver: Arc<Resolver>,
    /// Open and failed listeners.
    pub(crate) listeners: Arc<watch::Sender<ListenerErrors>>,
    /// The published ports that are open, by the names of their listeners.
    pub(crate) ports: watch::Sender<BTreeMap<String, Port>>,
    /// Raft index of the state that is served. `None` while nothing is served.
    pub(crate) index: Arc<watch::Sender<Option<u64>>>,
    /// Raft index of the state whose virtual addresses and names are active. `None` while the node manages none.
    pub(crate) network_index: Arc<watch::Sender<Option<u64>>>,
    /// The nodes that have stopped responding to this one.
    pub(crate) silent_nodes: watch::Sender<BTreeSet<NodeName>>,
    /// The floating address and the DNS provider, while the node is a member.
    pub(crate) edge: watch::Sender<Option<Weak<dyn OwnEdge>>>,
    /// Closes the listeners because the process ends.
    pub(crate) stop: CancellationToken,
    /// The tasks that have open listeners.
    pub(crate) serving: TaskTracker,
}

impl NodeIngress {
    pub(crate) fn new(limits: Limits) -> Self {
        Self {
            ingress: Ingress::new(limits),
            resolver: Arc::new(Resolver::serving_nameless_clients()),
            listeners: Arc::new(watch::Sender::new(BTreeMap::new())),
            ports: watch::Sender::default(),
            index: Arc::new(watch::Sender::new(None)),
            network_index: Arc::new(watch::Sender::new(None)),
            silent_nodes: watch::Sender::default(),
            edge: watch::Sender::default(),
            stop: CancellationToken::new(),
            serving: TaskTracker::new(),
        }
    }

    /// Finishes the open requests and closes the listeners for good. The rest of the node must still run.
    pub(crate) async fn shut_down(&self, sockets: &NodeSockets) {
        self.ingress.retire_connections(OPEN_REQUESTS_TIMEOUT).await;
        sockets.leave_to_store();
        self.stop.cancel();
        self.serving.close();
        self.serving.wait().await;
    }
}
