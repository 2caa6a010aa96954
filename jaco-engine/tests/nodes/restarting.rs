use std::net::{Ipv4Addr, SocketAddr};

use async_trait::async_trait;
use jaco_client::{Apply, Goal, StatusQuery, Trust};
use jaco_engine::{
    NodeError,
    node::{IngressOptions, testing::MemorySocketStore},
    testing::SimulatedDisk,
};
use jaco_raft::raft::RaftStorage;
use jaco_runtime::{ContainerRuntime, Delegate, RuntimeError, container::Container};
use jaco_test_machine::reserve_address;
use tokio::{
    io::{AsyncReadExt as _, AsyncWriteExt as _},
    net::TcpStream,
    sync::Mutex,
};

use super::{
    deploying::{reach, shop, stack},
    *,
};

#[tokio::test]
async fn a_restart_keeps_everything_and_touches_no_container() {
    let dir = tempfile::tempdir().unwrap();
    let runtime = Arc::new(FakeRuntime::new());
    let node = start(dir.path(), &runtime).await;
    let initialized = node.init(&"admin".parse().unwrap()).await.unwrap();
    node.client().apply(stack("hello", 3)).await.unwrap();
    reach(&node.client(), Goal::Running, Some(1)).await;
    let before = (node.status().await.unwrap(), runtime.containers());
    node.shutdown().await.unwrap();

    let node = start(dir.path(), &runtime).await;
    let client = node.client();
    eventually(&client, "a leader", |c| async move { c.cluster_status().await.unwrap().leader })
        .await;
    reach(&client, Goal::Running, Some(1)).await;
    let after = (node.status().await.unwrap(), runtime.containers());
    assert_eq!(before.0.cluster_id, after.0.cluster_id);
    assert_eq!(before.0.ca_fingerprint, after.0.ca_fingerprint);
    let ids =
        |all: &[Container]| all.iter().map(|c| (c.id.clone(), c.started_at)).collect::<Vec<_>>();
    assert_eq!(ids(&before.1), ids(&after.1));
    let remote = Client::builder()
        .server(node.api_addr().to_string())
        .token(initialized.token.clone())
        .trust(Trust::Fingerprint(initialized.ca_fingerprint.clone()))
        .connect()
        .await
        .unwrap();
    assert_eq!(remote.status(&StatusQuery::default()).await.unwrap().replicas().len(), 4);
    assert_eq!(client.apply(stack("hello", 3)).await.unwrap().revision, 1);
    assert_eq!(client.history(&shop()).await.unwrap().len(), 1);
    node.shutdown().await.unwrap();
}

/// The engine in memory, but its containers stop only while the test does not hold the gate.
struct GatedStops {
    engine: Arc<FakeRuntime>,
    gate: Arc<Mutex<()>>,
}

#[async_trait]
impl Delegate for GatedStops {
    fn inner(&self) -> &dyn ContainerRuntime {
        &self.engine
    }
    async fn stop(&self, id: &str) -> Result<(), RuntimeError> {
        drop(self.gate.lock().await);
        ContainerRuntime::stop(&self.engine, id).await
    }
    async fn stop_within(&self, id: &str, limit: Duration) -> Result<(), RuntimeError> {
        drop(self.gate.lock().await);
        ContainerRuntime::stop_within(&self.engine, id, limit).await
    }
}

/// A host that keeps the sockets of its node while no process runs.
struct HostWithStore {
    dir: tempfile::TempDir,
    runtime: Arc<FakeRuntime>,
    stop_gate: Arc<Mutex<()>>,
    store: Arc<MemorySocketStore>,
    http: SocketAddr,
    api: SocketAddr,
}

impl HostWithStore {
    fn new() -> Self {
        Self {
            dir: tempfile::tempdir().unwrap(),
            runtime: Arc::default(),
            stop_gate: Arc::default(),
            store: Arc::default(),
            http: reserve_address(),
            api: reserve_address(),
        }
    }

    async fn start(&self) -> Node {
        let mut config = config(self.dir.path());
        config.listen_addr = self.api;
        let options = IngressOptions { http: Some(self.http), ..IngressOptions::default() };
        let engine = GatedStops { engine: self.runtime.clone(), gate: self.stop_gate.clone() };
        let builder = Node::builder(config).runtime(engine);
        builder.ingress(options).socket_store(self.store.clone()).start().await.unwrap()
    }

