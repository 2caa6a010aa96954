//! Requests every service through every node at a steady rate, and keeps each request with its answer.
//!
//! The clients never retry.

use std::{
    io::{self, Read as _, Write as _},
    net::{SocketAddr, TcpStream},
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    thread::{self, JoinHandle},
    time::{Duration, Instant, SystemTime},
};

use jaco_e2e::{Fleet, RecordedRequest};

/// Maximum time for a connection and for each part of a response.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(10);
/// The pause of a client between two requests.
const REQUEST_INTERVAL: Duration = Duration::from_millis(500);

/// The deployments that get requests, with the method and path of these.
pub(super) const SERVICES: [(&str, &str); 5] = [
    ("store", "POST /cgi-bin/add"),
    ("queue", "POST /cgi-bin/next"),
    ("site", "GET /"),
    ("agent", "GET /"),
    ("shaky", "GET /"),
];

/// Clients that send requests until they are stopped. Each has one service and one node.
pub(super) struct SteadyLoad {
    began: Instant,
    began_at: SystemTime,
    over: Arc<AtomicBool>,
    clients: Vec<JoinHandle<Vec<RecordedRequest>>>,
}

impl SteadyLoad {
    pub(super) fn start(fleet: &Fleet) -> Self {
        let began = Instant::now();
        let began_at = SystemTime::now();
        let over = Arc::new(AtomicBool::new(false));
        let mut clients = Vec::new();
        for (service, line) in SERVICES {
            for node in 0..3 {
                let at = ingress(fleet, node);
                let over = Arc::clone(&over);
                let client = SteadyClient { service, line, node, at, began };
                clients.push(thread::spawn(move || client.run(&over)));
            }
        }
        Self { began, began_at, over, clients }
    }

    /// Returns the time since the start.
    pub(super) fn elapsed(&self) -> Duration {
        self.began.elapsed()
    }

    /// Returns the date of the start.
    pub(super) fn began_at(&self) -> SystemTime {
        self.began_at
    }

    /// Stops the clients, waits for the last responses and returns all requests.
    pub(super) fn finish(mut self) -> Vec<RecordedRequest> {
        self.over.store(true, Ordering::Relaxed);
        self.clients.drain(..).flat_map(|client| client.join().unwrap()).collect()
    }
}

impl Drop for SteadyLoad {
    fn drop(&mut self) {
        // After a panic, nobody waits for the clients.
        self.over.store(true, Ordering::Relaxed);
    }
}

struct SteadyClient {
    service: &'static str,
    line: &'static str,
    node: usize,
    at: SocketAddr,
    began: Instant,
}

impl SteadyClient {
    fn run(&self, over: &AtomicBool) -> Vec<RecordedRequest> {
        let mut requests = Vec::new();
        for number in 0.. {
            thread::park_timeout(REQUEST_INTERVAL);
            if over.load(Ordering::Relaxed) {
                break;
            }
            let id = format!("client/{}/{number}", self.node);
            let from = self.began.elapsed();
            let answer = ask(self.at, self.service, &format!("{}?{id}", self.line));
            let until = self.began.elapsed();
            let service = self.service;
            let node = self.node;
            requests.push(RecordedRequest { service, node, id, from, until, answer });
        }
        requests
    }
}

/// Returns the address at which a node serves the routes.
pub(super) fn ingress(fleet: &Fleet, node: usize) -> SocketAddr {
    SocketAddr::new(fleet.cluster().rig().host(node).address().into(), 80)
}

/// Sends a request to a deployment, with a method and path, and returns the body of a successful response.
pub(super) fn ask(at: SocketAddr, deployment: &str, line: &str) -> Result<String, String> {
    let length = if line.starts_with("POST") { "Content-Length: 0\r\n" } else { "" };
    let request =
        format!("{line} HTTP/1.1\r\nHost: {deployment}.test\r\n{length}Connection: close\r\n\r\n");
    let exchange = || -> io::Result<String> {
        let mut stream = TcpStream::connect_timeout(&at, RESPONSE_TIMEOUT)?;
        stream.set_read_timeout(Some(RESPONSE_TIMEOUT))?;
        stream.write_all(request.as_bytes())?;
        let mut response = String::new();
        stream.read_to_string(&mut response)?;
        Ok(response)
    };
    let response = exchange().map_err(|error| error.to_string())?;
    match response.split_once("\r\n\r\n") {
        Some((head, body)) if head.starts_with("HTTP/1.1 200 ") && !body.is_empty() => {
            Ok(body.to_owned())
        }
        _ => Err(response),
    }
}
