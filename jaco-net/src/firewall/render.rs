//! Builds scripts for `nft`. Pure.
//!
//! Input is a valid ruleset; output is text for `nft -f -`. The text only contains constants and values that cannot
//! have a special meaning for `nft`: addresses, numbers, interface names and networks. It never contains host names,
//! which `nft` would resolve over DNS.

use std::fmt::Write as _;

use jaco_model::model::Protocol;
use serde_json::Value;

use super::{
    PortTargets, Ruleset,
    sets::{Column, Element, ElementPart, Elements, Family, SETS, SetSpec, elements, slot_counts},
};

/// The name of our tables, one in each family.
pub(super) const TABLE: &str = "jaco";

/// The name of the table without hooks that shows how `nft` prints the rules.
pub(super) const REFERENCE: &str = "jaco_reference";

/// The name of the table that exists while the replicas of a service have different ports.
const PORTS: &str = "jaco_ports";

/// The name of the table that keeps half-closed connections. Not every kernel supports it.
const TIMEOUTS: &str = "jaco_timeouts";

/// The prefix of the chains that pick a replica.
pub(super) const PICK_CHAIN_PREFIX: &str = "one_of_";

/// The chains and their rules, which are the same for every ruleset.
const CHAINS: &str = include_str!("chains.nft");
/// The chains of the table that filters packets entering a bridge.
const BRIDGE_CHAINS: &str = include_str!("bridge.nft");
/// The text before the hook in the declaration of a chain.
const HOOK: &str = " type ";

/// Returns the families in which this host has a table.
pub(super) fn families(routes_neighbours: bool) -> &'static [Family] {
    if routes_neighbours { &[Family::Inet, Family::Bridge] } else { &[Family::Inet] }
}

/// Builds the script that replaces the tables with those of `rules`, in one transaction.
///
/// `routes_neighbours` is true if this host can route packets between containers of one bridge.
pub(super) fn script(rules: &Ruleset, routes_neighbours: bool) -> String {
    let elements = elements(rules, routes_neighbours);
    families(routes_neighbours).iter().map(|family| table(*family, TABLE, &elements)).collect()
}

/// Builds the script that changes the elements from `held` to `desired`, in one transaction; empty if they are equal.
///
/// Common elements are not touched. If a whole set is replaced, the kernel briefly has no elements and drops allowed
/// packets.
pub(super) fn changes(held: &Ruleset, desired: &Ruleset, routes_neighbours: bool) -> String {
    let held = elements(held, routes_neighbours);
    let desired = elements(desired, routes_neighbours);
    let mut out = String::new();
    let mut change = |verb: &str, from: &Elements, without: &Elements| {
        for spec in SETS {
            let from = from.get(spec.name);
            let without = without.get(spec.name);
            let same = |(element, comment): &(&Element, &Option<String>)| {
                without.and_then(|without| without.get(*element)) == Some(*comment)
            };
            let mut differing = from.into_iter().flatten().filter(|pair| !same(pair)).peekable();
            if differing.peek().is_some() {
                let family = spec.family.as_str();
                let _ = write!(out, "{verb} element {family} {TABLE} {} ", spec.name);
                write_elements(&mut out, spec, differing);
                out.push('\n');
            }
        }
    };
    change("delete", &held, &desired);
    change("add", &desired, &held);
    out
}

/// Builds the script that loads the tables of the empty ruleset under another name and without hooks.
///
/// They are not `dormant` instead: `nft` 1.0.6 prints invalid JSON for tables with flags.
pub(super) fn reference(routes_neighbours: bool) -> String {
    let table = |family: &Family| table(*family, REFERENCE, &Elements::new());
    let tables: String = families(routes_neighbours).iter().map(table).collect();
    let without_hook = |line: &str| match line.split_once(HOOK) {
        Some((chain, _)) if chain.starts_with("chain ") => format!("{chain}\n"),
        _ => format!("{line}\n"),
    };
    tables.lines().map(without_hook).collect()
}

