//! Configuration of a node.

use std::{
    collections::BTreeMap,
    net::{IpAddr, Ipv4Addr, SocketAddr},
    path::PathBuf,
};

use jaco_model::model::{AddressPools, InvalidName, NodeName};

/// Configuration of a node.
///
/// [`NodeConfig::new`] fits programs that embed a node: the system chooses both TLS ports on the loopback
/// interface, and there is no local socket. Set the fields to change this.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct NodeConfig {
    /// Directory for all durable data.
    pub data_dir: PathBuf,
    /// Name of the node. `None` means the host name.
    pub name: Option<NodeName>,
    /// Address of the operator API and of internal calls. The port opens once there is a cluster.
    pub listen_addr: SocketAddr,
    /// Address for raft. The port opens once there is a cluster.
    pub cluster_addr: SocketAddr,
    /// Address that other nodes and clients use. `None` means that of `listen_addr`.
    pub advertise: Option<IpAddr>,
    /// New addresses of other nodes, by name. They are tried if the nodes do not answer at the addresses that the cluster
    /// knows. Only needed if all hosts have got new addresses at the same time.
    pub peers: BTreeMap<NodeName, IpAddr>,
    /// Path of the local socket. Everyone who may open it has the role `admin`.
    pub unix_socket: Option<PathBuf>,
    /// Group that may open the local socket.
    pub socket_group: Option<String>,
    /// Address that serves `/metrics`, `/healthz` and `/readyz` over plain HTTP. `None` turns them off.
    pub metrics_addr: Option<SocketAddr>,
    /// The disk space for the logs of removed containers; 100 MiB by default, and 0 keeps none.
    pub log_archive_bytes: u64,
    /// Address pools for a cluster that is created on this node. `None` means the default pools.
    pub address_pools: Option<AddressPools>,
}

impl NodeConfig {
    /// Creates a configuration with this data directory.
    pub fn new(data_dir: impl Into<PathBuf>) -> Self {
        let loopback = SocketAddr::from((Ipv4Addr::LOCALHOST, 0));
        Self {
            data_dir: data_dir.into(),
            name: None,
            listen_addr: loopback,
            cluster_addr: loopback,
            advertise: None,
            peers: BTreeMap::new(),
            unix_socket: None,
            socket_group: None,
            metrics_addr: None,
            log_archive_bytes: 100 << 20,
            address_pools: None,
        }
    }

    /// Sets the name of the node.
    #[must_use]
    pub fn named(mut self, name: NodeName) -> Self {
        self.name = Some(name);
        self
    }

    /// Returns the address that other nodes use for the local address `bound`.
    pub(super) fn advertised(&self, bound: SocketAddr) -> SocketAddr {
        let ip = match self.advertise {
            Some(ip) => ip,
            None if bound.ip().is_unspecified() => Ipv4Addr::LOCALHOST.into(),
            None => bound.ip(),
        };
        SocketAddr::new(ip, bound.port())
    }
}

/// Returns the host's name as a node name: its first label, in lower case.
///
/// # Errors
/// Fails if the host's name is not a valid node name.
pub fn host_name() -> Result<NodeName, InvalidName> {
    let system = rustix::system::uname();
    let full = system.nodename().to_string_lossy().to_ascii_lowercase();
    NodeName::new(full.split('.').next().unwrap_or_default())
}
