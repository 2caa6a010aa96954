//! A test node made of network namespaces: three bridges of deployments, another bridge, an uplink, and a plain cable
//! as the mesh. Everything is deleted when dropped.

use std::{
    fs, io,
    io::Write as _,
    net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, UdpSocket},
    process::{Command, Stdio},
    sync::atomic::{AtomicU32, Ordering},
    time::Duration,
};

use jaco_net::{Bridge, IngressPort, MeshLink, Ruleset};
use rustix::thread::{LinkNameSpaceType, move_into_link_name_space};

/// Returns true if the test can run here, and else reports the reason.
pub(crate) fn is_possible() -> bool {
    let found = |tool: &str| Command::new(tool).arg("-V").stdout(Stdio::null()).status().is_ok();
    let missing = if !rustix::process::geteuid().is_root() {
        "this is not root"
    } else if !found("ip") {
        "there is no `ip`: install iproute2"
    } else if !found("nft") {
        "there is no `nft`: install nftables"
    } else {
        return true;
    };
    skip(&format!("{missing}; no real packet met the firewall"));
    false
}

/// Reports that a test is skipped. Panics where all tests must run.
pub(crate) fn skip(why: &str) {
    let required = std::env::var_os("JACO_REQUIRE_RIG").is_some_and(|v| v != "false");
    assert!(!required, "{why}");
    eprintln!("SKIPPED: {why}");
}

/// A namespace that sends and receives packets.
pub(crate) struct TestHost {
    pub(crate) name: &'static str,
    /// The interface of the node to which it is connected.
    pub(crate) behind: &'static str,
    pub(crate) addresses: &'static [&'static str],
    /// Addresses that do not belong to it, for forged packets.
    pub(crate) forged: &'static [&'static str],
    /// A second interface of the node, and the addresses there. The default route uses the first one.
    pub(crate) also: Option<(&'static str, &'static [&'static str])>,
}

impl TestHost {
    /// Returns its addresses, each with the interface of the node.
    pub(crate) fn attachments(&self) -> impl Iterator<Item = (&'static str, &'static str)> {
        let first = self.addresses.iter().map(|address| (self.behind, *address));
        let also = self.also.into_iter();
        first.chain(also.flat_map(|(behind, all)| all.iter().map(move |a| (behind, *a))))
    }

    /// Returns the interface of the node on which its packets to `destination` arrive.
    pub(crate) fn way_to(&self, destination: IpAddr) -> &'static str {
        match self.also {
            Some((behind, _)) if near(behind, destination).contains(&destination) => behind,
            _ => self.behind,
        }
    }
}

/// Returns the prefix on an interface of the node, of the same family as `like`.
fn near(interface: &str, like: IpAddr) -> ipnet::IpNet {
    let length = if like.is_ipv4() { 24 } else { 64 };
    ipnet::IpNet::new(node_address(interface, like), length).unwrap().trunc()
}

/// The virtual addresses with their replicas. The host behind the uplink has these addresses, too.
pub(crate) const VIRTUAL: &[(&str, &[&str])] = &[
    ("10.248.0.1", &["10.244.0.3"]),
    ("10.248.0.2", &["10.244.10.2"]),
    ("10.248.0.3", &["10.244.1.2"]),
    ("10.248.0.4", &["10.244.11.2"]),
    ("10.248.0.5", &[]),
    ("10.248.0.6", &["10.244.2.2"]),
    ("10.248.0.7", &["10.244.1.9"]),
    ("10.248.0.8", &["10.244.0.2"]),
    ("fd00:248::1", &["fd00:244::3"]),
    ("fd00:248::2", &["fd00:244:10::2"]),
    ("fd00:248::3", &["fd00:244:1::2"]),
    ("fd00:248::4", &["fd00:244:11::2"]),
    ("fd00:248::5", &[]),
];
/// Virtual addresses without a service.
pub(crate) const UNUSED: &[&str] = &["10.248.0.99", "fd00:248::99"];

