//! Opens the sockets on which this node serves clients, containers and members, and keeps them for its next process.
//!
//! In: the purpose, the protocol and the address of a socket. Out: the socket that the former process has left, or a new
//! one. While no process runs, the kernel queues connections and datagrams for a socket that is kept, so none is refused.
//! The service manager that holds the sockets meanwhile is behind the trait [`SocketStore`].

mod bind;
#[cfg(test)]
mod tests;

use std::{
    collections::BTreeMap,
    fmt, io,
    net::{IpAddr, SocketAddr},
    os::fd::{AsFd, BorrowedFd, OwnedFd},
    sync::{Arc, Mutex},
    time::Duration,
};

use async_trait::async_trait;
use jaco_model::{model::Protocol, sync::LockExt as _};
use jaco_net::dns::{DnsSockets, ListenError};
use rustix::io::ioctl_fionbio;
use tokio::{
    net::{TcpListener, UdpSocket},
    sync::watch,
    time::timeout,
};

use self::bind::{
    all_addresses, blocks, is_open_at, open_floating_socket, open_socket, share_dns_port,
};
pub(super) use self::bind::{bind_socket, local_address, start_listening, stop_listening};
use super::status::readiness::Readiness;

/// Time after which unused sockets of the former process are closed, even if the node is not ready.
const UNUSED_SOCKET_TIMEOUT: Duration = Duration::from_secs(30);

/// Holds copies of a node's sockets while its daemon restarts, like the descriptor store of systemd.
///
/// The node works without a store, or with one that is full. Then clients are refused while the daemon restarts.
pub trait SocketStore: fmt::Debug + Send + Sync {
    /// Returns the sockets that a former process has left, with their names. The node calls this once, at its start.
    fn take(&self) -> Vec<(String, OwnedFd)>;

    /// Stores a copy of a socket. The name has at most 255 printable ASCII characters and no colon.
    fn store(&self, name: &str, socket: BorrowedFd<'_>);

    /// Closes the copy with this name.
    fn remove(&self, name: &str);
}

/// A store that several users share.
#[deny(clippy::missing_trait_methods)]
impl<S: SocketStore + ?Sized> SocketStore for Arc<S> {
    fn take(&self) -> Vec<(String, OwnedFd)> {
        (**self).take()
    }
    fn store(&self, name: &str, socket: BorrowedFd<'_>) {
        (**self).store(name, socket);
    }
    fn remove(&self, name: &str) {
        (**self).remove(name);
    }
}

/// Identifies a socket of this node. Two parts of the node never have the same key: they would share one socket, and each
/// would get a part of the clients.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct SocketKey {
    pub(crate) purpose: &'static str,
    pub(crate) protocol: Protocol,
    pub(crate) address: SocketAddr,
}

impl SocketKey {
    /// Returns the key of a listener for routes, `http` or `https`.
    pub(crate) fn routes(listener: &'static str, address: SocketAddr) -> Self {
        Self { purpose: listener, protocol: Protocol::Tcp, address }
    }

    /// Returns the key of a published port.
    pub(crate) fn published((port, protocol): (u16, Protocol)) -> Self {
        Self::bound(all_addresses(port), protocol)
    }

    /// Returns the key of a port that is published on one address.
    pub(crate) fn bound(address: SocketAddr, protocol: Protocol) -> Self {
        Self { purpose: "port", protocol, address }
    }

    /// Returns the key of a socket for the DNS queries of containers.
    fn dns(protocol: Protocol, address: SocketAddr) -> Self {
        Self { purpose: "dns", protocol, address }
    }

    /// Returns the name in the store, such as `http-tcp-[__]_80`.
    fn name(&self) -> String {
        let Self { purpose, protocol, address } = self;
        format!("{purpose}-{protocol}-{address}").replace(':', "_")
    }
}

/// A copy of an open socket.
#[derive(Debug)]
struct KeptSocket {
    socket: OwnedFd,
    /// True if this process has used it.
    is_used: bool,
    /// True if the store has a copy.
    is_stored: bool,
}

#[derive(Debug, Default)]
struct KeptSockets {
    /// `None` if nothing is kept.
    store: Option<Arc<dyn SocketStore>>,
    by_name: BTreeMap<String, KeptSocket>,
    /// True once new sockets are stored at once.
    is_ready: bool,
    floating_address: Option<IpAddr>,
}

/// The sockets of a node. Clones share them.
#[derive(Debug, Clone, Default)]
pub(crate) struct NodeSockets(Arc<Mutex<KeptSockets>>);

impl NodeSockets {
    /// Takes over the sockets of the former process.
    pub(crate) fn new(store: Option<Arc<dyn SocketStore>>) -> Self {
        let left = store.as_ref().map(|store| store.take()).unwrap_or_default();
        let left = left.into_iter().map(|(name, socket)| {
            tracing::debug!(name, "the former process has left a socket");
            // Versions before 0.1.2 did not share the port.
            let _ = local_address(&socket).map(|at| share_dns_port(&socket, at));
            (name, KeptSocket { socket, is_used: false, is_stored: true })
        });
        let kept = KeptSockets { store, by_name: left.collect(), ..KeptSockets::default() };
        Self(Arc::new(Mutex::new(kept)))
    }

    /// Lets sockets bind to an address before this host has it, so that they serve its first client.
    pub(crate) fn set_floating_address(&self, address: Option<IpAddr>) {
        self.0.lock_anyway().floating_address = address;
    }

    /// Listens for TCP connections. Must be called within a tokio runtime.
    pub(crate) fn listen_tcp(&self, key: SocketKey) -> io::Result<TcpListener> {
        TcpListener::from_std(self.reuse_or_open(key)?.into())
    }

