//! The parts of a node that exist whether it belongs to a cluster or not.

use std::{collections::BTreeMap, net::SocketAddr, path::Path, sync::Arc, time::Duration};

use futures::Stream;
use jaco_control::rpc::{Api, Membership, Server};
use jaco_model::{
    error::ApiError,
    model::{ClusterId, NodeId, NodeName},
};
use jaco_raft::raft::{RaftStatus, RaftStorage, storage::StorageError};
use jaco_state::seal::Keyring;
use tokio::{
    io::{AsyncRead, AsyncWrite},
    sync::watch,
};
use tokio_util::{sync::CancellationToken, task::TaskTracker};
use tonic::transport::server::Connected;

use super::watchdog::Watchdog;
use super::{
    config::NodeConfig,
    consensus::Consensus,
    data_dir::{DataDirectory, MemberFile},
    dependencies::NodeDependencies,
    error::NodeError,
    membership::{
        departure::DepartureNotice,
        restart::RestartAnnouncement,
        tls_ports::{HeldPorts, PortReservation},
    },
    upgrades::version::VersionHold,
};

/// Id of a cluster's first node.
pub(crate) const FIRST_NODE_ID: NodeId = NodeId(1);
/// Maximum time to stop the raft log.
const RAFT_SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(8);
/// Maximum time for open connections to end when the listeners close.
const CONNECTION_CLOSE_TIMEOUT: Duration = Duration::from_secs(2);

/// Opens the storage of the raft log.
pub(crate) type OpenStorage =
    Arc<dyn Fn(&Path) -> Result<Arc<dyn RaftStorage>, StorageError> + Send + Sync>;

/// The parts of a node, in the order in which they are built.
pub(crate) struct NodeParts {
    pub(crate) name: NodeName,
    /// The version that this node reports.
    pub(crate) version: Arc<VersionHold>,
    pub(crate) config: NodeConfig,
    pub(crate) data_dir: DataDirectory,
    pub(crate) dependencies: NodeDependencies,
    /// Opens a new storage for the raft log after the node has left its cluster.
    pub(crate) open_storage: OpenStorage,
    pub(crate) storage: Arc<dyn RaftStorage>,
    /// Addresses that other nodes and clients use: operator API and raft. They can change while the node runs.
    pub(crate) advertised: Arc<watch::Sender<(SocketAddr, SocketAddr)>>,
    /// The error of all requests while another host runs as this node.
    pub(crate) refusal: watch::Sender<Option<ApiError>>,
    /// The TLS ports, until they are opened.
    pub(crate) ports: Option<(PortReservation, PortReservation)>,
    pub(crate) _held_ports: HeldPorts,
    /// Closes the TLS ports when it is cancelled.
    pub(crate) ports_open: CancellationToken,
    pub(crate) server: Server,
    pub(crate) api: Arc<Api>,
    pub(crate) membership: watch::Sender<Option<Arc<Membership>>>,
    pub(crate) consensus: Option<Consensus>,
    pub(crate) listeners: TaskTracker,
    pub(crate) restart: RestartAnnouncement,
    /// Announces the departure while the node still serves clients.
    pub(crate) withdrawal: DepartureNotice,
    /// Announces it again when the listeners are closed.
    pub(crate) departure: DepartureNotice,
    pub(crate) watchdog: Watchdog,
    pub(crate) stop: CancellationToken,
}

impl NodeParts {
    /// Returns the addresses that other nodes and clients use now: operator API and raft.
    pub(crate) fn addresses(&self) -> (SocketAddr, SocketAddr) {
        *self.advertised.borrow()
    }

    /// Returns the raft log, and starts it at the first call.
    pub(crate) async fn open_log(&mut self, id: NodeId) -> Result<Consensus, NodeError> {
        if let Some(consensus) = &self.consensus {
            return Ok(consensus.clone());
        }
        let keyring = Keyring::open_or_create(self.data_dir.keys())?;
        let storage = Arc::clone(&self.storage);
        let consensus = Consensus::start(id, storage, &self.dependencies, keyring).await?;
        self.consensus = Some(consensus.clone());
        Ok(consensus)
    }

    /// Waits until the raft log has ended because of an error that only a restart can mend.
    pub(crate) async fn wait_for_log_failure(&self) {
        let Some(consensus) = &self.consensus else { return std::future::pending().await };
        let mut status = consensus.raft.status();
        if status.wait_for(RaftStatus::needs_restart).await.is_err() {
            // The log was stopped on purpose.
            std::future::pending().await
        }
    }

    /// Stops the raft log if it runs. Returns false if it does not run.
    pub(crate) async fn stop_log(&mut self) -> bool {
        let Some(consensus) = self.consensus.take() else { return false };
        if let Err(error) = consensus.raft.shutdown(RAFT_SHUTDOWN_TIMEOUT).await {
            tracing::error!(%error, "the raft log did not stop in time and was aborted");
        }
        true
    }

    /// Returns the membership of the node that created the cluster.
    pub(crate) fn first_member(&self, cluster: ClusterId) -> MemberFile {
        MemberFile {
            cluster,
            node: FIRST_NODE_ID,
            name: self.name.clone(),
            others: BTreeMap::new(),
        }
    }

    /// Serves connections in a background task until `until` is cancelled.
    pub(crate) fn serve<I, T>(&self, server: Server, incoming: I, until: &CancellationToken)
    where
        I: Stream<Item = std::io::Result<T>> + Send + 'static,
        T: AsyncRead + AsyncWrite + Connected<ConnectInfo: Clone> + Unpin + Send + 'static,
    {
        let serving = server.serve(incoming, until.child_token());
        let until = until.clone();
        // A peer that has lost its network never closes its connection.
        let close_timeout = async move {
            until.cancelled().await;
            tokio::time::sleep(CONNECTION_CLOSE_TIMEOUT).await;
        };
        self.listeners.spawn(async move {
            tokio::select! {
                served = serving => if let Err(error) = served {
                    tracing::error!(%error, "a listener of the API has failed");
                },
                () = close_timeout => {
                    tracing::debug!("aborting connections that did not close in time");
                }
            }
        });
    }
}
