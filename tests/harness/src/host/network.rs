//! Injects faults into the network of a host: disconnects it, drops packets or resets connections.

use std::net::Ipv4Addr;

use super::Host;
use crate::{HarnessError, Result, Run, run};

/// The nftables table for these faults. The tables of the host stay unchanged.
pub(crate) const TABLE: &str = "inet jaco_rig";
/// The name of a host's connection to the switch after [`Host::hide_uplink`].
pub const UPLINK: &str = "veth-uplink";

/// The direction in which packets are lost, from the view of the host.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Direction {
    /// The host does not receive packets of the peer.
    From,
    /// The peer does not receive packets of the host.
    To,
}

impl Host {
    /// Disconnects the host from the switch.
    ///
    /// # Errors
    /// The kernel refuses.
    pub fn cut(&self) -> Result<()> {
        run("ip", &["link", "set", &self.record.link(), "down"]).map(drop)
    }

    /// Drops a percentage of the packets between the host and `peer` in one direction. Further calls add to
    /// the losses until [`Host::heal`].
    ///
    /// # Errors
    /// The kernel refuses.
    pub fn lose(&self, direction: Direction, peer: Ipv4Addr, percent: u8) -> Result<()> {
        // The kernel rejects a share of 100 out of 100.
        let share = match percent {
            100.. => String::new(),
            percent => format!("numgen random mod 100 < {percent}"),
        };
        self.add_rule(direction, peer, &format!("{share} drop"))
    }

    /// Lets packets with this number of bytes pass between the host and `peer` in one direction, and drops all that
    /// follow until [`Host::heal`].
    ///
    /// # Errors
    /// The kernel refuses.
    pub fn lose_after(&self, direction: Direction, peer: Ipv4Addr, bytes: u64) -> Result<()> {
        self.add_rule(direction, peer, &format!("quota over {bytes} bytes drop"))
    }

    /// Lets this number of bytes arrive from `peer`, and then resets its TCP connections, also new ones, until
    /// [`Host::heal`]. The host does not learn of it, like behind a router that has lost its state.
    ///
    /// # Errors
    /// The kernel refuses.
    pub fn reset_after(&self, peer: Ipv4Addr, bytes: u64) -> Result<()> {
        let rule = format!("meta l4proto tcp quota over {bytes} bytes reject with tcp reset");
        self.add_rule(Direction::From, peer, &rule)
    }

    /// Adds a rule of nftables for the packets in one direction: further conditions, and what happens to these packets.
    fn add_rule(&self, direction: Direction, peer: Ipv4Addr, rule: &str) -> Result<()> {
        let (hook, side) = match direction {
            Direction::From => ("input", "saddr"),
            Direction::To => ("output", "daddr"),
        };
        // The priority is before all other rules, so that none accepts the packet first.
        self.nft(&format!(
            "add table {TABLE}; \
             add chain {TABLE} {hook} {{ type filter hook {hook} priority -400; }}; \
             add rule {TABLE} {hook} ip {side} {peer} {rule}"
        ))
    }

    /// Connects the host again and ends the other faults.
    ///
    /// # Errors
    /// The kernel refuses.
    pub fn heal(&self) -> Result<()> {
        self.delete_table(TABLE)?;
        run("ip", &["link", "set", &self.record.link(), "up"]).map(drop)
    }

    /// Deletes a table if it exists.
    fn delete_table(&self, table: &str) -> Result<()> {
        // Adds the table first because deleting a missing table fails.
        self.nft(&format!("add table {table}; delete table {table}"))
    }

    fn nft(&self, commands: &str) -> Result<()> {
        self.command("nft").arg(commands).text().map(drop)
    }

    /// Removes the kernel state that the daemon of an earlier cluster has left. A killed daemon leaves it on purpose.
    ///
    /// # Errors
    /// The state cannot be removed.
    pub fn remove_cluster_state(&self) -> Result<()> {
        let tables = self.command("nft").args(["list", "tables"]).text()?;
        for table in tables_of_daemon(&tables) {
            self.delete_table(table)?;
        }
        let script = "ip link del jaco0 2>/dev/null; \
                      iptables-save | awk '/^\\*/ { table = substr($0, 2) } \
                      /--comment jaco -j/ { sub(\"-A\", \"iptables -t \" table \" -D\"); \
                      print }' | sh";
        self.command("sh").args(["-c", script]).text().map(drop)
    }

    /// Renames `eth0` to [`UPLINK`], which the daemon ignores, so that a scenario can build its own interfaces on top of it.
    /// [`Host::power_off`] reverts that.
    ///
    /// # Errors
    /// The kernel refuses.
    pub fn hide_uplink(&self) -> Result<()> {
        // It must not answer ARP requests for the addresses of those interfaces.
        let script = format!(
            "echo 1 >/proc/sys/net/ipv4/conf/eth0/arp_ignore; ip link set eth0 name {UPLINK}"
        );
        self.command("sh").args(["-ec", &script]).text().map(drop)
    }

    /// Removes all interfaces except the connection to the switch, and all rules, like a reboot. Some vanish by
    /// themselves meanwhile, with the processes of containers or with the other end.
    pub(super) fn forget_network(&self) -> Result<()> {
        let restore_uplink = format!(
            "if ip link show {UPLINK}; then ip link del eth0; ip link set {UPLINK} name eth0; fi"
        );
        self.command("sh").args(["-c", &restore_uplink]).text()?;

        let script = "nft flush ruleset; echo 0 >/proc/sys/net/ipv4/ip_forward; \
                      ip -o link | sed 's/^[0-9]*: //; s/[@:].*//' | grep -v -x -e lo -e eth0 | \
                      while read link; do ip link del $link 2>/dev/null || \
                      ! ip link show $link 2>/dev/null; done";
        self.command("sh").args(["-c", script]).text().map(drop)
    }

    /// Returns the rules in the host's kernel, as `nft` lists them.
    ///
    /// # Errors
    /// The kernel does not answer.
    pub fn rules(&self) -> Result<String, HarnessError> {
        self.command("nft").args(["list", "ruleset"]).text()
    }
}

/// Returns the family and name of each table of the daemon in the output of `nft list tables`.
fn tables_of_daemon(listing: &str) -> impl Iterator<Item = &str> {
    let tables = listing.lines().filter_map(|line| line.strip_prefix("table "));
    tables.filter(|table| table.contains(" jaco") && *table != TABLE)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_table_of_the_daemon_is_found_and_no_other() {
        let listing = "table ip nat\ntable inet jaco\ntable bridge jaco\ntable inet jaco_rig\n\
                       table inet jaco_timeouts\ntable inet jaco_ports\n";
        let found: Vec<_> = tables_of_daemon(listing).collect();
        assert_eq!(found, ["inet jaco", "bridge jaco", "inet jaco_timeouts", "inet jaco_ports"]);
    }
}
