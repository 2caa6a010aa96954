//! Configures the interface of a mesh device through rtnetlink: link, addresses and routes.
//!
//! Input is the name of the interface and its desired state; output is the state of the kernel, changed where it
//! differs. It decides nothing about peers. It must never change addresses and routes of another interface, nor routes
//! through the mesh interface that another program added.

mod path;
mod query;
mod watch;

use std::collections::BTreeSet;

use ipnet::IpNet;
use rtnetlink::{
    Handle, LinkUnspec, RouteMessageBuilder,
    packet_core::ErrorMessage,
    packet_route::{
        address::{AddressAttribute, AddressMessage, AddressScope},
        link::{InfoKind, LinkAttribute, LinkFlags, LinkInfo, LinkMessage},
        route::{
            RouteAddress, RouteAttribute, RouteHeader, RouteMessage, RouteProtocol, RouteScope,
        },
    },
};

pub use path::path_mtu;
pub(crate) use watch::{InterfaceFilter, Watcher};

use super::MeshConfig;
use crate::NetError;

/// Marks the routes of the mesh. The kernel leaves this protocol number to users.
const ROUTE_PROTOCOL: RouteProtocol = RouteProtocol::Other(74);

/// Error numbers of the kernel.
const ESRCH: i32 = 3;
pub(crate) const ENODEV: i32 = 19;
pub(crate) const EEXIST: i32 = 17;
pub(crate) const EADDRNOTAVAIL: i32 = 99;
/// Errors that mean that there are no routes to list: `ENOENT`, `ESRCH`, `ENODEV`, `EOPNOTSUPP`, `EAFNOSUPPORT`.
const EMPTY_LIST_ERRNOS: [i32; 5] = [2, ESRCH, ENODEV, 95, 97];

/// A connection to the kernel's tables, in the network namespace of the thread that opens it.
pub(crate) struct Links(pub(crate) Handle);

/// A network interface.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Link {
    pub(crate) index: u32,
    pub(crate) name: String,
    /// The type of a virtual interface; absent for a physical one.
    pub(super) kind: Option<InfoKind>,
    pub(crate) mtu: u32,
    pub(crate) up: bool,
}

impl Links {
    /// Opens a connection. It closes when the last handle is dropped.
    pub(crate) fn connect() -> Result<Self, NetError> {
        // With strict checking, the kernel filters by the fields of a request instead of returning everything.
        let opened = rtnetlink::new_connection_with_strict_check();
        let (connection, handle, _) = opened.map_err(|source| NetError::Unavailable {
            facility: "rtnetlink",
            source: Box::new(source),
        })?;
        tokio::spawn(connection);
        Ok(Self(handle))
    }

    pub(crate) async fn find(&self, name: &str) -> Result<Option<Link>, NetError> {
        found_link(self.get_link(LinkUnspec::new_with_name(name).build()).await)
    }

    /// Lists all interfaces.
    pub(crate) async fn all(&self) -> Result<Vec<LinkMessage>, NetError> {
        self.dump_links().await.map_err(|error| unreadable("interfaces", error))
    }

    pub(crate) async fn find_by_index(&self, index: u32) -> Result<Option<Link>, NetError> {
        found_link(self.get_link(LinkUnspec::new_with_ifindex(index).build()).await)
    }

    /// Creates a WireGuard interface. The kernel loads its module if necessary.
    #[cfg(feature = "kernel")]
    pub(super) async fn create_wireguard(&self, name: &str) -> Result<(), NetError> {
        let link = rtnetlink::LinkWireguard::new(name).build();
        self.0.link().add(link).execute().await.map_err(refused("interface"))
    }

    /// Deletes an interface. A missing interface is not an error.
    pub(crate) async fn delete(&self, index: u32) -> Result<(), NetError> {
        ignore_errors(self.0.link().del_ifindex(index).execute().await, &[ENODEV], "interface")
    }

    /// Deletes an interface that an earlier mesh device may have left under this name. Refuses any other interface.
    pub(super) async fn remove_leftover(&self, name: &str, link: &Link) -> Result<(), NetError> {
        if !matches!(link.kind, Some(InfoKind::Wireguard | InfoKind::Tun)) {
            return Err(NetError::ForeignInterface { name: name.to_owned() });
        }
        self.delete(link.index).await
    }