    /// Starts a node with a new cluster, and waits until its sockets are stored.
    async fn create_cluster(&self) -> Node {
        let node = self.start().await;
        node.init(&"admin".parse().unwrap()).await.unwrap();
        eventually(&node.client(), "stored sockets", |_| {
            let names = self.store.names();
            let is_stored = |purpose: &str| names.iter().any(|name| name.starts_with(purpose));
            let are_stored = is_stored("http-") && is_stored("listen_addr-");
            async move { are_stored.then_some(()) }
        })
        .await;
        node
    }
}

#[tokio::test]
async fn clients_that_come_during_a_restart_are_answered() {
    let host = HostWithStore::new();
    host.create_cluster().await.shutdown().await.unwrap();

    let mut client = TcpStream::connect(host.http).await.expect("the port stays open");
    let request = b"GET / HTTP/1.1\r\nHost: a.test\r\nConnection: close\r\n\r\n";
    client.write_all(request).await.unwrap();
    let node = host.start().await;
    let mut answer = String::new();
    let reading = client.read_to_string(&mut answer);
    tokio::time::timeout(TEST_TIMEOUT, reading).await.unwrap().unwrap();
    assert!(answer.starts_with("HTTP/1.1 404"), "{answer}");
    node.shutdown().await.unwrap();
}

/// The engine in memory, but its containers have the address of this host.
pub(super) struct LocalContainers(pub(super) Arc<FakeRuntime>);

#[async_trait]
impl Delegate for LocalContainers {
    fn inner(&self) -> &dyn ContainerRuntime {
        &self.0
    }
    async fn inspect(&self, id: &str) -> Result<Container, RuntimeError> {
        let mut container = ContainerRuntime::inspect(&self.0, id).await?;
        let addresses = container.addresses.values_mut();
        addresses.for_each(|address| *address = Ipv4Addr::LOCALHOST.into());
        Ok(container)
    }
}

/// Opens a connection and sends a request for this host. Returns `None` if nobody listens.
async fn send_request(node: SocketAddr, host: &str) -> Option<TcpStream> {
    let mut stream = TcpStream::connect(node).await.ok()?;
    let request = format!("GET / HTTP/1.1\r\nHost: {host}\r\n\r\n");
    stream.write_all(request.as_bytes()).await.unwrap();
    Some(stream)
}

#[tokio::test]
async fn a_node_that_stops_finishes_open_requests() {
    let dir = tempfile::tempdir().unwrap();
    let program = tokio::net::TcpListener::bind(reserve_address()).await.unwrap();
    let port = program.local_addr().unwrap().port();
    let http = reserve_address();
    let options = IngressOptions { http: Some(http), ..IngressOptions::default() };
    let engine = LocalContainers(Arc::default());
    let builder = Node::builder(config(dir.path())).runtime(engine).ingress(options);
    let node = builder.start().await.unwrap();
    node.init(&"admin".parse().unwrap()).await.unwrap();
    let client = node.client();
    let route = format!("domain: shop.localhost, service: web, port: {port}, tls: 'off'");
    let jaco = format!("deployment: shop\nroutes: [{{{route}}}]\n");
    client.apply(Apply { jaco, ..stack("hello", 1) }).await.unwrap();
    let (mut open, mut replica) = eventually(&client, "a request to the replica", |_| {
        let program = &program;
        async move {
            let mut stream = send_request(http, "shop.localhost").await?;
            tokio::select! {
                accepted = program.accept() => Some((stream, accepted.unwrap().0)),
                // The route is not served yet.
                _ = stream.read_u8() => None,
            }
        }
    })
    .await;
    let mut idle = send_request(http, "other.localhost").await.unwrap();
    idle.read_u8().await.unwrap();
    let answered = async {
        // The node closes this connection when it has begun to stop.
        let _ = idle.read_to_end(&mut Vec::new()).await;
        let response = b"HTTP/1.1 200 OK\r\nContent-Length: 4\r\n\r\ndone";
        replica.write_all(response).await.unwrap();
        let mut answer = String::new();
        open.read_to_string(&mut answer).await.unwrap();
        answer
    };
    let stopping = async { tokio::join!(node.shutdown(), answered) };
    let (stopped, answer) = tokio::time::timeout(TEST_TIMEOUT, stopping).await.unwrap();
    stopped.unwrap();
    assert!(answer.ends_with("\r\n\r\ndone"), "{answer:?}");
}

