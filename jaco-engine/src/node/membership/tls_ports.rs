//! The two TLS ports. They are reserved when the node starts, and opened when it has a certificate.

use std::{io, net::SocketAddr, os::fd::OwnedFd, time::Duration};

use jaco_model::model::Protocol;
use jaco_raft::retry::Backoff;
use tokio::{
    net::TcpListener,
    time::{Instant, sleep},
};

use crate::node::{
    config::NodeConfig,
    error::NodeError,
    sockets::{
        NodeSockets, SocketKey, bind_socket, local_address, start_listening, stop_listening,
    },
};

/// Maximum time to wait for a port that is in use.
const PORT_IN_USE_TIMEOUT: Duration = Duration::from_secs(2);

/// Keeps the ports that the system has chosen from other sockets for as long as the node exists.
///
/// A node closes its ports when it leaves its cluster, and binds the same ones again afterwards. In between, the system
/// could choose them for somebody else. It does not while these sockets, which never listen, are bound to them.
#[derive(Debug, Default)]
pub(crate) struct HeldPorts {
    _sockets: Vec<OwnedFd>,
}

impl HeldPorts {
    /// Holds those of these ports that were configured as 0. They must not listen yet.
    pub(crate) fn new(ports: [&PortReservation; 2]) -> Result<Self, NodeError> {
        let mut sockets = Vec::new();
        for PortReservation { key, address, .. } in ports {
            if key.address.port() == 0 {
                let failed =
                    |source| NodeError::Listen { key: key.purpose, address: *address, source };
                sockets.push(bind_socket(Protocol::Tcp, *address).map_err(failed)?);
            }
        }
        Ok(Self { _sockets: sockets })
    }
}

/// A port that is bound but still refuses connections. After a restart of the daemon, it may have waiting connections.
#[derive(Debug)]
pub(crate) struct PortReservation {
    /// The key in `jacod.yaml` with the configured address.
    key: SocketKey,
    /// The address with the port that the system has chosen if the configured port is 0.
    address: SocketAddr,
    socket: OwnedFd,
    sockets: NodeSockets,
}

impl PortReservation {
    /// Reserves the ports of the operator API and of raft.
    pub(crate) async fn reserve(
        config: &NodeConfig,
        sockets: &NodeSockets,
    ) -> Result<(Self, Self), NodeError> {
        Self::reserve_at(config.listen_addr, config.cluster_addr, sockets).await
    }

    /// Reserves the same two ports again after they were closed. A port that the system chose stays the same.
    pub(crate) async fn reserve_again(
        config: &NodeConfig,
        advertised: (SocketAddr, SocketAddr),
        sockets: &NodeSockets,
    ) -> Result<(Self, Self), NodeError> {
        let with_port = |configured: SocketAddr, advertised: SocketAddr| {
            SocketAddr::new(configured.ip(), advertised.port())
        };
        let api = with_port(config.listen_addr, advertised.0);
        Self::reserve_at(api, with_port(config.cluster_addr, advertised.1), sockets).await
    }

    /// Reserves both ports. Waits for a moment if one is in use: a child process that is just starting holds
    /// all open files of its parent, even if that was a former daemon that has been killed.
    async fn reserve_at(
        api: SocketAddr,
        raft: SocketAddr,
        sockets: &NodeSockets,
    ) -> Result<(Self, Self), NodeError> {
        let started = Instant::now();
        let mut pauses = Backoff::new(Duration::from_millis(20), Duration::from_millis(200));
        loop {
            let api = Self::new("listen_addr", api, sockets);
            match api.and_then(|api| Ok((api, Self::new("cluster_addr", raft, sockets)?))) {
                Err(NodeError::Listen { source, .. })
                    if source.kind() == io::ErrorKind::AddrInUse
                        && started.elapsed() < PORT_IN_USE_TIMEOUT => {}
                other => return other,
            }
            sleep(pauses.pause()).await;
        }
    }

    fn new(
        key: &'static str,
        address: SocketAddr,
        sockets: &NodeSockets,
    ) -> Result<Self, NodeError> {
        let failed = |source| NodeError::Listen { key, address, source };
        let key = SocketKey { purpose: key, protocol: Protocol::Tcp, address };
        let socket = match sockets.reuse(key) {
            Some(socket) => socket,
            None => bind_socket(Protocol::Tcp, address).map_err(failed)?,
        };
        let bound = local_address(&socket).ok_or(io::ErrorKind::AddrNotAvailable.into());
        let address = bound.map_err(failed)?;
        Ok(Self { key, address, socket, sockets: sockets.clone() })
    }

    /// Returns the address that is bound.
    pub(crate) fn address(&self) -> SocketAddr {
        self.address
    }

    /// Refuses connections until [`Self::listen`], even if the former process has left the port open.
    pub(crate) fn refuse_connections(&self) {
        self.sockets.release(self.key);
        stop_listening(&self.socket);
    }

    /// Starts to accept connections.
    pub(crate) fn listen(self) -> Result<TcpListener, NodeError> {
        let Self { key, address, socket, sockets } = self;
        let failed = |source| NodeError::Listen { key: key.purpose, address, source };
        start_listening(Protocol::Tcp, &socket).map_err(failed)?;
        sockets.keep(key, &socket);
        TcpListener::from_std(socket.into()).map_err(failed)
    }
}

#[cfg(test)]
mod tests {
    use jaco_test_machine::reserve_address;
    use tokio::net::{TcpSocket, TcpStream};

    use super::*;

    #[tokio::test]
    async fn a_reserved_port_refuses_until_it_listens() {
        let config = NodeConfig::new("/nowhere");
        let (api, _raft) =
            PortReservation::reserve(&config, &NodeSockets::default()).await.unwrap();
        let address = api.address();
        assert!(TcpStream::connect(address).await.is_err());
        let _listener = api.listen().unwrap();
        TcpStream::connect(address).await.unwrap();
    }

    #[tokio::test]
    async fn a_port_that_the_system_has_chosen_stays_taken_while_it_is_closed() {
        let config = NodeConfig::new("/nowhere");
        let sockets = NodeSockets::default();
        let (api, raft) = PortReservation::reserve(&config, &sockets).await.unwrap();
        let addresses = (api.address(), raft.address());
        let _held = HeldPorts::new([&api, &raft]).unwrap();
        drop(api.listen().unwrap());
        drop(raft.listen().unwrap());

        for address in [addresses.0, addresses.1] {
            // The system chooses only ports that a socket without `SO_REUSEADDR` could bind.
            let error = TcpSocket::new_v4().unwrap().bind(address).unwrap_err();
            assert_eq!(error.kind(), io::ErrorKind::AddrInUse);
        }

        let (api, _raft) =
            PortReservation::reserve_again(&config, addresses, &sockets).await.unwrap();
        let _listener = api.listen().unwrap();
        TcpStream::connect(addresses.0).await.unwrap();
    }

    #[tokio::test]
    async fn a_port_in_use_names_its_key() {
        let other = TcpListener::bind(reserve_address()).await.unwrap();
        let mut config = NodeConfig::new("/nowhere");
        config.cluster_addr = other.local_addr().unwrap();
        let error = PortReservation::reserve(&config, &NodeSockets::default()).await.unwrap_err();
        assert!(matches!(error, NodeError::Listen { key: "cluster_addr", .. }), "{error}");
    }
}
