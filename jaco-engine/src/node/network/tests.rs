use std::{
    collections::{BTreeMap, BTreeSet},
    net::{IpAddr, SocketAddr},
    time::Duration,
};

use jaco_model::model::{
    AssignedSubnet, MeshFacts, MeshKey, MeshKind, NetworkId, NetworkName, NodeNetwork,
    NodeNetworkConfig, NodeNetworkMember, NodeNetworkReplica, NodeNetworkService, Protocol, Slot,
};
use jaco_net::{
    PeerStatus,
    dns::{Endpoint, Forwarders, Zone},
    testing::FakeMesh,
};

use super::{
    dns_forwarders::build_container_forwarders,
    dns_zone::Naming,
    firewall_rules::build_ruleset,
    mesh::Mesh,
    mesh_plan::{build_mesh_config, peer_addresses},
    mesh_status::build_mesh_status,
};

fn parse<T: std::str::FromStr<Err: std::fmt::Debug>>(text: &str) -> T {
    text.parse().unwrap()
}

fn replica(address: &str, healthy: bool) -> NodeNetworkReplica {
    NodeNetworkReplica { node: parse("a"), address: Some(parse(address)), healthy, hostname: None }
}

/// Returns the configuration of node `a` in a cluster of two. One container is attached to both networks,
/// `shop/default` and `shop/back`.
fn network_config() -> NodeNetworkConfig {
    let network = |blocks: [&str; 2], gateway: &str, bridge: &str| NodeNetwork {
        local: Some(AssignedSubnet {
            prefix: parse(blocks[0]),
            gateway: parse(gateway),
            bridge: bridge.to_owned(),
        }),
        blocks: blocks.map(parse).into(),
        ..NodeNetwork::default()
    };
    let mut front = network(["10.244.0.0/24", "10.244.2.0/24"], "10.244.0.1", "jaco-0000000001");
    let web = NodeNetworkService {
        address: Some(parse("10.242.0.1")),
        replicas: [
            (Slot::Index(1), replica("10.244.0.2", true)),
            (Slot::Index(2), replica("10.244.2.2", false)),
            // This address comes from an engine network without an address block.
            (Slot::Index(3), replica("172.18.0.2", true)),
        ]
        .into(),
        ..NodeNetworkService::default()
    };
    front.services.insert(parse("web"), web);
    let back = NodeNetwork {
        internal: true,
        ..network(["10.244.1.0/24", "10.244.3.0/24"], "10.244.1.1", "jaco-0000000002")
    };
    let id = |name: &str| NetworkId { deployment: parse("shop"), network: parse(name) };
    let own = |name: &str, address: &str| (parse::<NetworkName>(name), parse(address));
    let member = NodeNetworkMember {
        mesh_address: Some(parse("10.243.0.2")),
        mesh: Some(MeshFacts {
            public_key: MeshKey([2; 32]),
            endpoint: parse("192.0.2.2:51820"),
            device: MeshKind::Kernel,
            reason: None,
        }),
        blocks: ["10.244.2.0/24", "10.244.3.0/24"].map(parse).into(),
    };
    NodeNetworkConfig {
        node: parse("a"),
        index: 1,
        pools: [parse("10.244.0.0/14")].into(),
        service_pool: parse("10.242.0.0/16"),
        mesh_pool: parse("10.243.0.0/16"),
        mesh_address: Some(parse("10.243.0.1")),
        mesh_key: Some(MeshKey([1; 32])),
        members: [(parse("b"), member)].into(),
        networks: [(id("back"), back), (id("default"), front)].into(),
        served: [(80, Protocol::Tcp)].into(),
        containers: BTreeMap::from([
            (parse("shop.web.1"), [own("default", "10.244.0.2"), own("back", "10.244.1.2")].into()),
            (parse("shop.old.1"), [own("default", "172.18.0.2"), own("back", "10.244.1.3")].into()),
        ]),
    }
}

#[test]
fn the_rules_follow_from_the_network_configuration_and_contradict_nothing() {
    let found = build_ruleset(&network_config(), Some(&Mesh::new(FakeMesh::default())));
    assert_eq!(found.ingress.iter().map(|i| i.port).collect::<Vec<_>>(), [80]);
    found.check().unwrap();
    assert_eq!((found.scopes.len(), found.bridges.len()), (2, 2));
    let internal: Vec<_> = found.bridges.values().map(|bridge| bridge.internal).collect();
    assert_eq!(internal, [false, true]);
    let healthy = &found.virtuals[&parse("10.242.0.1")];
    assert_eq!(healthy.iter().map(ToString::to_string).collect::<Vec<_>>(), ["10.244.0.2"]);
    assert_eq!(found.homes.len(), 1, "the other container has only one address from the pools");
    let link = found.mesh.unwrap();
    assert!(link.own.contains(&parse("10.243.0.1")) && link.members.contains(&parse("10.243.0.2")));
    assert_eq!(build_ruleset(&network_config(), None).mesh, None);
}

