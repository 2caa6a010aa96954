//! Sends many packets at once and checks which of them arrive.

use std::{
    collections::BTreeMap,
    net::{IpAddr, Ipv6Addr, SocketAddr, UdpSocket},
    sync::atomic::{AtomicU16, Ordering},
    time::{Duration, Instant},
};

use jaco_model::model::Protocol;
use jaco_net::{Packet, Path, Payload, Ruleset, Seen, Verdict};

use crate::firewall::lab::{Lab, NODE_INTERFACES, TEST_HOSTS, UNUSED, VIRTUAL, node_address};

/// The port on all test hosts except for the node.
const CLIENT_PORT: u16 = 7777;
/// The ports on the node: DNS, ingress, and two that containers must not use.
const NODE_PORTS: &[u16] = &[53, 443, 22, 7001];
/// Time without a packet after which the others count as lost. Packets arrive within microseconds.
const QUIET_PERIOD: Duration = Duration::from_millis(250);

/// One packet of the test.
#[derive(Debug, Clone)]
pub(crate) struct TestPacket {
    from: &'static str,
    to: &'static str,
    port: u16,
    pub(crate) packet: Packet,
}

/// Returns packets from every address of every test host, including forged ones, to every target.
pub(crate) fn packets() -> Vec<TestPacket> {
    let mut packets = Vec::new();
    let node = [("host", None, &[] as &[&str])];
    let test_hosts = TEST_HOSTS.iter().map(|p| (p.name, Some(p), p.forged));
    for (from, test_host, forged) in test_hosts.chain(node) {
        for (to, beyond, port, destination) in targets() {
            if from == to && to != "host" {
                continue;
            }
            let behind = test_host.map(|test_host| test_host.way_to(destination));
            let own = test_host
                .into_iter()
                .flat_map(|test_host| test_host.attachments().map(|(_, address)| address));
            let mut sources: Vec<IpAddr> =
                own.chain(forged.iter().copied()).map(|a| a.parse().unwrap()).collect();
            match (behind, beyond) {
                (Some(_), _) => {}
                (None, Some(beyond)) => sources.push(node_address(beyond, destination)),
                // The node connects to itself.
                (None, None) => sources.push(destination),
            }
            sources.retain(|source| source.is_ipv4() == destination.is_ipv4());
            let interface = |name: &str| name.parse().unwrap();
            for source in sources {
                let path = match (behind, beyond) {
                    (Some(a), Some(b)) => Path::Forward { from: interface(a), to: interface(b) },
                    (Some(a), None) => Path::Input { from: interface(a) },
                    (None, Some(b)) => Path::Output { to: interface(b) },
                    (None, None) => Path::Input { from: interface("lo") },
                };
                let payload = Payload::Port(Protocol::Udp, port);
                let translated = false;
                let reply = false;
                let packet = Packet { path, source, destination, translated, payload, reply };
                packets.push(TestPacket { from, to, port, packet });
            }
        }
    }
    packets
}

/// Returns every target: its host, the interface of the node, the port and the address.
fn targets() -> Vec<(&'static str, Option<&'static str>, u16, IpAddr)> {
    let mut targets = Vec::new();
    for test_host in TEST_HOSTS {
        for (behind, address) in test_host.attachments() {
            targets.push((test_host.name, Some(behind), CLIENT_PORT, address.parse().unwrap()));
        }
    }
    for address in VIRTUAL.iter().map(|(address, _)| address).chain(UNUSED) {
        targets.push(("world", Some("up0"), CLIENT_PORT, address.parse().unwrap()));
    }
    for (_, addresses) in NODE_INTERFACES {
        for address in *addresses {
            let address = address.split('/').next().unwrap().parse().unwrap();
            targets.extend(NODE_PORTS.iter().map(|port| ("host", None, *port, address)));
        }
    }
    targets
}