/// Returns the hook of a chain as `nft -j` shows it. `None` if only other chains lead to it.
pub(super) fn hook_fields(chain: &str) -> Option<[(&'static str, Value); 4]> {
    let declaration = format!("chain {chain} {{{HOOK}");
    let hook = [CHAINS, BRIDGE_CHAINS].iter().find_map(|all| all.split_once(&declaration))?.1;
    let mut words = hook.split([' ', ';']).filter(|word| !word.is_empty());
    let kind = words.next()?;
    let hook = words.nth(1)?;
    let priority = words.nth(1)?.parse::<i32>().ok()?;
    let policy = words.nth(1)?;
    Some([
        ("type", kind.into()),
        ("hook", hook.into()),
        ("prio", priority.into()),
        ("policy", policy.into()),
    ])
}

/// Builds the script that deletes the tables of this name, if they exist.
pub(super) fn deletion(name: &str, routes_neighbours: bool) -> String {
    families(routes_neighbours).iter().map(|family| deletion_of(*family, name)).collect()
}

/// Builds the script that replaces the table of port targets, or deletes it. Its chain translates just before the chain
/// for virtual addresses.
pub(super) fn port_targets(targets: &PortTargets) -> String {
    let mut out = deletion_of(Family::Inet, PORTS);
    if targets.is_empty() {
        return out;
    }
    let _ = writeln!(
        out,
        "table inet {PORTS} {{\nchain ports {{ type nat hook prerouting priority -101;"
    );
    out.push_str("  iifname != \"jaco-*\" accept\n");
    for (target, replicas) in targets {
        let ip = if target.is_ipv4() { "ip" } else { "ip6" };
        let matches = format!("{ip} daddr {} tcp dport {}", target.ip(), target.port());
        for (others, replica) in replicas.iter().enumerate().rev() {
            let _ = writeln!(
                out,
                "  {matches} numgen random mod {} 0 dnat {ip} to {replica}",
                others + 1
            );
        }
    }
    out + "}\n}\n"
}

/// Builds the script that loads the table of timeouts. It does not replace the timeouts of an
/// existing table, because open connections would lose them.
pub(super) fn timeouts() -> String {
    let content = include_str!("timeouts.nft");
    format!(
        "add table inet {TIMEOUTS}\nflush table inet {TIMEOUTS}\n\
         table inet {TIMEOUTS} {{\n{content}}}\n"
    )
}

/// Builds the script that deletes the table of timeouts, if it exists.
pub(super) fn deletion_of_timeouts() -> String {
    deletion_of(Family::Inet, TIMEOUTS)
}

/// Deletes a table. The first line creates it if necessary, so that the second one cannot fail.
fn deletion_of(family: Family, name: &str) -> String {
    let family = family.as_str();
    format!("add table {family} {name}\ndelete table {family} {name}\n")
}

fn table(family: Family, name: &str, elements: &Elements) -> String {
    let mut out = deletion_of(family, name);
    let _ = writeln!(out, "table {} {name} {{", family.as_str());
    for spec in SETS.iter().filter(|spec| spec.family == family) {
        let _ = writeln!(out, "# {}", spec.description);
        let _ = write!(out, "{} {} {{ {};", spec.kind(), spec.name, type_of(spec));
        if spec.interval {
            out.push_str(" flags interval;");
        }
        if let Some(held) = elements.get(spec.name).filter(|held| !held.is_empty()) {
            out.push_str(" elements = ");
            write_elements(&mut out, spec, held);
        }
        out.push_str(" }\n");
    }
    match family {
        Family::Inet => out += &format!("{}{CHAINS}", pick_chains()),
        Family::Bridge => out.push_str(BRIDGE_CHAINS),
    }
    out.push_str("}\n");
    out
}

/// Builds the chains that pick one of several replicas by a random number.
fn pick_chains() -> String {
    let mut out = String::new();
    for count in slot_counts() {
        let _ = writeln!(out, "chain {PICK_CHAIN_PREFIX}{count} {{");
        for (ip, family) in [("ip", "4"), ("ip6", "6")].into_iter().filter(|_| count > 0) {
            let number = format!("numgen random mod {count}");
            let _ = writeln!(out, "  dnat {ip} to {ip} daddr . {number} map @replicas{family}");
        }
        out.push_str("}\n");
    }
    out
}

/// Writes elements in braces.
fn write_elements<'a>(
    out: &mut String,
    spec: &SetSpec,
    elements: impl IntoIterator<Item = (&'a Element, &'a Option<String>)>,
) {
    out.push_str("{\n");
    for (element, comment) in elements {
        out.push_str(&format_element(spec, element));
        if let Some(comment) = comment {
            let _ = write!(out, " comment \"{comment}\"");
        }
        out.push_str(",\n");
    }
    out.push('}');
}

/// Returns the type of a set. Random numbers have no named type, so `typeof` needs an expression.
fn type_of(spec: &SetSpec) -> String {
    let numbered = spec.columns.contains(&Column::Slot);
    let name = |column: &Column| match (column, numbered) {
        (Column::Interface, _) => "ifname",
        (Column::V4, false) => "ipv4_addr",
        (Column::V6, false) => "ipv6_addr",
        (Column::V4, true) => "ip daddr",
        (Column::V6, true) => "ip6 daddr",
        (Column::Protocol, _) => "inet_proto",
        (Column::Port, _) => "inet_service",
        (Column::Slot, _) => "numgen random mod 65536",
        (Column::Pick, _) => "verdict",
    };
    let columns = spec.columns.iter().map(name).collect::<Vec<_>>().join(" . ");
    let value = spec.value.as_ref().map(|value| format!(" : {}", name(value)));
    format!("{} {columns}{}", if numbered { "typeof" } else { "type" }, value.unwrap_or_default())
}