/// All test hosts except for the node itself.
pub(crate) const TEST_HOSTS: &[TestHost] = &[
    TestHost {
        name: "a1",
        behind: "jaco-a",
        addresses: &["10.244.0.2", "fd00:244::2"],
        forged: &["10.244.1.66", "10.244.99.66", "192.0.2.66", "10.243.0.3", "fd00:244:1::66"],
        also: None,
    },
    TestHost {
        name: "a2",
        behind: "jaco-a",
        addresses: &["10.244.0.3", "fd00:244::3"],
        forged: &[],
        also: None,
    },
    TestHost {
        name: "x1",
        behind: "jaco-a",
        addresses: &["10.244.0.9", "fd00:244::9"],
        forged: &["10.244.2.66"],
        also: Some(("jaco-b", &["10.244.1.9", "fd00:244:1::9"])),
    },
    TestHost {
        name: "b1",
        behind: "jaco-b",
        addresses: &["10.244.1.2", "fd00:244:1::2"],
        forged: &["10.244.0.66"],
        also: None,
    },
    TestHost {
        name: "c1",
        behind: "jaco-c",
        addresses: &["10.244.2.2", "fd00:244:2::2"],
        forged: &[],
        also: None,
    },
    TestHost {
        name: "f1",
        behind: "other0",
        addresses: &["172.30.0.2", "fd00:30::2"],
        forged: &[],
        also: None,
    },
    TestHost {
        name: "world",
        behind: "up0",
        addresses: &["192.0.2.2", "fd00:192::2"],
        forged: &["10.244.0.77", "10.244.99.77", "10.243.0.4", "fd00:244::77"],
        also: None,
    },
    TestHost {
        name: "peer",
        behind: "jaco0",
        addresses: &[
            "10.243.0.2",
            "10.244.10.2",
            "10.244.11.2",
            "10.244.99.2",
            "fd00:243::2",
            "fd00:244:10::2",
            "fd00:244:11::2",
        ],
        forged: &["10.244.0.88", "10.243.0.88", "198.51.100.88", "fd00:244::88"],
        also: None,
    },
];

/// The interfaces of the node with their addresses.
pub(crate) const NODE_INTERFACES: &[(&str, &[&str])] = &[
    ("jaco-a", &["10.244.0.1/24", "fd00:244::1/64"]),
    ("jaco-b", &["10.244.1.1/24", "fd00:244:1::1/64"]),
    ("jaco-c", &["10.244.2.1/24", "fd00:244:2::1/64"]),
    ("other0", &["172.30.0.1/24", "fd00:30::1/64"]),
    ("up0", &["192.0.2.1/24", "fd00:192::1/64"]),
    ("jaco0", &["10.243.0.1/24", "fd00:243::1/64"]),
];

/// Returns the address of the node on an interface, of the same family as `like`.
pub(crate) fn node_address(interface: &str, like: IpAddr) -> IpAddr {
    let addresses = NODE_INTERFACES.iter().find(|(name, _)| *name == interface).unwrap().1;
    let bare = |address: &&str| address.split('/').next().unwrap().parse::<IpAddr>().unwrap();
    addresses.iter().map(bare).find(|a| a.is_ipv4() == like.is_ipv4()).unwrap()
}

/// The namespaces of one test.
pub(crate) struct Lab {
    prefix: String,
    names: Vec<&'static str>,
}

static LABS: AtomicU32 = AtomicU32::new(0);

impl Lab {
    /// Creates empty namespaces with these names.
    pub(crate) fn bare(names: impl IntoIterator<Item = &'static str>) -> Self {
        let pid = std::process::id();
        let n = LABS.fetch_add(1, Ordering::Relaxed);
        let names = names.into_iter().collect();
        let lab = Self { prefix: format!("jfw-{pid}-{n}-"), names };
        for name in &lab.names {
            ip(&["netns", "add", &lab.namespace(name)], "");
            lab.run(name, configure_kernel);
        }
        lab
    }

    pub(crate) fn new() -> Self {
        let lab = Self::bare(TEST_HOSTS.iter().map(|test_host| test_host.name).chain(["host"]));
        let host = lab.namespace("host");
        let mut node = String::from("link set lo up\n");
        for bridge in ["jaco-a", "jaco-b", "jaco-c", "other0"] {
            node += &format!("link add {bridge} type bridge forward_delay 0\n");
        }
        for test_host in TEST_HOSTS {
            let name = test_host.name;
            let behind = test_host.behind;
            let namespace = lab.namespace(name);
            if bridged(behind) {
                node += &cable(&format!("v-{name}"), behind, "eth0", &namespace);
                if let Some((behind, _)) = test_host.also {
                    node += &cable(&format!("w-{name}"), behind, "eth1", &namespace);
                }
            } else {
                node += &format!("link add {behind} type veth peer name eth0 netns {namespace}\n");
            }
        }
        for (interface, addresses) in NODE_INTERFACES {
            node += &format!("link set {interface} up\n");
            for address in *addresses {
                let nodad = nodad(!address.contains(':'));
                node += &format!("address add {address} dev {interface}{nodad}\n");
            }
        }
        ip(&["-n", &host, "-batch", "-"], &node);
        for test_host in TEST_HOSTS {
            let namespace = lab.namespace(test_host.name);
            ip(&["-n", &namespace, "-batch", "-"], &host_configuration(test_host));
        }
        let far = "route add 10.244.8.0/21 dev jaco0 via 10.243.0.2\n\
                   route add 10.244.99.0/24 dev jaco0 via 10.243.0.2\n\
                   route add fd00:244:10::/64 dev jaco0 via fd00:243::2\n\
                   route add fd00:244:11::/64 dev jaco0 via fd00:243::2\n\
                   route add default via 192.0.2.2\nroute add default via fd00:192::2\n";
        ip(&["-n", &host, "-batch", "-"], far);
        lab
    }

