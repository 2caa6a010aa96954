//! A test node: a network namespace with a mesh device.

use std::{
    collections::BTreeMap,
    io::{Read as _, Write as _},
    net::{IpAddr, SocketAddr, TcpListener, TcpStream, UdpSocket},
    sync::{Arc, mpsc},
    thread,
    time::{Duration, Instant},
};

use jaco_net::{
    KernelMesh, MeshConfig, MeshDevice, MeshKey, MeshKind, MeshPeer, NetError, PeerStatus,
    PrivateKey, UserspaceMesh, testing::MeshTampering,
};
use tokio::runtime::{Builder, Runtime};

use crate::namespace::{Namespace, Shell};

pub(crate) const PORT: u16 = 51820;
/// Time limit for everything that must happen.
pub(crate) const TIMEOUT: Duration = Duration::from_secs(20);

pub(crate) struct Node {
    pub(crate) namespace: Namespace,
    pub(crate) key: PrivateKey,
    pub(crate) config: MeshConfig,
    device: Arc<dyn MeshDevice>,
    runtime: Option<Runtime>,
}

pub(crate) fn device(kind: MeshKind) -> Arc<dyn MeshDevice> {
    match kind {
        MeshKind::Kernel => Arc::new(KernelMesh::named("jaco0")),
        _ => Arc::new(UserspaceMesh::named("jaco0")),
    }
}

/// Starts a runtime whose worker threads are in the namespace.
fn start_runtime(namespace: &Namespace) -> Runtime {
    let start = || Builder::new_multi_thread().worker_threads(2).enable_all().build().unwrap();
    namespace.inside(start)
}

impl Node {
    /// Creates a node whose mesh address ends with `n`.
    pub(crate) fn new(kind: MeshKind, n: u8) -> Self {
        let namespace = Namespace::new();
        let runtime = start_runtime(&namespace);
        let config = MeshConfig {
            addresses: [format!("10.243.0.{n}/32").parse().unwrap()].into(),
            listen_port: PORT,
            mtu: 1420,
            peers: BTreeMap::new(),
        };
        let key = PrivateKey::new([n; 32]);
        Self { namespace, key, config, device: device(kind), runtime: Some(runtime) }
    }

    /// Creates two nodes, joined by a cable and by a mesh. Only the first one knows the endpoint of the other.
    pub(crate) fn pair(kind: MeshKind) -> (Self, Self) {
        let mut one = Self::new(kind, 1);
        let mut two = Self::new(kind, 2);
        one.namespace.join("10.99.0.1/24", &two.namespace, "10.99.0.2/24");
        one.know(&two, Some("10.99.0.2:51820"));
        two.know(&one, None);
        // The node that receives the first handshake comes first, so that it answers immediately.
        two.apply().unwrap();
        one.apply().unwrap();
        (one, two)
    }

    /// Adds or replaces the other node as a peer.
    pub(crate) fn know(&mut self, other: &Self, endpoint: Option<&str>) {
        let peer = MeshPeer {
            endpoint: endpoint.map(|e| e.parse().unwrap()),
            allowed: other.config.addresses.clone(),
            keepalive: Some(Duration::from_secs(25)),
        };
        self.config.peers.insert(other.public(), peer);
    }

    pub(crate) fn public(&self) -> MeshKey {
        self.key.public()
    }

    pub(crate) fn address(&self) -> IpAddr {
        self.config.addresses.first().unwrap().addr()
    }

    /// Runs `work` in the namespace.
    pub(crate) fn run<T: Send>(
        &self,
        work: impl AsyncFnOnce(Arc<dyn MeshDevice>) -> T + Send,
    ) -> T {
        let device = Arc::clone(&self.device);
        let (send, receive) = mpsc::channel();
        let handle = self.runtime.as_ref().unwrap().handle().clone();
        self.namespace.inside(move || {
            // The device needs the worker threads, but any thread of the namespace may run the future.
            let _ = send.send(handle.block_on(work(device)));
        });
        receive.recv().unwrap()
    }

    pub(crate) fn apply(&self) -> Result<(), NetError> {
        let key = PrivateKey::new(*self.key.expose());
        let config = self.config.clone();
        self.run(async move |device| device.apply(&key, &config).await)
    }

