//! Adds floating addresses through rtnetlink.
//!
//! A floating address has no network of its own, is deprecated from the start, and expires soon.
//! That keeps the kernel from choosing it as a source, and tells it from the host's own addresses.

use std::{
    net::IpAddr,
    path::Path,
    sync::atomic::{AtomicBool, Ordering::Relaxed},
    time::Duration,
};

use async_trait::async_trait;
use ipnet::IpNet;
use rtnetlink::{
    AddressMessageBuilder, LinkUnspec,
    packet_route::{
        address::{AddressAttribute, AddressFlags, AddressHeaderFlags, AddressMessage},
        link::{LinkAttribute, LinkFlags},
    },
};
use tokio::sync::{MappedMutexGuard, Mutex, MutexGuard};

use super::{
    AddressRole, FloatingError, HostInterfaces, InterfaceAddress, MAX_ADDRESS_LIFETIME, MacAddress,
    find_network,
    neighbours::{EthernetLink, NeighbourSocket},
};
use crate::{
    NetError,
    firewall::program,
    mesh::link::{EADDRNOTAVAIL, ENODEV, Links, address_of, ignore_errors, refused, unreadable},
};

const LOOPBACK_INDEX: u32 = 1;
/// The bridges of container engines and hypervisors, which no other host reaches.
const LOCAL_BRIDGES: [&str; 4] = ["docker", "jaco", "virbr", "podman"];
/// Deletes the table that defers connections, whether or not it exists.
const DELETE_TABLE: &str = "table inet jaco_handover\ndelete table inet jaco_handover\n";

/// The interfaces in the network namespace of the calling thread.
#[derive(Debug, Default)]
pub struct KernelInterfaces {
    /// The last socket is kept, because closing a packet socket blocks for milliseconds.
    socket: Mutex<Option<NeighbourSocket>>,
    has_table: AtomicBool,
}

impl KernelInterfaces {
    async fn open_socket(
        &self,
        address: IpAddr,
    ) -> Result<MappedMutexGuard<'_, NeighbourSocket>, FloatingError> {
        let index = find_network(&self.list_addresses().await?, address)?.interface;
        let link = read_link(index).await?;

        let mut kept = self.socket.lock().await;
        let socket = match kept.take() {
            Some(socket) if socket.link == link && socket.address == address => socket,
            _ => NeighbourSocket::open(link, address)?,
        };
        Ok(MutexGuard::map(kept, |kept| kept.insert(socket)))
    }
}

#[async_trait]
impl HostInterfaces for KernelInterfaces {
    async fn list_addresses(&self) -> Result<Vec<InterfaceAddress>, FloatingError> {
        Ok(list_messages(&Links::connect()?).await?.iter().filter_map(read_address).collect())
    }

    async fn check(&self, address: IpAddr) -> Result<(), FloatingError> {
        self.open_socket(address).await.map(drop)
    }

    async fn hold(&self, address: IpAddr, lifetime: Duration) -> Result<(), FloatingError> {
        let index = match find_network(&self.list_addresses().await?, address) {
            Ok(own) => own.interface,
            // A provider routes the address to this host.
            Err(FloatingError::NoNetwork) => LOOPBACK_INDEX,
            Err(error) => return Err(error),
        };

        let valid_seconds = lifetime.min(MAX_ADDRESS_LIFETIME).as_secs() as u32;
        let message = AddressMessageBuilder::<IpAddr>::new()
            .ifindex(index)
            .address(address, IpNet::from(address).prefix_len())
            .lifetimes(0, valid_seconds)
            // Duplicate address detection would take a second, and fail during a handover.
            .flags(AddressFlags::NoDad | AddressFlags::NoPrefixRoute)
            .build();

        let request = Links::connect()?.0.address().replace(message);
        Ok(request.execute().await.map_err(refused("floating address"))?)
    }

