//! Simulates many clients of several nodes: persistent connections, requests at a steady rate, and open WebSockets.
//!
//! The clients know nothing about JACO, never retry, and count every failure that a user would notice.

mod requests;
mod websockets;

use std::{
    collections::BTreeMap,
    net::SocketAddr,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    thread::JoinHandle,
    time::{Duration, Instant},
};

/// The number of clients and their requests.
#[derive(Debug, Clone)]
pub struct ClientLoadOptions {
    /// The nodes. Each gets the same number of clients.
    pub nodes: Vec<SocketAddr>,
    /// The domain of the requests.
    pub domain: String,
    /// The path of the requests.
    pub path: String,
    /// The total number of requests per second, unless responses take longer.
    pub per_second: u32,
    /// The number of connections to each node.
    pub connections: u32,
    /// The number of WebSockets to each node.
    pub sockets: u32,
    /// Maximum time for a connection, and for a response.
    pub timeout: Duration,
}

/// A failure that a client has noticed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ClientFailure {
    /// The time at which the failed operation began, measured from the start of the load.
    pub at: Duration,
    /// The node.
    pub node: SocketAddr,
    /// The error.
    pub why: String,
}

/// The results of all clients.
#[derive(Debug, Default)]
pub struct ClientResults {
    /// The number of requests with status 200.
    pub answered: usize,
    /// The number of successful requests for each host name at the beginning of the response.
    pub by: BTreeMap<String, usize>,
    /// The number of connections for these requests.
    pub connections: usize,
    /// The failed requests.
    pub failed: Vec<ClientFailure>,
    /// The longest time until a response.
    pub slowest: Duration,
    /// The number of answered WebSocket messages.
    pub messages: usize,
    /// The number of WebSockets that the server has closed properly.
    pub closed: usize,
    /// The WebSockets that could not be opened or ended with an error.
    pub broken: Vec<ClientFailure>,
}

impl ClientResults {
    fn join(mut self, other: Self) -> Self {
        self.answered += other.answered;
        for (name, count) in other.by {
            *self.by.entry(name).or_default() += count;
        }
        self.connections += other.connections;
        self.failed.extend(other.failed);
        self.slowest = self.slowest.max(other.slowest);
        self.messages += other.messages;
        self.closed += other.closed;
        self.broken.extend(other.broken);
        self
    }
}

/// Runs clients in the background. Dropping it stops them.
#[derive(Debug)]
pub struct ClientLoad {
    shared: SharedState,
    clients: Vec<JoinHandle<ClientResults>>,
}

/// The state that all clients share.
#[derive(Debug, Clone)]
struct SharedState {
    domain: String,
    path: String,
    timeout: Duration,
    began: Instant,
    over: Arc<AtomicBool>,
}

impl SharedState {
    fn is_over(&self) -> bool {
        self.over.load(Ordering::Relaxed)
    }

    fn failure(&self, begun: Instant, node: SocketAddr, why: impl ToString) -> ClientFailure {
        ClientFailure { at: begun.duration_since(self.began), node, why: why.to_string() }
    }

    /// Waits until request `number` is due. A client sends one request in each interval `each`.
    #[expect(clippy::disallowed_methods, reason = "clients are threads of their own")]
    fn pace(&self, number: u32, each: Duration) {
        let due = self.began + each * number;
        std::thread::sleep(due.saturating_duration_since(Instant::now()));
    }
}

impl ClientLoad {
    /// Starts all clients.
    #[must_use]
    pub fn start(options: &ClientLoadOptions) -> Self {
        let over = Arc::new(AtomicBool::new(false));
        let domain = options.domain.clone();
        let path = options.path.clone();
        let shared =
            SharedState { domain, path, timeout: options.timeout, began: Instant::now(), over };
        let clients_in_total =
            options.connections * u32::try_from(options.nodes.len()).unwrap_or(1);
        let each = Duration::from_secs(1) * clients_in_total.max(1) / options.per_second.max(1);
        let mut clients = Vec::new();
        for node in &options.nodes {
            for _ in 0..options.connections {
                let shared = shared.clone();
                let node = *node;
                clients.push(std::thread::spawn(move || requests::run_client(&shared, node, each)));
            }
            for _ in 0..options.sockets {
                let shared = shared.clone();
                let node = *node;
                clients.push(std::thread::spawn(move || websockets::run_client(&shared, node)));
            }
        }
        Self { shared, clients }
    }

    /// Returns the time since the start.
    #[must_use]
    pub fn elapsed(&self) -> Duration {
        self.shared.began.elapsed()
    }

    /// Stops the clients, waits for the last responses and returns the results.
    #[must_use]
    pub fn finish(mut self) -> ClientResults {
        self.end()
    }

    fn end(&mut self) -> ClientResults {
        self.shared.over.store(true, Ordering::Relaxed);
        let reported = self.clients.drain(..).map(|client| client.join().unwrap_or_default());
        reported.fold(ClientResults::default(), ClientResults::join)
    }
}

impl Drop for ClientLoad {
    fn drop(&mut self) {
        let _ = self.end();
    }
}
