//! Runs a cluster in this process: whole nodes on simulated hosts.
//!
//! In: hosts, starts, stops and faults. Out: clients of the nodes, their states, and the containers and files
//! on their hosts. Everything runs on the caller's tokio runtime; with paused time, hours pass within moments.
//! Only the files in the data directories exist outside of the process.

use std::{
    net::SocketAddr,
    path::{Path, PathBuf},
    sync::{Arc, Weak},
};

use jaco_client::Client;
use jaco_control::{
    mount_table::MountTable,
    rpc::{Containers, Membership, Peers, VolumeData},
};
use jaco_model::{
    error::{ApiError, ErrorCode},
    model::{self, Identity, NodeId, NodeName, Timestamp},
};
use jaco_raft::raft::{RaftStatus, RaftStorage, RaftTiming};
use jaco_runtime::{ContainerRuntime, testing::FakeRuntime};
use jaco_state::state::State;
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;
use tonic::transport::Channel;

use super::{
    SimulatedClock, SimulatedDisk, SimulatedNetwork, TrafficSource,
    engine::{EngineChangeObserver, EngineLink, NoObserver},
};
use crate::{Builder, Node, NodeConfig, NodeError};

/// Initial time of the simulated hosts.
pub const EPOCH: Timestamp = Timestamp(1_800_000_000_000);

/// The file in a data directory that holds its node at an earlier version.
const HELD_VERSION: &str = "upgrade/held-version";

/// A cluster of whole nodes on simulated hosts.
pub struct Cluster {
    root: PathBuf,
    seed: u64,
    timing: RaftTiming,
    observer: Arc<dyn EngineChangeObserver>,
    network: SimulatedNetwork,
    hosts: Vec<Host>,
}

impl std::fmt::Debug for Cluster {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Cluster").field("hosts", &self.hosts).finish_non_exhaustive()
    }
}

/// A simulated host. Its disk, engine and clock remain when its node stops.
pub struct Host {
    name: NodeName,
    data: PathBuf,
    address: SocketAddr,
    engine: FakeRuntime,
    disk: SimulatedDisk,
    clock: SimulatedClock,
    hangs: watch::Sender<bool>,
    frozen: watch::Sender<bool>,
    peers: Arc<dyn Peers>,
    mounts: MountTable,
    traffic: Option<Arc<dyn TrafficSource>>,
    configure: Box<dyn Fn(Builder) -> Builder + Send + Sync>,
    /// True if the next node starts held at an earlier version, although it has no cluster.
    starts_held: bool,
    process: Option<NodeProcess>,
}

/// The simulated network has no streams between nodes, like nodes of an earlier version.
struct NoStreams;

impl Peers for NoStreams {
    fn channel(&self, to: &model::Node) -> Result<Channel, ApiError> {
        let message = format!("the simulated node {} answers no streams", to.name);
        Err(ApiError::new(ErrorCode::VersionMismatch, message))
    }
}

/// A running node.
struct NodeProcess {
    node: Node,
    runtime: Arc<dyn ContainerRuntime>,
    ended: CancellationToken,
}

impl std::fmt::Debug for Host {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let is_alive = self.process.is_some();
        f.debug_struct("Host").field("name", &self.name).field("is_alive", &is_alive).finish()
    }
}

impl Cluster {
    /// Creates a cluster without hosts. Data directories are created below `root`. The seed determines all
    /// random values.
    #[must_use]
    pub fn new(root: &Path, seed: u64) -> Self {
        Self {
            root: root.to_owned(),
            seed,
            timing: RaftTiming::default(),
            observer: Arc::new(NoObserver),
            network: SimulatedNetwork::seeded(seed),
            hosts: Vec::new(),
        }
    }
    /// Sets the raft timing of nodes that are started later.
    #[must_use]
    pub fn timing(mut self, timing: RaftTiming) -> Self {
        self.timing = timing;
        self
    }
    /// Sets the observer of nodes that are started later.
    #[must_use]
    pub fn observer(mut self, observer: Arc<dyn EngineChangeObserver>) -> Self {
        self.observer = observer;
        self
    }
    /// Starts a cluster with this many nodes, named `a`, `b` and so on. The first node creates it, and the
    /// others join.
    ///
    /// # Panics
    /// Panics if a node does not start or cannot join.
    pub async fn of(root: &Path, size: usize) -> Self {
        Self::new(root, 0).with_members(size).await
    }

