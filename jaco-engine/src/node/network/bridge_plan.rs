//! Derives the bridges of this node, and which of them the container engine has created. Pure.

use jaco_model::model::{NetworkId, NetworkSpec, NodeNetwork, NodeNetworkConfig};
use jaco_net::BridgeLink;
use jaco_runtime::container::{Network, label};

/// Returns all bridges of a node.
pub(crate) fn build_bridges(network_config: &NodeNetworkConfig) -> Vec<BridgeLink> {
    network_config.networks.values().filter_map(build_bridge).collect()
}

/// Returns the bridges whose network exists in the container engine. The engine creates the bridge before it
/// lists the network, so a missing bridge from this list was removed by another program. A network with
/// different addresses has a different bridge.
pub(crate) fn created_bridges(
    network_config: &NodeNetworkConfig,
    networks: &[Network],
) -> Vec<BridgeLink> {
    let is_created = |id: &NetworkId, block: &str| {
        let name = NetworkSpec::engine_name(&id.deployment, &id.network);
        let is =
            |n: &Network| n.name == name && n.labels.get(label::SUBNET).is_some_and(|s| s == block);
        networks.iter().any(is)
    };
    let created = network_config.networks.iter().filter(|(id, network)| {
        network.local.as_ref().is_some_and(|local| is_created(id, &local.prefix.to_string()))
    });
    created.filter_map(|(_, network)| build_bridge(network)).collect()
}

fn build_bridge(network: &NodeNetwork) -> Option<BridgeLink> {
    let local = network.local.as_ref()?;
    let address = ipnet::IpNet::new(local.gateway, local.prefix.prefix_len()).ok()?;
    Some(BridgeLink { name: local.bridge.parse().ok()?, addresses: [address].into() })
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use jaco_model::model::AssignedSubnet;

    use super::*;

    fn network_config() -> NodeNetworkConfig {
        let network = |block: &str, gateway: &str, bridge: &str| NodeNetwork {
            local: Some(AssignedSubnet {
                prefix: block.parse().unwrap(),
                gateway: gateway.parse().unwrap(),
                bridge: bridge.to_owned(),
            }),
            ..NodeNetwork::default()
        };
        let id = |network: &str| NetworkId {
            deployment: "shop".parse().unwrap(),
            network: network.parse().unwrap(),
        };
        NodeNetworkConfig {
            node: "n1".parse().unwrap(),
            index: 1,
            pools: ["10.244.0.0/16".parse().unwrap()].into(),
            service_pool: "10.245.0.0/16".parse().unwrap(),
            mesh_pool: "10.243.0.0/24".parse().unwrap(),
            mesh_address: None,
            mesh_key: None,
            members: BTreeMap::new(),
            networks: [
                (id("back"), network("10.244.1.0/24", "10.244.1.1", "jaco-b")),
                (id("elsewhere"), NodeNetwork::default()),
                (id("front"), network("10.244.0.0/24", "10.244.0.1", "jaco-f")),
            ]
            .into(),
            served: Default::default(),
            containers: BTreeMap::new(),
        }
    }

    fn network(name: &str, block: Option<&str>) -> Network {
        let label = |block: &str| (label::SUBNET.to_owned(), block.to_owned());
        let labels = block.map(label).into_iter().collect();
        Network { id: name.to_owned(), name: name.to_owned(), labels }
    }

    #[test]
    fn a_bridge_is_of_this_node_and_has_the_gateway_with_the_length_of_the_block() {
        let bridges = build_bridges(&network_config());
        let names: Vec<_> = bridges.iter().map(|bridge| bridge.name.as_str()).collect();
        assert_eq!(names, ["jaco-b", "jaco-f"]);
        assert_eq!(bridges[0].addresses, ["10.244.1.1/24".parse().unwrap()].into());
    }

    #[test]
    fn what_the_engine_has_no_network_with_these_addresses_for_is_not_made() {
        let created = |networks: &[Network]| -> Vec<String> {
            let created = created_bridges(&network_config(), networks);
            created.iter().map(|bridge| bridge.name.to_string()).collect()
        };
        assert!(created(&[]).is_empty());
        let front = network("jaco_shop_front", Some("10.244.0.0/24"));
        assert_eq!(created(&[front, network("other", Some("10.244.1.0/24"))]), ["jaco-f"]);
        let former = network("jaco_shop_back", Some("10.244.9.0/24"));
        assert!(created(&[former, network("jaco_shop_front", None)]).is_empty());
    }
}
