//! Tests that every firewall and every mesh device must pass.

use std::{collections::BTreeSet, time::Duration};

use ipnet::IpNet;
use jaco_model::model::{NetworkId, Protocol};

use crate::{
    Bridge, Firewall, IngressPort, MeshConfig, MeshDevice, MeshKey, MeshLink, MeshPeer, NetError,
    PrivateKey, Ruleset,
};

const WAKE_TIMEOUT: Duration = Duration::from_secs(10);

fn prefix(text: &str) -> IpNet {
    text.parse().expect("the suite writes its prefixes correctly")
}

fn ruleset(networks: &[(&str, &[&str])]) -> Ruleset {
    let mut rules = Ruleset { pools: [prefix("10.244.0.0/14")].into(), ..Ruleset::default() };
    for (deployment, prefixes) in networks {
        let network = NetworkId {
            deployment: deployment.parse().expect("the suite writes its names correctly"),
            network: jaco_model::model::NetworkName::default_network(),
        };
        rules.scopes.insert(network, prefixes.iter().map(|p| prefix(p)).collect::<BTreeSet<_>>());
    }
    rules
}

/// Returns a ruleset that uses every feature with both address families.
fn full_ruleset() -> Ruleset {
    let mut rules = ruleset(&[
        ("a", &["10.244.0.0/24", "10.244.1.0/24", "fd00:a::/64", "fd00:a:1::/64"]),
        ("b", &["10.244.2.0/26"]),
    ]);
    rules.pools.insert(prefix("fd00:a::/32"));
    let address = |text: &str| text.parse().expect("the suite writes its addresses correctly");
    let interface = |text: &str| text.parse().expect("the suite writes its names correctly");
    let networks: Vec<NetworkId> = rules.scopes.keys().cloned().collect();
    let mut bridge = |name, network: &NetworkId, blocks: &[(&str, &str)], internal| {
        let blocks = blocks.iter().map(|(block, gateway)| (prefix(block), address(gateway)));
        let network = network.clone();
        let blocks = blocks.collect();
        let bridge = Bridge { scope: network, blocks, internal, host_access: !internal };
        rules.bridges.insert(interface(name), bridge);
    };
    let dual = [("10.244.0.0/24", "10.244.0.1"), ("fd00:a::/64", "fd00:a::1")];
    bridge("jaco-aaaaaaaaaa", &networks[0], &dual, true);
    bridge("jaco-bbbbbbbbbb", &networks[1], &[("10.244.2.0/26", "10.244.2.1")], false);
    rules.mesh = Some(MeshLink {
        interface: interface("jaco0"),
        own: [address("10.243.0.1"), address("fd00:b::1")].into(),
        members: [address("10.243.0.2"), address("fd00:b::2")].into(),
    });
    for protocol in [Protocol::Tcp, Protocol::Udp] {
        rules.ingress.insert(IngressPort { protocol, port: 443 });
    }
    rules.virtual_pools = [prefix("10.248.0.0/16"), prefix("fd00:c::/64")].into();
    let hundred = (2..102).map(|n| address(&format!("10.244.1.{n}"))).collect();
    for (service, replicas) in [
        ("10.248.0.1", [address("10.244.0.2"), address("10.244.1.2")].into()),
        ("10.248.0.2", [].into()),
        ("10.248.0.3", hundred),
        ("fd00:c::1", [address("fd00:a::2")].into()),
    ] {
        rules.virtuals.insert(address(service), replicas);
    }
    rules.homes.insert([address("10.244.0.9"), address("10.244.2.9")].into());
    rules
}

