//! Proves from one host that another one is reachable at its advertised address, and changes the
//! address of a member.
//!
//! No host can know which of its own addresses others reach. Without SSH access to a second host,
//! or without bash on it, nothing is proved, and a wrong address shows as a node that is not ready.

use std::{
    collections::VecDeque,
    net::{IpAddr, SocketAddr},
    time::Duration,
};

use jaco_client::{Client, SshDestination};
use jaco_model::model::{Node, NodeName, is_public_address};
use tokio::time::{Instant, sleep};

use super::{CheckedHost, RootShell, facts::HostAddresses};
use crate::{error::Error, output::Output};

/// Time limit for the cluster to list a new node, or a node's new address.
const REPORT_TIMEOUT: Duration = Duration::from_mins(1);
const POLL_INTERVAL: Duration = Duration::from_millis(250);

/// A host with which a connection is tested, at either end.
struct ProbedHost<'a> {
    shell: &'a RootShell,
    addresses: &'a HostAddresses,
}

impl<'a> From<&'a CheckedHost> for ProbedHost<'a> {
    fn from(host: &'a CheckedHost) -> Self {
        Self { shell: &host.shell, addresses: &host.facts.addresses }
    }
}

/// Checks addresses with the help of the members that a context reaches over SSH.
pub(crate) struct AddressChecker {
    untried: VecDeque<SshDestination>,
    reached: Vec<(RootShell, HostAddresses)>,
}

impl AddressChecker {
    /// Logs in to none of the `servers` until it needs one.
    pub(crate) fn new(servers: &[String], client: &Client) -> Self {
        let mut untried: Vec<_> =
            servers.iter().filter_map(|server| SshDestination::from_server(server)).collect();
        // The server that has just answered is certainly not switched off.
        untried.sort_by_key(|server| server.to_string() != client.current_server());
        Self { untried: untried.into(), reached: Vec::new() }
    }

    /// Checks that a host reaches the members before it joins them. Changes nothing.
    pub(crate) async fn check_members(
        &mut self,
        host: &CheckedHost,
        members: &[Node],
        out: &Output,
    ) -> Result<(), Error> {
        let list_own = |node: &Node| list_ports(node, node.facts.api_addr.ip());
        let targets: Vec<_> = members.iter().flat_map(list_own).collect();
        let activity = "checking the connection to the cluster";
        let closed = host.shell.list_unreachable(activity, &targets, out).await?;

        let Some(target) = closed.first() else { return Ok(()) };
        let peer = members.iter().find(|node| list_own(node).contains(target));
        let peer = peer.expect("each target is a port of a member");
        let mut failure = FailedConnection::new(peer, *target);

        let mut command = "jaco cluster init user@host".to_owned();
        if let Some(target) = self.find_host(&[peer], out).await {
            failure.try_alternatives(&host.into(), &target, out).await?;
            command = format!("jaco cluster init {}", target.shell.describe_login());
        }
        Err(failure.into_error(&host.shell, &command))
    }

    /// Proves the address of a member from another member. If the operator has `requested` another
    /// address, proves that one, and then moves the member to it. Returns the address of its API.
    pub(crate) async fn settle_address(
        &mut self,
        host: &CheckedHost,
        name: &NodeName,
        requested: Option<IpAddr>,
        client: &Client,
        out: &Output,
    ) -> Result<SocketAddr, Error> {
        let nodes = wait_for_node(host, name, None, client).await?;
        let (own, others): (Vec<_>, Vec<_>) = nodes.iter().partition(|node| node.name == *name);
        let node = own[0];
        let current = node.facts.api_addr;
        let address = requested.unwrap_or(current.ip());

        // The daemon listens on all addresses, so a new one is proved before anything changes.
        if let Some(witness) = self.find_host(&others, out).await {
            let activity = format!("checking the connection to {name} at {address}");
            let targets = list_ports(node, address);
            let closed = witness.shell.list_unreachable(&activity, &targets, out).await?;
            if let Some(target) = closed.first() {
                let mut failure = FailedConnection::new(node, *target);
                failure.try_alternatives(&witness, &host.into(), out).await?;
                let command = format!("jaco node add {}", host.shell.describe_login());
                return Err(failure.into_error(witness.shell, &command));
            }
        } else if address != current.ip() && !others.is_empty() {
            host.warn(&format!("no other node can be asked whether it reaches {address}"), out);
        }

        if requested.is_some() && host.is_member() {
            host.advertise(address, out).await?;
        }
        if address != current.ip() {
            host.shell.run("restarting jacod", &["restart_member"], &[], out).await?;
            wait_for_node(host, name, Some(address), client).await?;
        }
        Ok(SocketAddr::new(address, current.port()))
    }

    /// Returns the host of any of these nodes.
    async fn find_host(&mut self, nodes: &[&Node], out: &Output) -> Option<ProbedHost<'_>> {
        if nodes.is_empty() {
            return None;
        }
        let is_wanted = |addresses: &HostAddresses| {
            nodes.iter().any(|node| addresses.contains(node.facts.api_addr.ip()))
        };

        while !self.reached.iter().any(|(_, addresses)| is_wanted(addresses)) {
            let destination = self.untried.pop_front()?;
            // A context may list hosts that are gone.
            let Ok(shell) = RootShell::log_in(&destination, out).await else { continue };
            let Ok(addresses) = shell.list_addresses(out).await else { continue };
            self.reached.push((shell, addresses));
        }

