//! Converts a ruleset to elements of the sets, and back. Pure.
//!
//! The rules of the tables are always the same; only the elements of these sets differ. [`elements`] and [`ruleset`]
//! are inverses for every valid ruleset.

use std::{
    collections::{BTreeMap, BTreeSet},
    net::IpAddr,
};

use ipnet::IpNet;
use jaco_model::model::Protocol;

use super::{Bridge, InterfaceName, Ruleset};

mod reading;

pub(super) use reading::ruleset;

/// The type of a column of a set.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Column {
    Interface,
    V4,
    V6,
    Protocol,
    Port,
    /// The number of a replica of a virtual address, from zero.
    Slot,
    /// The chain that picks one of a number of replicas.
    Pick,
}

/// The address family of a table.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Family {
    /// IPv4 and IPv6 packets that this host receives, sends or routes.
    Inet,
    /// Packets that enter a bridge.
    Bridge,
}

impl Family {
    /// Returns the name in `nft`.
    pub(super) fn as_str(self) -> &'static str {
        match self {
            Self::Inet => "inet",
            Self::Bridge => "bridge",
        }
    }
}

/// A set or a map of a table. A map has a value for each element.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct SetSpec {
    pub(super) name: &'static str,
    /// The family of its table.
    pub(super) family: Family,
    pub(super) columns: &'static [Column],
    /// True if elements may be prefixes.
    pub(super) interval: bool,
    /// The type of the values of a map. The value is the last part of an element.
    pub(super) value: Option<Column>,
    pub(super) description: &'static str,
}

impl SetSpec {
    /// Returns the keyword in `nft`.
    pub(super) fn kind(&self) -> &'static str {
        if self.value.is_some() { "map" } else { "set" }
    }
}

macro_rules! sets {
    (@value) => { None };
    (@value $value:ident) => { Some(Column::$value) };
    ($(
        $family:ident $name:literal [$($column:ident)+ $(=> $value:ident)?]
        $interval:literal $text:literal
    )+) => {
        /// All sets of the tables, in the order in which they are written. They always exist.
        pub(super) const SETS: &[SetSpec] = &[$(SetSpec {
            name: $name,
            family: Family::$family,
            columns: &[$(Column::$column),+],
            interval: $interval,
            value: sets!(@value $($value)?),
            description: $text,
        }),+];
    };
}

sets! {
    Inet "pools4" [V4] true "addresses of containers, of every node"
    Inet "pools6" [V6] true "addresses of containers, of every node"
    Inet "scoped4" [V4] true "prefixes that belong to a network of a deployment"
    Inet "scoped6" [V6] true "prefixes that belong to a network of a deployment"
    Inet "local4" [V4] true "prefixes behind a bridge of this node"
    Inet "local6" [V6] true "prefixes behind a bridge of this node"
    Inet "reach4" [V4 V4] true "a local block and a prefix that shares its scope"
    Inet "reach6" [V6 V6] true "a local block and a prefix that shares its scope"
    Inet "bridges" [Interface] false "bridges of this node"
    Inet "same" [Interface Interface] false "a bridge of this node, twice"
    Inet "internal" [Interface] false "internal bridges"
    Inet "trusted" [Interface] false "bridges that may reach their host"
    Inet "mesh" [Interface] false "the mesh interface"
    Inet "links" [Interface] false "the bridges and the mesh interface"
    Inet "blocks4" [Interface V4] true "a bridge and its block"
    Inet "blocks6" [Interface V6] true "a bridge and its block"
    Inet "gateways4" [Interface V4] false "a bridge and its gateway"
    Inet "gateways6" [Interface V6] false "a bridge and its gateway"
    Inet "own4" [V4] false "mesh addresses of this node"
    Inet "own6" [V6] false "mesh addresses of this node"
    Inet "members4" [V4] false "mesh addresses of the other members"
    Inet "members6" [V6] false "mesh addresses of the other members"
    Inet "ingress" [Protocol Port] false "what containers may reach on their host"
    Inet "virtual4" [V4] true "virtual addresses"
    Inet "virtual6" [V6] true "virtual addresses"
    Inet "services4" [V4 => Pick] false "a virtual address and the chain that picks a replica"
    Inet "services6" [V6 => Pick] false "a virtual address and the chain that picks a replica"
    Inet "replicas4" [V4 Slot => V4] false "a virtual address, a number, and a replica"
    Inet "replicas6" [V6 Slot => V6] false "a virtual address, a number, and a replica"
    Inet "homed4" [Interface V4] false "a bridge and another address of a container behind it, \
        with its own"
    Inet "homed6" [Interface V6] false "a bridge and another address of a container behind it, \
        with its own"
    Inet "across4" [V4 V4] true "a container and a prefix that shares the scope of another \
        address of it"
    Inet "across6" [V6 V6] true "a container and a prefix that shares the scope of another \
        address of it"
    Inet "homes4" [V4 V4 => V4] true "such a pair, and the source address that the other end sees"
    Inet "homes6" [V6 V6 => V6] true "such a pair, and the source address that the other end sees"
    Inet "selves4" [V4 V4] false "two addresses of one container of this node, or one twice"
    Inet "selves6" [V6 V6] false "two addresses of one container of this node, or one twice"
    Inet "outward4" [V4] false "an address behind an internal bridge, \
        of a container that has another bridge"
    Inet "outward6" [V6] false "an address behind an internal bridge, \
        of a container that has another bridge"
    Inet "unrouted4" [Interface V4] true "a bridge whose containers answer each other past this \
        host, and its block"
    Inet "unrouted6" [Interface V6] true "a bridge whose containers answer each other past this \
        host, and its block"
    Bridge "neighbours4" [V4 V4] true "a block behind a bridge of this node, twice"
    Bridge "neighbours6" [V6 V6] true "a block behind a bridge of this node, twice"
}