    pub(crate) fn read(&self) -> Option<MeshConfig> {
        self.run(async |device| device.read().await.unwrap())
    }

    pub(crate) fn status(&self, of: MeshKey) -> PeerStatus {
        self.run(async move |device| device.peers().await.unwrap().remove(&of).unwrap())
    }

    /// Replaces the device, as after a restart of the daemon: only the state of the kernel remains.
    pub(crate) fn restart(&mut self, kind: MeshKind) {
        self.device = device(kind);
    }

    /// Works like [`Self::restart`], and also ends all tasks of the former device.
    pub(crate) fn restart_process(&mut self, kind: MeshKind) {
        let former = self.runtime.replace(start_runtime(&self.namespace));
        former.unwrap().shutdown_timeout(Duration::from_secs(5));
        self.restart(kind);
    }

    /// Returns the index of the mesh interface.
    pub(crate) fn index(&self) -> String {
        let shown = self.namespace.ip(&["-o", "link", "show", "jaco0"]);
        shown.split(':').next().unwrap().to_owned()
    }

    /// Returns the source address that the other node sees; `None` if no datagram arrives.
    pub(crate) fn reaches(&self, other: &Self, from: IpAddr, timeout: Duration) -> Option<IpAddr> {
        let to = SocketAddr::new(other.address(), 7);
        let from = SocketAddr::new(from, 0);
        let sink = other.namespace.inside(|| UdpSocket::bind(to).unwrap());
        let source = self.namespace.inside(|| UdpSocket::bind(from).unwrap());
        sink.set_read_timeout(Some(Duration::from_millis(100))).unwrap();
        let started = Instant::now();
        while started.elapsed() < timeout {
            // A datagram may be lost without a route or with a full queue. The loop sends another one.
            let _ = source.send_to(b"hello", to);
            if let Ok((_, from)) = sink.recv_from(&mut [0; 16]) {
                return Some(from.ip());
            }
        }
        None
    }

    /// Sends this number of bytes to the other node over TCP. Returns how many arrived, and their source address.
    pub(crate) fn sends(&self, other: &Self, bytes: usize) -> (usize, IpAddr) {
        let to = SocketAddr::new(other.address(), 8);
        let listener = other.namespace.inside(|| TcpListener::bind(to).unwrap());
        thread::scope(|scope| {
            scope.spawn(|| {
                self.namespace.enter();
                let mut stream = TcpStream::connect_timeout(&to, TIMEOUT).unwrap();
                stream.set_write_timeout(Some(TIMEOUT)).unwrap();
                stream.write_all(&pattern(bytes)).unwrap();
            });
            let (mut stream, from) = listener.accept().unwrap();
            stream.set_read_timeout(Some(TIMEOUT)).unwrap();
            let mut received = Vec::new();
            stream.read_to_end(&mut received).unwrap();
            assert!(received == pattern(bytes)[..received.len()], "bytes arrive as they were sent");
            (received.len(), from.ip())
        })
    }
}

fn pattern(bytes: usize) -> Vec<u8> {
    (0..bytes).map(|n| (n % 251) as u8).collect()
}

impl MeshTampering for Shell {
    fn delete_interface(&self) {
        self.ip(&["link", "del", "jaco0"]);
    }

    fn flush_addresses(&self) {
        self.ip(&["addr", "flush", "dev", "jaco0"]);
    }
}

impl Drop for Node {
    fn drop(&mut self) {
        if let Some(runtime) = self.runtime.take() {
            runtime.shutdown_timeout(Duration::from_secs(1));
        }
    }
}

/// Waits until a condition is met. Panics with its last status after the time limit.
#[allow(clippy::disallowed_methods, reason = "the pause of a bounded wait")]
pub(crate) fn until(what: &str, mut met: impl FnMut() -> Result<(), String>) {
    let started = Instant::now();
    let mut last = String::new();
    while started.elapsed() < TIMEOUT {
        match met() {
            Ok(()) => return,
            Err(status) => last = status,
        }
        thread::sleep(Duration::from_millis(20));
    }
    panic!("{what} did not come true: {last}");
}
