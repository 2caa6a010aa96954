//! Defines limits against slow, hostile and broken peers, and what is in front of this node.

use std::{net::IpAddr, time::Duration};

use ipnet::IpNet;

/// The limits of an ingress. They apply to all its listeners.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Limits {
    /// The proxies in front of this node. Their forwarding headers and PROXY protocol headers are trusted.
    pub trusted_proxies: Vec<IpNet>,
    /// The port at which clients reach HTTPS, for redirects. `None` means that of the TLS listener for clients that write
    /// the port of the plain listener, and 443 for others.
    pub https_port: Option<u16>,
    /// The largest head of a request, in bytes.
    pub head_bytes: u32,
    /// The largest number of headers in a request.
    pub headers: usize,
    /// The longest time to receive the head of a request, and the longest time until a new connection sends its first
    /// byte.
    pub head_time: Duration,
    /// The longest time between the requests of a connection.
    pub idle_time: Duration,
    /// The same for trusted proxies, also before the first request. It must be longer than the time for which a load
    /// balancer keeps its idle connections. Otherwise requests meet a connection that is being closed.
    pub proxy_idle_time: Duration,
    /// The longest time for a TLS handshake.
    pub handshake_time: Duration,
    /// The longest pause while the body of a request is received.
    pub body_time: Duration,
    /// The longest time that a client may take to read data that is waiting for it.
    pub take_time: Duration,
    /// The longest silence in both directions of an upgraded connection.
    pub tunnel_idle: Duration,
    /// The longest time to connect to an upstream.
    pub connect_time: Duration,
    /// The longest time until an upstream responds, unless the route sets its own.
    pub answer_time: Duration,
    /// The largest number of connections per client address (per /64 with IPv6). Connections of trusted proxies are not
    /// limited.
    pub connections_per_ip: usize,
    /// The largest number of connections and tunnels per listener.
    pub connections: usize,
    /// The largest number of concurrent requests on one HTTP/2 connection.
    pub streams: u32,
    /// The largest number of streams that a client may reset before they are processed. One more closes the HTTP/2
    /// connection.
    pub reset_streams: usize,
    /// The time that open requests have to finish when the ingress stops.
    pub drain_time: Duration,
    /// The largest number of threads for HTTP connections. With 0, the listener's runtime is used.
    #[doc(hidden)]
    pub threads: usize,
}

impl Default for Limits {
    fn default() -> Self {
        Self {
            trusted_proxies: Vec::new(),
            https_port: None,
            head_bytes: 32 * 1024,
            headers: 100,
            head_time: Duration::from_secs(30),
            idle_time: Duration::from_secs(75),
            proxy_idle_time: Duration::from_secs(620),
            handshake_time: Duration::from_secs(10),
            body_time: Duration::from_secs(60),
            take_time: Duration::from_secs(60),
            tunnel_idle: Duration::from_secs(5 * 24 * 3600),
            connect_time: Duration::from_secs(3),
            answer_time: Duration::from_secs(60),
            connections_per_ip: 1024,
            connections: 50_000,
            streams: 128,
            reset_streams: 20,
            drain_time: Duration::from_secs(30),
            threads: 0,
        }
    }
}

impl Limits {
    /// Returns true if the peer is a trusted proxy.
    #[must_use]
    pub fn trusts(&self, peer: IpAddr) -> bool {
        let peer = peer.to_canonical();
        self.trusted_proxies.iter().any(|block| block.contains(&peer))
    }
}