    /// Binds a socket for UDP. Must be called within a tokio runtime.
    pub(crate) fn bind_udp(&self, key: SocketKey) -> io::Result<UdpSocket> {
        UdpSocket::from_std(self.reuse_or_open(key)?.into())
    }

    fn reuse_or_open(&self, key: SocketKey) -> io::Result<OwnedFd> {
        if let Some(socket) = self.reuse(key) {
            return Ok(socket);
        }
        let is_floating = self.0.lock_anyway().floating_address == Some(key.address.ip());
        let open = if is_floating { open_floating_socket } else { open_socket };
        let socket = open(key.protocol, key.address)?;
        self.keep(key, &socket);
        Ok(socket)
    }

    /// Returns the socket that is kept for this key, if there is one. Otherwise closes unused sockets of the former
    /// process that have the same port, because a new socket could not be bound beside them.
    pub(crate) fn reuse(&self, key: SocketKey) -> Option<OwnedFd> {
        let mut kept = self.0.lock_anyway();
        let name = key.name();
        if let Some(found) = kept.by_name.get_mut(&name) {
            // The name alone does not prove what the socket is, and it may be a blocking one.
            let is_usable = |socket: &OwnedFd| {
                is_open_at(socket, key.protocol, key.address) && ioctl_fionbio(socket, true).is_ok()
            };
            if let Some(socket) = found.socket.try_clone().ok().filter(is_usable) {
                found.is_used = true;
                return Some(socket);
            }
            kept.close(&name);
        }
        kept.close_where(|other| {
            !other.is_used && blocks(&other.socket, key.protocol, key.address)
        });
        None
    }

    /// Keeps a copy of a socket until [`Self::release`]. Does nothing if the system has chosen the port, because the next
    /// process could not know it.
    pub(crate) fn keep(&self, key: SocketKey, socket: &OwnedFd) {
        let mut kept = self.0.lock_anyway();
        if kept.store.is_none() || key.address.port() == 0 {
            return;
        }
        let name = key.name();
        if kept.by_name.contains_key(&name) {
            return;
        }
        match socket.try_clone() {
            Ok(socket) => {
                kept.by_name.insert(name, KeptSocket { socket, is_used: true, is_stored: false });
                kept.store_new();
            }
            Err(error) => tracing::warn!(name, %error, "cannot keep a socket for a restart"),
        }
    }

    /// Closes the copy of a socket that is no longer needed. Without that, the port would stay open.
    pub(crate) fn release(&self, key: SocketKey) {
        self.0.lock_anyway().close(&key.name());
    }

    /// Closes the copies of this process, which is about to stop listening, and keeps no more. The next process gets those
    /// in the store. Where there is none, clients are refused from then on. With a copy here, they would wait until this
    /// process ends, and be cut off.
    pub(crate) fn leave_to_store(&self) {
        *self.0.lock_anyway() = KeptSockets::default();
    }

    /// Closes all copies, because the tasks of the present membership have ended.
    pub(crate) fn release_all(&self) {
        self.0.lock_anyway().close_where(|_| true);
    }

    /// Stores the sockets of this process as soon as the node is ready, and closes those of the former process that it
    /// does not use. So a version that never gets ready leaves nothing behind that could disturb the next one.
    pub(crate) async fn store_when_ready(self, mut readiness: watch::Receiver<Readiness>) {
        let is_ready = |readiness: &Readiness| !matches!(readiness, Readiness::Waiting(_));
        if timeout(UNUSED_SOCKET_TIMEOUT, readiness.wait_for(is_ready)).await.is_err() {
            self.0.lock_anyway().close_where(|socket| !socket.is_used);
        }
        if readiness.wait_for(is_ready).await.is_ok() {
            let mut kept = self.0.lock_anyway();
            kept.close_where(|socket| !socket.is_used);
            kept.is_ready = true;
            kept.store_new();
        }
    }
}

impl KeptSockets {
    fn close(&mut self, name: &str) {
        let Some(closed) = self.by_name.remove(name) else { return };
        if closed.is_stored
            && let Some(store) = self.store.as_ref()
        {
            store.remove(name);
        }
    }

    fn close_where(&mut self, is_closed: impl Fn(&KeptSocket) -> bool) {
        let closed = self.by_name.iter().filter(|(_, socket)| is_closed(socket));
        let closed: Vec<String> = closed.map(|(name, _)| name.clone()).collect();
        for name in closed {
            tracing::debug!(name, "closing a kept socket");
            self.close(&name);
        }
    }

    /// Stores the sockets that are not stored yet. Does nothing before the node is ready.
    fn store_new(&mut self) {
        if !self.is_ready {
            return;
        }
        let Some(store) = self.store.as_ref() else { return };
        for (name, kept) in self.by_name.iter_mut().filter(|(_, kept)| !kept.is_stored) {
            store.store(name, kept.socket.as_fd());
            kept.is_stored = true;
        }
    }
}

#[async_trait]
impl DnsSockets for NodeSockets {
    async fn open(&self, address: SocketAddr) -> Result<(UdpSocket, TcpListener), ListenError> {
        let udp =
            self.bind_udp(SocketKey::dns(Protocol::Udp, address)).map_err(ListenError::Udp)?;
        match self.listen_tcp(SocketKey::dns(Protocol::Tcp, address)) {
            Ok(tcp) => Ok((udp, tcp)),
            Err(error) => {
                self.release(SocketKey::dns(Protocol::Udp, address));
                Err(ListenError::Tcp(error))
            }
        }
    }

    fn close(&self, address: SocketAddr) {
        self.release(SocketKey::dns(Protocol::Udp, address));
        self.release(SocketKey::dns(Protocol::Tcp, address));
    }
}
