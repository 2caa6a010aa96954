//! The mesh interface of a node: configures it with the current members and this node's key.

use std::{
    net::{IpAddr, SocketAddr},
    sync::Arc,
    time::Duration,
};

use jaco_model::model::{MeshFacts, MeshKey, NodeNetworkConfig, NodeNetworkMember};
use jaco_net::{
    MeshDevice, NetError, PrivateKey,
    mesh::{INTERFACE, mtu::mesh_mtu},
};
use jaco_raft::retry::Backoff;
use tokio::{net::UdpSocket, sync::watch, time::sleep};

use super::{
    mesh_key::MeshKeys,
    mesh_plan::{build_mesh_config, peer_addresses},
    resync::ResyncTrigger,
};

/// The discard port (RFC 863): the receiver ignores these packets.
const DISCARD_PORT: u16 = 9;

/// The usual UDP port of WireGuard.
const WIREGUARD_PORT: u16 = 51820;

/// The mesh interface of a node.
#[derive(Clone)]
pub struct Mesh {
    /// The WireGuard device.
    pub device: Arc<dyn MeshDevice>,
    /// The name of the network interface.
    pub interface: String,
    /// The UDP port of the tunnels.
    pub port: u16,
    /// The reason for this type of device, if it is not the usual one.
    pub reason: Option<String>,
}

impl Mesh {
    /// Creates a mesh with this device, the interface `jaco0` and port 51820.
    pub fn new(device: impl MeshDevice + 'static) -> Self {
        let device = Arc::new(device);
        let interface = INTERFACE.to_owned();
        Self { device, interface, port: WIREGUARD_PORT, reason: None }
    }

    /// Returns the facts that this node reports to the cluster.
    pub(crate) fn facts(&self, key: &PrivateKey, address: IpAddr) -> MeshFacts {
        MeshFacts {
            public_key: key.public(),
            endpoint: SocketAddr::new(address, self.port),
            device: self.device.kind(),
            reason: self.reason.clone(),
        }
    }
}

/// Inputs and outputs of the task that configures the mesh.
pub(crate) struct MeshTask {
    pub(crate) mesh: Mesh,
    pub(crate) keys: watch::Receiver<MeshKeys>,
    pub(crate) network_config: watch::Receiver<Option<Arc<NodeNetworkConfig>>>,
    pub(crate) resync: ResyncTrigger,
    /// Publishes the largest packet size that fits through the tunnels.
    pub(crate) mtu: watch::Sender<Option<u32>>,
    /// Publishes the key that the device uses.
    pub(crate) device_key: watch::Sender<Option<MeshKey>>,
}

/// Applies the mesh configuration when it changes or another program may have changed the interface, until the
/// node stops. Does nothing before this node knows the members.
pub(crate) async fn sync_mesh(mut task: MeshTask) {
    let mut changes = task.mesh.device.watch();
    let mut pauses = Backoff::new(Duration::from_millis(500), Duration::from_secs(30));
    // The key, the own address and the members of the applied configuration.
    let mut applied_ends = None;
    loop {
        changes.borrow_and_update();
        let repair = task.resync.start_pass();
        let keys = task.keys.borrow_and_update().clone();
        let known = task.network_config.borrow_and_update().clone();
        let new_ends = known.as_ref().map(|network_config| {
            (
                keys.active_key(network_config.mesh_key).public(),
                network_config.mesh_address,
                network_config.members.clone(),
            )
        });
        let applied = match &known {
            // Without automatic repair, a changed interface stays as it is for the operator.
            Some(_) if !repair && new_ends == applied_ends => Ok(None),
            Some(network_config) => {
                task.apply(keys.active_key(network_config.mesh_key), network_config).await.map(Some)
            }
            None => Ok(None),
        };
        match applied {
            Ok(new_mtu) => {
                pauses.reset();
                applied_ends = new_ends;
                task.mtu.send_if_modified(|current| {
                    let differs = new_mtu.is_some() && *current != new_mtu;
                    if differs {
                        *current = new_mtu;
                    }
                    differs
                });
            }
            Err(error) => {
                let cause = std::error::Error::source(&error).map(ToString::to_string);
                tracing::error!(%error, cause, "cannot configure the mesh interface; trying again");
                tokio::select! {
                    () = sleep(pauses.pause()) => {}
                    () = task.resync.wait_for_request() => {}
                }
                continue;
            }
        }
        tokio::select! {
            changed = task.network_config.changed() => if changed.is_err() { return },
            Ok(()) = task.keys.changed() => {}
            () = task.resync.wait(&mut changes) => {}
        }
    }
}

impl MeshTask {
    /// Configures the interface and returns the largest packet size that fits through the tunnels.
    async fn apply(
        &self,
        key: &PrivateKey,
        network_config: &NodeNetworkConfig,
    ) -> Result<u32, NetError> {
        let mesh = &self.mesh;
        let mut paths = Vec::new();
        for endpoint in peer_addresses(network_config) {
            paths.extend(mesh.device.path(endpoint).await?);
        }
        let mtu = mesh_mtu(paths);
        mesh.device.apply(key, &build_mesh_config(network_config, mesh.port, mtu)).await?;
        // A new key ends all sessions, even if the device still reports the last handshake.
        let is_new_key = self.device_key.send_replace(Some(key.public())) != Some(key.public());
        if let Err(error) = start_handshakes(mesh, network_config, is_new_key).await {
            tracing::debug!(%error, "cannot send the first packet to other members");
        }
        Ok(mtu)
    }
}

/// Sends a packet to every member without a session, or to all members if the key is new. A handshake starts
/// with a packet, and otherwise the first packet would be the keepalive many seconds later.
async fn start_handshakes(
    mesh: &Mesh,
    network_config: &NodeNetworkConfig,
    is_new_key: bool,
) -> Result<(), Box<dyn std::error::Error + Send + Sync>> {
    let Some(own) = network_config.mesh_address else { return Ok(()) };
    let status = mesh.device.peers().await?;
    let is_new = |member: &&NodeNetworkMember| {
        let key = member.mesh.as_ref().map(|facts| facts.public_key);
        let peer = key.and_then(|key| status.get(&key));
        peer.is_some_and(|peer| is_new_key || peer.last_handshake.is_none())
    };
    let new =
        network_config.members.values().filter(is_new).filter_map(|member| member.mesh_address);
    let new: Vec<_> = new.collect();
    if new.is_empty() {
        return Ok(());
    }
    let socket = UdpSocket::bind((own, 0)).await?;
    for address in new {
        socket.send_to(&[], (address, DISCARD_PORT)).await?;
    }
    Ok(())
}
