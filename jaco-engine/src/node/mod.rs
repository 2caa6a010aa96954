//! Runs one node. This is the only module that connects the control plane with the crates that act on the host:
//! `jaco-runtime`, `jaco-net` and `jaco-ingress`.
//!
//! In: a [`NodeConfig`] and the node's dependencies. Out: a running [`Node`]. The module builds the parts in
//! order, starts them, and stops them in reverse order. It must not decide anything about the cluster.
//! Everything durable is in the data directory, and a restart resumes from there.

mod backups;
mod builder;
mod config;
mod consensus;
mod containers;
mod data_check;
mod data_dir;
mod dependencies;
mod edge;
mod error;
mod host_network;
mod images;
mod ingress;
mod membership;
mod metrics;
pub(crate) mod monitoring;
mod mounts;
mod network;
mod optional;
mod parts;
mod repos;
mod restore;
mod sockets;
mod start;
mod status;
mod supervisor;
mod tasks;
#[cfg(any(test, feature = "testing"))]
#[doc(hidden)]
pub mod testing;
mod transfers;
mod upgrades;
mod watchdog;
mod web;

use std::{
    net::{IpAddr, SocketAddr},
    sync::Arc,
    time::Duration,
};

use jaco_client::Client;
use jaco_control::rpc::Membership;
use jaco_model::model::{Identity, NodeName};
use jaco_state::scheduler::standby::Departure;
use tokio::{sync::watch, task::JoinHandle};
use tokio_util::sync::{CancellationToken, DropGuard};

pub use builder::Builder;
pub use config::{NodeConfig, host_name};
#[doc(hidden)]
pub use containers::fence_record::fence_after_failure;
pub use data_check::check_data;
pub(crate) use data_dir::DataDirectory;
#[doc(hidden)]
pub use dependencies::EdgeOptions;
pub use dependencies::IngressOptions;
pub use error::NodeError;
#[doc(hidden)]
pub use jaco_control::repos::NodeRepos;
pub use metrics::NotReady;
pub use network::{dns_zone::Naming, mesh::Mesh};
pub use restore::RestoreError;
pub use sockets::SocketStore;
pub use status::readiness::Readiness;
#[doc(hidden)]
pub use watchdog::Watchdog;
pub use web::WebAccess;

use self::{
    ingress::served::NodeIngress,
    membership::{departure::DepartureNotice, restart::RestartAnnouncement},
    metrics::NodeObserver,
    sockets::NodeSockets,
};
pub use jaco_control::mount_table::{MountTable, PathRestriction};
// A builder takes these.
pub use jaco_control::{control::AcmeOptions, rpc::Peers};

/// Maximum duration of a complete shutdown, after the requests of clients have ended.
const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(20);

/// A running node. Dropping it stops it without waiting for the end; [`Node::shutdown`] waits.
#[derive(Debug)]
pub struct Node {
    name: NodeName,
    advertised: Arc<watch::Sender<(SocketAddr, SocketAddr)>>,
    metrics_addr: Option<SocketAddr>,
    client: Client,
    web: WebAccess,
    supervisor: JoinHandle<()>,
    stop: CancellationToken,
    membership: watch::Receiver<Option<Arc<Membership>>>,
    readiness: watch::Receiver<Readiness>,
    observer: Arc<NodeObserver>,
    ingress: NodeIngress,
    sockets: NodeSockets,
    restart: RestartAnnouncement,
    withdrawal: DepartureNotice,
    departure: DepartureNotice,
    watchdog: Watchdog,
    #[cfg(any(test, feature = "testing"))]
    pub(crate) containers: std::sync::Weak<dyn jaco_control::rpc::Containers>,
    _stop_when_dropped: DropGuard,
}

/// Reports that a node did not stop in time. The rest of it was aborted.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("the node did not stop within {} s", SHUTDOWN_TIMEOUT.as_secs())]
pub struct StopTimeout;

impl Node {
    /// Returns a builder for a node with this configuration and the default dependencies.
    pub fn builder(config: NodeConfig) -> Builder {
        Builder::new(config)
    }

    /// Returns a client inside this process. It has all permissions. As with `jaco apply` on a node, containers that write to a
    /// directory next to the manifest get the directory itself, not a copy.
    #[must_use]
    pub fn client(&self) -> Client {
        self.client.clone()
    }

    /// Returns what a web interface of this node needs: TLS, and clients with the permissions of its visitors.
    #[must_use]
    pub fn web_access(&self) -> WebAccess {
        self.web.clone()
    }

    /// Returns the name of this node.
    #[must_use]
    pub fn name(&self) -> &NodeName {
        &self.name
    }

    /// Returns the address of the operator API for clients and other nodes. The port opens once there is a
    /// cluster.
    #[must_use]
    pub fn api_addr(&self) -> SocketAddr {
        self.advertised.borrow().0
    }

    /// Changes the IP address that other nodes and clients use, for example because the host has got another one. The
    /// node reports it to the cluster. Its ports stay open at the configured addresses.
    pub fn set_advertised_ip(&self, ip: IpAddr) {
        self.advertised.send_if_modified(|(api, raft)| {
            let differs = api.ip() != ip;
            api.set_ip(ip);
            raft.set_ip(ip);
            differs
        });
    }