    /// Starts nodes on this many hosts, which are added if necessary. The first node creates the cluster, and the others join.
    ///
    /// # Panics
    /// As [`Self::of`].
    pub async fn with_members(mut self, size: usize) -> Self {
        for at in 0..size {
            if at == self.hosts.len() {
                self.add_host();
            }
            self.start(at).await.expect("a new node starts");
            if at == 0 {
                let holder: Identity = "admin".parse().expect("a valid name");
                let node = self.node(0).expect("the node runs");
                node.init(&holder).await.expect("the node creates a cluster");
            } else {
                self.join(at, 0).await.expect("the node joins");
            }
        }
        self
    }

    /// Adds a host with an empty disk, an empty engine and no running node. Returns its index.
    ///
    /// # Panics
    /// Panics if there are more than 255 hosts.
    pub fn add_host(&mut self) -> usize {
        let at = self.hosts.len();
        let number = u8::try_from(at + 1).expect("a handful of hosts");
        let name = host_name(at);
        self.hosts.push(Host {
            data: self.root.join(name.as_str()),
            address: SocketAddr::from(([10, 0, 0, number], 7_000)),
            engine: FakeRuntime::at(EPOCH),
            disk: SimulatedDisk::seeded(self.seed ^ (u64::from(number) << 32)),
            clock: SimulatedClock::at(EPOCH),
            hangs: watch::Sender::new(false),
            frozen: watch::Sender::new(false),
            peers: Arc::new(NoStreams),
            mounts: MountTable::from_process(),
            traffic: None,
            configure: Box::new(|builder| builder),
            starts_held: false,
            process: None,
            name,
        });
        at
    }

    /// Gives the nodes that start later on a host streams to other nodes. By default, they have none.
    pub fn set_peers(&mut self, at: usize, peers: Arc<dyn Peers>) {
        self.hosts[at].peers = peers;
    }

    /// Sets the mounts that the nodes which start later on a host see. By default, they are this
    /// process's.
    #[doc(hidden)]
    pub fn set_mounts(&mut self, at: usize, mounts: MountTable) {
        self.hosts[at].mounts = mounts;
    }

    /// Sets the requests that the nodes which start later on a host report. By default, there are
    /// none.
    #[doc(hidden)]
    pub fn set_traffic(&mut self, at: usize, source: Arc<dyn TrafficSource>) {
        self.hosts[at].traffic = Some(source);
    }

    /// Holds a host at an earlier version from the next start of its node until its upgrade is
    /// finished. The node creates or joins its cluster at that version.
    ///
    /// # Panics
    /// Panics if the data directory cannot be written.
    #[doc(hidden)]
    pub fn hold_version(&mut self, at: usize, version: &str) {
        let host = &mut self.hosts[at];
        for directory in [host.data.clone(), host.data.join("upgrade")] {
            jaco_durable::create_private_directory(&directory).expect("the root is writable");
        }
        std::fs::write(host.data.join(HELD_VERSION), version).expect("the root is writable");
        host.starts_held = true;
    }

    /// Gives the nodes which start later on a host further dependencies.
    #[doc(hidden)]
    pub fn configure(
        &mut self,
        at: usize,
        add: impl Fn(Builder) -> Builder + Send + Sync + 'static,
    ) {
        self.hosts[at].configure = Box::new(add);
    }

    /// Returns the hosts, in the order in which they were added.
    #[must_use]
    pub fn hosts(&self) -> &[Host] {
        &self.hosts
    }
    /// Returns a host.
    ///
    /// # Panics
    /// Panics if there is no host with this index.
    #[must_use]
    pub fn host(&self, at: usize) -> &Host {
        &self.hosts[at]
    }
    /// Returns the network between the hosts. The place of a host is its name.
    #[must_use]
    pub fn network(&self) -> &SimulatedNetwork {
        &self.network
    }
    /// Returns the node of a host, if it runs.
    #[must_use]
    pub fn node(&self, at: usize) -> Option<&Node> {
        self.hosts[at].process.as_ref().map(|process| &process.node)
    }

