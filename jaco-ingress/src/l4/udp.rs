//! Forwards UDP: each client address has a flow, with its own socket to a replica, until both are silent.

use std::{
    collections::HashMap,
    io,
    net::{Ipv4Addr, Ipv6Addr, SocketAddr},
    sync::{
        Arc, Mutex,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
    time::Duration,
};

use jaco_model::sync::LockExt as _;
use tokio::{
    net::UdpSocket,
    task::{AbortHandle, JoinSet},
    time::Instant,
};
use tokio_util::sync::CancellationToken;

use super::{
    PortState,
    udp_listener::{UdpClient, UdpListener},
};
use crate::proxy::{InFlight, UpstreamEndpoint};

/// The size of the largest UDP datagram, in bytes.
const MAX_DATAGRAM_BYTES: usize = 65_535;

/// The flow of one client.
struct UdpFlow {
    socket: Arc<UdpSocket>,
    last_activity: Arc<LastActivity>,
    in_flight: InFlight,
    return_task: Option<AbortHandle>,
}

impl UdpFlow {
    /// Forwards one datagram. Returns false if the replica does not accept datagrams any more.
    fn forward(&self, shared: &PortState, datagram: &[u8]) -> bool {
        self.last_activity.touch();
        match self.socket.try_send(datagram) {
            Ok(_) => {
                shared.counters.bytes_in.fetch_add(datagram.len() as u64, Relaxed);
                true
            }
            // A full queue drops datagrams, as is normal for UDP.
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => true,
            // The error belongs to an earlier datagram: no process listens at the replica. The next one gets another
            // replica.
            Err(_) => {
                shared.counters.upstream_errors.fetch_add(1, Relaxed);
                self.in_flight.0.mark_unreachable();
                false
            }
        }
    }
}

impl Drop for UdpFlow {
    fn drop(&mut self) {
        if let Some(return_task) = &self.return_task {
            return_task.abort();
        }
    }
}

/// The time of the last datagram of a flow, in either direction.
struct LastActivity {
    since: Instant,
    last: AtomicU64,
}

impl LastActivity {
    fn touch(&self) {
        let now = u64::try_from(self.since.elapsed().as_millis()).unwrap_or(u64::MAX);
        self.last.store(now, Relaxed);
    }

    fn time(&self) -> Instant {
        self.since + Duration::from_millis(self.last.load(Relaxed))
    }
}

pub(super) async fn serve(shared: Arc<PortState>, socket: UdpSocket, stop: CancellationToken) {
    let socket = Arc::new(UdpListener::new(socket));
    let mut flows: HashMap<UdpClient, UdpFlow> = HashMap::new();
    // The tasks that return datagrams to clients. Each returns the address of its client when it ends.
    let mut return_tasks: JoinSet<UdpClient> = JoinSet::new();
    let mut buffer = vec![0; MAX_DATAGRAM_BYTES];
    let shared_buffer = Arc::new(Mutex::new(vec![0; MAX_DATAGRAM_BYTES]));
    loop {
        let received = tokio::select! {
            biased;
            () = stop.cancelled() => break,
            Some(ended) = return_tasks.join_next() => {
                if let Ok(client) = ended {
                    remove_flow(&mut flows, client);
                }
                continue;
            }
            received = socket.receive(&mut buffer) => received,
        };
        // The error belongs to an earlier datagram to a client that is gone.
        let Ok((length, client)) = received else { continue };
        let is_current = |flow: &UdpFlow| is_upstream(&shared, flow.in_flight.0.address);
        if !flows.get(&client).is_some_and(is_current) {
            flows.remove(&client);
            match start_flow(&shared, flows.len()).await {
                Ok(mut flow) => {
                    let return_path = ReturnPath {
                        shared: Arc::clone(&shared),
                        listener_socket: Arc::clone(&socket),
                        shared_buffer: Arc::clone(&shared_buffer),
                        socket: Arc::clone(&flow.socket),
                        last_activity: Arc::clone(&flow.last_activity),
                        endpoint: flow.in_flight.0.clone(),
                        client,
                    };
                    flow.return_task = Some(return_tasks.spawn(return_path.run()));
                    flows.insert(client, flow);
                }
                Err(error) => {
                    shared.counters.refused.fetch_add(1, Relaxed);
                    shared.counters.outcomes.count_connection(false);
                    tracing::debug!(client = %client.address, %error, "no replica for a UDP flow");
                    continue;
                }
            }
        }
        if let Some(flow) = flows.get(&client)
            && !flow.forward(&shared, &buffer[..length])
        {
            flows.remove(&client);
        }
    }
    return_tasks.shutdown().await;
}

/// Removes the flow of a client, unless a new one has started meanwhile.
fn remove_flow(flows: &mut HashMap<UdpClient, UdpFlow>, client: UdpClient) {
    // A running return task holds a second reference to the socket.
    if flows.get(&client).is_some_and(|flow| Arc::strong_count(&flow.socket) == 1) {
        flows.remove(&client);
    }
}

fn is_upstream(shared: &PortState, upstream: SocketAddr) -> bool {
    let live = shared.live.load();
    live.target.upstreams.iter().any(|u| u.address == upstream)
}

async fn start_flow(shared: &PortState, flows: usize) -> io::Result<UdpFlow> {
    if flows >= shared.bounds.flows {
        return Err(io::ErrorKind::QuotaExceeded.into());
    }
    let in_flight = shared.choose(&[]).ok_or(io::ErrorKind::NotConnected)?;
    let upstream = in_flight.0.address;
    let any: SocketAddr = match upstream {
        SocketAddr::V4(_) => (Ipv4Addr::UNSPECIFIED, 0).into(),
        SocketAddr::V6(_) => (Ipv6Addr::UNSPECIFIED, 0).into(),
    };
    let socket = UdpSocket::bind(any).await?;
    // The socket then receives datagrams of this replica only.
    socket.connect(upstream).await?;
    // The socket is writable at once, but `try_send` fails until the runtime knows that.
    socket.writable().await?;
    shared.counters.begun.fetch_add(1, Relaxed);
    shared.counters.outcomes.count_connection(true);
    let last_activity = Arc::new(LastActivity { since: Instant::now(), last: AtomicU64::new(0) });
    Ok(UdpFlow { socket: Arc::new(socket), last_activity, in_flight, return_task: None })
}

/// Returns the datagrams of a replica to the client of a flow.
struct ReturnPath {
    shared: Arc<PortState>,
    listener_socket: Arc<UdpListener>,
    /// One buffer for all flows. It is locked only between two calls that do not block.
    shared_buffer: Arc<Mutex<Vec<u8>>>,
    socket: Arc<UdpSocket>,
    last_activity: Arc<LastActivity>,
    endpoint: Arc<UpstreamEndpoint>,
    client: UdpClient,
}

impl ReturnPath {
    /// Forwards datagrams of the replica until both directions are silent or the replica refuses datagrams. Returns the
    /// address of the client.
    async fn run(self) -> UdpClient {
        let mut has_answered = false;
        loop {
            let idle = self.shared.live.load().target.idle;
            let end = self.last_activity.time() + idle;
            match tokio::time::timeout_at(end, self.socket.readable()).await {
                Ok(_) => match self.forward() {
                    Ok(()) if has_answered => {}
                    Ok(()) => {
                        has_answered = true;
                        self.endpoint.mark_reachable();
                    }
                    Err(error) if error.kind() == io::ErrorKind::WouldBlock => {}
                    Err(error) => {
                        self.shared.counters.upstream_errors.fetch_add(1, Relaxed);
                        tracing::debug!(
                            client = %self.client.address,
                            %error,
                            "the replica refused a datagram"
                        );
                        self.endpoint.mark_unreachable();
                        return self.client;
                    }
                },
                Err(_) if self.last_activity.time() + idle <= end => return self.client,
                Err(_) => {}
            }
        }
    }

    /// Forwards one datagram, if there is one.
    fn forward(&self) -> io::Result<()> {
        let mut buffer = self.shared_buffer.lock_anyway();
        let length = self.socket.try_recv(&mut buffer)?;
        self.last_activity.touch();
        // A full queue drops datagrams here too.
        if self.listener_socket.try_send(&buffer[..length], self.client).is_ok() {
            self.shared.counters.bytes_out.fetch_add(length as u64, Relaxed);
        }
        Ok(())
    }
}
