//! Network interfaces as the kernel describes them. Pure.

use std::collections::{BTreeMap, BTreeSet};

use ipnet::IpNet;
use rtnetlink::packet_route::link::{
    InfoBridgePort, InfoKind, InfoPortData, LinkAttribute, LinkFlags, LinkInfo, LinkMessage,
};

/// The alias that marks the bridges that this node created.
pub(super) const CREATED_ALIAS: &str = "jaco";

/// A network interface.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct InterfaceInfo {
    pub(super) index: u32,
    pub(super) name: String,
    /// The type of a virtual interface; absent for a physical one.
    pub(super) kind: Option<InfoKind>,
    pub(super) up: bool,
    /// True if this node created the bridge and not the engine.
    pub(super) created_here: bool,
    /// The index of the bridge of which this is a port.
    pub(super) master: Option<u32>,
    /// True if hairpin mode is on; absent if this is not a port of a bridge.
    pub(super) hairpin: Option<bool>,
    /// The other end: its index, and the ID of its network namespace; absent if it is in the same namespace.
    pub(super) peer: Option<(u32, i32)>,
}

/// The interfaces at one point in time.
#[derive(Debug, Default)]
pub(super) struct InterfaceSnapshot {
    pub(super) links: Vec<InterfaceInfo>,
    /// The addresses, by interface index.
    pub(super) addresses: BTreeMap<u32, BTreeSet<IpNet>>,
    /// The addresses of the other end, by the index of this end.
    pub(super) peer_addresses: BTreeMap<u32, BTreeSet<IpNet>>,
}

impl InterfaceSnapshot {
    /// Returns the interface of this name.
    pub(super) fn named(&self, name: &str) -> Option<&InterfaceInfo> {
        self.links.iter().find(|link| link.name == name)
    }

    /// Returns interfaces of containers that are not a port of any bridge.
    pub(super) fn detached_ports(&self) -> impl Iterator<Item = &InterfaceInfo> {
        self.links.iter().filter(|link| {
            link.kind == Some(InfoKind::Veth) && link.master.is_none() && link.peer.is_some()
        })
    }
}

impl From<&LinkMessage> for InterfaceInfo {
    fn from(message: &LinkMessage) -> Self {
        let mut seen = Self {
            index: message.header.index,
            up: message.header.flags.contains(LinkFlags::Up),
            ..Self::default()
        };
        let mut peer = None;
        let mut namespace = None;
        for attribute in &message.attributes {
            match attribute {
                LinkAttribute::IfName(name) => seen.name.clone_from(name),
                LinkAttribute::IfAlias(alias) => seen.created_here = alias == CREATED_ALIAS,
                LinkAttribute::Controller(index) => seen.master = Some(*index),
                LinkAttribute::Link(index) => peer = Some(*index),
                LinkAttribute::LinkNetNsId(id) => namespace = Some(*id),
                LinkAttribute::LinkInfo(infos) => seen.read_link_info(infos),
                _ => {}
            }
        }
        seen.peer = peer.zip(namespace);
        seen
    }
}

impl InterfaceInfo {
    fn read_link_info(&mut self, infos: &[LinkInfo]) {
        for info in infos {
            match info {
                LinkInfo::Kind(kind) => self.kind = Some(kind.clone()),
                LinkInfo::PortData(InfoPortData::BridgePort(facts)) => {
                    self.hairpin = facts.iter().find_map(|fact| match fact {
                        InfoBridgePort::HairpinMode(on) => Some(*on),
                        _ => None,
                    });
                }
                _ => {}
            }
        }
    }
}
