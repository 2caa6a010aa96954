//! Computes the rules at the top of the chains of other programs. Pure.
//!
//! The container engine drops packets of the mesh: by the policy of FORWARD, in later chains and,
//! since version 28, in raw PREROUTING. An ordinary firewall of the host drops in INPUT what
//! containers and other nodes ask of this host. Input is the output of `iptables-save` and a
//! ruleset; output is commands for `iptables-restore --noflush`.
//!
//! The rules only accept packets between the mesh and a pool, between pools if containers on
//! different bridges of this node need that, queries for names and probes of other nodes. The table
//! `inet jaco` still filters all of them.

use std::{collections::BTreeMap, fmt::Write as _};

use ipnet::IpNet;

use super::{InterfaceName, PROBE_PORT, Ruleset, verdict::DNS_PORT};

/// Marks our rules. Others are never changed.
const MARK: &str = "-m comment --comment jaco -j ACCEPT";

/// The chains of one table of `iptables`.
#[derive(Debug, Default, PartialEq, Eq)]
struct Chains {
    policies: BTreeMap<String, String>,
    rules: BTreeMap<String, Vec<String>>,
}

/// The address family of a program.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum IpFamily {
    V4,
    V6,
}

/// Returns the commands for `iptables-restore`; empty if nothing needs to change.
pub(super) fn changes(saved: &str, rules: Option<&Ruleset>, family: IpFamily) -> String {
    let tables = parse(saved);
    let pins = rules.map(|rules| Pins::of(rules, family)).unwrap_or_default();
    let mut out = String::new();
    for (table, chains) in &tables {
        let mut commands = String::new();
        for chain in chains.policies.keys() {
            if table == "filter" && chain == "FORWARD" && needs_fallback(chains) {
                keep_anywhere(chain, chains, &pins.forward, &mut commands);
                continue;
            }
            let needed = match (table.as_str(), chain.as_str()) {
                ("filter", "INPUT") if may_drop(chains, "INPUT") => &pins.input,
                ("filter", name) if name == entry_chain(chains) && may_drop(chains, "FORWARD") => {
                    &pins.forward
                }
                ("raw", "PREROUTING") if may_drop(chains, "PREROUTING") => &pins.prerouting,
                _ => &Vec::new(),
            };
            move_to_top(chain, chains, needed, &mut commands);
        }
        if !commands.is_empty() {
            let _ = write!(out, "*{table}\n{commands}COMMIT\n");
        }
    }
    out
}

/// The rules that must be at the top of chains, in order.
#[derive(Default)]
struct Pins {
    input: Vec<String>,
    forward: Vec<String>,
    prerouting: Vec<String>,
}

impl Pins {
    fn of(rules: &Ruleset, family: IpFamily) -> Self {
        let of_family = |pool: &&IpNet| pool.addr().is_ipv4() == (family == IpFamily::V4);
        let mut pins = Self::default();
        for pool in rules.pools.iter().filter(of_family) {
            // The only addresses of a pool on this host are gateways.
            let ask = to_port(DNS_PORT).map(|port| format!("-s {pool} -d {pool} {port} {MARK}"));
            pins.input.extend(ask);
        }
        let is_crossed = rules.has_traffic_between_bridges();
        if is_crossed {
            for pool in rules.pools.iter().filter(of_family) {
                let others = rules.pools.iter().filter(of_family);
                pins.forward.extend(others.map(|other| format!("-s {pool} -d {other} {MARK}")));
            }
        }
        let Some(mesh) = &rules.mesh else { return pins };
        for own in mesh.own.iter().copied().map(IpNet::from).filter(|block| of_family(&block)) {
            let interface = &mesh.interface;
            let probe =
                to_port(PROBE_PORT).map(|port| format!("-d {own} -i {interface} {port} {MARK}"));
            pins.input.extend(probe);
        }
        for pool in rules.pools.iter().filter(of_family) {
            let into = into_pool(pool, &mesh.interface);
            pins.forward.push(into.clone());
            pins.forward.push(format!("-s {pool} -o {} {MARK}", mesh.interface));
            pins.prerouting.push(into);
        }
        pins
    }
}

