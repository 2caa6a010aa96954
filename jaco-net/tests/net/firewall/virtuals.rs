//! Tests the translation of virtual addresses and the errors for those without replicas.

use std::{
    collections::BTreeSet,
    io,
    net::{IpAddr, SocketAddr, TcpListener, UdpSocket},
    sync::atomic::{AtomicBool, Ordering},
    time::Instant,
};

use jaco_net::{Firewall, NftFirewall, Ruleset};

use crate::firewall::{
    flows::*,
    lab::{self, Lab},
};

const SERVICE: &str = "10.248.0.50";
const SERVICE_V6: &str = "fd00:248::50";
const PORT: u16 = 7777;

/// Returns the rules of the lab with a virtual address for these replicas.
fn serving(service: &str, replicas: &[&str]) -> Ruleset {
    let mut rules = lab::rules();
    let replicas = replicas.iter().map(|replica| address(replica)).collect();
    rules.virtuals.insert(address(service), replicas);
    rules
}

/// Returns the chi-square statistic for equally distributed counts.
fn chi_square(counts: &[u32]) -> f64 {
    let expected = f64::from(counts.iter().sum::<u32>()) / counts.len() as f64;
    counts.iter().map(|count| (f64::from(*count) - expected).powi(2) / expected).sum()
}

#[test]
fn every_replica_gets_its_share_of_connections() {
    if !lab::is_possible() {
        return;
    }
    const CONNECTIONS: u16 = 4000;
    let lab = Lab::new();
    let replicas: Vec<String> = (0..100).map(|n| format!("10.244.0.{}", 100 + n)).collect();
    let all = replicas.iter().map(|r| format!("address add {r}/24 dev eth0\n"));
    lab.ip("a2", &all.collect::<String>());
    let sockets: Vec<UdpSocket> = replicas
        .iter()
        .map(|replica| {
            let socket = lab.udp("a2", SocketAddr::new(address(replica), PORT));
            socket.set_nonblocking(true).unwrap();
            socket
        })
        .collect();
    let to = SocketAddr::new(address(SERVICE), PORT);
    let firewall = NftFirewall::new();
    // A fair distribution exceeds these limits once in a million runs.
    for (replicas_used, limit) in
        [(1, 0.1), (2, 24.0), (3, 27.7), (5, 33.5), (7, 38.3), (100, 190.0)]
    {
        let used: Vec<&str> = replicas[..replicas_used].iter().map(String::as_str).collect();
        let rules = serving(SERVICE, &used);
        // Ends the connections of the previous round.
        let none = serving(SERVICE, &[]);
        lab.on_node(async || {
            firewall.apply(&none).await.unwrap();
            firewall.apply(&rules).await.unwrap();
        });
        let mut counts = vec![0; replicas_used];
        for port in 10_000..10_000 + CONNECTIONS {
            let from = client(&lab, port);
            from.send_to(b"x", to).unwrap();
            if port % 16 == 0 || port == 10_000 + CONNECTIONS - 1 {
                for (count, socket) in counts.iter_mut().zip(&sockets) {
                    while socket.recv_from(&mut [0; 8]).is_ok() {
                        *count += 1;
                    }
                }
            }
        }
        let off = chi_square(&counts);
        eprintln!("{replicas_used} replicas: {:?}…, {off:.1}", &counts[..replicas_used.min(7)]);
        assert_eq!(counts.iter().sum::<u32>(), u32::from(CONNECTIONS), "all of them arrived");
        assert!(off < limit, "{replicas_used} replicas: {off} with {counts:?}");
    }
}

/// Opens a socket of the client on this port, for a new connection.
fn client(lab: &Lab, port: u16) -> UdpSocket {
    lab.udp(A1.0, SocketAddr::new(address(A1.1), port))
}