#[tokio::test]
async fn a_node_that_has_lost_its_cluster_refuses_connections() {
    let host = HostWithStore::new();
    host.create_cluster().await.shutdown().await.unwrap();
    TcpStream::connect(host.api).await.expect("the port stays open");
    std::fs::remove_dir_all(host.dir.path().join("data")).unwrap();

    let node = host.start().await;
    assert!(TcpStream::connect(host.api).await.is_err(), "nobody answers there");
    node.init(&"admin".parse().unwrap()).await.unwrap();
    TcpStream::connect(host.api).await.expect("the port of a member is open");
    node.shutdown().await.unwrap();
}

#[tokio::test]
async fn a_node_that_leaves_its_cluster_refuses_clients_while_its_containers_stop() {
    let host = HostWithStore::new();
    let node = host.create_cluster().await;
    let client = node.client();
    let http = host.http;
    client.apply(stack("hello", 1)).await.unwrap();
    reach(&client, Goal::Running, Some(1)).await;

    let stops_wait = host.stop_gate.lock().await;
    client.remove_node(node.name(), true).await.unwrap();
    let is_refused = |_| async move { TcpStream::connect(http).await.is_err().then_some(()) };
    eventually(&client, "a closed port", is_refused).await;
    assert!(!host.runtime.containers().is_empty());

    drop(stops_wait);
    node.shutdown().await.unwrap();
}

#[tokio::test]
async fn a_member_keeps_its_name() {
    let dir = tempfile::tempdir().unwrap();
    let runtime = Arc::new(FakeRuntime::new());
    let node = start(dir.path(), &runtime).await;
    node.init(&"admin".parse().unwrap()).await.unwrap();
    node.shutdown().await.unwrap();
    let renamed = config(dir.path()).named("node-b".parse().unwrap());
    let refused = Node::builder(renamed).runtime(runtime.clone()).start().await;
    assert!(matches!(refused, Err(NodeError::Renamed { .. })), "{refused:?}");
    let mut unnamed = config(dir.path());
    unnamed.name = None;
    let node = Node::builder(unnamed).runtime(runtime).start().await.unwrap();
    assert_eq!(node.name().as_str(), "node-a");
    node.shutdown().await.unwrap();
}

#[tokio::test]
async fn a_node_stops_when_its_raft_log_has_failed() {
    let dir = tempfile::tempdir().unwrap();
    let disk = SimulatedDisk::seeded(1);
    let opened = disk.clone();
    let mut node = Node::builder(config(dir.path()))
        .runtime(Arc::new(FakeRuntime::new()))
        .open_storage(move |path| Ok(Arc::new(opened.open(path)?) as Arc<dyn RaftStorage>))
        .start()
        .await
        .unwrap();
    node.init(&"admin".parse().unwrap()).await.unwrap();
    disk.set_broken();
    let refused = node.client().set_setting("revision_retention", "7").await;
    assert!(refused.is_err());
    tokio::time::timeout(TEST_TIMEOUT, node.stopped()).await.unwrap();
}

#[tokio::test]
async fn nothing_secret_is_on_disk_in_the_clear() {
    let dir = tempfile::tempdir().unwrap();
    let runtime = Arc::new(FakeRuntime::new());
    let node = start(dir.path(), &runtime).await;
    let initialized = node.init(&"admin".parse().unwrap()).await.unwrap();
    node.client().apply(stack("a-very-secret-greeting", 1)).await.unwrap();
    reach(&node.client(), Goal::Running, Some(1)).await;
    node.shutdown().await.unwrap();
    let mut files = Vec::new();
    walk(&dir.path().join("data"), &mut files);
    assert!(files.len() > 5, "{files:?}");
    for file in files {
        let bytes = std::fs::read(&file).unwrap();
        for secret in ["a-very-secret-greeting", &initialized.token] {
            let found = bytes.windows(secret.len()).any(|w| w == secret.as_bytes());
            assert!(!found, "{} holds a secret", file.display());
        }
    }
}

fn walk(dir: &Path, into: &mut Vec<std::path::PathBuf>) {
    for entry in std::fs::read_dir(dir).unwrap() {
        let path = entry.unwrap().path();
        if path.is_dir() {
            walk(&path, into);
        } else {
            into.push(path);
        }
    }
}
