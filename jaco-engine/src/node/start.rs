//! Starts the parts of a node in order.

use std::sync::Arc;

use futures::{FutureExt as _, future::BoxFuture};
use jaco_control::rpc::{self, UnixSocket};
use tokio::{net::UnixListener, sync::mpsc};

use super::{
    Node,
    builder::Builder,
    data_dir::MemberFile,
    error::NodeError,
    metrics::{self, MetricsListener, NodeObserver},
    supervisor::{NodeSupervisor, SupervisorRequest},
};

/// A node whose parts are built but not started.
pub(super) struct AssembledNode {
    pub(super) supervisor: NodeSupervisor,
    pub(super) requests: mpsc::Receiver<SupervisorRequest>,
    pub(super) member: Option<MemberFile>,
    pub(super) socket: Option<(UnixSocket, UnixListener)>,
    pub(super) observer: Arc<NodeObserver>,
    /// The listener for metrics and health checks.
    pub(super) metrics_listener: Option<MetricsListener>,
}

/// Builds and starts a node.
///
/// The type of the future is hidden, because the code of an `async` method is compiled where it is awaited: each program
/// that starts a node would compile raft and the gRPC servers again.
#[inline(never)]
pub(super) fn start_node(builder: Builder) -> BoxFuture<'static, Result<Node, NodeError>> {
    async move { builder.assemble().await?.start().await }.boxed()
}

impl AssembledNode {
    async fn start(self) -> Result<Node, NodeError> {
        let Self { mut supervisor, requests, member, socket, observer, metrics_listener } = self;
        let metrics_addr = metrics_listener.as_ref().map(|listener| listener.address);
        if let Some(listener) = metrics_listener {
            let parts = &supervisor.membership.node;
            let until = parts.stop.child_token();
            parts.listeners.spawn(metrics::serve(listener, Arc::clone(&observer), until));
        }
        if let Err(error) = supervisor.membership.resume(member).await {
            supervisor.shut_down().await;
            return Err(error);
        }
        let parts = &supervisor.membership.node;
        if let Some((api, raft)) = &parts.ports {
            // Nobody answers there while the node belongs to no cluster.
            api.refuse_connections();
            raft.refuse_connections();
        }
        let (dial, incoming) = mpsc::channel(16);
        parts.serve(parts.server.clone(), rpc::duplex(incoming), &parts.stop);
        if let Some((file, listener)) = socket {
            supervisor.socket = Some(file);
            parts.serve(parts.server.clone(), rpc::local(listener), &parts.stop);
        }
        let (visitors, visits) = mpsc::channel(16);
        parts.serve(parts.server.clone(), rpc::from_visitors(visits), &parts.stop);
        let dependencies = &parts.dependencies;
        let web = super::WebAccess {
            visitors,
            membership: parts.membership.subscribe(),
            resolver: Arc::clone(&dependencies.node_ingress.resolver),
            certificate: parts.data_dir.path().join("web.pem"),
            url: Arc::clone(&parts.dependencies.monitoring.dashboard_url),
            ports: dependencies.daemon_ports.clone(),
        };
        let sockets = dependencies.sockets.clone();
        let until = parts.stop.clone();
        let storing = sockets.store_when_ready(dependencies.readiness.subscribe());
        parts.listeners.spawn(async move {
            until.run_until_cancelled(storing).await;
        });
        let name = parts.name.clone();
        let advertised = Arc::clone(&parts.advertised);
        let client = jaco_client::Client::from_own_node(rpc::client(dial));
        let stop = parts.stop.clone();
        let membership = parts.membership.subscribe();
        let readiness = dependencies.readiness.subscribe();
        #[cfg(any(test, feature = "testing"))]
        let containers = Arc::downgrade(&parts.api.containers);
        let ingress = dependencies.node_ingress.clone();
        let sockets = dependencies.sockets.clone();
        let restart = parts.restart.clone();
        let withdrawal = parts.withdrawal.clone();
        let departure = parts.departure.clone();
        let watchdog = parts.watchdog.clone();
        let supervisor = tokio::spawn(supervisor.run(requests));
        tracing::info!(node = %name, "node started");
        let guard = stop.clone().drop_guard();
        Ok(Node {
            name,
            advertised,
            metrics_addr,
            client,
            web,
            supervisor,
            stop,
            membership,
            readiness,
            observer,
            ingress,
            sockets,
            restart,
            withdrawal,
            departure,
            watchdog,
            #[cfg(any(test, feature = "testing"))]
            containers,
            _stop_when_dropped: guard,
        })
    }
}