#[test]
fn a_service_is_reached_by_those_who_share_its_scope_and_seen_as_said() {
    if !lab::is_possible() {
        return;
    }
    let lab = applied(&lab::rules());
    let bridged = |on: &str| {
        for key in ["bridge/bridge-nf-call-iptables", "bridge/bridge-nf-call-ip6tables"] {
            lab.set("host", key, on);
        }
    };
    // A container is not a router, so it accepts ICMP redirects.
    for container in ["a1", "a2", "b1"] {
        lab.set(container, "ipv4/ip_forward", "0");
        lab.set(container, "ipv6/conf/all/forwarding", "0");
    }
    for on in ["1", "0"] {
        bridged(on);
        for (from, service, to, seen) in [
            // On the same bridge. For a connection to itself, the container sees the gateway.
            (A1, "10.248.0.1", A2, Some("10.244.0.2")),
            (A1, "10.248.0.8", A1, Some("10.244.0.1")),
            (A1_V6, "fd00:248::1", ("a2", "fd00:244::3"), Some("fd00:244::2")),
            // On another node.
            (A1, "10.248.0.2", FAR_A, Some("10.244.0.2")),
            (A1_V6, "fd00:248::2", FAR_A_V6, Some("fd00:244::2")),
            (B1, "10.248.0.4", FAR_B, Some("10.244.1.2")),
            // From this host, which has one address on the mesh and one on the bridge.
            (NODE, "10.248.0.1", A2, Some("10.244.0.1")),
            (NODE, "10.248.0.2", FAR_A, Some("10.243.0.1")),
            (("host", "fd00:192::1"), "fd00:248::2", FAR_A_V6, Some("fd00:243::1")),
            // Services of other networks are blocked.
            (A1, "10.248.0.3", B1, None),
            (A1_V6, "fd00:248::3", B1_V6, None),
            (A1, "10.248.0.4", FAR_B, None),
            (B1, "10.248.0.2", FAR_A, None),
            (C1, "10.248.0.1", A2, None),
            // Only containers and hosts of the cluster can use virtual addresses of their node.
            (OTHER, "10.248.0.1", A2, None),
            (FAR_HOST, "10.248.0.1", A2, None),
        ] {
            let dialed = dial_at(&lab, from, service, to, 80);
            let what = format!("{from:?} -> {service}, bridged packets filtered: {on}");
            let (client, server) = match (dialed, seen) {
                (Some(ends), Some(_)) => ends,
                (None, None) => continue,
                (dialed, _) => panic!("{what}: {dialed:?}"),
            };
            let peer = server.peer_addr().unwrap().ip();
            assert_eq!(Some(peer), seen.map(address), "{what}");
            assert_eq!(client.peer_addr().unwrap().ip(), address(service), "{what}");
            // All further packets go to the same replica.
            let mut client = client;
            let mut server = server;
            for _ in 0..20 {
                assert!(
                    flows(&mut client, &mut server) && flows(&mut server, &mut client),
                    "{what}"
                );
            }
            assert!(ping(&lab, from, service), "{what}");
        }
    }
}

#[test]
fn what_nobody_answers_for_is_refused_at_once() {
    if !lab::is_possible() {
        return;
    }
    let lab = applied(&lab::rules());
    let empty = "10.248.0.5";
    let unknown = "10.248.0.99";
    for (from, service) in [
        (A1, empty),
        (A1, unknown),
        (C1, empty),
        (A1_V6, "fd00:248::5"),
        (A1_V6, "fd00:248::99"),
        (NODE, empty),
        (("host", "fd00:192::1"), "fd00:248::5"),
    ] {
        let target = SocketAddr::new(address(service), PORT);
        let error = connect(&lab, from, target).unwrap_err();
        assert_eq!(error.kind(), io::ErrorKind::ConnectionRefused, "{from:?} -> {service}");
        let socket = lab.udp(from.0, SocketAddr::new(address(from.1), 0));
        socket.connect(target).unwrap();
        let error = socket.send(b"x").and_then(|_| socket.recv(&mut [0; 8])).unwrap_err();
        // For a process of this host, the call that sends fails.
        let refused = match from.0 {
            "host" => io::ErrorKind::PermissionDenied,
            _ => io::ErrorKind::ConnectionRefused,
        };
        assert_eq!(error.kind(), refused, "{from:?} -> {service}");
        assert!(!ping(&lab, from, service), "{from:?} -> {service}");
    }
    // Other senders get no error.
    let error = connect(&lab, OTHER, SocketAddr::new(address(empty), PORT)).unwrap_err();
    assert_eq!(error.kind(), io::ErrorKind::TimedOut);
}

