//! Builds the configuration that the doctor expects in the kernel of this node. Pure.

use jaco_model::model::{MeshKey, NodeNetworkConfig};
use jaco_net::{
    InterfaceName,
    doctor::{DesiredMesh, DesiredNetwork, DesiredPeer, PROBE_PORT, Serving},
};

use super::{firewall_rules::build_ruleset, mesh::Mesh, mesh_plan::build_mesh_config};

/// Returns the expected configuration of this node. `mesh` contains the largest packet size that fits through
/// the tunnels.
pub(crate) fn build_expected_state(
    network_config: &NodeNetworkConfig,
    mesh: Option<(&Mesh, u32)>,
    policed: bool,
    names: bool,
) -> DesiredNetwork {
    let rules = build_ruleset(network_config, mesh.map(|(mesh, _)| mesh));
    let expected_mesh = mesh.and_then(|(mesh, mtu)| {
        let interface: InterfaceName = mesh.interface.parse().ok()?;
        let config = build_mesh_config(network_config, mesh.port, mtu);
        let peers = network_config.members.iter().filter_map(|(name, member)| {
            let key: MeshKey = member.mesh.as_ref()?.public_key;
            Some((key, DesiredPeer { name: name.clone(), address: member.mesh_address? }))
        });
        Some(DesiredMesh { interface, config, peers: peers.collect(), probe_port: PROBE_PORT })
    });
    DesiredNetwork {
        bridges: rules.bridges.clone(),
        names,
        rules: policed.then_some(rules),
        mesh: expected_mesh,
    }
}

/// Returns the addresses where this node answers the probes of other members.
pub(crate) fn build_probe_config(network_config: &NodeNetworkConfig) -> Serving {
    Serving {
        addresses: network_config.mesh_address.into_iter().collect(),
        port: PROBE_PORT,
        members: network_config.members.values().filter_map(|member| member.mesh_address).collect(),
    }
}