    /// Returns the full name of a namespace.
    pub(crate) fn namespace(&self, name: &str) -> String {
        format!("{}{name}", self.prefix)
    }

    /// Runs `work` on a thread in a namespace. Sockets that it opens stay there.
    pub(crate) fn run<T: Send>(&self, name: &str, work: impl FnOnce() -> T + Send) -> T {
        within(&self.namespace(name), work)
    }

    /// Runs asynchronous `work` on the node.
    pub(crate) fn on_node<T: Send>(&self, work: impl AsyncFnOnce() -> T + Send) -> T {
        self.on("host", work)
    }

    /// Runs asynchronous `work` in a namespace.
    pub(crate) fn on<T: Send>(&self, name: &str, work: impl AsyncFnOnce() -> T + Send) -> T {
        self.run(name, || {
            let mut runtime = tokio::runtime::Builder::new_current_thread();
            runtime.enable_all().build().unwrap().block_on(work())
        })
    }

    /// Runs a script with `nft` on the node.
    pub(crate) fn nft(&self, script: &str) {
        self.feed("host", "nft", &["-f", "-"], script);
    }

    /// Runs a program with this input in a namespace.
    pub(crate) fn feed(&self, name: &str, program: &str, arguments: &[&str], input: &str) {
        self.run(name, || feed(Command::new(program).args(arguments), input));
    }

    /// Runs a script with `ip` in a namespace.
    pub(crate) fn ip(&self, name: &str, script: &str) {
        ip(&["-n", &self.namespace(name), "-batch", "-"], script);
    }

    /// Changes a setting of the kernel in a namespace.
    pub(crate) fn set(&self, name: &str, key: &str, value: &str) {
        self.run(name, || set(key, value)).unwrap_or_else(|e| panic!("{key}: {e}"));
    }

    /// Opens a UDP socket in a namespace.
    pub(crate) fn udp(&self, name: &str, address: SocketAddr) -> UdpSocket {
        let socket = self.run(name, || UdpSocket::bind(address));
        let socket = socket.unwrap_or_else(|e| panic!("{name}: {address}: {e}"));
        socket.set_read_timeout(Some(Duration::from_millis(500))).unwrap();
        socket
    }
}

impl Drop for Lab {
    fn drop(&mut self) {
        for name in &self.names {
            let namespace = self.namespace(name);
            let _ = Command::new("ip").args(["netns", "delete", &namespace]).status();
        }
    }
}

/// Returns the script that connects a namespace to a bridge. Hairpin mode allows connections of a container to itself.
pub(crate) fn cable(name: &str, bridge: &str, inside: &str, namespace: &str) -> String {
    format!(
        "link add {name} type veth peer name {inside} netns {namespace}\n\
         link set {name} master {bridge} up\nlink set {name} type bridge_slave hairpin on\n"
    )
}

fn bridged(interface: &str) -> bool {
    interface != "up0" && interface != "jaco0"
}

/// Returns the option that makes an IPv6 address usable immediately.
pub(crate) fn nodad(ipv4: bool) -> &'static str {
    if ipv4 { "" } else { " nodad" }
}

/// Returns the script for the addresses and routes of a test host.
fn host_configuration(test_host: &TestHost) -> String {
    let mut out = String::from("link set lo up\nlink set eth0 up\n");
    let stolen = VIRTUAL.iter().map(|(address, _)| address).chain(UNUSED);
    let stolen = stolen.filter(|_| test_host.name == "world");
    for address in test_host.addresses.iter().chain(test_host.forged).chain(stolen) {
        // The first address of each family belongs to the cable, the others only to the host.
        let own: IpAddr = address.parse().unwrap();
        let near = near(test_host.behind, own);
        let on_cable = near.contains(&own) && test_host.addresses.contains(address);
        let length = if on_cable { near.prefix_len() } else { near.max_prefix_len() };
        out += &format!("address add {address}/{length} dev eth0{}\n", nodad(own.is_ipv4()));
    }
    if let Some((behind, addresses)) = test_host.also {
        out += "link set eth1 up\n";
        for address in addresses {
            let own: IpAddr = address.parse().unwrap();
            let length = near(behind, own).prefix_len();
            out += &format!("address add {address}/{length} dev eth1{}\n", nodad(own.is_ipv4()));
        }
    }
    for like in [IpAddr::V4(Ipv4Addr::UNSPECIFIED), IpAddr::V6(Ipv6Addr::UNSPECIFIED)] {
        out += &format!("route add default via {}\n", node_address(test_host.behind, like));
    }
    out
}