    /// Starts the node of a host from the data on its disk. Does nothing if the node runs.
    ///
    /// # Errors
    /// [`NodeError`] if the node cannot start.
    pub async fn start(&mut self, at: usize) -> Result<(), NodeError> {
        let host = &mut self.hosts[at];
        if host.process.is_some() {
            return Ok(());
        }
        let ended = CancellationToken::new();
        let mut config = NodeConfig::new(&host.data).named(host.name.clone());
        config.listen_addr = host.address;
        config.cluster_addr = SocketAddr::new(host.address.ip(), host.address.port() + 1);
        let runtime: Arc<dyn ContainerRuntime> = Arc::new(EngineLink {
            host: host.name.to_string(),
            engine: host.engine.clone(),
            node_ended: ended.clone(),
            hangs: host.hangs.subscribe(),
            frozen: host.frozen.subscribe(),
            observer: Arc::clone(&self.observer),
        });
        let disk = host.disk.clone();
        let node = (host.configure)(Node::builder(config))
            .runtime(Arc::clone(&runtime))
            .open_storage(move |path| Ok(Arc::new(disk.open(path)?) as Arc<dyn RaftStorage>))
            .clock(Arc::new(host.clock.clone()))
            .transport(self.network.port(host.name.as_str()))
            .peers(Arc::clone(&host.peers))
            .mounts(host.mounts.clone())
            .traffic(host.traffic.clone())
            .timing(self.timing.clone())
            .keep_hold(std::mem::take(&mut host.starts_held))
            .unmeasured()
            .start()
            .await?;
        host.process = Some(NodeProcess { node, runtime, ended });
        Ok(())
    }

    /// Shuts the node of a host down.
    pub async fn stop(&mut self, at: usize) {
        let Some(process) = self.hosts[at].process.take() else { return };
        // A node that does not stop in time is aborted. It must not act any more.
        let _ = process.node.shutdown().await;
        process.ended.cancel();
        self.network.sever(self.hosts[at].name.as_str());
    }

    /// Shuts the node of a host down, which announces that it will be started again at once.
    pub async fn stop_for_restart(&mut self, at: usize) {
        let Some(process) = self.hosts[at].process.take() else { return };
        let _ = process.node.shutdown_for_restart().await;
        process.ended.cancel();
        self.network.sever(self.hosts[at].name.as_str());
    }

    /// Shuts a host down in good order: first its node, and then its containers.
    #[doc(hidden)]
    pub async fn shut_down_host(&mut self, at: usize) {
        let host = &mut self.hosts[at];
        if let Some(process) = host.process.take() {
            let _ = process.node.shutdown_with_host().await;
            process.ended.cancel();
        }
        self.network.sever(host.name.as_str());
        host.engine.stop_engine().reconnect();
    }

    /// Kills the node of a host. Its containers keep running. Writes that its disk has not acknowledged may be
    /// lost.
    pub async fn crash(&mut self, at: usize) {
        let host = &mut self.hosts[at];
        let Some(process) = host.process.take() else { return };
        process.ended.cancel();
        self.network.sever(host.name.as_str());
        host.disk.crash();
        process.node.kill().await;
    }

    /// Freezes or thaws the node of a host, like `SIGSTOP` and `SIGCONT`. Its timers keep running,
    /// but it reaches neither its engine, nor the processes of its containers, nor the network.
    #[doc(hidden)]
    pub fn set_frozen(&self, at: usize, is_frozen: bool) {
        let host = &self.hosts[at];
        host.frozen.send_replace(is_frozen);
        if is_frozen {
            self.network.isolate(host.name.as_str());
        } else {
            self.network.reconnect(host.name.as_str());
        }
    }

    /// Deletes the data directory of a host. Its node must not run.
    ///
    /// # Panics
    /// Panics if the node runs, or the directory cannot be deleted.
    pub fn wipe(&mut self, at: usize) {
        let host = &self.hosts[at];
        assert!(host.process.is_none(), "{} runs", host.name);
        if host.data.exists() {
            std::fs::remove_dir_all(&host.data).expect("a directory of our own can be deleted");
        }
    }

    /// Joins the node of a host to the cluster, with a new token from the node of the host `through`.
    ///
    /// # Errors
    /// The error of the join.
    ///
    /// # Panics
    /// Panics if one of the two nodes does not run.
    pub async fn join(&self, at: usize, through: usize) -> Result<(), jaco_client::Error> {
        let issued = self.client(through).issue_join_token(None).await?;
        self.client(at).join(&issued.peer, &issued.token).await.map(drop)
    }