/// Up to this number of replicas, each number has its own chain, and every replica has the same share.
const MAX_EXACT_REPLICAS: u16 = 64;
/// The number of slots over which more replicas are distributed.
const MAX_SLOTS: u16 = 1024;

/// Returns the number of slots of each chain that picks a replica.
pub(super) fn slot_counts() -> impl Iterator<Item = u16> {
    (0..=MAX_EXACT_REPLICAS).chain([MAX_SLOTS])
}

/// Returns the number of slots for `count` replicas.
fn slot_count(count: usize) -> u16 {
    u16::try_from(count).ok().filter(|count| *count <= MAX_EXACT_REPLICAS).unwrap_or(MAX_SLOTS)
}

/// One part of an element.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum ElementPart {
    Interface(InterfaceName),
    Net(IpNet),
    Protocol(Protocol),
    Port(u16),
    Slot(u16),
    Pick(u16),
}

/// The columns of an element, and its value in a map.
pub(super) type Element = Vec<ElementPart>;

/// The elements of each set, with their optional comments.
pub(super) type Elements = BTreeMap<&'static str, BTreeMap<Element, Option<String>>>;

/// Collects the elements of each set.
struct SetWriter {
    elements: Elements,
    /// True if this host routes packets between containers of one bridge.
    routes_neighbours: bool,
}

impl SetWriter {
    fn put(&mut self, set: &'static str, element: Element) {
        self.elements.entry(set).or_default().insert(element, None);
    }

