//! Tests streams of operators over two nodes: the client calls node-a, and node-b has the other half of the
//! replicas. The nodes share one state, which the test writes. Each has a container engine in memory.

mod copying;
mod diagnosing;
mod forwarding;
mod joined;
mod logs;
mod measuring;
mod permitted;
mod running;
mod volume_calls;

use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex},
};

use async_trait::async_trait;
use jaco_client::{Client, ExecEvent, ReplicaTarget};
use jaco_control::{
    admission::Attempts,
    contents::ContentStore,
    control::{LeaderTaskStatuses, Lease},
    rpc::{self, Api, ClusterInit, CreatedCluster, Joined, Membership, Peers, Server},
};
use jaco_engine::{
    node::testing::{HostServices, joined_peers, member_server},
    testing::world::{World, name, seen, service},
};
use jaco_model::{
    error::ApiError,
    model::{
        ClusterId, ContainerSpec, Identity, Node, NodeId, NodeName, Observation, Principal,
        ReplicaId, ReplicaState,
    },
};
use jaco_raft::{
    clock::SystemClock,
    pki::{JoinSecret, PeerIdentity},
    raft::{
        GrpcTransport, MemoryStorage, NoPeerRequests, PeerServer, Raft, RaftOptions, RaftTiming,
    },
    submit::{Applied, Failed, LogWriter, Submitter},
    watch::{self, StatePublisher},
};
use jaco_runtime::{
    ContainerRuntime,
    container::{ContainerRequest, NetworkJoin, NetworkRequest, label},
    testing::FakeRuntime,
};
use jaco_state::{
    command::{Action, Command, Envelope, Outcome, Reconcile, RecordAudit},
    seal::Keyring,
};
use tokio::{
    io::DuplexStream,
    sync::{mpsc, watch as channel},
    task::JoinSet,
};
use tokio_util::{sync::CancellationToken, task::TaskTracker};
use tonic::transport::Channel;

/// Rejects requests to create or join a cluster: the cluster exists already.
struct NoClusterInit;

#[async_trait]
impl ClusterInit for NoClusterInit {
    async fn found(&self, _: &Principal, _: Identity) -> Result<CreatedCluster, ApiError> {
        unreachable!("the cluster exists")
    }
    async fn join(&self, _: String, _: JoinSecret) -> Result<Joined, ApiError> {
        unreachable!("the cluster exists")
    }
}

/// Records the submitted commands without applying them.
#[derive(Default)]
struct Proposals(Mutex<Vec<Envelope>>);

#[async_trait]
impl LogWriter for Proposals {
    async fn propose(&self, envelope: Envelope) -> Result<Applied, Failed> {
        self.0.lock().unwrap().push(envelope);
        Ok(Applied { index: 0, outcome: Outcome::Done })
    }
    fn obstacle(&self) -> ApiError {
        unreachable!("everything is applied")
    }
    fn minority_since(&self) -> Option<tokio::time::Instant> {
        None
    }
    async fn look_around(&self) {}
}

/// The connection to node-b. Cutting it breaks every stream.
#[derive(Default)]
struct PeerLink {
    dial: Mutex<Option<mpsc::Sender<DuplexStream>>>,
}

impl Peers for PeerLink {
    fn channel(&self, _: &Node) -> Result<Channel, ApiError> {
        let refuse = || mpsc::channel(1).0;
        Ok(rpc::client(self.dial.lock().unwrap().clone().unwrap_or_else(refuse)))
    }
}

/// Two nodes of one cluster.
struct TwoNodes {
    world: World,
    publisher: Arc<StatePublisher>,
    engines: BTreeMap<&'static str, FakeRuntime>,
    proposals: Arc<Proposals>,
    peer_link: Arc<PeerLink>,
    remote: Server,
    remote_stop: Option<CancellationToken>,
    /// Opens connections to node-a.
    dial: mpsc::Sender<DuplexStream>,
    client: Client,
    stop: CancellationToken,
}

fn cluster(world: &World) -> ClusterId {
    world.state().cluster().unwrap().id
}

