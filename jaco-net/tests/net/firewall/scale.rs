//! Measures the rules of 200 deployments on 50 nodes.

use std::{
    net::{Ipv4Addr, SocketAddr, UdpSocket},
    time::{Duration, Instant},
};

use ipnet::{IpNet, Ipv4Net};
use jaco_model::model::NetworkId;
use jaco_net::{Bridge, Firewall, NftFirewall, Ruleset};

use crate::firewall::lab::{self, Lab};

/// Time limit for loading or reading the largest ruleset. It needs a fraction of a second; a quadratic algorithm would
/// need minutes.
const MAX_LOAD_TIME: Duration = Duration::from_secs(10);

/// Returns the rules of the lab with additional deployments on this node. Each has ten services of three replicas, and
/// every two deployments share a container.
fn large_ruleset(deployments: u32, nodes: u32) -> Ruleset {
    let mut rules = lab::rules();
    let block = |n: u32| {
        let first = u32::from(Ipv4Addr::new(10, 245, 0, 0)) + n * 16;
        IpNet::from(Ipv4Net::new(first.into(), 28).unwrap())
    };
    for n in 0..deployments {
        let network: NetworkId = format!("d{n}/default").parse().unwrap();
        let blocks = (0..nodes).map(|node| block(n * nodes + node)).collect();
        rules.scopes.insert(network.clone(), blocks);
        let own = block(n * nodes);
        let blocks = [(own, own.hosts().next().unwrap())].into();
        let bridge =
            Bridge { scope: network, blocks, internal: n % 7 == 0, host_access: n % 11 == 0 };
        rules.bridges.insert(format!("jaco-d{n}").parse().unwrap(), bridge);
        for service in 0..10 {
            let address =
                Ipv4Addr::from(u32::from(Ipv4Addr::new(10, 248, 16, 0)) + n * 10 + service);
            let replicas = own.hosts().skip(2).take(3).collect();
            rules.virtuals.insert(address.into(), replicas);
        }
        if n % 2 == 1 {
            let other = block((n - 1) * nodes).hosts().nth(5).unwrap();
            rules.homes.insert([own.hosts().nth(5).unwrap(), other].into());
        }
    }
    rules.check().unwrap();
    rules
}

fn rules_loaded(lab: &Lab) -> usize {
    let listing = lab.run("host", || {
        std::process::Command::new("nft").args(["-a", "list", "table", "inet", "jaco"]).output()
    });
    let listing = String::from_utf8(listing.unwrap().stdout).unwrap();
    // These lines begin a table, a set or a chain.
    listing.lines().filter(|line| line.contains("# handle") && !line.contains("{ #")).count()
}

fn timed<T>(work: impl FnOnce() -> T) -> (T, Duration) {
    let since = Instant::now();
    let outcome = work();
    (outcome, since.elapsed())
}

#[test]
fn rules_do_not_grow_with_deployments_and_loading_them_stays_fast() {
    if !lab::is_possible() {
        return;
    }
    let lab = Lab::new();
    let firewall = NftFirewall::new();
    lab.on_node(async || firewall.apply(&large_ruleset(0, 1)).await).unwrap();
    let few = rules_loaded(&lab);
    let rules = large_ruleset(197, 50);
    let (applied, load) = timed(|| lab.on_node(async || firewall.apply(&rules).await));
    applied.unwrap();
    let (loaded, read) = timed(|| lab.on_node(async || firewall.read().await).unwrap().unwrap());
    assert!(loaded.is(&rules), "read returns the applied ruleset");
    let many = rules_loaded(&lab);
    eprintln!(
        "{few} rules, {many} with 200 deployments; apply {load:?} with its self-test, read {read:?}"
    );
    assert_eq!(few, many);
    assert!(few > 30, "the rules were not counted");
    assert!(load < MAX_LOAD_TIME && read < MAX_LOAD_TIME, "apply {load:?}, read {read:?}");
}

/// Returns the median round-trip time of a datagram.
fn round_trip(near: &UdpSocket, far: &UdpSocket, to: SocketAddr) -> Duration {
    let mut times: Vec<Duration> = (0..400_u32)
        .map(|n| {
            let since = Instant::now();
            near.send_to(&n.to_ne_bytes(), to).unwrap();
            let mut buffer = [0; 8];
            let (length, from) = far.recv_from(&mut buffer).unwrap();
            far.send_to(&buffer[..length], from).unwrap();
            near.recv_from(&mut buffer).unwrap();
            since.elapsed()
        })
        .collect();
    times.sort();
    times[times.len() / 2]
}

/// A node and the ends of datagrams through it, from a container to another node: directly, and to a service.
struct DatagramPaths {
    lab: Lab,
    near: [(UdpSocket, SocketAddr); 2],
    far: UdpSocket,
}

impl DatagramPaths {
    fn new() -> Self {
        let lab = Lab::new();
        let far = lab.udp("peer", "10.244.10.2:7777".parse().unwrap());
        let near = ["10.244.10.2:7777", "10.248.0.2:7777"]
            .map(|to| (lab.udp("a1", "10.244.0.2:0".parse().unwrap()), to.parse().unwrap()));
        Self { lab, near, far }
    }

    /// Measures both paths.
    fn round_trips(&self) -> [Duration; 2] {
        self.near.each_ref().map(|(near, to)| round_trip(near, &self.far, *to))
    }
}

#[test]
fn packets_do_not_wait_longer_where_there_are_many_deployments() {
    if !lab::is_possible() {
        return;
    }
    // To load many rules takes much longer than to measure them, so each ruleset has a node of its own.
    let nodes = [large_ruleset(0, 1), large_ruleset(197, 50)].map(|rules| {
        let paths = DatagramPaths::new();
        let firewall = NftFirewall::new();
        let (near, to) = &paths.near[0];
        eprintln!("round trip {:?} without rules", round_trip(near, &paths.far, *to));
        paths.lab.on_node(async || firewall.apply(&rules).await).unwrap();
        paths
    });
    // Alternates between the nodes, so that other load on this machine affects both.
    let measure = |_| nodes.each_ref().map(DatagramPaths::round_trips);
    let times: Vec<[[Duration; 2]; 2]> = (0..10).map(measure).collect();
    for (path, what) in ["", " to a service"].into_iter().enumerate() {
        let best = |node: usize| times.iter().map(|all| all[node][path]).min().unwrap();
        let few = best(0);
        let many = best(1);
        eprintln!("round trip{what} {few:?} with 3 deployments, {many:?} with 200");
        assert!(many < few * 3 / 2 + Duration::from_micros(5), "{few:?} became {many:?}");
    }
}
