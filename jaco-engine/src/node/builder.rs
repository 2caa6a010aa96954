//! Builds and starts a node. Every dependency can be replaced, by a value or by an `Arc` of one.

use std::{
    fmt,
    path::Path,
    sync::{Arc, Mutex, Weak},
};

use jaco_control::{
    admission::Attempts,
    contents::ContentStore,
    control::AcmeOptions,
    mount_table::MountTable,
    rpc::{Api, JoinedPeers, Peers, Server, UnixSocket},
};
use jaco_ingress::{CertStore, MemoryCertStore};
use jaco_model::{build, model::NodeName};
use jaco_net::{Bridges, EngineChains, Firewall, NoFirewall};
use jaco_raft::{
    clock::{Clock, SystemClock},
    raft::{
        DiskStorage, GrpcTransport, PeerTransport, RaftStorage, RaftTiming, storage::StorageError,
    },
};
use jaco_runtime::ContainerRuntime;
use tokio::sync::{mpsc, watch};
use tokio_util::{sync::CancellationToken, task::TaskTracker};

use super::{
    Node,
    config::{NodeConfig, host_name},
    containers::{api::EngineContainers, logs::EngineLogs, tasks::TaskEngine},
    data_dir::{DataDirectory, MemberFile},
    dependencies::{EdgeOptions, IngressOptions, NodeDependencies},
    error::NodeError,
    images::EngineImages,
    ingress::served::NodeIngress,
    membership::{
        MembershipController,
        departure::DepartureNotice,
        restart::RestartAnnouncement,
        tls_ports::{HeldPorts, PortReservation},
    },
    metrics::{MetricsListener, NodeObserver, counters::NodeCounters},
    monitoring::{NodeMonitoring, traffic::TrafficSource},
    mounts::MountReader,
    network::{dns_zone::Naming, doctor::NodeDoctor, mesh::Mesh, mesh_api::NodeMesh},
    parts::{NodeParts, OpenStorage},
    restore,
    sockets::{NodeSockets, SocketStore},
    start::{AssembledNode, start_node},
    status::{host::read_host_facts, ports::DaemonPorts, readiness::Readiness},
    supervisor::{NodeSupervisor, SupervisorHandle},
    upgrades::{NodeUpgrades, version::VersionHold},
    watchdog::Watchdog,
};

/// Collects the configuration and the dependencies of a node that is not started yet.
///
/// Only the container engine is required. [`host_network`](Self::host_network) adds what serves applications to clients.
///
/// The methods for parts with a trait, such as the container engine, take a value, or an `Arc` if the caller shares it with
/// other users.
///
/// ```
/// use std::sync::Arc;
///
/// use jaco_engine::{Node, NodeConfig, runtime::testing::FakeRuntime};
///
/// let config = || NodeConfig::new("/var/lib/app");
/// let owned = Node::builder(config()).runtime(FakeRuntime::new());
/// let engine = Arc::new(FakeRuntime::new());
/// let shared = Node::builder(config()).runtime(Arc::clone(&engine));
/// ```
#[must_use = "a builder does nothing before `start`"]
pub struct Builder {
    config: NodeConfig,
    runtime: Option<Arc<dyn ContainerRuntime>>,
    open_storage: OpenStorage,
    clock: Arc<dyn Clock>,
    read_mounts: MountReader,
    transport: Option<Arc<dyn PeerTransport>>,
    peers: Option<Arc<dyn Peers>>,
    timing: RaftTiming,
    firewall: Arc<dyn Firewall>,
    chains: Option<EngineChains>,
    bridges: Option<Bridges>,
    mesh: Option<Mesh>,
    names: Option<Naming>,
    ingress: Option<IngressOptions>,
    edge: EdgeOptions,
    repo_tools: Arc<dyn jaco_git::RepoTools>,
    acme: Option<AcmeOptions>,
    certs: Arc<dyn CertStore>,
    reports_load: bool,
    /// True if a node without a cluster stays held, to play a node of an earlier version.
    keeps_hold: bool,
    traffic: Option<Arc<dyn TrafficSource>>,
    auto_repair: bool,
    socket_store: Option<Arc<dyn SocketStore>>,
}