/// Tests a firewall that enforces rules. Leaves a ruleset without networks loaded.
///
/// # Panics
/// At the first failed assertion.
pub async fn firewall(firewall: &dyn Firewall) {
    assert!(firewall.enforces(), "the suite is for firewalls that enforce");
    let first = ruleset(&[("a", &["10.244.0.0/24", "10.244.1.0/24"]), ("b", &["10.244.2.0/24"])]);
    let mut wakes = firewall.watch();
    firewall.apply(&first).await.expect("a well-formed ruleset is loaded");
    assert_eq!(read(firewall).await, Some(first.clone()), "read returns the applied ruleset");
    tokio::time::timeout(WAKE_TIMEOUT, wakes.changed())
        .await
        .expect("a load wakes the watchers")
        .expect("the watch lives as long as the firewall");

    firewall.apply(&first).await.expect("the same ruleset is applied again");
    assert_eq!(read(firewall).await, Some(first.clone()), "the second apply changed nothing");

    let second = ruleset(&[("b", &["10.244.1.0/24"])]);
    firewall.apply(&second).await.expect("a ruleset is replaced");
    assert_eq!(read(firewall).await, Some(second.clone()), "nothing of the old ruleset is left");

    let full = full_ruleset();
    firewall.apply(&full).await.expect("a ruleset with everything in it is loaded");
    assert_eq!(read(firewall).await, Some(full.clone()), "everything is read back");
    let mut less = full.clone();
    less.virtuals.values_mut().for_each(|replicas| {
        replicas.pop_first();
    });
    less.homes.clear();
    firewall.apply(&less).await.expect("replicas are removed");
    assert_eq!(read(firewall).await, Some(less), "only the removed replicas are gone");
    let mut invalid = full;
    invalid.homes.clear();
    for bridge in invalid.bridges.values_mut() {
        bridge.scope = invalid.scopes.keys().next().expect("it has scopes").clone();
    }
    let refused = firewall.apply(&invalid).await;
    assert!(matches!(refused, Err(NetError::Contradictory { .. })), "{refused:?}");

    firewall.apply(&second).await.expect("a ruleset is replaced by a smaller one");
    let overlapping = ruleset(&[("a", &["10.244.0.0/16"]), ("b", &["10.244.3.0/24"])]);
    let refused = firewall.apply(&overlapping).await;
    assert!(matches!(refused, Err(NetError::OverlappingScopes { .. })), "{refused:?}");
    let outside = ruleset(&[("a", &["198.51.100.0/24"])]);
    let refused = firewall.apply(&outside).await;
    assert!(matches!(refused, Err(NetError::OutsidePools { .. })), "{refused:?}");
    assert_eq!(read(firewall).await, Some(second), "a refused ruleset changes nothing");

    let empty = ruleset(&[]);
    firewall.apply(&empty).await.expect("an empty ruleset is loaded");
    assert_eq!(read(firewall).await, Some(empty), "an empty ruleset counts as loaded");
}

async fn read(firewall: &dyn Firewall) -> Option<Ruleset> {
    let loaded = firewall.read().await.expect("the ruleset can be read back")?;
    assert_eq!(loaded.differences, [""; 0], "there are no differences");
    Some(loaded.ruleset)
}

/// Damages the interface of a mesh device, like another program with root privileges.
pub trait MeshTampering {
    /// Deletes the interface.
    fn delete_interface(&self);
    /// Removes all addresses of the interface. The kernel then removes its routes, too.
    fn flush_addresses(&self);
}

/// Tests a mesh device without an interface. Leaves none behind.
///
/// # Panics
/// At the first failed assertion.
pub async fn mesh(device: &dyn MeshDevice, tampering: &dyn MeshTampering) {
    let key = PrivateKey::new([0x42; 32]);
    let mut config = MeshConfig {
        addresses: [prefix("10.243.0.1/32")].into(),
        listen_port: 51820,
        mtu: 1420,
        peers: [(MeshKey([1; 32]), peer(Some("192.0.2.1:51820"), "10.244.0.0/24"))].into(),
    };
    assert_eq!(held(device).await, None, "there is no interface before the first apply");
    device.apply(&key, &config).await.expect("a mesh is built");
    assert_eq!(held(device).await, Some(config.clone()), "read returns the applied configuration");
    assert_eq!(listed(device).await, [MeshKey([1; 32])], "every peer has a status");

    mesh_changes(device, &key, &mut config).await;
    mesh_repair(device, &key, &config, tampering).await;

    device.remove().await.expect("it is removed");
    assert_eq!(held(device).await, None, "nothing is left");
    assert_eq!(listed(device).await, [], "there are no peers without an interface");
    device.remove().await.expect("a missing interface is removed");
}

