//! Converts elements back to a ruleset. Pure.

use std::{
    collections::{BTreeMap, BTreeSet},
    net::IpAddr,
};

use ipnet::IpNet;
use jaco_model::model::NetworkId;

use super::{
    super::{Bridge, IngressPort, InterfaceName, MeshLink, Ruleset},
    Element, ElementPart, Elements,
};

/// Returns the ruleset that these elements represent. To find out if they represent it exactly, compare them with its
/// [`elements`](super::elements).
pub(in super::super) fn ruleset(held: &Elements) -> Ruleset {
    let of = |set: &str| held.get(set).into_iter().flatten();
    let nets = |sets: [&'static str; 2]| {
        sets.into_iter().flat_map(of).filter_map(|(element, comment)| match element.as_slice() {
            [ElementPart::Net(net)] => Some((*net, comment.as_deref())),
            _ => None,
        })
    };
    let mut rules = Ruleset {
        virtual_pools: nets(["virtual4", "virtual6"]).map(|(net, _)| net).collect(),
        ..Ruleset::default()
    };
    let pools = nets(["pools4", "pools6"]).map(|(net, _)| net);
    rules.pools = pools.filter(|pool| !rules.virtual_pools.contains(pool)).collect();
    for (prefix, comment) in nets(["scoped4", "scoped6"]) {
        if let Some(network) = comment.and_then(|text| text.parse::<NetworkId>().ok()) {
            rules.scopes.entry(network).or_default().insert(prefix);
        }
    }
    rules.bridges = bridges(held, &rules);
    let addresses = |sets| nets(sets).map(|(net, _)| net.addr()).collect();
    rules.mesh = interfaces(held, "mesh").into_iter().next().map(|interface| MeshLink {
        interface: interface.clone(),
        own: addresses(["own4", "own6"]),
        members: addresses(["members4", "members6"]),
    });
    rules.ingress = of("ingress")
        .filter_map(|(element, _)| match element.as_slice() {
            [ElementPart::Protocol(protocol), ElementPart::Port(port)] => {
                Some(IngressPort { protocol: *protocol, port: *port })
            }
            _ => None,
        })
        .collect();
    rules.virtuals = virtuals(held);
    rules.homes = multi_homed(held);
    rules
}

/// Returns the elements of the IPv4 and the IPv6 set.
fn of_both<'a>(
    held: &'a Elements,
    sets: [&str; 2],
) -> impl Iterator<Item = (&'a Element, &'a Option<String>)> + use<'a> {
    sets.map(|set| held.get(set)).into_iter().flatten().flatten()
}

fn virtuals(held: &Elements) -> BTreeMap<IpAddr, BTreeSet<IpAddr>> {
    let mut virtuals: BTreeMap<IpAddr, BTreeSet<IpAddr>> = BTreeMap::new();
    for (element, _) in of_both(held, ["services4", "services6"]) {
        if let [ElementPart::Net(address), ElementPart::Pick(_)] = element.as_slice() {
            virtuals.entry(address.addr()).or_default();
        }
    }
    for (element, _) in of_both(held, ["replicas4", "replicas6"]) {
        if let [ElementPart::Net(address), ElementPart::Slot(_), ElementPart::Net(replica)] =
            element.as_slice()
            && let Some(replicas) = virtuals.get_mut(&address.addr())
        {
            replicas.insert(replica.addr());
        }
    }
    virtuals
}

/// Returns the multi-homed containers. Each element has another address of a container, and its comment the container's
/// own one, so connected pairs belong to the same container.
fn multi_homed(held: &Elements) -> BTreeSet<BTreeSet<IpAddr>> {
    let mut multi_homed: Vec<BTreeSet<IpAddr>> = Vec::new();
    for (element, comment) in of_both(held, ["homed4", "homed6"]) {
        let own = comment.as_deref().and_then(|text| text.parse::<IpAddr>().ok());
        let ([ElementPart::Interface(_), ElementPart::Net(other)], Some(own)) =
            (element.as_slice(), own)
        else {
            continue;
        };
        let mut home = BTreeSet::from([own, other.addr()]);
        multi_homed.retain(|known| {
            let apart = known.is_disjoint(&home);
            if !apart {
                home.extend(known);
            }
            apart
        });
        multi_homed.push(home);
    }
    multi_homed.into_iter().collect()
}

fn interfaces<'a>(held: &'a Elements, set: &str) -> BTreeSet<&'a InterfaceName> {
    let all = held.get(set).into_iter().flatten();
    all.filter_map(|(element, _)| match element.as_slice() {
        [ElementPart::Interface(name)] => Some(name),
        _ => None,
    })
    .collect()
}

/// Returns the bridges with a known network and at least one block that has a gateway.
fn bridges(held: &Elements, rules: &Ruleset) -> BTreeMap<InterfaceName, Bridge> {
    let internal = interfaces(held, "internal");
    let trusted = interfaces(held, "trusted");
    let blocks = paired(held, ["blocks4", "blocks6"]);
    let gateways = paired(held, ["gateways4", "gateways6"]);
    let by_prefix: BTreeMap<&IpNet, &NetworkId> = rules
        .scopes
        .iter()
        .flat_map(|(network, prefixes)| prefixes.iter().map(move |prefix| (prefix, network)))
        .collect();
    let mut bridges = BTreeMap::new();
    for name in interfaces(held, "bridges") {
        let of = |pairs: &BTreeMap<_, Vec<IpNet>>| pairs.get(name).cloned().unwrap_or_default();
        let gateways = of(&gateways);
        let gateway = |block: &IpNet| gateways.iter().map(IpNet::addr).find(|g| block.contains(g));
        let blocks: BTreeMap<IpNet, IpAddr> =
            of(&blocks).into_iter().filter_map(|block| Some((block, gateway(&block)?))).collect();
        // A block is usually a prefix of its network, and sometimes only a part of one.
        let network = blocks.keys().find_map(|block| {
            by_prefix.get(block).copied().or_else(|| rules.scope_of(block.addr()))
        });
        if let Some(network) = network.cloned() {
            let internal = internal.contains(name);
            let host_access = trusted.contains(name);
            bridges.insert(name.clone(), Bridge { scope: network, blocks, internal, host_access });
        }
    }
    bridges
}

/// Returns the prefixes of each interface in these sets.
fn paired<'a>(held: &'a Elements, sets: [&str; 2]) -> BTreeMap<&'a InterfaceName, Vec<IpNet>> {
    let mut pairs: BTreeMap<&InterfaceName, Vec<IpNet>> = BTreeMap::new();
    for (element, _) in of_both(held, sets) {
        if let [ElementPart::Interface(name), ElementPart::Net(net)] = element.as_slice() {
            pairs.entry(name).or_default().push(*net);
        }
    }
    pairs
}
