use jaco_test_machine::{reserve_address, reserve_port};
use tokio::{io::AsyncWriteExt as _, net::TcpStream};

use super::*;
use crate::node::testing::MemorySocketStore;

const LOOPBACK: [&str; 2] = ["127.0.0.1", "::1"];

fn tcp(address: SocketAddr) -> SocketKey {
    SocketKey::routes("http", address)
}

/// Returns the sockets of a process with this store. The node of the process is ready.
async fn start(store: &Arc<MemorySocketStore>) -> NodeSockets {
    let sockets = NodeSockets::new(Some(Arc::clone(store) as Arc<dyn SocketStore>));
    let (_ready, readiness) = watch::channel(Readiness::Ready);
    sockets.clone().store_when_ready(readiness).await;
    sockets
}

#[tokio::test]
async fn clients_are_served_over_ipv4_and_ipv6() {
    // Hosts without IPv6 serve IPv4.
    let has_ipv6 = std::net::UdpSocket::bind("[::1]:0").is_ok();
    let sockets = NodeSockets::default();
    let listener = sockets.listen_tcp(tcp(all_addresses(0))).unwrap();
    let tcp = listener.local_addr().unwrap().port();
    let socket = sockets.bind_udp(SocketKey::published((0, Protocol::Udp))).unwrap();
    let udp = socket.local_addr().unwrap().port();
    for host in LOOPBACK.into_iter().filter(|host| *host == "127.0.0.1" || has_ipv6) {
        let (connected, accepted) =
            tokio::join!(TcpStream::connect((host, tcp)), listener.accept());
        let from = connected.unwrap().local_addr().unwrap();
        let (_, seen) = accepted.unwrap();
        assert_eq!((seen.ip().to_canonical(), seen.port()), (from.ip(), from.port()));

        let client = UdpSocket::bind((host, 0)).await.unwrap();
        client.connect((host, udp)).await.unwrap();
        client.send(b"ping").await.unwrap();
        let mut buffer = [0; 4];
        let (_, sender) = socket.recv_from(&mut buffer).await.unwrap();
        socket.send_to(&buffer, sender).await.unwrap();
        assert_eq!(client.recv(&mut [0; 4]).await.unwrap(), 4);
    }
}

#[tokio::test]
async fn a_port_of_another_program_is_an_error() {
    let other = std::net::TcpListener::bind(reserve_address()).unwrap();
    let port = other.local_addr().unwrap().port();
    let error = NodeSockets::default().listen_tcp(tcp(all_addresses(port))).unwrap_err();
    assert_eq!(error.kind(), io::ErrorKind::AddrInUse);
}

#[tokio::test]
async fn the_next_process_accepts_the_clients_that_came_meanwhile() {
    let store = Arc::<MemorySocketStore>::default();
    let address = reserve_address();
    let former = start(&store).await;
    drop(former.listen_tcp(tcp(address)).unwrap());
    let datagrams = SocketKey::dns(Protocol::Udp, address);
    drop(former.bind_udp(datagrams).unwrap());
    drop(former);

    let mut client = TcpStream::connect(address).await.expect("the port stays open");
    client.write_all(b"x").await.unwrap();
    let sender = UdpSocket::bind(reserve_address()).await.unwrap();
    sender.send_to(b"hello", address).await.unwrap();

    let sockets = NodeSockets::new(Some(store));
    let listener = sockets.listen_tcp(tcp(address)).unwrap();
    let (_, from) = listener.accept().await.unwrap();
    assert_eq!(from, client.local_addr().unwrap());
    let mut buffer = [0; 5];
    sockets.bind_udp(datagrams).unwrap().recv_from(&mut buffer).await.unwrap();
    assert_eq!(&buffer, b"hello");
}