/// The sockets that send and receive the packets.
pub(crate) struct PacketSockets {
    senders: BTreeMap<(&'static str, IpAddr), UdpSocket>,
    receivers: Vec<(&'static str, UdpSocket)>,
}

/// Returns a port that no earlier sender had. The kernel remembers how it has translated a flow, so
/// a packet with the ports of an earlier one would be treated by an earlier ruleset. The lab's
/// namespaces have no other programs.
fn take_source_port() -> u16 {
    static NEXT: AtomicU16 = AtomicU16::new(10_000);
    NEXT.fetch_add(1, Ordering::Relaxed)
}

/// The packets that arrived, each with the receiving host and the source address.
pub(crate) type Arrived = BTreeMap<usize, (&'static str, IpAddr)>;

impl PacketSockets {
    pub(crate) fn new(lab: &Lab, packets: &[TestPacket]) -> Self {
        let mut sockets = Self { senders: BTreeMap::new(), receivers: Vec::new() };
        for test_packet in packets {
            let key = (test_packet.from, test_packet.packet.source);
            let open = || lab.udp(key.0, SocketAddr::new(key.1, take_source_port()));
            sockets.senders.entry(key).or_insert_with(open);
        }
        let ports = TEST_HOSTS.iter().map(|test_host| (test_host.name, CLIENT_PORT));
        for (name, port) in ports.chain(NODE_PORTS.iter().map(|port| ("host", *port))) {
            // IPv6 sockets also receive IPv4 packets.
            let all = SocketAddr::new(Ipv6Addr::UNSPECIFIED.into(), port);
            let socket = lab.udp(name, all);
            socket.set_nonblocking(true).unwrap();
            sockets.receivers.push((name, socket));
        }
        sockets
    }

    /// Sends all packets and returns those that arrived.
    pub(crate) fn send_all(&self, packets: &[TestPacket]) -> Arrived {
        let mut arrived = BTreeMap::new();
        for (id, test_packet) in packets.iter().enumerate() {
            let sender = &self.senders[&(test_packet.from, test_packet.packet.source)];
            let to = SocketAddr::new(test_packet.packet.destination, test_packet.port);
            // The call fails if the kernel drops a packet of this host.
            let _ = sender.send_to(&id.to_ne_bytes(), to);
            if id % 16 == 0 {
                self.collect(&mut arrived);
            }
        }
        let mut last = Instant::now();
        while last.elapsed() < QUIET_PERIOD {
            if self.collect(&mut arrived) {
                last = Instant::now();
            }
            std::thread::yield_now();
        }
        arrived
    }

    fn collect(&self, arrived: &mut Arrived) -> bool {
        let before = arrived.len();
        let mut id = [0; size_of::<usize>()];
        for (name, receiver) in &self.receivers {
            while let Ok((_, from)) = receiver.recv_from(&mut id) {
                arrived.insert(usize::from_ne_bytes(id), (*name, from.ip().to_canonical()));
            }
        }
        arrived.len() > before
    }
}

/// Returns the expected verdict, the packet after its translation, and the host that it reaches.
pub(crate) fn expected_outcome(
    rules: &Ruleset,
    test_packet: &TestPacket,
) -> (&'static str, Packet, Verdict) {
    let mut packet = test_packet.packet.clone();
    let mut to = test_packet.to;
    let replicas: Vec<IpAddr> = rules.stands_for(&packet).collect();
    assert!(replicas.len() < 2, "the test needs at most one replica");
    if let Some(&replica) = replicas.first() {
        let mut attachments = TEST_HOSTS
            .iter()
            .flat_map(|p| p.attachments().map(move |attachment| (p.name, attachment)));
        let is_it = |(_, (_, address)): &(_, (_, &str))| address.parse() == Ok(replica);
        let (name, (behind, _)) = attachments.find(is_it).unwrap();
        to = name;
        let way = behind.parse().unwrap();
        packet.path = match packet.path {
            Path::Forward { from, .. } | Path::Input { from } => Path::Forward { from, to: way },
            Path::Output { .. } => Path::Output { to: way },
        };
        packet.destination = replica;
        packet.translated = true;
    }
    let verdict = rules.verdict(&packet);
    (to, packet, verdict)
}

/// Returns the packets whose actual and expected treatment differ.
pub(crate) fn mismatches(
    rules: &Ruleset,
    packets: &[TestPacket],
    arrived: &Arrived,
) -> Vec<String> {
    let mut mismatches = Vec::new();
    for (id, test_packet) in packets.iter().enumerate() {
        let (to, packet, verdict) = expected_outcome(rules, test_packet);
        let source = match (rules.seen(&packet), &packet.path) {
            (Seen::Host, Path::Forward { to, .. } | Path::Output { to }) => {
                node_address(to.as_str(), packet.destination)
            }
            (Seen::Rewritten(source), _) => source,
            _ => packet.source,
        };
        // The kernel drops packets that arrive with one of its own source addresses.
        let own = to == test_packet.from && to != "host" && source == packet.source;
        let passes = matches!(verdict, Verdict::Accept | Verdict::Foreign) && !own;
        let desired = passes.then_some((to, source));
        let got = arrived.get(&id).copied();
        if got != desired {
            mismatches.push(format!(
                "{} -> {}: arrived {got:?} instead of {desired:?}: {packet:?}",
                test_packet.from, test_packet.to,
            ));
        }
    }
    mismatches
}