    /// Adds the element to the first set if `of` is an IPv4 prefix, and else to the second one.
    fn split(&mut self, sets: [&'static str; 2], of: IpNet, element: Element) {
        let set = if of.addr().is_ipv4() { sets[0] } else { sets[1] };
        self.put(set, element);
    }

    fn net(&mut self, sets: [&'static str; 2], net: IpNet) {
        self.split(sets, net, vec![ElementPart::Net(net)]);
    }

    fn pair(&mut self, sets: [&'static str; 2], one: IpNet, other: IpNet) {
        self.split(sets, one, vec![ElementPart::Net(one), ElementPart::Net(other)]);
    }
}

/// Returns the elements of all sets for this ruleset.
///
/// `routes_neighbours` is true if this host can route packets between containers of one bridge.
pub(super) fn elements(rules: &Ruleset, routes_neighbours: bool) -> Elements {
    let elements = SETS.iter().map(|set| (set.name, BTreeMap::new())).collect();
    let mut out = SetWriter { elements, routes_neighbours };
    // Virtual addresses are filtered like unassigned addresses, so that they never leave or enter this node.
    let policed = rules.pools.iter().chain(&rules.virtual_pools);
    for pool in policed {
        out.net(["pools4", "pools6"], *pool);
    }
    for (network, prefixes) in &rules.scopes {
        for &prefix in prefixes {
            let set = if prefix.addr().is_ipv4() { "scoped4" } else { "scoped6" };
            let scoped = out.elements.entry(set).or_default();
            scoped.insert(vec![ElementPart::Net(prefix)], Some(network.to_string()));
        }
    }
    for (name, bridge) in &rules.bridges {
        put_bridge(&mut out, rules, name, bridge);
    }
    if let Some(mesh) = &rules.mesh {
        out.put("mesh", vec![ElementPart::Interface(mesh.interface.clone())]);
        out.put("links", vec![ElementPart::Interface(mesh.interface.clone())]);
        for address in &mesh.own {
            out.net(["own4", "own6"], (*address).into());
        }
        for a in &mesh.members {
            out.net(["members4", "members6"], (*a).into());
        }
    }
    for ingress in &rules.ingress {
        out.put(
            "ingress",
            vec![ElementPart::Protocol(ingress.protocol), ElementPart::Port(ingress.port)],
        );
    }
    for pool in &rules.virtual_pools {
        out.net(["virtual4", "virtual6"], *pool);
    }
    for (&address, replicas) in &rules.virtuals {
        put_virtual(&mut out, address.into(), replicas);
    }
    for local in local_replicas(rules) {
        out.pair(["selves4", "selves6"], local.into(), local.into());
    }
    for home in &rules.homes {
        put_multi_homed(&mut out, rules, home);
    }
    out.elements
}

/// Returns the replicas of virtual addresses that are behind a bridge of this node.
fn local_replicas(rules: &Ruleset) -> impl Iterator<Item = IpAddr> {
    // Blocks do not overlap. So only the last block that begins before an address can contain it.
    let blocks = rules.bridges.values().flat_map(|bridge| bridge.blocks.keys());
    let blocks: BTreeMap<IpAddr, &IpNet> = blocks.map(|block| (block.network(), block)).collect();
    let replicas = rules.virtuals.values().flatten().copied();
    replicas.filter(move |replica| {
        let before = blocks.range(..=*replica).next_back();
        before.is_some_and(|(_, block)| block.contains(replica))
    })
}

fn put_virtual(out: &mut SetWriter, address: IpNet, replicas: &BTreeSet<IpAddr>) {
    let count = slot_count(replicas.len());
    let service = vec![ElementPart::Net(address), ElementPart::Pick(count)];
    out.split(["services4", "services6"], address, service);
    for (number, replica) in (0..count).zip(replicas.iter().cycle()) {
        let replica = ElementPart::Net((*replica).into());
        let element = vec![ElementPart::Net(address), ElementPart::Slot(number), replica];
        out.split(["replicas4", "replicas6"], address, element);
    }
}

/// Adds the elements of a multi-homed container, from each of its addresses to each of its other networks.
fn put_multi_homed(out: &mut SetWriter, rules: &Ruleset, home: &BTreeSet<IpAddr>) {
    for &own in home {
        let bridge = rules.bridge_of(own).map(|(name, _)| name);
        if rules.has_other_way_out(own) {
            out.net(["outward4", "outward6"], own.into());
        }
        for &other in home.iter().filter(|other| **other != own) {
            out.pair(["selves4", "selves6"], own.into(), other.into());
            if let Some(bridge) = bridge {
                let element =
                    vec![ElementPart::Interface(bridge.clone()), ElementPart::Net(other.into())];
                let set = if other.is_ipv4() { "homed4" } else { "homed6" };
                out.elements.entry(set).or_default().insert(element, Some(own.to_string()));
            }
            let network = rules.scope_of(other).and_then(|network| rules.scopes.get(network));
            let same_family = |p: &&IpNet| p.addr().is_ipv4() == other.is_ipv4();
            for &prefix in network.into_iter().flatten().filter(same_family) {
                // Without such routing, neighbours on the same bridge would answer the container directly, past the
                // translation. So they get to see the gateway.
                let aside = !out.routes_neighbours && prefix.contains(&other);
                let gateway = rules.gateway_of(other).filter(|_| aside);
                let seen = ElementPart::Net(gateway.unwrap_or(other).into());
                let pair = vec![ElementPart::Net(own.into()), ElementPart::Net(prefix)];
                out.split(["across4", "across6"], prefix, pair.clone());
                out.split(["homes4", "homes6"], prefix, [pair, vec![seen]].concat());
            }
        }
    }
}

fn put_bridge(out: &mut SetWriter, rules: &Ruleset, name: &InterfaceName, bridge: &Bridge) {
    let interface = || ElementPart::Interface(name.clone());
    out.put("bridges", vec![interface()]);
    out.put("links", vec![interface()]);
    out.put("same", vec![interface(), interface()]);
    if bridge.internal {
        out.put("internal", vec![interface()]);
    }
    if bridge.host_access {
        out.put("trusted", vec![interface()]);
    }
    for (&block, &gateway) in &bridge.blocks {
        out.net(["local4", "local6"], block);
        out.split(["blocks4", "blocks6"], block, vec![interface(), ElementPart::Net(block)]);
        let gateway = vec![interface(), ElementPart::Net(gateway.into())];
        out.split(["gateways4", "gateways6"], block, gateway);
        if out.routes_neighbours {
            out.pair(["neighbours4", "neighbours6"], block, block)
        } else {
            let element = vec![interface(), ElementPart::Net(block)];
            out.split(["unrouted4", "unrouted6"], block, element);
        }
        let same_family = |p: &&IpNet| p.addr().is_ipv4() == block.addr().is_ipv4();
        for &prefix in rules.scopes.get(&bridge.scope).into_iter().flatten().filter(same_family) {
            let pair = vec![ElementPart::Net(block), ElementPart::Net(prefix)];
            out.split(["reach4", "reach6"], block, pair);
        }
    }
}

#[cfg(test)]
mod tests;
