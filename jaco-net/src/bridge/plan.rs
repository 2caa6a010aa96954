//! Compares the existing bridges with the desired ones. Pure.

use std::collections::BTreeMap;

use rtnetlink::packet_route::link::InfoKind;

use super::{
    BridgeChange, BridgeLink,
    interface::{InterfaceInfo, InterfaceSnapshot},
};
use crate::InterfaceName;

/// Loose reverse path filtering: accepts a source address that is reachable through any interface.
pub(super) const LOOSE_RP_FILTER: &str = "2";

/// Returns what is missing compared with the bridges that the engine created, in the order of
/// repair. A bridge comes up last, so that its announcement to the containers is complete.
pub(super) fn damage(
    desired: &[BridgeLink],
    snapshot: &InterfaceSnapshot,
) -> Vec<(InterfaceName, BridgeChange)> {
    desired
        .iter()
        .flat_map(|b| bridge_damage(b, snapshot).into_iter().map(|c| (b.name.clone(), c)))
        .collect()
}

fn bridge_damage(bridge: &BridgeLink, snapshot: &InterfaceSnapshot) -> Vec<BridgeChange> {
    let there = snapshot.named(bridge.name.as_str());
    if there.is_some_and(|seen| seen.kind != Some(InfoKind::Bridge)) {
        return Vec::new();
    }
    let has = there.and_then(|seen| snapshot.addresses.get(&seen.index));
    let missing = bridge.addresses.iter().filter(|a| !has.is_some_and(|has| has.contains(*a)));
    let mut changes: Vec<_> =
        there.is_none().then_some(BridgeChange::Missing).into_iter().collect();
    changes.extend(missing.copied().map(BridgeChange::Address));
    let belongs = |port: &&InterfaceInfo| {
        let peer_addresses = snapshot.peer_addresses.get(&port.index);
        let within = |block: &ipnet::IpNet| {
            peer_addresses
                .is_some_and(|held| held.iter().any(|address| block.contains(&address.addr())))
        };
        bridge.addresses.iter().any(within)
    };
    let ports = snapshot.detached_ports().filter(belongs);
    let ports = ports.map(|port| BridgeChange::Port(port.name.clone()));
    changes.extend(ports);
    if !there.is_some_and(|seen| seen.up) {
        changes.push(BridgeChange::Down);
    }
    changes
}

/// Returns the indexes of bridges that this node created, that have no ports and that are not
/// desired.
pub(super) fn orphans(desired: &[BridgeLink], snapshot: &InterfaceSnapshot) -> Vec<u32> {
    let kept =
        |link: &InterfaceInfo| desired.iter().any(|bridge| bridge.name.as_str() == link.name);
    let used =
        |link: &InterfaceInfo| snapshot.links.iter().any(|port| port.master == Some(link.index));
    let made = snapshot.links.iter().filter(|l| l.created_here && l.kind == Some(InfoKind::Bridge));
    made.filter(|link| !kept(link) && !used(link)).map(|link| link.index).collect()
}

/// Returns the missing settings that the engine does not make. `filters` has the reverse path
/// filtering of each bridge.
pub(super) fn missing_settings(
    desired: &[BridgeLink],
    snapshot: &InterfaceSnapshot,
    filters: &BTreeMap<InterfaceName, String>,
) -> Vec<(InterfaceName, BridgeChange)> {
    let mut changes = Vec::new();
    for bridge in desired {
        let there = snapshot.named(bridge.name.as_str());
        let Some(there) = there.filter(|seen| seen.kind == Some(InfoKind::Bridge)) else {
            continue;
        };
        if filters.get(&bridge.name).is_some_and(|filter| filter != LOOSE_RP_FILTER) {
            changes.push((bridge.name.clone(), BridgeChange::Filter));
        }
        let ports = snapshot.links.iter().filter(|l| l.master == Some(there.index));
        let off = ports.filter(|port| port.hairpin == Some(false));
        changes.extend(off.map(|p| (bridge.name.clone(), BridgeChange::Hairpin(p.name.clone()))));
    }
    changes
}