/// Returns the gRPC server of one node.
async fn server(
    node_name: &str,
    id: u64,
    engine: &FakeRuntime,
    world: &World,
    publisher: &StatePublisher,
    proposals: Arc<Proposals>,
    peers: Arc<dyn Peers>,
) -> Server {
    let runtime: Arc<dyn ContainerRuntime> = Arc::new(engine.clone());
    let node: NodeName = name(node_name);
    let options = RaftOptions {
        id: NodeId(id),
        storage: Arc::new(MemoryStorage::default()),
        transport: Arc::new(GrpcTransport::new()),
        clock: Arc::new(SystemClock),
        timing: RaftTiming::default(),
        desk: Arc::new(NoPeerRequests),
    };
    let raft = Raft::start(options).await.unwrap();
    let state = publisher.subscribe();
    let submitter = Submitter::new(proposals, Arc::new(SystemClock), state.clone());
    let membership = Membership {
        cluster: cluster(world),
        id: NodeId(id),
        others: Default::default(),
        name: node.clone(),
        state,
        submitter,
        raft: raft.clone(),
        keyring: Keyring::ephemeral(),
        board: LeaderTaskStatuses::default(),
        lease: Arc::new(channel::Sender::new(Lease::at_start())),
        unreported: Arc::default(),
    };
    let (_, membership) = channel::channel(Some(Arc::new(membership)));
    let peers = joined_peers(peers, membership.clone());
    let contents = Arc::new(ContentStore::new(std::env::temp_dir().join("no-contents")));
    let host = HostServices::new(&node, runtime, contents);
    let api = Api {
        node,
        version: "0.0.0",
        membership,
        founder: Arc::new(NoClusterInit),
        logs: host.logs,
        containers: host.containers,
        doctor: host.doctor,
        mesh: host.mesh,
        serving: host.serving,
        peers,
        clock: Arc::new(SystemClock),
        stopping: CancellationToken::new(),
        streams: TaskTracker::new(),
        attempts: Mutex::<Attempts>::default(),
    };
    let peers = PeerServer::new(&raft, cluster(world), Arc::new(|_| None));
    member_server(Arc::new(api), &peers)
}

impl TwoNodes {
    /// Starts both nodes with a service `shop/web`: `shop.web.1` runs on node-a and `shop.web.2` on node-b.
    async fn new() -> Self {
        let mut world = World::new(&["node-a", "node-b"]);
        world.deploy("shop", &[("web", service(2), "web:1")]);
        let create = |node| Action::Create { service: name("web"), node: NodeId(node), slot: None };
        let deployment = world.state().deployment(&name("shop")).unwrap();
        let reconcile = Reconcile {
            deployment: name("shop"),
            version: deployment.version,
            actions: vec![create(1), create(2)],
        };
        assert_eq!(world.command(Command::Reconcile(reconcile)), Outcome::Done);
        let (publisher, _) = watch::channel(Arc::clone(world.state()));
        let engines = BTreeMap::from(["node-a", "node-b"].map(|n| (n, FakeRuntime::new())));
        let proposals = Arc::<Proposals>::default();
        let peer_link = Arc::<PeerLink>::default();
        let local = server(
            "node-a",
            1,
            &engines["node-a"],
            &world,
            &publisher,
            Arc::clone(&proposals),
            Arc::<PeerLink>::clone(&peer_link),
        )
        .await;
        let nobody = Arc::<Proposals>::default();
        let remote = server(
            "node-b",
            2,
            &engines["node-b"],
            &world,
            &publisher,
            nobody,
            Arc::<PeerLink>::default(),
        )
        .await;
        let stop = CancellationToken::new();
        let (dial, incoming) = mpsc::channel(4);
        tokio::spawn(local.serve(rpc::duplex(incoming), stop.clone()));
        let client = Client::from_channel(rpc::client(dial.clone()));
        let publisher = Arc::new(publisher);
        let mut pair = Self {
            world,
            publisher,
            engines,
            proposals,
            peer_link,
            remote,
            remote_stop: None,
            dial,
            client,
            stop,
        };
        pair.connect_remote();
        for (replica, node) in [("shop.web.1", "node-a"), ("shop.web.2", "node-b")] {
            assert_eq!(pair.node_of(replica), node, "{:?}", pair.world.replicas());
            pair.run_container(replica, "sleep infinity").await;
        }
        pair
    }

