//! Tests floating addresses between two network namespaces.

use std::{
    net::{IpAddr, TcpListener, TcpStream, UdpSocket},
    time::Duration,
};

use jaco_net::edge::{
    AddressRole, FloatingError, HostInterfaces as _, KernelInterfaces, MAX_ADDRESS_LIFETIME,
};

use crate::namespace::Namespace;

/// A host and its neighbour.
struct Lan {
    host: Namespace,
    neighbour: Namespace,
    own: IpAddr,
    floating: IpAddr,
}

/// Returns a network with IPv4, and one with IPv6.
fn connect_both() -> [Lan; 2] {
    [("10.9.0.", 24), ("fd09::", 64)].map(|(prefix, length)| {
        let host = Namespace::new();
        let neighbour = Namespace::new();
        host.join(&format!("{prefix}1/{length}"), &neighbour, &format!("{prefix}2/{length}"));
        let address = |last: u8| format!("{prefix}{last}").parse().unwrap();
        wait_for_multicast(&host, &neighbour, address(2));
        wait_for_multicast(&neighbour, &host, address(1));
        Lan { host, neighbour, own: address(1), floating: address(50) }
    })
}

/// Waits until an address can be resolved. A new link ignores IPv6 multicast for up to a second.
fn wait_for_multicast(from: &Namespace, to: &Namespace, address: IpAddr) {
    let _listener = to.inside(|| TcpListener::bind((address, 7))).unwrap();
    from.ip(&["neigh", "flush", "all"]);
    from.inside(|| TcpStream::connect((address, 7))).unwrap();
}

fn run_in<T: Send>(host: &Namespace, work: impl AsyncFnOnce(KernelInterfaces) -> T + Send) -> T {
    host.inside(|| {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
        runtime.block_on(work(KernelInterfaces::default()))
    })
}

impl Lan {
    fn hold(&self) {
        run_in(&self.host, async |kernel| kernel.hold(self.floating, MAX_ADDRESS_LIFETIME).await)
            .unwrap();
    }

    fn connects(&self, listener: &TcpListener, timeout: Duration) -> bool {
        let at = listener.local_addr().unwrap();
        self.neighbour.inside(|| TcpStream::connect_timeout(&at, timeout).is_ok())
    }
}

#[test]
fn a_held_address_is_served_and_found_but_is_no_source() {
    for lan in connect_both() {
        let probe = |from| run_in(from, async |kernel| kernel.probe(lan.floating).await).unwrap();
        lan.hold();
        let listener = lan.host.inside(|| TcpListener::bind((lan.floating, 80))).unwrap();
        assert!(lan.connects(&listener, Duration::from_secs(10)));

        let holder = probe(&lan.neighbour).unwrap().to_string();
        assert!(lan.host.ip(&["link", "show", "eth0"]).contains(&holder));
        assert_eq!(probe(&lan.host), None, "a host is not its own rival");

        let (_, peer) = listener.accept().unwrap();
        let socket = lan.host.inside(|| UdpSocket::bind("[::]:0")).unwrap();
        socket.connect(peer).unwrap();
        assert_eq!(socket.local_addr().unwrap().ip().to_canonical(), lan.own);

        run_in(&lan.host, async |kernel| kernel.release(lan.floating).await).unwrap();
        assert_eq!(probe(&lan.neighbour), None);
    }
}

#[test]
fn an_announcement_redirects_the_neighbours_and_a_probe_does_not() {
    const PREVIOUS_HOLDER: &str = "02:00:00:00:00:09";
    for lan in connect_both() {
        let entry =
            format!("neigh add {} lladdr {PREVIOUS_HOLDER} nud stale dev eth0", lan.floating);
        lan.neighbour.ip(&Vec::from_iter(entry.split(' ')));
        let is_redirected = || !lan.neighbour.ip(&["neigh"]).contains(PREVIOUS_HOLDER);

        run_in(&lan.host, async |kernel| kernel.probe(lan.floating).await).unwrap();
        assert!(!is_redirected());
        lan.hold();
        run_in(&lan.host, async |kernel| kernel.announce(lan.floating).await).unwrap();
        assert!(is_redirected());
    }
}

#[test]
fn a_deferred_connection_waits_and_is_not_refused() {
    for lan in connect_both() {
        lan.hold();
        let listener = lan.host.inside(|| TcpListener::bind((lan.floating, 80))).unwrap();
        assert!(lan.connects(&listener, Duration::from_secs(10)));

        run_in(&lan.host, async |kernel| kernel.defer_connections(lan.floating).await).unwrap();
        assert!(!lan.connects(&listener, Duration::from_millis(100)));
        assert!(lan.connects(&listener, Duration::from_secs(20)), "the rule expires");
    }
}

#[test]
fn the_hosts_own_address_is_never_changed() {
    for lan in connect_both() {
        run_in(&lan.host, async |interfaces| {
            let held = interfaces.hold(lan.own, MAX_ADDRESS_LIFETIME).await;
            assert!(matches!(held, Err(FloatingError::OwnAddress)), "{held:?}");
            interfaces.release(lan.own).await.unwrap();

            let all = interfaces.list_addresses().await.unwrap();
            let own = all.iter().find(|held| held.network.addr() == lan.own).unwrap();
            assert_eq!(own.role, AddressRole::Own);
        });
    }
}