/// Returns the matches for UDP and TCP packets to a port.
fn to_port(port: u16) -> [String; 2] {
    ["udp", "tcp"].map(|protocol| format!("-p {protocol} -m {protocol} --dport {port}"))
}

fn into_pool(pool: &IpNet, mesh: &InterfaceName) -> String {
    format!("-d {pool} -i {mesh} {MARK}")
}

/// Returns the first chain for forwarded packets. The engine keeps the jump to DOCKER-USER at the
/// top of FORWARD.
fn entry_chain(chains: &Chains) -> &'static str {
    const USER: &str = "DOCKER-USER";
    if chains.policies.contains_key(USER) { USER } else { "FORWARD" }
}

/// Returns true if FORWARD needs the rules of DOCKER-USER too. For each new network, older engines
/// delete the jump to that chain and insert it again. Meanwhile, packets meet the policy.
fn needs_fallback(chains: &Chains) -> bool {
    entry_chain(chains) != "FORWARD" && drops_by_default(chains, "FORWARD")
}

fn drops_by_default(chains: &Chains, chain: &str) -> bool {
    chains.policies.get(chain).is_some_and(|policy| policy == "DROP")
}

/// Returns true if the policy or another program's rule may drop packets in a chain.
fn may_drop(chains: &Chains, chain: &str) -> bool {
    let foreign = |rules: &Vec<String>| rules.iter().any(|rule| !rule.ends_with(MARK));
    drops_by_default(chains, chain) || chains.rules.get(chain).is_some_and(foreign)
}

/// Works like [`move_to_top`], but accepts that the engine inserts its own rules above them.
fn keep_anywhere(chain: &str, chains: &Chains, needed: &[String], commands: &mut String) {
    let held = chains.rules.get(chain).into_iter().flatten();
    if held.filter(|rule| rule.ends_with(MARK)).ne(needed) {
        move_to_top(chain, chains, needed, commands);
    }
}

/// Moves the needed rules to the top, because any rule above them may drop packets first.
fn move_to_top(chain: &str, chains: &Chains, needed: &[String], commands: &mut String) {
    let held = chains.rules.get(chain).map(Vec::as_slice).unwrap_or_default();
    let (top, rest) = held.split_at(needed.len().min(held.len()));
    if top == needed && !rest.iter().any(|rule| rule.ends_with(MARK)) {
        return;
    }
    for rule in held.iter().filter(|rule| rule.ends_with(MARK)) {
        let _ = writeln!(commands, "-D {chain} {rule}");
    }
    for (n, rule) in needed.iter().enumerate() {
        let _ = writeln!(commands, "-I {chain} {} {rule}", n + 1);
    }
}

/// Parses the output of `iptables-save`, by table.
fn parse(saved: &str) -> BTreeMap<String, Chains> {
    let mut tables: BTreeMap<String, Chains> = BTreeMap::new();
    let mut table = None;
    for line in saved.lines() {
        if let Some(name) = line.strip_prefix('*') {
            table = Some(tables.entry(name.trim().to_owned()).or_default());
        } else if let (Some(table), Some(chain)) = (&mut table, line.strip_prefix(':')) {
            let mut words = chain.split_whitespace();
            if let (Some(name), Some(policy)) = (words.next(), words.next()) {
                table.policies.insert(name.to_owned(), policy.to_owned());
            }
        } else if let (Some(table), Some(rule)) = (&mut table, line.strip_prefix("-A ")) {
            let (chain, rule) = rule.split_once(' ').unwrap_or((rule, ""));
            table.rules.entry(chain.to_owned()).or_default().push(rule.trim().to_owned());
        }
    }
    tables
}

#[cfg(test)]
mod tests;
