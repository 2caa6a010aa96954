//! Reserves ports for tests.
//!
//! A port that the system has chosen is free for anybody once its socket is closed. The next socket without a port of its
//! own may get it: that of another test, or of the very node that should listen there. So reserved ports lie outside the
//! range from which the system chooses, and test processes divide them among themselves in blocks.
//!
//! The lock of a block is the name of an abstract Unix socket. Like a port, such a name belongs to a network namespace, is
//! the same for all users, and becomes free when its process ends, however it ends.

use std::{
    cell::RefCell,
    fs, io,
    net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, TcpListener, UdpSocket},
    ops::RangeInclusive,
    os::{
        linux::net::SocketAddrExt as _,
        unix::net::{self as unix, UnixDatagram},
    },
    process,
};

/// The lowest port that is reserved. Servers and the test hosts have their fixed ports below it.
const FIRST_PORT: u16 = 20_000;
/// Number of ports under one lock. With a lock for each port, a process with many tests would run out of open files.
const BLOCK_PORTS: u16 = 16;
/// The file with the range from which the system chooses ports, for IPv4 and IPv6.
const EPHEMERAL_RANGE_FILE: &str = "/proc/sys/net/ipv4/ip_local_port_range";

thread_local! {
    /// The unused ports of this thread's block. Threads share none, because each may be in another network namespace.
    static UNUSED_PORTS: RefCell<Vec<u16>> = const { RefCell::new(Vec::new()) };
}

/// Returns a port that belongs to the caller until this process ends, for TCP and UDP and on all addresses.
///
/// Nothing listens there. The caller may leave it so, bind and close the port any number of times, or pass it to a child
/// process.
///
/// # Panics
/// Panics if no port is left.
#[must_use]
pub fn reserve_port() -> u16 {
    UNUSED_PORTS.with_borrow_mut(|unused| {
        if unused.is_empty() {
            *unused = claim_block();
        }
        unused.pop().expect("a claimed block has a free port")
    })
}

/// Returns `127.0.0.1` with a port from [`reserve_port`].
///
/// # Panics
/// Panics if no port is left.
#[must_use]
pub fn reserve_address() -> SocketAddr {
    (Ipv4Addr::LOCALHOST, reserve_port()).into()
}

/// Locks a block until this process ends, and returns those of its ports that no other program uses.
fn claim_block() -> Vec<u16> {
    let mut blocks = list_blocks(&read_ephemeral_range());
    // Processes begin at different blocks, so that they rarely meet the lingering connections of an earlier one.
    let first = process::id() as usize % blocks.len();
    blocks.rotate_left(first);

    for block in blocks {
        let Some(lock) = try_lock(&block) else { continue };
        let free: Vec<u16> = block.filter(|port| is_free(*port)).collect();
        if !free.is_empty() {
            std::mem::forget(lock);
            return free;
        }
    }
    panic!("all ports for tests are reserved or in use");
}

/// Lists the blocks from which the system chooses no port. If it may choose from all, lists all: tests then at least do not
/// reserve each other's ports.
fn list_blocks(ephemeral: &RangeInclusive<u16>) -> Vec<RangeInclusive<u16>> {
    let starts = (FIRST_PORT..=u16::MAX).step_by(BLOCK_PORTS.into());
    let all = starts.map(|start| start..=start.saturating_add(BLOCK_PORTS - 1));
    let (outside, inside): (Vec<_>, Vec<_>) =
        all.partition(|block| block.end() < ephemeral.start() || block.start() > ephemeral.end());
    if outside.is_empty() { inside } else { outside }
}

fn read_ephemeral_range() -> RangeInclusive<u16> {
    let text = fs::read_to_string(EPHEMERAL_RANGE_FILE).expect("Linux shows its range of ports");
    let mut ports = text.split_whitespace().map(|port| port.parse().expect("a port"));
    let first = ports.next().expect("the range has a first port");
    let last = ports.next().expect("the range has a last port");
    first..=last
}

/// Returns the lock of a block, unless another thread or process has it.
fn try_lock(block: &RangeInclusive<u16>) -> Option<UnixDatagram> {
    let name = format!("jaco-test-ports-{}", block.start());
    let address = unix::SocketAddr::from_abstract_name(name).expect("the name is short enough");
    match UnixDatagram::bind_addr(&address) {
        Ok(lock) => Some(lock),
        Err(error) if error.kind() == io::ErrorKind::AddrInUse => None,
        Err(error) => panic!("cannot lock the ports {block:?}: {error}"),
    }
}

/// Returns true if no program has this port on any address. Other errors, such as a host without IPv6, do not count.
fn is_free(port: u16) -> bool {
    let is_in_use = |error: io::Error| error.kind() == io::ErrorKind::AddrInUse;
    let wildcards: [IpAddr; 2] = [Ipv4Addr::UNSPECIFIED.into(), Ipv6Addr::UNSPECIFIED.into()];
    wildcards.into_iter().all(|ip| {
        let has_tcp = TcpListener::bind((ip, port)).is_err_and(is_in_use);
        let has_udp = UdpSocket::bind((ip, port)).is_err_and(is_in_use);
        !has_tcp && !has_udp
    })
}

#[cfg(test)]
mod tests {
    use std::{collections::BTreeSet, thread};

    use super::*;

    #[test]
    fn no_port_is_reserved_twice() {
        // Threads exclude each other by the same locks as processes. Each has ended before the next one begins.
        let reserve_many = || (0..40).map(|_| reserve_port()).collect::<Vec<_>>();
        let ports: BTreeSet<u16> =
            (0..4).flat_map(|_| thread::spawn(reserve_many).join().unwrap()).collect();
        assert_eq!(ports.len(), 160);
    }

    #[test]
    fn blocks_avoid_the_ports_that_the_system_chooses() {
        for ephemeral in [32_768..=60_999, 1_024..=40_005, 20_001..=65_000] {
            let mut ports = list_blocks(&ephemeral).into_iter().flatten();
            assert_eq!(ports.find(|port| ephemeral.contains(port)), None);
        }
    }

    #[test]
    fn there_are_blocks_even_if_the_system_chooses_from_all_ports() {
        assert!(!list_blocks(&(1_024..=u16::MAX)).is_empty());
    }

    #[test]
    fn a_port_with_a_socket_of_either_protocol_is_not_free() {
        let tcp = TcpListener::bind(reserve_address()).unwrap();
        let udp = UdpSocket::bind(reserve_address()).unwrap();
        assert!(!is_free(tcp.local_addr().unwrap().port()));
        assert!(!is_free(udp.local_addr().unwrap().port()));
        assert!(is_free(reserve_port()));
    }
}