impl fmt::Debug for Builder {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Builder").field("config", &self.config).finish_non_exhaustive()
    }
}

impl Builder {
    pub(super) fn new(config: NodeConfig) -> Self {
        Self {
            config,
            runtime: None,
            open_storage: Arc::new(open_disk_storage),
            clock: Arc::new(SystemClock),
            read_mounts: Arc::new(MountTable::from_process),
            transport: None,
            peers: None,
            timing: RaftTiming::default(),
            firewall: Arc::new(NoFirewall::new()),
            chains: None,
            bridges: None,
            mesh: None,
            names: None,
            ingress: None,
            edge: EdgeOptions::default(),
            repo_tools: Arc::new(jaco_git::SystemTools::default()),
            acme: None,
            certs: Arc::new(MemoryCertStore::default()),
            reports_load: true,
            keeps_hold: false,
            traffic: None,
            auto_repair: true,
            socket_store: None,
        }
    }

    /// Sets the container engine.
    pub fn runtime(mut self, runtime: impl ContainerRuntime) -> Self {
        self.runtime = Some(Arc::new(runtime));
        self
    }
    /// Stores the raft log here instead of in the data directory. A node that leaves its cluster can join
    /// another one only with an empty storage: see [`Self::open_storage`].
    pub fn storage(self, storage: impl RaftStorage) -> Self {
        let storage: Arc<dyn RaftStorage> = Arc::new(storage);
        self.open_storage(move |_| Ok(Arc::clone(&storage)))
    }
    /// Stores the raft log in the storage that `open` returns. `open` receives the default directory of the
    /// log. The node calls it at its start, and again after it has left its cluster, or joined it again after a
    /// restoration. That directory is deleted by then, and the returned storage must be empty.
    pub fn open_storage(
        mut self,
        open: impl Fn(&Path) -> Result<Arc<dyn RaftStorage>, StorageError> + Send + Sync + 'static,
    ) -> Self {
        self.open_storage = Arc::new(open);
        self
    }
    /// Sets the clock.
    pub fn clock(mut self, clock: Arc<dyn Clock>) -> Self {
        self.clock = clock;
        self
    }
    /// Sets the transport to other members. The default is mutual TLS.
    pub fn transport(mut self, transport: Arc<dyn PeerTransport>) -> Self {
        self.transport = Some(transport);
        self
    }
    /// Sets the connections that forward the streams of operators to other members. The default is mutual TLS.
    pub fn peers(mut self, peers: Arc<dyn Peers>) -> Self {
        self.peers = Some(peers);
        self
    }
    /// Sets the raft timing: how quickly lost members are detected and how often the log is compacted.
    pub fn timing(mut self, timing: RaftTiming) -> Self {
        self.timing = timing;
        self
    }
    /// Sets the firewall that isolates deployments from each other. Without one, they are not isolated.
    pub fn firewall(mut self, firewall: impl Firewall + 'static) -> Self {
        self.firewall = Arc::new(firewall);
        self
    }
    /// Keeps accept rules in the chains of the container engine and of the host's firewall, so that these do not
    /// drop traffic that the cluster needs.
    pub fn engine_chains(mut self, chains: EngineChains) -> Self {
        self.chains = Some(chains);
        self
    }
    /// Configures the bridges that the container engine creates, and repairs them when other programs change
    /// them.
    pub fn bridges(mut self, bridges: Bridges) -> Self {
        self.bridges = Some(bridges);
        self
    }
    /// Sets the mesh that connects containers of different nodes. Without one, they cannot reach each other.
    pub fn mesh(mut self, mesh: Mesh) -> Self {
        self.mesh = Some(mesh);
        self
    }
    /// Answers the DNS queries of containers, and forwards those for names outside the cluster. Without it, the
    /// container engine answers, which only knows its own containers.
    pub fn names(mut self, naming: impl Into<Naming>) -> Self {
        self.names = Some(naming.into());
        self
    }
    /// Serves routes and published ports to clients. Without it, only containers can reach containers.
    pub fn ingress(mut self, options: IngressOptions) -> Self {
        self.ingress = Some(options);
        self
    }
    /// Lets the node hold the cluster's floating address.
    #[doc(hidden)]
    pub fn edge(mut self, options: EdgeOptions) -> Self {
        self.edge = options;
        self
    }
    /// Replaces the tools for Git repositories. The default ones cannot build images.
    #[doc(hidden)]
    pub fn repo_tools(mut self, tools: Arc<dyn jaco_git::RepoTools>) -> Self {
        self.repo_tools = tools;
        self
    }
    /// Turns automatic network repair off, so that an operator can examine what another program changed.
    /// `jaco doctor` still repairs on request.
    pub fn unrepaired(mut self) -> Self {
        self.auto_repair = false;
        self
    }
    /// Turns load reports to the leader off. Nodes that share a machine need this, for example simulated hosts.
    pub fn unmeasured(mut self) -> Self {
        self.reports_load = false;
        self
    }
    /// Replaces the requests that the ingress counts, for a simulated host.
    #[cfg(any(test, feature = "testing"))]
    pub(crate) fn traffic(mut self, source: Option<Arc<dyn TrafficSource>>) -> Self {
        self.traffic = source;
        self
    }
    /// Lets a node that has no cluster yet stay held at an earlier version, for a simulated host.
    #[cfg(any(test, feature = "testing"))]
    pub(crate) fn keep_hold(mut self, keeps_hold: bool) -> Self {
        self.keeps_hold = keeps_hold;
        self
    }
    /// Replaces the mounts of this process, for a simulated host.
    #[cfg(any(test, feature = "testing"))]
    pub(crate) fn mounts(mut self, mounts: MountTable) -> Self {
        self.read_mounts = Arc::new(move || mounts.clone());
        self
    }
    /// Obtains certificates for the domains of routes while this node is the leader.
    pub fn acme(mut self, options: AcmeOptions) -> Self {
        self.acme = Some(options);
        self
    }
    /// Also keeps the certificates from a CA in this store. A cluster that has lost its state uses them instead
    /// of ordering new ones.
    pub fn certs(mut self, certs: impl CertStore + 'static) -> Self {
        self.certs = Arc::new(certs);
        self
    }
    /// Keeps the sockets for clients, containers and members open while the process restarts, so that none of them is
    /// refused.
    pub fn socket_store(mut self, store: impl SocketStore + 'static) -> Self {
        self.socket_store = Some(Arc::new(store));
        self
    }