/// Sets up forwarding, and turns off checks with which the kernel itself would drop forged packets.
fn configure_kernel() {
    for (key, value) in [
        ("ipv4/ip_forward", "1"),
        ("ipv4/conf/all/rp_filter", "0"),
        ("ipv4/conf/default/rp_filter", "0"),
        ("ipv4/ping_group_range", "0 2147483647"),
        ("ipv6/conf/all/forwarding", "1"),
        ("ipv6/conf/default/accept_dad", "0"),
    ] {
        set(key, value).unwrap_or_else(|e| panic!("{key}: {e}"));
    }
    // Passes bridged packets to the firewall, if the kernel supports that.
    for key in ["bridge/bridge-nf-call-iptables", "bridge/bridge-nf-call-ip6tables"] {
        let _ = set(key, "1");
    }
}

fn set(key: &str, value: &str) -> io::Result<()> {
    fs::write(format!("/proc/thread-self/root/proc/sys/net/{key}"), value)
}

fn within<T: Send>(namespace: &str, work: impl FnOnce() -> T + Send) -> T {
    let enter = || {
        let namespace = fs::File::open(format!("/run/netns/{namespace}"))?;
        move_into_link_name_space(
            std::os::fd::AsFd::as_fd(&namespace),
            Some(LinkNameSpaceType::Network),
        )?;
        io::Result::Ok(())
    };
    std::thread::scope(|scope| {
        let there = scope.spawn(|| {
            enter().unwrap_or_else(|e| panic!("{namespace}: {e}"));
            work()
        });
        there.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic))
    })
}

fn ip(arguments: &[&str], input: &str) {
    feed(Command::new("ip").args(arguments), input);
}

fn feed(command: &mut Command, input: &str) {
    let mut child = command.stdin(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();
    child.stdin.take().unwrap().write_all(input.as_bytes()).unwrap();
    let output = child.wait_with_output().unwrap();
    let stderr = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success(), "{command:?}: {stderr}\n{input}");
}

/// Returns the rules of the node. The networks `a` and `b` are on this node and the other one; `c` is internal.
pub(crate) fn rules() -> Ruleset {
    let pools = ["10.244.0.0/14", "fd00:244::/32"].map(|p| p.parse().unwrap()).into();
    let mut rules = Ruleset { pools, ..Ruleset::default() };
    for (network, prefixes) in [
        (
            "a/default",
            ["10.244.0.0/24", "10.244.10.0/24", "fd00:244::/64", "fd00:244:10::/64"].as_slice(),
        ),
        ("b/default", &["10.244.1.0/24", "10.244.11.0/24", "fd00:244:1::/64", "fd00:244:11::/64"]),
        ("c/inside", &["10.244.2.0/24", "fd00:244:2::/64"]),
    ] {
        let prefixes = prefixes.iter().map(|p| p.parse().unwrap()).collect();
        rules.scopes.insert(network.parse().unwrap(), prefixes);
    }
    for (n, (interface, network)) in
        [("jaco-a", "a/default"), ("jaco-b", "b/default"), ("jaco-c", "c/inside")]
            .iter()
            .enumerate()
    {
        let blocks = [format!("10.244.{n}.0/24"), format!("fd00:244:{n}::/64")];
        let gateway = |block: &ipnet::IpNet| node_address(interface, block.addr());
        let blocks = blocks.iter().map(|b| b.parse().unwrap()).map(|b| (b, gateway(&b))).collect();
        let internal = *interface == "jaco-c";
        let network = network.parse().unwrap();
        let bridge = Bridge { scope: network, blocks, internal, host_access: false };
        rules.bridges.insert(interface.parse().unwrap(), bridge);
    }
    let addresses = |all: &[&str]| all.iter().map(|a| a.parse().unwrap()).collect();
    rules.mesh = Some(MeshLink {
        interface: "jaco0".parse().unwrap(),
        own: addresses(&["10.243.0.1", "fd00:243::1"]),
        members: addresses(&["10.243.0.2", "10.243.0.3", "10.243.0.4", "fd00:243::2"]),
    });
    for protocol in [jaco_model::model::Protocol::Tcp, jaco_model::model::Protocol::Udp] {
        rules.ingress.insert(IngressPort { protocol, port: 443 });
    }
    rules.virtual_pools = ["10.248.0.0/16", "fd00:248::/32"].map(|p| p.parse().unwrap()).into();
    for (address, replicas) in VIRTUAL {
        rules.virtuals.insert(address.parse().unwrap(), addresses(replicas));
    }
    for v4 in [true, false] {
        let of_family = |a: &IpAddr| a.is_ipv4() == v4;
        for test_host in TEST_HOSTS.iter().filter(|test_host| test_host.also.is_some()) {
            let home = test_host.attachments().map(|(_, address)| address.parse().unwrap());
            rules.homes.insert(home.filter(of_family).collect());
        }
    }
    rules.check().unwrap();
    rules
}