#[tokio::test]
async fn a_process_that_stops_lets_clients_wait_only_for_the_next_one() {
    let store = Arc::<MemorySocketStore>::default();
    let addresses = [reserve_address(), reserve_address()];
    let sockets = start(&store).await;
    let listeners = addresses.map(|address| sockets.listen_tcp(tcp(address)).unwrap());
    // The service manager has closed its copy, or had no space for one.
    store.remove(&tcp(addresses[1]).name());
    sockets.leave_to_store();
    drop(listeners);
    TcpStream::connect(addresses[0]).await.expect("the next process gets this one");
    assert!(TcpStream::connect(addresses[1]).await.is_err());
}

#[tokio::test]
async fn a_port_that_is_no_longer_needed_is_closed() {
    let store = Arc::<MemorySocketStore>::default();
    let addresses = [reserve_address(), reserve_address()];
    let former = start(&store).await;
    for address in addresses {
        drop(former.listen_tcp(tcp(address)).unwrap());
    }
    assert_eq!(store.names().len(), 2);
    former.release(tcp(addresses[0]));
    assert!(TcpStream::connect(addresses[0]).await.is_err(), "while the process runs");
    drop(former);

    TcpStream::connect(addresses[1]).await.unwrap();
    start(&store).await;
    assert_eq!(store.names().len(), 0, "the next process does not use it");
    assert!(TcpStream::connect(addresses[1]).await.is_err());
}

#[tokio::test]
async fn a_published_port_does_not_get_the_clients_of_routes() {
    let store = Arc::<MemorySocketStore>::default();
    let sockets = start(&store).await;
    let port = reserve_port();
    let _routes = sockets.listen_tcp(tcp(all_addresses(port))).unwrap();
    let error = sockets.listen_tcp(SocketKey::published((port, Protocol::Tcp))).unwrap_err();
    assert_eq!(error.kind(), io::ErrorKind::AddrInUse);
}

#[tokio::test]
async fn a_socket_that_is_something_else_than_its_name_says_is_replaced() {
    let store = Arc::<MemorySocketStore>::default();
    let address = reserve_address();
    let other = std::net::TcpListener::bind(reserve_address()).unwrap();
    store.store(&tcp(address).name(), other.as_fd());
    let sockets = NodeSockets::new(Some(store));
    assert_eq!(sockets.listen_tcp(tcp(address)).unwrap().local_addr().unwrap(), address);
}

#[tokio::test]
async fn a_listener_can_move_to_another_address_with_the_same_port() {
    let store = Arc::<MemorySocketStore>::default();
    let address = reserve_address();
    drop(start(&store).await.listen_tcp(tcp(address)).unwrap());
    assert_eq!(store.names().len(), 1);
    let sockets = NodeSockets::new(Some(store));
    sockets.listen_tcp(tcp(all_addresses(address.port()))).unwrap();
}

#[tokio::test]
async fn a_process_that_is_never_ready_stores_nothing() {
    let store = Arc::<MemorySocketStore>::default();
    let sockets = NodeSockets::new(Some(Arc::clone(&store) as Arc<dyn SocketStore>));
    let (progress, readiness) = watch::channel(Readiness::Waiting("others".to_owned()));
    let storing = tokio::spawn(sockets.clone().store_when_ready(readiness));
    let _listener = sockets.listen_tcp(tcp(reserve_address())).unwrap();
    assert_eq!(store.names().len(), 0);
    progress.send_replace(Readiness::Ready);
    storing.await.unwrap();
    assert_eq!(store.names().len(), 1);
}

#[test]
fn names_are_valid_for_the_service_manager() {
    let longest = "[2001:db8:1111:2222:3333:4444:5555:6666]:65535".parse().unwrap();
    for address in [all_addresses(80), longest, "10.244.0.1:53".parse().unwrap()] {
        let name = SocketKey::dns(Protocol::Udp, address).name();
        assert!(name.bytes().all(|byte| (b' '..127).contains(&byte) && byte != b':'), "{name}");
        assert!(name.len() < 255, "{name}");
    }
    assert_eq!(tcp(all_addresses(80)).name(), "http-tcp-[__]_80");
}