    /// Returns a client of a host's node with all permissions.
    ///
    /// # Panics
    /// Panics if the node does not run.
    #[must_use]
    pub fn client(&self, at: usize) -> Client {
        self.node(at).expect("the node runs").client()
    }

    /// Returns the index of the host whose node considers itself the leader.
    #[must_use]
    pub fn leader(&self) -> Option<usize> {
        let leads = |host: &Host| host.status().is_some_and(|s| s.is_leader);
        self.hosts.iter().position(leads)
    }
}

/// Returns the name of the host with this index: `a` to `z`, then `host-27` and so on.
///
/// # Panics
/// Never, because each of these names is a valid node name.
#[must_use]
pub fn host_name(at: usize) -> NodeName {
    let letter = u8::try_from(at).ok().filter(|at| *at < 26).map(|at| char::from(b'a' + at));
    let text = letter.map_or_else(|| format!("host-{}", at + 1), String::from);
    NodeName::new(text).expect("a letter, or a word with a number, is a node name")
}

impl Host {
    /// Returns the name of the host and its node.
    #[must_use]
    pub fn name(&self) -> &NodeName {
        &self.name
    }
    /// Returns the container engine.
    #[must_use]
    pub fn engine(&self) -> &FakeRuntime {
        &self.engine
    }
    /// Returns the container engine as the running node accesses it, including hangs.
    #[must_use]
    pub fn node_runtime(&self) -> Option<Arc<dyn ContainerRuntime>> {
        self.process.as_ref().map(|process| Arc::clone(&process.runtime))
    }
    /// Returns the data directory of the node.
    #[must_use]
    pub fn data_dir(&self) -> &Path {
        &self.data
    }
    /// Returns the disk.
    #[must_use]
    pub fn disk(&self) -> &SimulatedDisk {
        &self.disk
    }
    /// Returns the clock.
    #[must_use]
    pub fn clock(&self) -> &SimulatedClock {
        &self.clock
    }
    /// Sets how many milliseconds the clock of the node and its engine is ahead. A negative value puts it
    /// behind.
    pub fn set_clock_ahead(&self, milliseconds: i64) {
        self.clock.set_ahead(milliseconds);
        self.engine.set_clock_ahead(milliseconds);
    }
    /// Makes the engine stop or resume answering requests.
    pub fn set_engine_hangs(&self, hangs: bool) {
        self.hangs.send_replace(hangs);
    }
    /// Returns whether the engine has stopped answering.
    #[must_use]
    pub fn engine_hangs(&self) -> bool {
        *self.hangs.borrow()
    }
    /// Returns whether the host is held at an earlier version.
    #[doc(hidden)]
    #[must_use]
    pub fn is_held(&self) -> bool {
        self.data.join(HELD_VERSION).exists()
    }
    /// Returns whether the node runs.
    #[must_use]
    pub fn is_alive(&self) -> bool {
        self.process.is_some()
    }
    /// Returns the node's membership, if the node runs and is a member.
    #[must_use]
    pub fn membership(&self) -> Option<Arc<Membership>> {
        self.process.as_ref()?.node.membership()
    }
    /// Returns the data of the node's volumes for its peers, if the node runs and is a member.
    #[must_use]
    pub fn volume_data(&self) -> Option<Weak<dyn VolumeData>> {
        self.process.as_ref()?.node.containers.upgrade()?.volume_data().as_ref().map(Arc::downgrade)
    }
    /// Returns the containers and volumes of the node for its peers, if the node runs.
    #[doc(hidden)]
    #[must_use]
    pub fn containers(&self) -> Option<Weak<dyn Containers>> {
        Some(self.process.as_ref()?.node.containers.clone())
    }
    /// Returns the node's id, if the node runs and is a member.
    #[must_use]
    pub fn member(&self) -> Option<NodeId> {
        self.membership().map(|m| m.id)
    }
    /// Returns the node's view of the raft group.
    #[must_use]
    pub fn status(&self) -> Option<RaftStatus> {
        self.membership().map(|m| m.raft.status().borrow().clone())
    }
    /// Returns the newest state of the node.
    #[must_use]
    pub fn state(&self) -> Option<Arc<State>> {
        self.membership().map(|m| m.state.newest())
    }
}
