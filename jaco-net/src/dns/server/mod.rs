//! The sockets: UDP and TCP on each desired address.
//!
//! Input is the set of desired addresses; output is the status of each. An address that does not exist yet is tried
//! again until it does, one that is no longer desired is closed, and a failed socket is replaced. It must never decide
//! what to answer.

mod sockets;
mod tcp;
mod udp;

use std::{
    collections::{BTreeMap, BTreeSet},
    io,
    net::SocketAddr,
    sync::Arc,
    time::Duration,
};

use jaco_model::sync::replace_if_different;
use tokio::{
    net::{TcpListener, UdpSocket},
    sync::{Semaphore, watch},
    task::{AbortHandle, JoinHandle, JoinSet},
};

pub use self::sockets::DnsSockets;
use self::sockets::OwnSockets;
use super::Resolver;

/// Pause before another attempt to bind an address.
const RETRY_DELAY: Duration = Duration::from_millis(100);
/// Maximum number of pending queries of one bridge.
const MAX_WAITING_QUERIES: usize = 128;

/// The reason why this node does not listen on an address.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum ListenError {
    /// The UDP socket cannot be bound.
    #[error("UDP cannot be listened on")]
    Udp(#[source] io::Error),
    /// The TCP socket cannot be bound.
    #[error("TCP cannot be listened on")]
    Tcp(#[source] io::Error),
    /// The sockets were bound and have failed. They are bound again immediately.
    #[error("the responder stopped")]
    Stopped,
}

/// The status of a desired address.
#[derive(Debug, Clone)]
pub enum Listening {
    /// Queries are answered there.
    Bound,
    /// Queries are not answered there, for this reason.
    Failed(Arc<ListenError>),
}

impl Listening {
    /// Returns true if queries are answered there.
    #[must_use]
    pub fn is_bound(&self) -> bool {
        matches!(self, Self::Bound)
    }
}

/// The responders of a node. Dropping them closes every socket.
#[derive(Debug)]
pub struct Responders {
    resolver: Arc<Resolver>,
    desired: watch::Sender<BTreeSet<SocketAddr>>,
    status: watch::Receiver<BTreeMap<SocketAddr, Listening>>,
    task: JoinHandle<()>,
}

impl Responders {
    /// Starts without any address. Needs a tokio runtime.
    #[must_use]
    pub fn start(resolver: Arc<Resolver>) -> Self {
        Self::start_with(resolver, Arc::new(OwnSockets))
    }

    /// Works like [`Self::start`], with sockets of the caller.
    #[must_use]
    pub fn start_with(resolver: Arc<Resolver>, sockets: Arc<dyn DnsSockets>) -> Self {
        let desired = watch::Sender::new(BTreeSet::new());
        let (report, status) = watch::channel(BTreeMap::new());
        let listener_loop = ListenerLoop {
            resolver: Arc::clone(&resolver),
            sockets,
            listeners: BTreeMap::new(),
            running: JoinSet::new(),
            failed: BTreeMap::new(),
            report,
        };
        let task = tokio::spawn(listener_loop.run(desired.subscribe()));
        Self { resolver, desired, status, task }
    }

    /// Replaces the set of addresses. Each is bound as soon as it exists.
    pub fn set(&self, desired: BTreeSet<SocketAddr>) {
        self.resolver.set_own(desired.clone());
        self.desired.send_if_modified(|old| replace_if_different(old, desired));
    }

    /// Returns the status of every desired address that has been tried.
    #[must_use]
    pub fn status(&self) -> BTreeMap<SocketAddr, Listening> {
        self.status.borrow().clone()
    }

    /// Subscribes to the status.
    #[must_use]
    pub fn watch(&self) -> watch::Receiver<BTreeMap<SocketAddr, Listening>> {
        self.status.clone()
    }

    /// Waits until queries are answered at `address`. Start the containers that use it as their DNS server after that.
    pub async fn bound(&self, address: SocketAddr) {
        let mut status = self.watch();
        let is_bound = |all: &BTreeMap<SocketAddr, Listening>| {
            all.get(&address).is_some_and(Listening::is_bound)
        };
        if status.wait_for(is_bound).await.is_err() {
            // The responders are being dropped, so the address will never be bound.
            std::future::pending::<()>().await;
        }
    }

    /// Closes every socket and waits until that is done.
    pub async fn stop(mut self) {
        self.desired = watch::Sender::default();
        // The task ends when its last sender is gone.
        let _ = (&mut self.task).await;
    }
}

impl Drop for Responders {
    fn drop(&mut self) {
        self.task.abort();
    }
}

/// The state of the task that binds the addresses.
struct ListenerLoop {
    resolver: Arc<Resolver>,
    sockets: Arc<dyn DnsSockets>,
    listeners: BTreeMap<SocketAddr, AbortHandle>,
    running: JoinSet<SocketAddr>,
    failed: BTreeMap<SocketAddr, Arc<ListenError>>,
    report: watch::Sender<BTreeMap<SocketAddr, Listening>>,
}

impl ListenerLoop {
    async fn run(mut self, mut desired: watch::Receiver<BTreeSet<SocketAddr>>) {
        loop {
            let want = desired.borrow_and_update().clone();
            self.converge(&want).await;
            self.report();
            let retry = async {
                if self.failed.is_empty() {
                    std::future::pending().await
                } else {
                    tokio::time::sleep(RETRY_DELAY).await
                }
            };
            tokio::select! {
                changed = desired.changed() => if changed.is_err() { break },
                Some(ended) = self.running.join_next_with_id() => self.handle_ended(ended),
                () = retry => {}
            }
        }
        self.running.shutdown().await;
    }

    async fn converge(&mut self, want: &BTreeSet<SocketAddr>) {
        self.failed.retain(|address, _| want.contains(address));
        self.listeners.retain(|address, listener| {
            let keep = want.contains(address);
            if !keep {
                listener.abort();
                self.sockets.close(*address);
            }
            keep
        });
        for address in want {
            if self.listeners.contains_key(address) {
                continue;
            }
            match self.sockets.open(*address).await {
                Ok((udp, tcp)) => {
                    tracing::debug!(%address, "answering DNS queries");
                    self.failed.remove(address);
                    let serving = serve(udp, tcp, *address, Arc::clone(&self.resolver));
                    self.listeners.insert(*address, self.running.spawn(serving));
                }
                Err(error) => {
                    let known = self.failed.get(address);
                    if known.is_none_or(|known| full_message(known) != full_message(&error)) {
                        let reason = full_message(&error);
                        tracing::debug!(%address, reason, "cannot answer DNS queries yet");
                        self.failed.insert(*address, Arc::new(error));
                    }
                }
            }
        }
    }

    /// Handles the end of a listener. One that was not stopped on purpose is bound again.
    fn handle_ended(
        &mut self,
        ended: Result<(tokio::task::Id, SocketAddr), tokio::task::JoinError>,
    ) {
        let id = match &ended {
            Ok((id, _)) => *id,
            Err(error) => error.id(),
        };
        let broken = self.listeners.iter().find(|(_, listener)| listener.id() == id);
        if let Some(address) = broken.map(|(address, _)| *address) {
            tracing::warn!(%address, "the DNS responder stopped; starting it again");
            self.listeners.remove(&address);
            self.sockets.close(address);
            self.failed.insert(address, Arc::new(ListenError::Stopped));
        }
    }

    fn report(&self) {
        let bound = self.listeners.keys().map(|address| (*address, Listening::Bound));
        let failed =
            self.failed.iter().map(|(at, error)| (*at, Listening::Failed(Arc::clone(error))));
        let status: BTreeMap<_, _> = bound.chain(failed).collect();
        let same = |old: &BTreeMap<SocketAddr, Listening>| {
            old.len() == status.len()
                && old.iter().all(|(at, old)| match (old, &status.get(at)) {
                    (Listening::Bound, Some(Listening::Bound)) => true,
                    (Listening::Failed(a), Some(Listening::Failed(b))) => Arc::ptr_eq(a, b),
                    _ => false,
                })
        };
        self.report.send_if_modified(|old| {
            let changed = !same(old);
            if changed {
                old.clone_from(&status);
            }
            changed
        });
    }
}

/// Returns the error with its cause, to detect a change of the error.
fn full_message(error: &ListenError) -> String {
    match std::error::Error::source(error) {
        Some(cause) => format!("{error}: {cause}"),
        None => error.to_string(),
    }
}

/// Serves until a socket fails.
async fn serve(
    udp: UdpSocket,
    tcp: TcpListener,
    address: SocketAddr,
    resolver: Arc<Resolver>,
) -> SocketAddr {
    let permits = Arc::new(Semaphore::new(MAX_WAITING_QUERIES));
    let context = ListenerContext { at: address.ip(), resolver, permits };
    let broken = tokio::select! {
        error = udp::serve(udp, context.clone()) => ListenError::Udp(error),
        error = tcp::serve(tcp, context) => ListenError::Tcp(error),
    };
    tracing::warn!(%address, error = %broken, "a socket of the DNS responder failed");
    address
}

/// The data that the UDP and the TCP server of an address share.
#[derive(Debug, Clone)]
struct ListenerContext {
    at: std::net::IpAddr,
    resolver: Arc<Resolver>,
    permits: Arc<Semaphore>,
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::dns::{Forwarders, Names, Zone};

    #[tokio::test]
    async fn a_responder_that_breaks_is_replaced() {
        let names = Names::of("node-a".parse().unwrap());
        let resolver = Resolver::new(Zone::new(&names), Forwarders::Given(Vec::new()));
        let (report, mut status) = watch::channel(BTreeMap::new());
        let mut listener_loop = ListenerLoop {
            resolver,
            sockets: Arc::new(OwnSockets),
            listeners: BTreeMap::new(),
            running: JoinSet::new(),
            failed: BTreeMap::new(),
            report,
        };
        // This address depends on the process ID, so no other test uses its ports.
        let [_, a, b, c] = std::process::id().to_be_bytes();
        let free = SocketAddr::from(([127, 64 | a, b, c], 15353));
        let want = BTreeSet::from([free]);
        listener_loop.converge(&want).await;
        listener_loop.report();
        assert!(status.borrow_and_update()[&free].is_bound());
        listener_loop.listeners[&free].abort();
        let ended = listener_loop.running.join_next_with_id().await.unwrap();
        listener_loop.handle_ended(ended);
        listener_loop.report();
        assert!(!status.borrow_and_update()[&free].is_bound());
        listener_loop.converge(&want).await;
        listener_loop.report();
        assert!(status.borrow_and_update()[&free].is_bound());
    }
}