    async fn release(&self, address: IpAddr) -> Result<(), FloatingError> {
        let links = Links::connect()?;
        for message in list_messages(&links).await? {
            let Some(own) = read_address(&message) else { continue };
            if own.role == AddressRole::Floating && own.network.addr() == address {
                let deleted = links.0.address().del(message).execute().await;
                ignore_errors(deleted, &[EADDRNOTAVAIL, ENODEV], "floating address")?;
            }
        }

        if self.has_table.swap(false, Relaxed) {
            run_nft(DELETE_TABLE).await?;
        }
        Ok(())
    }

    async fn announce(&self, address: IpAddr) -> Result<(), FloatingError> {
        Ok(self.open_socket(address).await?.announce()?)
    }

    async fn probe(&self, address: IpAddr) -> Result<Option<MacAddress>, FloatingError> {
        Ok(self.open_socket(address).await?.probe().await?)
    }

    async fn defer_connections(&self, address: IpAddr) -> Result<(), FloatingError> {
        let family = if address.is_ipv4() { "ip" } else { "ip6" };
        let kind = if address.is_ipv4() { "ipv4_addr" } else { "ipv6_addr" };
        // The element expires, so the table is harmless if the daemon leaves it behind.
        let script = format!(
            "{DELETE_TABLE}table inet jaco_handover {{
                set deferred {{ type {kind}; timeout 2s; elements = {{ {address} }}; }}
                chain defer {{
                    type filter hook prerouting priority -300; policy accept;
                    {family} daddr @deferred tcp flags & (syn | ack) == syn drop
                }}
            }}\n"
        );
        self.has_table.store(true, Relaxed);
        Ok(run_nft(&script).await?)
    }
}

async fn run_nft(script: &str) -> Result<(), NetError> {
    let result = program::run(Path::new("nft"), &["-f", "-"], script).await;
    result.map_err(|error| NetError::Refused { what: "handover rule", source: error.into() })?;
    Ok(())
}

async fn list_messages(links: &Links) -> Result<Vec<AddressMessage>, NetError> {
    let all = links.dump_addresses(AddressMessage::default()).await;
    all.map_err(|error| unreadable("addresses", error))
}

fn read_address(message: &AddressMessage) -> Option<InterfaceAddress> {
    let network = address_of(message)?;
    let expires_soon = message.attributes.iter().any(|attribute| {
        let AddressAttribute::CacheInfo(left) = attribute else { return false };
        left.ifa_preferred == 0 && u64::from(left.ifa_valid) <= MAX_ADDRESS_LIFETIME.as_secs()
    });
    // For IPv6, the flag `Secondary` marks a privacy address.
    let passing = AddressHeaderFlags::Secondary | AddressHeaderFlags::Deprecated;

    let role = if expires_soon && network.prefix_len() == network.max_prefix_len() {
        AddressRole::Floating
    } else if network.addr().is_ipv6() && message.header.flags.intersects(passing) {
        AddressRole::Temporary
    } else {
        AddressRole::Own
    };
    Some(InterfaceAddress { interface: message.header.index, network, role })
}

async fn read_link(index: u32) -> Result<EthernetLink, FloatingError> {
    let links = Links::connect()?;
    let found = links.get_link(LinkUnspec::new_with_ifindex(index).build()).await;
    let found = found.map_err(|error| unreadable("interface", error))?;
    let message = found.ok_or(FloatingError::NoNetwork)?;

    let mut name = String::new();
    let mut mac = None;
    for attribute in message.attributes {
        match attribute {
            LinkAttribute::IfName(own) => name = own,
            LinkAttribute::Address(bytes) => mac = bytes.try_into().ok().map(MacAddress),
            _ => {}
        }
    }

    let flags = message.header.flags;
    let has_neighbours = !flags.intersects(LinkFlags::NoArp | LinkFlags::Loopback)
        && !LOCAL_BRIDGES.iter().any(|prefix| name.starts_with(prefix));
    let (Some(mac), true) = (mac, has_neighbours) else {
        return Err(FloatingError::NotEthernet(name));
    };
    if !flags.contains(LinkFlags::LowerUp) {
        return Err(FloatingError::LinkDown(name));
    }
    Ok(EthernetLink { index, name, mac })
}
