//! Binds sockets and describes bound ones.

use std::{
    io,
    net::{Ipv4Addr, Ipv6Addr, SocketAddr},
    os::fd::OwnedFd,
};

use jaco_model::model::Protocol;
use rustix::net::{
    AddressFamily, Shutdown, SocketFlags, SocketType, bind, getsockname, listen, shutdown,
    socket_with,
    sockopt::{
        set_ip_freebind, set_ipv6_v6only, set_socket_reuseaddr, set_socket_reuseport,
        socket_acceptconn, socket_type,
    },
};

/// Number of connections that wait to be accepted, also while the daemon restarts. The kernel may limit it.
const BACKLOG: i32 = 4096;
/// The port of the DNS responders.
const DNS_PORT: u16 = 53;

/// Returns all addresses of the host, IPv4 and IPv6.
pub(super) fn all_addresses(port: u16) -> SocketAddr {
    (Ipv6Addr::UNSPECIFIED, port).into()
}

/// Opens a socket that receives connections or datagrams.
pub(super) fn open_socket(protocol: Protocol, at: SocketAddr) -> io::Result<OwnedFd> {
    let open_at = |at| {
        let socket = bind_socket(protocol, at)?;
        start_listening(protocol, &socket)?;
        Ok(socket)
    };
    match (open_at(at), fallback(at)) {
        // The host has no IPv6, or another program has this port for IPv6 only.
        (Err(_), Some(at)) => open_at(at),
        (result, _) => result,
    }
}

/// Works like [`open_socket`] for an address that this host need not have yet.
pub(super) fn open_floating_socket(protocol: Protocol, at: SocketAddr) -> io::Result<OwnedFd> {
    let socket = create_socket(protocol, at)?;
    set_ip_freebind(&socket, true)?;
    bind(&socket, &at)?;
    start_listening(protocol, &socket)?;
    Ok(socket)
}

/// Binds a socket to an address. It refuses connections.
pub(in crate::node) fn bind_socket(protocol: Protocol, at: SocketAddr) -> io::Result<OwnedFd> {
    let socket = create_socket(protocol, at)?;
    bind(&socket, &at)?;
    Ok(socket)
}

fn create_socket(protocol: Protocol, at: SocketAddr) -> io::Result<OwnedFd> {
    let family = if at.is_ipv4() { AddressFamily::INET } else { AddressFamily::INET6 };
    let flags = SocketFlags::CLOEXEC | SocketFlags::NONBLOCK;
    let socket = socket_with(family, kind(protocol), flags, None)?;
    if at.is_ipv6() {
        // The host's default could be another one.
        set_ipv6_v6only(&socket, false)?;
    }
    if protocol == Protocol::Tcp {
        // Lingering connections of a former daemon must not block the port.
        set_socket_reuseaddr(&socket, true)?;
    }
    share_dns_port(&socket, at)?;
    Ok(socket)
}

/// Lets a published port 53 on all addresses coexist with the DNS responders on the gateways. The kernel gives each packet to
/// the socket with the more specific address.
pub(super) fn share_dns_port(socket: &OwnedFd, at: SocketAddr) -> io::Result<()> {
    if at.port() == DNS_PORT {
        set_socket_reuseport(socket, true)?;
    }
    Ok(())
}

/// Lets a TCP socket accept connections. A UDP socket needs nothing.
pub(in crate::node) fn start_listening(protocol: Protocol, socket: &OwnedFd) -> io::Result<()> {
    match protocol {
        Protocol::Tcp => Ok(listen(socket, BACKLOG)?),
        Protocol::Udp => Ok(()),
    }
}

/// Lets a TCP socket refuse connections again. It keeps its port, unless the system has chosen that.
pub(in crate::node) fn stop_listening(socket: &OwnedFd) {
    if socket_acceptconn(socket) == Ok(true) {
        // This cannot fail for a listening socket.
        let _ = shutdown(socket, Shutdown::Read);
    }
}

/// Returns true if a socket is what [`open_socket`] returns for this address.
pub(super) fn is_open_at(socket: &OwnedFd, protocol: Protocol, at: SocketAddr) -> bool {
    let listens = protocol == Protocol::Udp || socket_acceptconn(socket) == Ok(true);
    let is_same = |bound| bound == at || Some(bound) == fallback(at);
    listens
        && socket_type(socket) == Ok(kind(protocol))
        && local_address(socket).is_some_and(is_same)
}

/// Returns true if no other socket can be bound to this address while `socket` is open.
pub(super) fn blocks(socket: &OwnedFd, protocol: Protocol, at: SocketAddr) -> bool {
    let overlaps = |bound: SocketAddr| {
        let bound_ip = bound.ip().to_canonical();
        let ip = at.ip().to_canonical();
        let has_wildcard = bound_ip.is_unspecified() || ip.is_unspecified();
        let is_same = bound_ip == ip || (has_wildcard && at.port() != DNS_PORT);
        is_same && bound.port() == at.port()
    };
    socket_type(socket) == Ok(kind(protocol)) && local_address(socket).is_some_and(overlaps)
}

/// Returns the address of a socket, if it is one for IPv4 or IPv6.
pub(in crate::node) fn local_address(socket: &OwnedFd) -> Option<SocketAddr> {
    SocketAddr::try_from(getsockname(socket).ok()?).ok()
}

/// Returns the address that stands for all addresses of a host without IPv6.
fn fallback(at: SocketAddr) -> Option<SocketAddr> {
    (at.ip() == Ipv6Addr::UNSPECIFIED).then(|| (Ipv4Addr::UNSPECIFIED, at.port()).into())
}

fn kind(protocol: Protocol) -> SocketType {
    match protocol {
        Protocol::Tcp => SocketType::STREAM,
        Protocol::Udp => SocketType::DGRAM,
    }
}