    fn node_of(&self, replica: &str) -> &'static str {
        let state = self.world.state();
        let node = state.replica(&id(replica)).unwrap().node;
        if node.0 == 1 { "node-a" } else { "node-b" }
    }

    fn engine_of(&self, replica: &str) -> &FakeRuntime {
        &self.engines[self.node_of(replica)]
    }

    fn container_of(&self, replica: &str) -> String {
        self.world.state().replica(&id(replica)).unwrap().observed.container.clone().unwrap()
    }

    /// Runs a new container for a replica, with everything that a node's runtime agent sets.
    async fn run_container(&mut self, replica: &str, script: &str) {
        let engine = self.engine_of(replica).clone();
        engine.add_image("web:1");
        let network = NetworkRequest { name: "front".to_owned(), ..NetworkRequest::default() };
        // The network exists already for the second container.
        let _ = engine.create_network(&network).await;
        let spec = ContainerSpec {
            image: "web:1".to_owned(),
            command: Some(["sh", "-c", script].map(str::to_owned).to_vec()),
            ..ContainerSpec::default()
        };
        let labels = [
            (label::CLUSTER, cluster(&self.world).to_string()),
            (label::REPLICA, replica.to_owned()),
        ];
        let count = engine.containers().len();
        let request = ContainerRequest {
            name: format!("{replica}-{count}"),
            labels: labels.map(|(k, v)| (k.to_owned(), v)).into(),
            spec: Arc::new(spec),
            networks: vec![NetworkJoin { network: "front".to_owned(), ..NetworkJoin::default() }],
            files: Vec::new(),
            lead: None,
        };
        let container = engine.create(&request).await.unwrap();
        engine.start(&container).await.unwrap();
        self.observe(replica, ReplicaState::Running, Some(container), 0);
    }

    fn observe(
        &mut self,
        replica: &str,
        state: ReplicaState,
        container: Option<String>,
        restarts: u32,
    ) {
        self.world.observe(replica, Observation { container, restarts, ..seen(state, "") });
        self.publisher.publish(Arc::clone(self.world.state()));
    }

    /// Connects node-b.
    fn connect_remote(&mut self) {
        let (dial, incoming) = mpsc::channel(4);
        let member = member(cluster(&self.world), "node-a", 1);
        self.serve_remote(incoming, member);
        *self.peer_link.dial.lock().unwrap() = Some(dial);
    }

    /// Serves node-b on the test's own runtime. A paused clock would not wait for another one.
    fn serve_remote(&mut self, incoming: mpsc::Receiver<DuplexStream>, member: PeerIdentity) {
        let cut = CancellationToken::new();
        let (dial, relayed) = mpsc::channel(1);
        let connections = rpc::from_member(relayed, member);
        tokio::spawn(self.remote.clone().serve(connections, self.stop.clone()));
        tokio::spawn(cut.clone().run_until_cancelled_owned(relay_connections(incoming, dial)));
        self.remote_stop = Some(cut);
    }

    /// Disconnects node-b and breaks its connections.
    fn disconnect_remote(&mut self) {
        *self.peer_link.dial.lock().unwrap() = None;
        if let Some(serves) = self.remote_stop.take() {
            serves.cancel();
        }
    }

    /// Returns the audit events: identity, node and payload.
    fn audit_payloads(&self) -> Vec<(String, String, BTreeMap<String, String>)> {
        let all = self.proposals.0.lock().unwrap();
        let audits = all.iter().filter_map(|envelope| match &envelope.command {
            Command::RecordAudit(RecordAudit { payload, .. }) => {
                let actor = &envelope.actor;
                let node = actor.node.as_ref().map(NodeName::to_string).unwrap_or_default();
                Some((actor.identity.to_string(), node, payload.clone()))
            }
            _ => None,
        });
        audits.collect()
    }
}

impl Drop for TwoNodes {
    fn drop(&mut self) {
        self.stop.cancel();
        self.disconnect_remote();
    }
}

/// Passes connections on to `dial`. Dropping the future breaks them all, as a killed process would.
async fn relay_connections(
    mut incoming: mpsc::Receiver<DuplexStream>,
    dial: mpsc::Sender<DuplexStream>,
) {
    let mut relays = JoinSet::new();
    while let Some(mut caller) = incoming.recv().await {
        let (mut callee, accepted) = tokio::io::duplex(64 * 1024);
        dial.send(accepted).await.unwrap();
        relays.spawn(async move { tokio::io::copy_bidirectional(&mut caller, &mut callee).await });
    }
    relays.join_all().await;
}

fn member(cluster: ClusterId, node: &str, number: u64) -> PeerIdentity {
    PeerIdentity { cluster, node: name(node), member: NodeId(number) }
}

fn id(replica: &str) -> ReplicaId {
    replica.parse().unwrap()
}

fn target(replica: &str) -> ReplicaTarget {
    ReplicaTarget::Replica(id(replica))
}

fn web() -> ReplicaTarget {
    ReplicaTarget::Service("shop".parse().unwrap(), "web".parse().unwrap())
}

/// Fails the test if the work does not finish in time.
fn with_timeout<T>(what: &str, work: impl Future<Output = T>) -> impl Future<Output = T> {
    let work = tokio::time::timeout(super::TEST_TIMEOUT, Box::pin(work));
    async move {
        match work.await {
            Ok(value) => value,
            Err(_) => panic!("{what} did not happen in time"),
        }
    }
}

/// Returns the output of a command, and its exit code or error.
async fn collect_output(
    mut output: impl futures::Stream<Item = Result<ExecEvent, jaco_client::Error>> + Unpin,
) -> (String, Result<i32, jaco_client::Error>) {
    use futures::StreamExt as _;
    let mut text = String::new();
    let read = async {
        loop {
            match output.next().await {
                Some(Ok(ExecEvent::Stdout(b) | ExecEvent::Stderr(b))) => {
                    text.push_str(&String::from_utf8_lossy(&b));
                }
                Some(Ok(ExecEvent::Exited(code))) => return Ok(code),
                Some(Err(error)) => return Err(error),
                None => panic!("the output ended without an exit code"),
            }
        }
    };
    let end = with_timeout("the end of a command", read).await;
    (text, end)
}