    /// Returns true if an interface is a TUN interface with these addresses, which a former process has left.
    #[cfg(feature = "userspace")]
    pub(super) async fn is_tun_with(
        &self,
        link: &Link,
        addresses: &BTreeSet<IpNet>,
    ) -> Result<bool, NetError> {
        let is_tun = link.kind == Some(InfoKind::Tun);
        Ok(is_tun && !addresses.is_empty() && self.addresses(link.index).await? == *addresses)
    }

    /// Sets the MTU, state and addresses of `config`.
    pub(super) async fn configure(&self, link: &Link, config: &MeshConfig) -> Result<(), NetError> {
        if link.mtu != config.mtu || !link.up {
            let desired = LinkUnspec::new_with_ifindex(link.index).mtu(config.mtu).up().build();
            self.0.link().set(desired).execute().await.map_err(refused("interface"))?;
        }
        let held = self.address_messages(link.index).await?;
        let have: BTreeSet<IpNet> = held.iter().filter_map(address_of).collect();
        // New addresses come first: the kernel deletes all routes of a family with its last address.
        for address in config.addresses.difference(&have) {
            let add = self.0.address().add_ip(link.index, address.addr(), address.prefix_len());
            ignore_existing(add.execute().await, "address")?;
        }
        for message in held {
            if address_of(&message).is_some_and(|address| !config.addresses.contains(&address)) {
                let delete = self.0.address().del(message).execute().await;
                ignore_errors(delete, &[EADDRNOTAVAIL, ENODEV], "address")?;
            }
        }
        Ok(())
    }

    /// Lists the addresses of the interface, except for link-local ones.
    pub(crate) async fn addresses(&self, index: u32) -> Result<BTreeSet<IpNet>, NetError> {
        Ok(self.address_messages(index).await?.iter().filter_map(address_of).collect())
    }

    async fn address_messages(&self, index: u32) -> Result<Vec<AddressMessage>, NetError> {
        let mut question = AddressMessage::default();
        question.header.index = index;
        self.dump_addresses(question).await.or_else(|error| match errno(&error) {
            Some(ENODEV) => Ok(Vec::new()),
            _ => Err(unreadable("addresses", error)),
        })
    }

    /// Adds and removes routes of the mesh until they are exactly `desired`. Continues after an error and returns the
    /// first one.
    pub(super) async fn set_routes(
        &self,
        index: u32,
        desired: &BTreeSet<IpNet>,
    ) -> Result<(), NetError> {
        let have = self.routes(index).await?;
        let mut outcome = Ok(());
        for prefix in have.difference(desired) {
            let delete = self.0.route().del(build_route(index, *prefix)).execute().await;
            outcome = outcome.and(ignore_errors(delete, &[ESRCH, ENODEV], "route"));
        }
        for prefix in desired.difference(&have) {
            // An existing route to the same prefix is never replaced, because another program or the operator added it.
            let add = self.0.route().add(build_route(index, *prefix)).execute().await;
            let add = add.map_err(|error| match errno(&error) {
                Some(EEXIST) => NetError::RouteTaken { prefix: *prefix },
                _ => refused("route")(error),
            });
            outcome = outcome.and(add);
        }
        outcome
    }

    /// Lists the prefixes of the mesh routes through the interface.
    pub(super) async fn routes(&self, index: u32) -> Result<BTreeSet<IpNet>, NetError> {
        let mut all = BTreeSet::new();
        for any in [IpNet::from(ipnet::Ipv4Net::default()), ipnet::Ipv6Net::default().into()] {
            let mut question = RouteMessage::default();
            question.header.address_family = build_route(index, any).header.address_family;
            question.header.table = RouteHeader::RT_TABLE_MAIN;
            question.header.protocol = ROUTE_PROTOCOL;
            question.attributes.push(RouteAttribute::Oif(index));
            match self.dump_routes(question).await {
                Ok(routes) => all.extend(routes.iter().filter_map(|route| route_of(route, index))),
                // The interface, the address family or its routes do not exist.
                Err(error) if errno(&error).is_some_and(|n| EMPTY_LIST_ERRNOS.contains(&n)) => {}
                Err(error) => return Err(unreadable("routes", error)),
            }
        }
        Ok(all)
    }
}

/// Returns all prefixes that are reached through the mesh.
pub(super) fn destinations(config: &MeshConfig) -> BTreeSet<IpNet> {
    config.peers.values().flat_map(|peer| &peer.allowed).map(IpNet::trunc).collect()
}

