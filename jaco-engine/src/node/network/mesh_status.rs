//! Builds the status of this node's tunnels with the names of the members. Pure.

use std::collections::BTreeMap;

use jaco_model::model::{MeshKey, MeshPeerStatus, MeshStatus, NodeNetworkConfig, Span};
use jaco_net::PeerStatus;

use super::mesh::Mesh;

/// Returns the status of the tunnels to all members with a mesh interface. Members that the device does not
/// know yet have no handshake.
pub(crate) fn build_mesh_status(
    network_config: Option<&NodeNetworkConfig>,
    mesh: &Mesh,
    own: MeshKey,
    peer_status: &BTreeMap<MeshKey, PeerStatus>,
) -> MeshStatus {
    let members = network_config.into_iter().flat_map(|network_config| &network_config.members);
    let peers = members.filter_map(|(name, member)| {
        let key = member.mesh.as_ref()?.public_key;
        let status = peer_status.get(&key).cloned().unwrap_or_default();
        Some(MeshPeerStatus {
            node: name.clone(),
            public_key: key,
            endpoint: status.endpoint,
            handshake_ms: status.last_handshake.map(|age| Span::from(age).0),
            received: status.received,
            sent: status.sent,
        })
    });
    MeshStatus {
        device: mesh.device.kind(),
        reason: mesh.reason.clone(),
        interface: mesh.interface.clone(),
        public_key: own,
        listen_port: mesh.port,
        address: network_config.and_then(|network_config| network_config.mesh_address),
        peers: peers.collect(),
    }
}