async fn mesh_changes(device: &dyn MeshDevice, key: &PrivateKey, config: &mut MeshConfig) {
    config.peers.insert(MeshKey([2; 32]), peer(None, "10.244.1.0/24"));
    config.peers.remove(&MeshKey([1; 32]));
    device.apply(key, config).await.expect("peers come and go");
    assert_eq!(held(device).await, Some(config.clone()), "replaced");

    let mut invalid = config.clone();
    invalid.peers.insert(MeshKey([3; 32]), peer(None, "10.244.1.128/25"));
    let refused = device.apply(key, &invalid).await;
    assert!(matches!(refused, Err(NetError::OverlappingPeers { .. })), "{refused:?}");
    assert_eq!(held(device).await, Some(config.clone()), "unchanged");

    // A block moves from one peer to another, and an endpoint becomes known.
    config.peers.insert(MeshKey([3; 32]), peer(Some("192.0.2.3:51820"), "10.244.1.0/24"));
    config.peers.insert(MeshKey([2; 32]), peer(Some("192.0.2.2:51820"), "10.244.2.0/24"));
    device.apply(key, config).await.expect("a block moves");
    assert_eq!(held(device).await, Some(config.clone()), "it belongs to one peer");

    let mut unknown = config.clone();
    unknown.peers.insert(MeshKey([2; 32]), peer(None, "10.244.2.0/24"));
    device.apply(key, &unknown).await.expect("an endpoint may be unknown");
    assert_eq!(held(device).await, Some(config.clone()), "the endpoint in use is not reset");
    device.apply(key, config).await.expect("it is known again");

    config.listen_port = 51821;
    config.mtu = 1380;
    config.addresses = [prefix("10.243.0.2/32"), prefix("fd6a::2/128")].into();
    config.peers.insert(MeshKey([4; 32]), peer(Some("[2001:db8::4]:51820"), "fd6a:4::/64"));
    device.apply(key, config).await.expect("port, MTU and addresses change");
    assert_eq!(held(device).await, Some(config.clone()), "both families");

    device.apply(&PrivateKey::new([0x43; 32]), config).await.expect("the key is rotated");
    assert_eq!(held(device).await, Some(config.clone()), "nothing else changes with the key");
    device.apply(key, config).await.expect("the previous key is restored");
}

async fn mesh_repair(
    device: &dyn MeshDevice,
    key: &PrivateKey,
    config: &MeshConfig,
    tampering: &dyn MeshTampering,
) {
    let mut wakes = device.watch();
    // Waits until the subscription is active and the previous changes are announced.
    wait_until_quiet(&mut wakes).await;
    tampering.flush_addresses();
    assert_woken(&mut wakes, "the loss of the addresses wakes the watchers").await;
    let held_now = held(device).await.expect("the interface is still there");
    assert_eq!(held_now.addresses, BTreeSet::new(), "read returns the actual addresses");
    device.apply(key, config).await.expect("it is repaired");
    assert_eq!(held(device).await, Some(config.clone()), "the addresses are restored");

    wait_until_quiet(&mut wakes).await;
    tampering.delete_interface();
    assert_woken(&mut wakes, "the loss of the interface wakes the watchers").await;
    assert_eq!(held(device).await, None, "the deleted interface is not returned");
    device.apply(key, config).await.expect("the interface is created again");
    assert_eq!(held(device).await, Some(config.clone()), "the whole configuration is restored");
}

fn peer(endpoint: Option<&str>, allowed: &str) -> MeshPeer {
    MeshPeer {
        endpoint: endpoint.map(|e| e.parse().expect("the suite writes its addresses correctly")),
        allowed: [prefix(allowed)].into(),
        keepalive: Some(Duration::from_secs(25)),
    }
}

async fn held(device: &dyn MeshDevice) -> Option<MeshConfig> {
    device.read().await.expect("the interface can be read back")
}

async fn listed(device: &dyn MeshDevice) -> Vec<MeshKey> {
    device.peers().await.expect("the peers can be listed").into_keys().collect()
}

async fn assert_woken(wakes: &mut tokio::sync::watch::Receiver<u64>, what: &str) {
    let woken = tokio::time::timeout(WAKE_TIMEOUT, wakes.changed()).await;
    woken.expect(what).expect("the watch lives as long as the device");
}

/// Waits until our own changes are announced.
async fn wait_until_quiet(wakes: &mut tokio::sync::watch::Receiver<u64>) {
    let quiet = Duration::from_millis(200);
    while let Ok(woken) = tokio::time::timeout(quiet, wakes.changed()).await {
        woken.expect("the watch lives as long as the device");
    }
}