#[cfg(test)]
mod tests {
    use super::*;

    fn desired_bridge(name: &str, address: &str) -> BridgeLink {
        let addresses = [address.parse().unwrap()].into();
        BridgeLink { name: name.parse().unwrap(), addresses }
    }

    fn bridge(index: u32, name: &str) -> InterfaceInfo {
        let kind = Some(InfoKind::Bridge);
        InterfaceInfo { index, name: name.to_owned(), kind, up: true, ..InterfaceInfo::default() }
    }

    fn veth(index: u32, master: Option<u32>) -> InterfaceInfo {
        InterfaceInfo {
            index,
            name: format!("veth{index}"),
            kind: Some(InfoKind::Veth),
            up: true,
            created_here: false,
            master,
            hairpin: master.map(|_| false),
            peer: Some((2, 0)),
        }
    }

    /// Returns a complete bridge `a`, and containers of the missing bridge `b`, one of which
    /// belongs to the bridge `other`.
    fn snapshot() -> InterfaceSnapshot {
        let links = vec![
            bridge(3, "jaco-a"),
            veth(4, Some(3)),
            veth(5, None),
            veth(6, None),
            bridge(7, "other"),
            veth(8, Some(7)),
            veth(9, None),
        ];
        let mut snapshot = InterfaceSnapshot { links, ..InterfaceSnapshot::default() };
        snapshot.addresses.insert(3, ["10.244.0.1/24".parse().unwrap()].into());
        let peer_addresses =
            [(4, "10.244.0.2/24"), (5, "10.244.1.2/24"), (8, "10.244.1.3/24"), (9, "10.99.0.2/24")];
        for (index, address) in peer_addresses {
            snapshot.peer_addresses.insert(index, [address.parse().unwrap()].into());
        }
        snapshot
    }

    fn described(changes: &[(InterfaceName, BridgeChange)]) -> Vec<String> {
        changes.iter().map(|(name, change)| format!("{name}: {change}")).collect()
    }

    #[test]
    fn a_bridge_that_is_gone_gets_back_what_belongs_to_it_and_nothing_else() {
        let all =
            [desired_bridge("jaco-a", "10.244.0.1/24"), desired_bridge("jaco-b", "10.244.1.1/24")];
        let expected = [
            "jaco-b: it was missing",
            "jaco-b: it had no address 10.244.1.1/24",
            "jaco-b: veth5 was not its port",
            "jaco-b: it was down",
        ];
        assert_eq!(described(&damage(&all, &snapshot())), expected);
    }

    #[test]
    fn a_bridge_without_address_or_down_is_damaged_and_another_interface_of_its_name_is_not_ours() {
        let mut snapshot = snapshot();
        snapshot.addresses.clear();
        snapshot.links[0].up = false;
        let all = [desired_bridge("jaco-a", "10.244.0.1/24")];
        let expected = ["jaco-a: it had no address 10.244.0.1/24", "jaco-a: it was down"];
        assert_eq!(described(&damage(&all, &snapshot)), expected);
        snapshot.links[0].kind = Some(InfoKind::Dummy);
        assert!(damage(&all, &snapshot).is_empty());
    }

    #[test]
    fn only_what_differs_is_settled() {
        let all =
            [desired_bridge("jaco-a", "10.244.0.1/24"), desired_bridge("jaco-b", "10.244.1.1/24")];
        let mut filters = BTreeMap::from([("jaco-a".parse().unwrap(), "1".to_owned())]);
        let mut snapshot = snapshot();
        let expected = ["jaco-a: its rp_filter was not 2", "jaco-a: hairpin of veth4 was off"];
        assert_eq!(described(&missing_settings(&all, &snapshot, &filters)), expected);
        filters.insert("jaco-a".parse().unwrap(), "2".to_owned());
        snapshot.links[1].hairpin = Some(true);
        assert!(missing_settings(&all, &snapshot, &filters).is_empty());
    }
}
