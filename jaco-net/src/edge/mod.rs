//! Puts a floating address on this host, and tells the neighbours.
//!
//! In: an address. Out: changes of the host's addresses, and ARP or NDP messages. This module must
//! not decide which node has the address, and never changes an address that it has not added.

#[cfg(feature = "kernel")]
mod kernel;
#[cfg(feature = "kernel")]
mod neighbours;
#[cfg(feature = "kernel")]
mod packets;

use std::{fmt, io, net::IpAddr, time::Duration};

use async_trait::async_trait;
use ipnet::IpNet;

#[cfg(feature = "kernel")]
pub use self::kernel::KernelInterfaces;
use crate::NetError;

/// The longest time for which the kernel keeps a floating address that is not renewed.
pub const MAX_ADDRESS_LIFETIME: Duration = Duration::from_secs(30);
/// The time that a neighbour has to answer a probe.
pub const PROBE_TIMEOUT: Duration = Duration::from_millis(200);

/// The address of an Ethernet interface.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct MacAddress(pub [u8; 6]);

impl fmt::Display for MacAddress {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0.map(|byte| format!("{byte:02x}")).join(":"))
    }
}

/// The purpose of an address of this host.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum AddressRole {
    /// It belongs to the host.
    Own,
    /// It belongs to the host, but will be replaced, like an IPv6 privacy address.
    Temporary,
    /// [`HostInterfaces::hold`] has added it.
    Floating,
}

/// An address of this host.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct InterfaceAddress {
    /// The index of its interface.
    pub interface: u32,
    /// The address, with the prefix length of its network.
    pub network: IpNet,
    /// Its purpose.
    pub role: AddressRole,
}

/// The reason why this host cannot hold or announce an address.
#[derive(Debug, thiserror::Error)]
#[allow(missing_docs, reason = "the messages explain the variants")]
pub enum FloatingError {
    #[error("it is the host's own address")]
    OwnAddress,
    #[error("none of the host's networks contains it")]
    NoNetwork,
    #[error("it is the network or broadcast address of {0}")]
    Reserved(IpNet),
    #[error("its network is on {0}, which does not connect hosts by Ethernet")]
    NotEthernet(String),
    #[error("the interface {0} is down")]
    LinkDown(String),
    #[error(
        "the daemon may not announce it; its systemd unit needs \
         `RestrictAddressFamilies=AF_PACKET` and `CapabilityBoundingSet=CAP_NET_RAW`"
    )]
    Forbidden,
    #[error("it cannot be announced")]
    Socket(#[from] io::Error),
    #[error(transparent)]
    Kernel(#[from] NetError),
}

/// The network interfaces of a host.
#[async_trait]
pub trait HostInterfaces: Send + Sync {
    /// Lists the addresses of all interfaces, except link-local ones.
    async fn list_addresses(&self) -> Result<Vec<InterfaceAddress>, FloatingError>;

    /// Checks that this host could announce an address now. Sends nothing.
    async fn check(&self, address: IpAddr) -> Result<(), FloatingError>;

    /// Adds or renews an address, which the kernel removes after `lifetime`. The host accepts
    /// packets for it, but does not choose it as the source of its own connections.
    async fn hold(&self, address: IpAddr, lifetime: Duration) -> Result<(), FloatingError>;

    /// Removes an address, if [`Self::hold`] has added it.
    async fn release(&self, address: IpAddr) -> Result<(), FloatingError>;

    /// Tells the neighbours to send the packets for an address to this host.
    async fn announce(&self, address: IpAddr) -> Result<(), FloatingError>;

    /// Returns another machine that has an address. Asking does not redirect any packets.
    async fn probe(&self, address: IpAddr) -> Result<Option<MacAddress>, FloatingError>;

    /// Ignores new TCP connections to an address for a few seconds, or until it is released. Their
    /// clients try again by themselves.
    async fn defer_connections(&self, address: IpAddr) -> Result<(), FloatingError>;
}

/// Returns the address of the host whose network contains a floating address.
pub fn find_network(
    all: &[InterfaceAddress],
    address: IpAddr,
) -> Result<&InterfaceAddress, FloatingError> {
    let own = || all.iter().filter(|held| held.role != AddressRole::Floating);
    if own().any(|held| held.network.addr() == address) {
        return Err(FloatingError::OwnAddress);
    }

    let around = own().filter(|held| held.network.contains(&address));
    let closest = around.min_by_key(|held| std::cmp::Reverse(held.network.prefix_len()));
    let closest = closest.ok_or(FloatingError::NoNetwork)?;
    let network = closest.network.trunc();
    if address == network.network() || (address.is_ipv4() && address == network.broadcast()) {
        return Err(FloatingError::Reserved(network));
    }
    Ok(closest)
}