fn build_route(index: u32, prefix: IpNet) -> RouteMessage {
    match prefix {
        IpNet::V4(v4) => RouteMessageBuilder::<std::net::Ipv4Addr>::new_static()
            .destination_prefix(v4.addr(), v4.prefix_len())
            .output_interface(index)
            .protocol(ROUTE_PROTOCOL)
            .scope(RouteScope::Link)
            .build(),
        IpNet::V6(v6) => RouteMessageBuilder::<std::net::Ipv6Addr>::new_static()
            .destination_prefix(v6.addr(), v6.prefix_len())
            .output_interface(index)
            .protocol(ROUTE_PROTOCOL)
            .build(),
    }
}

/// Returns the prefix of a mesh route; `None` for other routes, which older kernels list, too.
fn route_of(message: &RouteMessage, index: u32) -> Option<IpNet> {
    let ours = message.header.protocol == ROUTE_PROTOCOL
        && message.header.table == RouteHeader::RT_TABLE_MAIN
        && message.attributes.contains(&RouteAttribute::Oif(index));
    let destination = message.attributes.iter().find_map(|attribute| match attribute {
        RouteAttribute::Destination(RouteAddress::Inet(v4)) => Some((*v4).into()),
        RouteAttribute::Destination(RouteAddress::Inet6(v6)) => Some((*v6).into()),
        _ => None,
    });
    let length = message.header.destination_prefix_length;
    destination.filter(|_| ours).and_then(|address| IpNet::new(address, length).ok())
}

/// Returns the address; `None` for a link-local one, which the kernel manages itself.
pub(crate) fn address_of(message: &AddressMessage) -> Option<IpNet> {
    let local = message.attributes.iter().find_map(|attribute| match attribute {
        AddressAttribute::Local(address) => Some(*address),
        _ => None,
    });
    let address = local.or_else(|| {
        message.attributes.iter().find_map(|attribute| match attribute {
            AddressAttribute::Address(address) => Some(*address),
            _ => None,
        })
    })?;
    let given = message.header.scope != AddressScope::Link;
    IpNet::new(address, message.header.prefix_len).ok().filter(|_| given)
}

fn link_of(message: &LinkMessage) -> Link {
    let mut link = Link {
        index: message.header.index,
        name: String::new(),
        kind: None,
        mtu: 0,
        up: message.header.flags.contains(LinkFlags::Up),
    };
    for attribute in &message.attributes {
        match attribute {
            LinkAttribute::Mtu(mtu) => link.mtu = *mtu,
            LinkAttribute::IfName(name) => link.name.clone_from(name),
            LinkAttribute::LinkInfo(infos) => {
                link.kind = infos.iter().find_map(|info| match info {
                    LinkInfo::Kind(kind) => Some(kind.clone()),
                    _ => None,
                });
            }
            _ => {}
        }
    }
    link
}

fn found_link(
    found: Result<Option<LinkMessage>, rtnetlink::Error>,
) -> Result<Option<Link>, NetError> {
    match found {
        Ok(message) => Ok(message.as_ref().map(link_of)),
        Err(error) if errno(&error) == Some(ENODEV) => Ok(None),
        Err(error) => Err(unreadable("interface", error)),
    }
}

/// Returns the error number of the kernel.
pub(crate) fn errno(error: &rtnetlink::Error) -> Option<i32> {
    match error {
        rtnetlink::Error::NetlinkError(message) => ErrorMessage::to_io(message).raw_os_error(),
        _ => None,
    }
}

pub(crate) fn refused(what: &'static str) -> impl Fn(rtnetlink::Error) -> NetError {
    move |source| NetError::Refused { what, source: Box::new(source) }
}

pub(crate) fn unreadable(what: &'static str, source: rtnetlink::Error) -> NetError {
    NetError::Unreadable { what, source: Box::new(source) }
}

pub(crate) fn ignore_errors(
    outcome: Result<(), rtnetlink::Error>,
    gone: &[i32],
    what: &'static str,
) -> Result<(), NetError> {
    match outcome {
        Err(error) if errno(&error).is_some_and(|number| gone.contains(&number)) => Ok(()),
        outcome => outcome.map_err(refused(what)),
    }
}

pub(crate) fn ignore_existing(
    outcome: Result<(), rtnetlink::Error>,
    what: &'static str,
) -> Result<(), NetError> {
    ignore_errors(outcome, &[EEXIST], what)
}