/// Formats an element for `nft`.
pub(super) fn format_element(spec: &SetSpec, element: &Element) -> String {
    let part = |part: &ElementPart| match part {
        ElementPart::Interface(name) => format!("\"{name}\""),
        ElementPart::Net(net) if net.prefix_len() == net.max_prefix_len() => net.addr().to_string(),
        ElementPart::Net(net) => net.to_string(),
        ElementPart::Protocol(Protocol::Tcp) => "tcp".to_owned(),
        ElementPart::Protocol(Protocol::Udp) => "udp".to_owned(),
        ElementPart::Port(number) | ElementPart::Slot(number) => number.to_string(),
        ElementPart::Pick(count) => format!("jump {PICK_CHAIN_PREFIX}{count}"),
    };
    let (columns, value) = element.split_at(spec.columns.len().min(element.len()));
    let columns = columns.iter().map(part).collect::<Vec<_>>().join(" . ");
    match value.first() {
        Some(value) => format!("{columns} : {}", part(value)),
        None => columns,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Bridge, IngressPort, MeshLink};

    #[test]
    fn the_script_of_a_small_node() {
        let mut rules =
            Ruleset { pools: ["10.244.0.0/14".parse().unwrap()].into(), ..Ruleset::default() };
        let network: jaco_model::model::NetworkId = "shop/default".parse().unwrap();
        let blocks = ["10.244.0.0/24", "10.244.1.0/24"].map(|p| p.parse().unwrap());
        rules.scopes.insert(network.clone(), blocks.into());
        let blocks = [(blocks[0], "10.244.0.1".parse().unwrap())].into();
        let bridge = Bridge { scope: network, blocks, internal: true, host_access: false };
        rules.bridges.insert("jaco-0123456789".parse().unwrap(), bridge);
        rules.mesh = Some(MeshLink {
            interface: "jaco0".parse().unwrap(),
            own: ["10.243.0.1".parse().unwrap()].into(),
            members: ["10.243.0.2".parse().unwrap()].into(),
        });
        rules.ingress.insert(IngressPort { protocol: Protocol::Tcp, port: 443 });
        rules.check().unwrap();
        insta::assert_snapshot!(script(&rules, true));
    }

    #[test]
    fn only_what_differs_is_changed() {
        let with = |network: &str, prefixes: &[&str]| {
            let prefixes = prefixes.iter().map(|p| p.parse().unwrap()).collect();
            let networks = [(network.parse().unwrap(), prefixes)].into();
            Ruleset { scopes: networks, ..Ruleset::default() }
        };
        let held = with("a/x", &["10.244.0.0/24", "10.244.1.0/24"]);
        assert_eq!(changes(&held, &held, true), "");
        let grown = changes(&held, &with("a/x", &["10.244.1.0/24", "fd00::/64"]), true);
        assert_eq!(
            grown,
            "delete element inet jaco scoped4 {\n10.244.0.0/24 comment \"a/x\",\n}\n\
             add element inet jaco scoped6 {\nfd00::/64 comment \"a/x\",\n}\n"
        );
        // An element whose comment changes is deleted and added again.
        let moved = changes(&held, &with("b/x", &["10.244.0.0/24", "10.244.1.0/24"]), true);
        assert_eq!(moved.lines().filter(|line| line.starts_with("10.244.0.0/24 ")).count(), 2);
    }

    #[test]
    fn the_reference_has_the_same_chains_and_no_elements() {
        let reference = reference(true);
        let script = script(&Ruleset::default(), true);
        for chains in [CHAINS, BRIDGE_CHAINS] {
            assert!(script.contains(chains));
            let mut rules = chains.lines().filter(|line| line.starts_with("  "));
            assert!(rules.all(|rule| reference.contains(rule)));
        }
        let fields =
            hook_fields("virtual").unwrap().map(|(field, value)| format!("{field} {value}"));
        assert_eq!(
            fields,
            ["type \"nat\"", "hook \"prerouting\"", "prio -100", "policy \"accept\""]
        );
        assert_eq!(hook_fields("within"), None);
        assert!(!reference.contains("elements"));
        assert!(!reference.contains(" hook "), "the reference filters no packets");
    }
}