        let (shell, addresses) = self.reached.iter().find(|(_, addresses)| is_wanted(addresses))?;
        Some(ProbedHost { shell, addresses })
    }
}

/// Waits until the cluster lists a node, with this `address` if one is given. Returns all nodes.
async fn wait_for_node(
    host: &CheckedHost,
    name: &NodeName,
    address: Option<IpAddr>,
    client: &Client,
) -> Result<Vec<Node>, Error> {
    let is_awaited = |node: &Node| {
        node.name == *name && address.is_none_or(|address| address == node.facts.api_addr.ip())
    };
    let deadline = Instant::now() + REPORT_TIMEOUT;

    loop {
        let is_late = Instant::now() >= deadline;
        match client.nodes().await {
            Ok(rows) if rows.iter().any(|row| is_awaited(&row.node)) => {
                return Ok(rows.into_iter().map(|row| row.node).collect());
            }
            Ok(_) if is_late => break,
            // After a change of the address, the node that answers may be restarting.
            Err(error) if is_late || address.is_none() => return Err(error.into()),
            _ => sleep(POLL_INTERVAL).await,
        }
    }

    let place = address.map(|address| format!(" at {address}")).unwrap_or_default();
    Err(host.shell.refuse(
        &format!("the cluster does not list the node {name}{place}"),
        "check `jaco cluster status` and the log of jacod on the host, and run the command again",
    ))
}

/// Lists the ports of a node's API and of Raft at one address.
fn list_ports(node: &Node, address: IpAddr) -> [SocketAddr; 2] {
    [node.facts.api_addr, node.facts.raft_addr]
        .map(|listener| SocketAddr::new(address, listener.port()))
}

/// A port of a node that a host cannot reach.
struct FailedConnection {
    node: NodeName,
    target: SocketAddr,
    /// The ports of the API and of Raft.
    ports: [u16; 2],
    /// The node's other addresses at which the host reaches both ports.
    working: Vec<IpAddr>,
    failing: Vec<IpAddr>,
}

impl FailedConnection {
    fn new(node: &Node, target: SocketAddr) -> Self {
        let ports = list_ports(node, target.ip()).map(|port| port.port());
        Self { node: node.name.clone(), target, ports, working: Vec::new(), failing: Vec::new() }
    }

    /// Tries the other addresses of the node.
    async fn try_alternatives(
        &mut self,
        from: &ProbedHost<'_>,
        to: &ProbedHost<'_>,
        out: &Output,
    ) -> Result<(), Error> {
        // With an address that both hosts have, the host would connect to itself.
        let mut others = to.addresses.assigned.clone();
        others.retain(|other| *other != self.target.ip() && !from.addresses.contains(*other));
        if others.is_empty() {
            return Ok(());
        }

        let with_ports = |address: &IpAddr| self.ports.map(|port| SocketAddr::new(*address, port));
        let targets: Vec<_> = others.iter().flat_map(with_ports).collect();
        let activity = format!("trying the other addresses of {}", self.node);
        let closed = from.shell.list_unreachable(&activity, &targets, out).await?;

        for address in others {
            if closed.iter().any(|target| target.ip() == address) {
                self.failing.push(address);
            } else {
                self.working.push(address);
            }
        }
        Ok(())
    }

    /// `command` sets up the node's host again.
    fn into_error(self, from: &RootShell, command: &str) -> Error {
        let host = from.destination.host();
        let message = format!("{host}: cannot reach the node {} at {}", self.node, self.target);

        let mut reasons = Vec::new();
        for (label, addresses) in [("reachable", &self.working), ("unreachable", &self.failing)] {
            for address in addresses {
                reasons.push(format!("its other address {address} is {label}"));
            }
        }
        Error::Host { message, reasons, hint: self.advise(command) }
    }

    fn advise(&self, command: &str) -> String {
        let best = self.working.iter().min_by_key(|ip| (is_public_address(**ip), ip.is_ipv6()));
        if let Some(address) = best {
            return format!("run `{command} --advertise-addr {address}`, and continue from there");
        }

        let [api, raft] = self.ports;
        format!(
            "allow TCP {api} and {raft} between the hosts, also in your provider's firewall. \
             `{command} --open-firewall` opens ufw and firewalld, and --advertise-addr corrects \
             the address"
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn advise(working: &[&str]) -> String {
        let failure = FailedConnection {
            node: "one".parse().unwrap(),
            target: "10.10.0.5:7100".parse().unwrap(),
            ports: [7100, 7101],
            working: working.iter().map(|address| address.parse().unwrap()).collect(),
            failing: Vec::new(),
        };
        failure.advise("jaco node add root@one")
    }

    #[test]
    fn the_advice_names_the_best_address_that_works_or_else_the_firewall() {
        let all = ["2001:db8::5", "203.0.113.5", "10.110.0.2"];
        assert!(advise(&all).contains("`jaco node add root@one --advertise-addr 10.110.0.2`"));
        assert!(advise(&all[..2]).contains("--advertise-addr 203.0.113.5`"));
        assert!(advise(&[]).contains("allow TCP 7100 and 7101"));
    }
}