#[test]
fn a_member_is_a_peer_once_it_has_said_where_its_tunnels_end() {
    let mut network_config = network_config();
    let found = build_mesh_config(&network_config, 51821, 1_380);
    found.check().unwrap();
    assert_eq!((found.listen_port, found.mtu), (51821, 1_380));
    assert_eq!(
        found.addresses.iter().map(ToString::to_string).collect::<Vec<_>>(),
        ["10.243.0.1/16"]
    );
    let allowed: Vec<_> =
        found.peers[&MeshKey([2; 32])].allowed.iter().map(ToString::to_string).collect();
    assert_eq!(allowed, ["10.243.0.2/32", "10.244.2.0/24", "10.244.3.0/24"]);
    assert_eq!(peer_addresses(&network_config).count(), 1);
    network_config.members.values_mut().for_each(|member| member.mesh = None);
    assert!(build_mesh_config(&network_config, 51821, 1_380).peers.is_empty());
    assert_eq!(peer_addresses(&network_config).count(), 0);
}

#[test]
fn a_tunnel_is_told_of_by_the_name_of_its_member() {
    let mesh = Mesh::new(FakeMesh::default());
    let handshaken = PeerStatus {
        endpoint: Some(parse("198.51.100.2:51820")),
        last_handshake: Some(Duration::from_millis(1_500)),
        received: 7,
        sent: 9,
    };
    let peer_status =
        BTreeMap::from([(MeshKey([2; 32]), handshaken), (MeshKey([9; 32]), PeerStatus::default())]);
    let status = build_mesh_status(Some(&network_config()), &mesh, MeshKey([1; 32]), &peer_status);
    assert_eq!((status.public_key, status.listen_port), (MeshKey([1; 32]), 51820));
    assert_eq!(status.address, Some(parse("10.243.0.1")));
    let [b] = status.peers.as_slice() else { panic!("a peer that is not a member: {status:?}") };
    assert_eq!((b.node.as_str(), b.handshake_ms, b.received, b.sent), ("b", Some(1_500), 7, 9));
    let silent =
        build_mesh_status(Some(&network_config()), &mesh, MeshKey([1; 32]), &BTreeMap::new());
    assert_eq!((silent.peers[0].handshake_ms, silent.peers[0].endpoint), (None, None));
    assert!(build_mesh_status(None, &mesh, MeshKey([1; 32]), &peer_status).peers.is_empty());
}

#[test]
fn names_lead_to_the_address_of_a_service_and_are_answered_on_every_gateway() {
    let network_config = network_config();
    let mut naming = Naming::from(Forwarders::Given(Vec::new()));
    naming.host.insert(parse("127.0.0.54:53"));
    let found = naming.build_names(&network_config);
    let asked: BTreeSet<IpAddr> =
        naming.listen_addresses(&network_config).iter().map(SocketAddr::ip).collect();
    assert_eq!(asked, found.bridges.keys().chain(&found.host).copied().collect());
    let web = &found.scopes.values().last().unwrap()[0];
    assert_eq!(web.endpoint, Endpoint::Vip(vec![parse("10.242.0.1")]));
    assert_eq!(web.replicas.iter().filter(|replica| replica.healthy).count(), 2);
    assert_eq!(found.containers.len(), 2);
    assert!(Zone::new(&found).left_out().is_empty());
}

#[test]
fn a_container_is_answered_by_its_own_servers_where_it_could_ask_them_itself() {
    let network_config = network_config();
    let servers = [
        "192.0.2.53", // outside the cluster
        "127.0.0.1",  // in the container
        "10.244.3.9", // in one of its networks, on another node
        "10.244.9.9", // in a network of other containers
        "10.243.0.2", // a node
        "10.242.0.9", // the address of a service
    ];
    let own = [(parse("shop.web.1"), servers.map(parse).into())].into();
    let found = build_container_forwarders(&network_config, &own);
    let expected = |local: &str| {
        let asked = ["192.0.2.53", local, "10.244.3.9"];
        (parse(local), asked.map(|server| SocketAddr::new(parse(server), 53)).into())
    };
    assert_eq!(found.servers, [expected("10.244.0.2"), expected("10.244.1.2")].into());
    assert!(!found.starting);
    let starting = [(parse("shop.new.1"), vec![parse("192.0.2.53")])].into();
    assert!(build_container_forwarders(&network_config, &starting).starting);
}

#[test]
fn networks_with_the_same_blocks_are_one_scope_behind_their_own_bridges() {
    let mut network_config = network_config();
    let shop = network_config.networks.values().next().unwrap().clone();
    let blocks: BTreeSet<_> = shop.blocks.iter().copied().chain([parse("10.244.8.0/24")]).collect();
    let local = AssignedSubnet {
        prefix: parse("10.244.8.0/24"),
        gateway: parse("10.244.8.1"),
        bridge: "jaco-0000000008".to_owned(),
    };
    let first = network_config.networks.keys().next().unwrap().clone();
    network_config.networks.get_mut(&first).unwrap().blocks.clone_from(&blocks);
    let id = NetworkId { deployment: parse("wiki"), network: parse("proxy") };
    let wiki = NodeNetwork { local: Some(local), blocks, ..NodeNetwork::default() };
    network_config.networks.insert(id, wiki);
    let rules = build_ruleset(&network_config, None);
    rules.check().unwrap();
    let own = shop.local.unwrap().prefix.hosts().nth(4).unwrap();
    assert!(rules.share_scope(own, parse("10.244.8.5")));
    let groups = super::plan::SharedNetworks::from_config(&network_config).groups();
    assert_eq!(groups.len(), 1);
    assert_eq!(groups[0].len(), 2);
}