    /// Starts the node. It first binds the ports and sockets, then opens the data directory, then starts the
    /// tasks of a member if the node belongs to a cluster, and then opens the local listeners.
    ///
    /// # Errors
    /// [`NodeError`]. Nothing keeps running then.
    pub async fn start(self) -> Result<Node, NodeError> {
        start_node(self).await
    }

    /// Builds all parts of the node without starting any.
    pub(super) async fn assemble(self) -> Result<AssembledNode, NodeError> {
        let Self {
            config,
            runtime,
            open_storage,
            clock,
            read_mounts,
            transport,
            peers,
            timing,
            firewall,
            chains,
            bridges,
            mesh,
            names,
            ingress,
            repo_tools,
            edge,
            acme,
            certs,
            reports_load,
            keeps_hold,
            traffic,
            auto_repair,
            socket_store,
        } = self;
        let runtime = runtime.ok_or(NodeError::NoRuntime)?;
        let sockets = NodeSockets::new(socket_store);
        let needs_ports = transport.as_ref().is_none_or(|t| t.needs_ports());
        let ports = if needs_ports {
            Some(PortReservation::reserve(&config, &sockets).await?)
        } else {
            None
        };
        let held_ports = match &ports {
            Some((api, raft)) => HeldPorts::new([api, raft])?,
            None => HeldPorts::default(),
        };
        let socket = match &config.unix_socket {
            Some(path) => Some(UnixSocket::bind(path, config.socket_group.as_deref()).await?),
            None => None,
        };
        let metrics_listener = match config.metrics_addr {
            Some(address) => Some(MetricsListener::bind(address).await?),
            None => None,
        };
        let daemon_ports = DaemonPorts::default();
        let for_metrics = metrics_listener.iter().map(|listener| listener.address);
        let for_routes = ingress.iter().flat_map(|options| [options.http, options.https]).flatten();
        let for_names = names.iter().flat_map(|naming| &naming.host).copied();
        for address in for_metrics.chain(for_routes).chain(for_names) {
            daemon_ports.add(address);
        }
        let data_dir = DataDirectory::open(&config.data_dir)?;
        let staged = restore::find_staged(&data_dir)?;
        let storage = open_storage(&data_dir.raft()).map_err(NodeError::Storage)?;
        let bound = match &ports {
            Some((api, raft)) => (api.address(), raft.address()),
            None => (config.listen_addr, config.cluster_addr),
        };
        let addresses = (config.advertised(bound.0), config.advertised(bound.1));
        let is_restored = staged.is_some();
        if let Some(staged) = staged {
            let version = build::full_version().to_owned();
            let facts = read_host_facts(addresses.0, addresses.1, version);
            restore::create_cluster(staged, &data_dir, Arc::clone(&storage), facts).await?;
        }
        let member = data_dir.member()?;
        let name = choose_node_name(&config, member.as_ref())?;
        let version = Arc::new(VersionHold::load(data_dir.upgrade().join("held-version"))?);
        if is_restored || (member.is_none() && !keeps_hold) {
            // There is no data of before that has to stay readable for an earlier version.
            version.release()?;
        }
        certs.domains().await.map_err(NodeError::Certificates)?;
        let advertised = Arc::new(watch::Sender::new(addresses));
        let refusal = watch::Sender::new(None);
        let stop = CancellationToken::new();
        super::optional::OptionalPart::log_missing();
        let monitoring = Arc::new(NodeMonitoring::new(
            data_dir.history(),
            if reports_load { config.log_archive_bytes } else { 0 },
        ));
        let task_engine = Arc::new(TaskEngine::new(monitoring.archive_logs_of(runtime)));
        let runtime: Arc<dyn ContainerRuntime> = task_engine.clone();
        let (membership, watch) = watch::channel(None);
        let (request_sender, requests) = mpsc::channel(1);
        let tls = GrpcTransport::new();
        let (managed_network, managed_network_watch) = watch::channel(None);
        let doctor = NodeDoctor::new(
            Arc::clone(&runtime),
            Arc::clone(&firewall),
            mesh.as_ref(),
            managed_network_watch,
            Arc::clone(&read_mounts),
        );
        let (mesh_controller, mesh_controller_watch) = watch::channel(None);
        let counters = Arc::<NodeCounters>::default();
        let readiness = watch::Sender::new(Readiness::default());
        let limits = ingress.as_ref().map(|options| options.limits.clone()).unwrap_or_default();
        let node_ingress = NodeIngress::new(limits);
        let observer = Arc::new(NodeObserver {
            readiness: readiness.subscribe(),
            node: name.clone(),
            version: build::VERSION,
            membership: watch.clone(),
            mesh: mesh_controller_watch.clone(),
            counters: Arc::clone(&counters),
            monitoring: Arc::clone(&monitoring),
            clock: Arc::clone(&clock),
            node_ingress: node_ingress.clone(),
        });
        let upgrades = NodeUpgrades::new(
            name.clone(),
            data_dir.upgrade(),
            Arc::clone(&version),
            Arc::clone(&observer),
        );
        let contents = Arc::new(ContentStore::new(data_dir.contents()));
        let (image_cleaner, image_cleaner_watch) = watch::channel(Weak::new());
        let (volumes, volumes_watch) = watch::channel(Weak::new());
        let (repos, repos_watch) = watch::channel(Weak::new());
        let own_images =
            EngineImages::new(Arc::clone(&runtime), data_dir.images(), image_cleaner_watch);
        let node_mesh = NodeMesh {
            node: name.clone(),
            meshed: mesh.is_some(),
            controller: mesh_controller_watch,
        };
        let peers = JoinedPeers {
            peers: peers.unwrap_or_else(|| Arc::new(tls.clone())),
            membership: watch.clone(),
        };
        let api = Arc::new(Api {
            node: name.clone(),
            version: build::full_version(),
            membership: watch,
            founder: Arc::new(SupervisorHandle {
                requests: request_sender,
                refusal: refusal.subscribe(),
                upgrades: Arc::new(upgrades),
            }),
            logs: Arc::new(EngineLogs(Arc::clone(&runtime))),
            containers: Arc::new(EngineContainers {
                runtime: task_engine,
                contents: Arc::clone(&contents),
                own_images: Some(Arc::new(own_images)),
                volumes: volumes_watch,
                repos: repos_watch,
                monitoring: Some(monitoring.clone()),
            }),
            doctor: Arc::new(doctor),
            mesh: Arc::new(node_mesh),
            serving: Arc::new(node_ingress.clone()),
            peers: Arc::new(peers),
            clock: Arc::clone(&clock),
            stopping: stop.child_token(),
            streams: TaskTracker::new(),
            attempts: Mutex::<Attempts>::default(),
        });
        let parts = NodeParts {
            name,
            version,
            config,
            data_dir,
            dependencies: NodeDependencies {
                runtime,
                contents,
                image_cleaner,
                monitoring,
                volumes,
                clock,
                read_mounts,
                transport,
                tls,
                timing,
                firewall,
                chains,
                bridges,
                mesh,
                names,
                ingress,
                edge,
                repo_tools,
                repos,
                node_ingress,
                acme,
                certs,
                reports_load,
                traffic,
                auto_repair,
                managed_network,
                readiness,
                mesh_controller,
                counters,
                sockets,
                daemon_ports,
            },
            open_storage,
            storage,
            advertised,
            refusal,
            ports,
            _held_ports: held_ports,
            ports_open: stop.child_token(),
            server: Server::new(Arc::clone(&api)),
            api,
            membership,
            consensus: None,
            listeners: TaskTracker::new(),
            restart: RestartAnnouncement::default(),
            withdrawal: DepartureNotice::default(),
            departure: DepartureNotice::default(),
            watchdog: Watchdog::default(),
            stop,
        };
        let supervisor =
            NodeSupervisor { membership: MembershipController::new(parts), socket: None };
        Ok(AssembledNode { supervisor, requests, member, socket, observer, metrics_listener })
    }
}

fn open_disk_storage(directory: &Path) -> Result<Arc<dyn RaftStorage>, StorageError> {
    Ok(Arc::new(DiskStorage::open(directory)?))
}

fn choose_node_name(
    config: &NodeConfig,
    member: Option<&MemberFile>,
) -> Result<NodeName, NodeError> {
    match (&config.name, member) {
        (Some(configured), Some(member)) if *configured != member.name => {
            Err(NodeError::Renamed { member: member.name.clone(), configured: configured.clone() })
        }
        (_, Some(member)) => Ok(member.name.clone()),
        (Some(configured), None) => Ok(configured.clone()),
        (None, None) => host_name().map_err(NodeError::HostName),
    }
}
