//! Balances TCP connections over the hosts: each connection goes to the next host that accepts it.

use std::{
    io,
    net::{Ipv4Addr, Shutdown, SocketAddr, TcpListener, TcpStream},
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicUsize, Ordering::SeqCst},
    },
    thread,
    time::Duration,
};

use crate::{Result, Timeout, until};

/// Maximum time until a host accepts a connection.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);

/// Accepts connections until it is dropped. Open connections then continue.
#[derive(Debug)]
pub struct Balancer {
    at: SocketAddr,
    stop: Arc<AtomicBool>,
    hosts: Arc<[BalancedHost]>,
}

#[derive(Debug)]
struct BalancedHost {
    at: SocketAddr,
    is_disabled: AtomicBool,
    /// The number of connections that are open, or about to be.
    open: AtomicUsize,
    served: AtomicUsize,
}

impl BalancedHost {
    fn new(at: SocketAddr) -> Self {
        Self { at, is_disabled: false.into(), open: 0.into(), served: 0.into() }
    }

    /// Forwards a connection until its end. Returns false if the host does not take it.
    fn serve(&self, client: &TcpStream) -> bool {
        // It is counted first, so that `disable` cannot miss it.
        self.open.fetch_add(1, SeqCst);
        let connect = || TcpStream::connect_timeout(&self.at, CONNECT_TIMEOUT).ok();
        let host = if self.is_disabled.load(SeqCst) { None } else { connect() };
        if let Some(host) = &host {
            self.served.fetch_add(1, SeqCst);
            relay(client, host);
        }
        self.open.fetch_sub(1, SeqCst);
        host.is_some()
    }
}

impl Balancer {
    /// Accepts connections at `at` and forwards each to `port` of the next host that accepts it.
    ///
    /// # Errors
    /// The address cannot be used.
    pub fn start(at: SocketAddr, hosts: Vec<Ipv4Addr>, port: u16) -> io::Result<Self> {
        let listener = TcpListener::bind(at)?;
        let hosts = hosts.into_iter().map(|host| BalancedHost::new((host, port).into())).collect();
        let balancer = Self { at: listener.local_addr()?, stop: Arc::default(), hosts };
        let stop = Arc::clone(&balancer.stop);
        let hosts = Arc::clone(&balancer.hosts);
        thread::spawn(move || {
            for (turn, client) in listener.incoming().enumerate() {
                if stop.load(SeqCst) {
                    return;
                }
                let Ok(client) = client else { continue };
                let hosts = Arc::clone(&hosts);
                thread::spawn(move || {
                    (0..hosts.len()).any(|n| hosts[(turn + n) % hosts.len()].serve(&client))
                });
            }
        });
        Ok(balancer)
    }

    /// Returns the number of connections that each host got.
    #[must_use]
    pub fn served(&self) -> Vec<usize> {
        self.hosts.iter().map(|host| host.served.load(SeqCst)).collect()
    }

    /// Gives the host with this index no more connections, and waits until its open ones have ended.
    ///
    /// # Errors
    /// A connection stays open.
    pub fn disable(&self, n: usize) -> Result<()> {
        let host = &self.hosts[n];
        host.is_disabled.store(true, SeqCst);
        until(Timeout::NORMAL, "the connections of a host to end", || {
            match host.open.load(SeqCst) {
                0 => Ok(()),
                open => Err(format!("{open} are open")),
            }
        })
    }

    /// Gives the host with this index connections again.
    pub fn enable(&self, n: usize) {
        self.hosts[n].is_disabled.store(false, SeqCst);
    }
}

impl Drop for Balancer {
    fn drop(&mut self) {
        self.stop.store(true, SeqCst);
        // Ends the blocking accept call.
        let _ = TcpStream::connect_timeout(&self.at, CONNECT_TIMEOUT);
    }
}

/// Copies data in both directions until both sides have closed.
fn relay(client: &TcpStream, host: &TcpStream) {
    let copy = |mut from: &TcpStream, mut to: &TcpStream| {
        let _ = io::copy(&mut from, &mut to);
        let _ = to.shutdown(Shutdown::Write);
    };
    thread::scope(|scope| {
        scope.spawn(|| copy(client, host));
        copy(host, client);
    });
}

#[cfg(test)]
mod tests {
    use std::io::Read as _;

    use jaco_test_machine::reserve_port;

    use super::*;

    #[test]
    fn a_disabled_host_gets_no_connection() {
        let host = Ipv4Addr::LOCALHOST;
        let port = reserve_port();
        let server = TcpListener::bind((host, port)).unwrap();
        let balancer =
            Balancer::start((host, reserve_port()).into(), vec![host, host], port).unwrap();
        let connect_twice = || {
            for _ in 0..2 {
                let mut client = TcpStream::connect(balancer.at).unwrap();
                drop(server.accept().unwrap());
                client.read_to_end(&mut Vec::new()).unwrap();
            }
            balancer.served()
        };
        assert_eq!(connect_twice(), [1, 1]);
        balancer.disable(0).unwrap();
        assert_eq!(connect_twice(), [1, 3]);
        balancer.enable(0);
        assert_eq!(connect_twice(), [2, 4]);
    }
}