    /// Returns the address that serves `/metrics`, `/healthz` and `/readyz`, if there is one.
    #[must_use]
    pub fn metrics_addr(&self) -> Option<SocketAddr> {
        self.metrics_addr
    }

    /// Returns the current metrics in the text format of Prometheus, whether they are served or not.
    pub async fn metrics(&self) -> String {
        self.observer.text().await
    }

    /// Checks that the node can do its work now: it is [ready](Readiness::Ready), in contact with the leader,
    /// and able to run containers.
    ///
    /// # Errors
    /// [`NotReady`] names the reason.
    pub fn check_ready(&self) -> Result<(), NotReady> {
        self.observer.check_ready()
    }

    /// Creates a cluster on this node. Its first operator token gets the name `token_name`. The token is for clients of other
    /// programs and hosts: [`Self::client`] needs none. Backups also need a recovery key, which this method does not create;
    /// the documentation of the crate has an example.
    ///
    /// # Errors
    /// `cluster_already_initialized` if the node already belongs to a cluster.
    pub async fn init(
        &self,
        token_name: &Identity,
    ) -> Result<jaco_client::Initialized, jaco_client::Error> {
        self.client.cluster_init(token_name.as_str()).await
    }

    /// Returns the cluster's status as this node sees it. This also works before there is a cluster.
    ///
    /// # Errors
    /// Fails if the node is shutting down.
    pub async fn status(&self) -> Result<jaco_model::model::ClusterStatus, jaco_client::Error> {
        self.client.cluster_status().await
    }

    /// Returns the state and the raft log of the cluster while the node is a member.
    #[cfg_attr(any(docsrs, not(feature = "testing")), doc(hidden))]
    #[must_use]
    pub fn membership(&self) -> Option<Arc<Membership>> {
        self.membership.borrow().clone()
    }

    /// Returns a receiver for changes of the node's readiness.
    #[must_use]
    pub fn readiness(&self) -> watch::Receiver<Readiness> {
        self.readiness.clone()
    }

    /// Ends the node at once, like `kill -9`: it does not finish, flush or announce anything. The caller must
    /// disable the node's storage, network and engine first, because parts of the node may still use them for a
    /// moment.
    #[cfg(any(test, feature = "testing"))]
    pub async fn kill(mut self) {
        let membership = self.membership();
        self.supervisor.abort();
        let _ = (&mut self.supervisor).await;
        drop(self);
        if let Some(membership) = membership {
            let raft = membership.raft.clone();
            drop(membership);
            tokio::spawn(async move { raft.shutdown(SHUTDOWN_TIMEOUT).await });
        }
    }

    /// Waits until the node has stopped, for whatever reason.
    pub async fn stopped(&mut self) {
        let _ = (&mut self.supervisor).await;
    }

    /// Returns the means to check that the node's main loops run.
    #[doc(hidden)]
    #[must_use]
    pub fn watchdog(&self) -> Watchdog {
        self.watchdog.clone()
    }

    /// Finishes the requests of clients, which takes up to 16 seconds, and then stops all parts in reverse order. Containers
    /// keep running, and their volumes do not fail over meanwhile. Only if the cluster cannot be told that, the writers of
    /// such volumes stop. If this node leads the cluster, another one does so from then on.
    ///
    /// Before all that, the node hands its floating address over, and waits for a load balancer that checks its health.
    ///
    /// # Errors
    /// [`StopTimeout`] if a part does not stop in time. It is aborted then.
    pub async fn shutdown(self) -> Result<(), StopTimeout> {
        self.depart(Departure::Stop).await
    }

    /// Works like [`Self::shutdown`], for a node that is started again at once. The other nodes wait for it for a minute,
    /// before they consider it down and replace its replicas.
    ///
    /// # Errors
    /// As [`Self::shutdown`].
    pub async fn shutdown_for_restart(self) -> Result<(), StopTimeout> {
        self.depart(Departure::Restart).await
    }

    /// Works like [`Self::shutdown`], for a host that is about to shut down or reboot. It stops the writers of volumes with
    /// a standing copy, and waits up to a minute until the copies have all their writes.
    ///
    /// # Errors
    /// As [`Self::shutdown`].
    pub async fn shutdown_with_host(self) -> Result<(), StopTimeout> {
        self.depart(Departure::Shutdown).await
    }

    async fn depart(self, departure: Departure) -> Result<(), StopTimeout> {
        self.withdrawal.give(departure).await;
        self.ingress.shut_down(&self.sockets).await;
        self.departure.give(departure).await;
        hand_over(self.membership()).await;
        if departure == Departure::Restart {
            self.restart.make().await;
        }
        self.stop_parts().await
    }

    async fn stop_parts(mut self) -> Result<(), StopTimeout> {
        self.stop.cancel();
        match tokio::time::timeout(SHUTDOWN_TIMEOUT, &mut self.supervisor).await {
            Ok(_) => Ok(()),
            Err(_) => {
                self.supervisor.abort();
                // It holds the lock of the data directory until it is dropped.
                let _ = (&mut self.supervisor).await;
                Err(StopTimeout)
            }
        }
    }
}

/// Lets another node lead, if this one does. Otherwise, the cluster would have no leader for some seconds, in which the other
/// nodes stop their singletons.
async fn hand_over(membership: Option<Arc<Membership>>) {
    if let Some(membership) = membership {
        membership.raft.hand_over().await;
    }
}
