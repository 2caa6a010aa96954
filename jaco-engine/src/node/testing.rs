//! Gives tests access to parts of a node that programs only use as a whole.

use std::{
    collections::BTreeMap,
    net::SocketAddr,
    os::fd::{BorrowedFd, OwnedFd},
    sync::{Arc, Mutex},
};

use jaco_control::{
    contents::ContentStore,
    mount_table::MountTable,
    rpc::{
        Api, Containers, Doctor, JoinedPeers, LogSource, Membership, OwnMesh, OwnServing, Peers,
        Server,
    },
};
use jaco_ingress::Limits;
use jaco_model::{
    model::{Identity, NodeName, Principal, Role},
    sync::LockExt as _,
};
use jaco_net::NoFirewall;
use jaco_raft::{
    pki::{JoinSecret, NodeFiles},
    raft::PeerServer,
};
use jaco_runtime::ContainerRuntime;
use tokio::sync::watch;

use super::{
    builder::Builder,
    containers::{api::EngineContainers, logs::EngineLogs, tasks::TaskEngine},
    ingress::served::NodeIngress,
    network::{doctor::NodeDoctor, mesh_api::NodeMesh},
    sockets::SocketStore,
};

/// The part of an [`Api`] that reads and changes the host.
pub struct HostServices {
    /// Output of the containers.
    pub logs: Arc<dyn LogSource>,
    /// Commands in the containers, their files and ports.
    pub containers: Arc<dyn Containers>,
    /// Checks the container engine.
    pub doctor: Arc<dyn Doctor>,
    /// Reports that there is no mesh.
    pub mesh: Arc<dyn OwnMesh>,
    /// Reports what is served to clients: nothing.
    pub serving: Arc<dyn OwnServing>,
}

impl HostServices {
    /// Creates the services of a node with this container engine, and without a firewall, a mesh and an ingress.
    #[must_use]
    pub fn new(
        node: &NodeName,
        runtime: Arc<dyn ContainerRuntime>,
        contents: Arc<ContentStore>,
    ) -> Self {
        let firewall = Arc::new(NoFirewall::new());
        let managed_network = watch::channel(None).1;
        let mesh =
            NodeMesh { node: node.clone(), meshed: false, controller: watch::channel(None).1 };
        Self {
            logs: Arc::new(EngineLogs(Arc::clone(&runtime))),
            containers: Arc::new(EngineContainers {
                runtime: Arc::new(TaskEngine::new(Arc::clone(&runtime))),
                contents,
                own_images: None,
                monitoring: None,
                repos: watch::channel(std::sync::Weak::new()).1,
                volumes: watch::channel(std::sync::Weak::new()).1,
            }),
            doctor: Arc::new(NodeDoctor::new(
                runtime,
                firewall,
                None,
                managed_network,
                Arc::new(MountTable::from_process),
            )),
            mesh: Arc::new(mesh),
            serving: Arc::new(NodeIngress::new(Limits::default())),
        }
    }
}

/// Returns the connections of a member, which refuse nodes that have not joined since the cluster was restored.
pub fn joined_peers(
    peers: Arc<dyn Peers>,
    membership: watch::Receiver<Option<Arc<Membership>>>,
) -> Arc<dyn Peers> {
    Arc::new(JoinedPeers { peers, membership })
}

/// Returns the server of a member: the services for operators and those for other members.
#[must_use]
pub fn member_server(api: Arc<Api>, peers: &PeerServer) -> Server {
    Server::new(api).with_internal(peers)
}

/// The steps in which a node creates a cluster.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum InitStep {
    /// The parts of the node are built.
    Assembled,
    /// The raft log has the node as its only voter.
    LogStarted,
    /// The certificates are on disk.
    CertificatesWritten,
    /// The first command is committed.
    Committed,
    /// The membership is on disk.
    MembershipSaved,
}

/// Creates a cluster up to a step, and stops there like a crash: nothing more is written.
///
/// # Panics
/// Panics if a step fails.
pub async fn interrupt_init(builder: Builder, last: InitStep) {
    let mut supervisor = builder.assemble().await.expect("the node can be built").supervisor;
    let membership = &mut supervisor.membership;
    if last >= InitStep::LogStarted {
        let consensus = membership.prepare_log().await.expect("the log starts");
        membership.check_no_cluster(&consensus).await.expect("there is no cluster");
        let holder = Identity::new("admin").expect("a valid name");
        let bootstrap = membership.prepare_bootstrap(&consensus, holder).expect("a new cluster");
        if last >= InitStep::CertificatesWritten {
            membership.write_certificates(&bootstrap).expect("the certificates are written");
        }
        if last >= InitStep::Committed {
            let committed = membership.commit_init(&consensus, &local(), &bootstrap).await;
            committed.expect("the command is committed");
        }
        if last >= InitStep::MembershipSaved {
            let member = membership.node.first_member(bootstrap.cluster);
            membership.become_member(member).await.expect("the node becomes a member");
        }
    }
    supervisor.shut_down().await;
}

/// Runs a member of the former cluster until the restored one has admitted it, and stops there like a crash. If
/// `is_decided`, the next start finishes the change. Returns the addresses of the node: operator API and raft.
///
/// # Panics
/// Panics if a step fails.
pub async fn interrupt_rejoin(
    builder: Builder,
    peer: &str,
    token: &JoinSecret,
    is_decided: bool,
) -> (SocketAddr, SocketAddr) {
    let mut supervisor = builder.assemble().await.expect("the node can be built").supervisor;
    let membership = &mut supervisor.membership;
    let member = membership.node.data_dir.member().expect("the membership can be read");
    membership.resume(member).await.expect("the node continues as a member");
    let files = NodeFiles::at(membership.node.data_dir.rejoining());
    let admitted = membership.request_admission(peer, token, &files).await;
    let next = admitted.expect("the restored cluster admits the node");
    if is_decided {
        membership.node.data_dir.decide_rejoin(&next).expect("the decision is written");
    }
    let addresses = membership.node.addresses();
    supervisor.shut_down().await;
    addresses
}

/// Keeps the sockets of a node for the next one in this process.
#[derive(Debug, Default)]
pub struct MemorySocketStore(Mutex<BTreeMap<String, OwnedFd>>);

impl MemorySocketStore {
    /// Returns the names of the stored sockets.
    #[must_use]
    pub fn names(&self) -> Vec<String> {
        self.0.lock_anyway().keys().cloned().collect()
    }
}

impl SocketStore for MemorySocketStore {
    fn take(&self) -> Vec<(String, OwnedFd)> {
        let sockets = self.0.lock_anyway();
        let copy =
            |(name, socket): (&String, &OwnedFd)| Some((name.clone(), socket.try_clone().ok()?));
        sockets.iter().filter_map(copy).collect()
    }

    fn store(&self, name: &str, socket: BorrowedFd<'_>) {
        if let Ok(socket) = socket.try_clone_to_owned() {
            self.0.lock_anyway().insert(name.to_owned(), socket);
        }
    }

    fn remove(&self, name: &str) {
        self.0.lock_anyway().remove(name);
    }
}

/// Returns the caller of the local socket.
fn local() -> Principal {
    Principal {
        identity: Identity::local(),
        role: Role::Admin,
        deployments: Vec::new(),
        allow_privileged: true,
        uid: None,
    }
}