/// Sends until a packet arrives at one of the sockets, and returns its index.
fn arrives(from: &UdpSocket, to: SocketAddr, at: &[&UdpSocket]) -> usize {
    let since = Instant::now();
    loop {
        let _ = from.send_to(b"x", to);
        for (n, socket) in at.iter().enumerate() {
            socket.set_nonblocking(true).unwrap();
            if socket.recv_from(&mut [0; 8]).is_ok() {
                return n;
            }
        }
        assert!(since.elapsed() < TIMEOUT, "no packet arrives");
    }
}

#[test]
fn what_goes_to_a_replica_that_is_gone_goes_elsewhere() {
    if !lab::is_possible() {
        return;
    }
    for (service, near, far, from) in
        [(SERVICE, A2, FAR_A, A1), (SERVICE_V6, ("a2", "fd00:244::3"), FAR_A_V6, A1_V6)]
    {
        let lab = Lab::new();
        let firewall = NftFirewall::new();
        let load = |rules: Ruleset| lab.on_node(async || firewall.apply(&rules).await).unwrap();
        load(serving(service, &[near.1]));
        let to = SocketAddr::new(address(service), PORT);
        let bind = |end: End| lab.udp(end.0, SocketAddr::new(address(end.1), PORT));
        let here = bind(near);
        let there = bind(far);
        let sender = lab.udp(from.0, SocketAddr::new(address(from.1), 0));
        assert_eq!(arrives(&sender, to, &[&here, &there]), 0);
        let (mut open, mut opened) = dial_at(&lab, from, service, near, 80).unwrap();

        load(serving(service, &[far.1]));
        // Skips packets from before the change.
        while here.recv_from(&mut [0; 8]).is_ok() {}
        assert_eq!(arrives(&sender, to, &[&here, &there]), 1, "the kernel forgot the old one");
        assert!(here.recv_from(&mut [0; 8]).is_err());
        assert!(
            flows(&mut open, &mut opened) && flows(&mut opened, &mut open),
            "TCP connections stay with their replica"
        );

        // Without replicas, connections are refused. They work again when there is a replica, even if another process
        // loads the rules.
        load(serving(service, &[]));
        sender.connect(to).unwrap();
        let error = sender.send(b"x").and_then(|_| sender.recv(&mut [0; 8])).unwrap_err();
        assert_eq!(error.kind(), io::ErrorKind::ConnectionRefused);
        let restarted = NftFirewall::new();
        let back = serving(service, &[near.1]);
        lab.on_node(async || restarted.apply(&back).await).unwrap();
        while there.recv_from(&mut [0; 8]).is_ok() {}
        assert_eq!(arrives(&sender, to, &[&here, &there]), 0);
    }
}

#[test]
fn an_attempt_to_connect_finds_the_replica_that_is_left() {
    if !lab::is_possible() {
        return;
    }
    let lab = Lab::new();
    let firewall = NftFirewall::new();
    let load = |rules: Ruleset| lab.on_node(async || firewall.apply(&rules).await).unwrap();
    // The replica is on another node and drops all packets without an error.
    load(serving(SERVICE, &["10.244.10.77"]));
    lab.ip("peer", "route add blackhole 10.244.10.77\n");
    let listener =
        lab.run(A2.0, || TcpListener::bind(SocketAddr::new(address(A2.1), PORT))).unwrap();
    let target = SocketAddr::new(address(SERVICE), PORT);
    std::thread::scope(|scope| {
        let attempt = scope
            .spawn(|| lab.run(A1.0, || std::net::TcpStream::connect_timeout(&target, TIMEOUT)));
        let tracked = |desired: &str| {
            let listing =
                lab.run("host", || std::fs::read_to_string("/proc/thread-self/net/nf_conntrack"));
            listing.unwrap_or_default().contains(desired)
        };
        let since = Instant::now();
        while !tracked("10.244.10.77") && since.elapsed() < REFUSAL_TIMEOUT {
            std::thread::yield_now();
        }
        load(serving(SERVICE, &[A2.1]));
        attempt.join().unwrap().unwrap();
    });
    listener.accept().unwrap();
}

#[test]
fn a_number_without_a_replica_leads_to_the_first() {
    if !lab::is_possible() {
        return;
    }
    let lab = applied(&serving(SERVICE, &[A2.1, FAR_A.1, "10.244.10.77", "10.244.10.78"]));
    // Creates the short inconsistency in which the old number of replicas is used with the new replicas.
    let gone = (1..4).zip([FAR_A.1, "10.244.10.77", "10.244.10.78"]);
    let gone: Vec<_> = gone.map(|(n, replica)| format!("{SERVICE} . {n} : {replica}")).collect();
    lab.nft(&format!("delete element inet jaco replicas4 {{ {} }}", gone.join(", ")));
    let first = lab.udp(A2.0, SocketAddr::new(address(A2.1), PORT));
    for port in 10_000..10_040 {
        client(&lab, port).send_to(b"x", (SERVICE, PORT)).unwrap();
        first.recv_from(&mut [0; 8]).unwrap();
    }
}

#[test]
fn no_connection_is_lost_while_replicas_come_and_go() {
    if !lab::is_possible() {
        return;
    }
    let lab = Lab::new();
    let firewall = NftFirewall::new();
    let few = serving(SERVICE, &[A2.1]);
    let many = serving(SERVICE, &[A2.1, FAR_A.1, "10.244.0.2"]);
    lab.on_node(async || firewall.apply(&few).await).unwrap();
    let sockets: Vec<UdpSocket> = [A1, A2, FAR_A]
        .iter()
        .map(|end| {
            let socket = lab.udp(end.0, SocketAddr::new(address(end.1), PORT));
            socket.set_nonblocking(true).unwrap();
            socket
        })
        .collect();
    let stop = AtomicBool::new(false);
    let to = SocketAddr::new(address(SERVICE), PORT);
    let (sent, arrived) = std::thread::scope(|scope| {
        let flood = scope.spawn(|| {
            let mut sent = 0_u32;
            let mut arrived = BTreeSet::new();
            let mut drain = || {
                let mut id = [0; 4];
                for socket in &sockets {
                    while socket.recv_from(&mut id).is_ok() {
                        arrived.insert(u32::from_ne_bytes(id));
                    }
                }
                arrived.len()
            };
            lab.run(A1.0, || {
                while !stop.load(Ordering::Relaxed) {
                    let port = 10_000 + u16::try_from(sent % 50_000).unwrap();
                    let source: IpAddr = address(A1.1);
                    let client = UdpSocket::bind(SocketAddr::new(source, port)).unwrap();
                    client.send_to(&sent.to_ne_bytes(), to).unwrap();
                    sent += 1;
                    drain();
                }
            });
            (sent, drain())
        });
        lab.on_node(async || {
            for n in 0..12 {
                firewall.apply(if n % 2 == 0 { &many } else { &few }).await.unwrap();
            }
        });
        stop.store(true, Ordering::SeqCst);
        flood.join().unwrap()
    });
    eprintln!("{sent} connections, {arrived} arrived");
    assert!(sent > 1000, "too few connections");
    assert_eq!(usize::try_from(sent).unwrap(), arrived);
}
