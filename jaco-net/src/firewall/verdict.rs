//! Defines what happens to a packet. Every implementation is tested against this model. Pure.

use std::net::IpAddr;

use jaco_model::model::Protocol;

use super::{Bridge, InterfaceName, Ruleset};

/// The port of DNS, which every gateway serves.
pub(super) const DNS_PORT: u16 = 53;

/// The treatment of a packet.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Verdict {
    /// The packet does not concern the cluster and is never touched: neither address is in a pool,
    /// and it does not come from a bridge of the cluster.
    Foreign,
    /// The packet passes.
    Accept,
    /// The packet is dropped.
    Drop,
    /// The packet is rejected with an error to its sender: its virtual address has no replica, or
    /// its network is internal.
    Refuse,
}

/// The source address that the receiver of a packet sees.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Seen {
    /// The original address.
    Kept,
    /// The address of this host on the outgoing interface.
    Host,
    /// This address.
    Rewritten(IpAddr),
}

/// The path of a packet through this node.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Path {
    /// The packet is routed or bridged.
    Forward {
        /// The incoming interface.
        from: InterfaceName,
        /// The outgoing interface.
        to: InterfaceName,
    },
    /// The packet is for a process of this host.
    Input {
        /// The incoming interface.
        from: InterfaceName,
    },
    /// The packet comes from a process of this host.
    Output {
        /// The outgoing interface.
        to: InterfaceName,
    },
}

/// The relevant part of a packet's content.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Payload {
    /// A UDP or TCP packet to this port.
    Port(Protocol, u16),
    /// A neighbour solicitation or advertisement of ICMPv6, which replaces ARP.
    Neighbour,
    /// Anything else, for example an echo request.
    Other,
}

/// A packet that passes this node.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Packet {
    /// The path of the packet.
    pub path: Path,
    /// The source address.
    pub source: IpAddr,
    /// The destination address. If a virtual address was translated, this is the replica.
    pub destination: IpAddr,
    /// True if `destination` is a replica that replaced a virtual address, see
    /// [`Ruleset::stands_for`].
    pub translated: bool,
    /// The content.
    pub payload: Payload,
    /// True if the packet answers a connection that the other end opened, or reports an error of
    /// one.
    pub reply: bool,
}

impl Ruleset {
    /// Returns the verdict for `packet`.
    #[must_use]
    pub fn verdict(&self, packet: &Packet) -> Verdict {
        if !self.is_concerned(packet) {
            return Verdict::Foreign;
        }
        if self.virtual_address(packet.destination) && self.may_use_virtual(packet) {
            return Verdict::Refuse;
        }
        let passes = match &packet.path {
            Path::Forward { from, to } => {
                self.accepts_source(packet, from) && self.accepts_forwarded(packet, from, to)
            }
            Path::Input { from } => {
                self.accepts_source(packet, from) && self.accepts_input(packet, from)
            }
            Path::Output { to } => self.accepts_output(packet, to),
        };
        if passes {
            Verdict::Accept
        } else if self.lacks_way_out(packet) {
            Verdict::Refuse
        } else {
            Verdict::Drop
        }
    }

    /// Returns true if a container sends the packet to the outside and is refused only because its
    /// network is internal.
    fn lacks_way_out(&self, packet: &Packet) -> bool {
        let Path::Forward { from, .. } = &packet.path else { return false };
        let foreign = self.is_policed(packet.destination) || self.is_member(packet.destination);
        self.bridges.contains_key(from)
            && self.accepts_source(packet, from)
            && !foreign
            && !self.has_way_out(from, packet.source)
    }

    /// Returns true if a container with this bridge and address may connect to the outside,
    /// possibly through another of its networks.
    fn has_way_out(&self, bridge: &InterfaceName, address: IpAddr) -> bool {
        let internal = self.bridges.get(bridge).is_none_or(|bridge| bridge.internal);
        !internal || self.has_other_way_out(address)
    }

    /// Returns the replicas of the virtual address to which a new connection goes. One of them
    /// replaces the destination, each with the same probability. Returns none if the destination is
    /// not translated.
    pub fn stands_for(&self, packet: &Packet) -> impl Iterator<Item = IpAddr> + '_ {
        let replicas = self.virtuals.get(&packet.destination);
        replicas.filter(|_| self.may_use_virtual(packet)).into_iter().flatten().copied()
    }

    /// Returns the source address that the receiver of an accepted packet sees.
    #[must_use]
    pub fn seen(&self, packet: &Packet) -> Seen {
        let (Path::Forward { to, .. } | Path::Output { to }) = &packet.path else {
            return Seen::Kept;
        };
        if self.is_cluster_link(to) {
            return self.seen_within(packet);
        }
        let is_mesh_address =
            |address| self.is_own_mesh_address(address) || self.is_member(address);
        let leaves = self.is_policed(packet.source)
            && !self.is_policed(packet.destination)
            && !is_mesh_address(packet.destination)
            && !is_loopback(to);
        if leaves { Seen::Host } else { Seen::Kept }
    }

    /// Returns the source address inside the cluster: the one that the client has in the network of
    /// the destination. Only the client itself sees the address of the host.
    fn seen_within(&self, packet: &Packet) -> Seen {
        let source = packet.source;
        let destination = packet.destination;
        if source == destination || self.other_addresses(source).any(|other| other == destination) {
            return Seen::Host;
        }
        let mut others = self.other_addresses(source);
        if let Some(own) = others.find(|other| self.share_scope(*other, destination)) {
            return Seen::Rewritten(own);
        }
        if packet.translated && !self.is_policed(source) { Seen::Host } else { Seen::Kept }
    }

    /// Returns true if virtual addresses work for the sender: a local container or this host.
    /// Packets of other senders are not translated and get no error.
    fn may_use_virtual(&self, packet: &Packet) -> bool {
        match &packet.path {
            Path::Forward { from, .. } | Path::Input { from } => {
                self.bridges.contains_key(from) && self.accepts_source(packet, from)
            }
            Path::Output { to } => !is_loopback(to),
        }
    }

    /// Returns true if the address belongs to a pool of containers or of virtual addresses.
    fn is_policed(&self, address: IpAddr) -> bool {
        self.pooled(address) || self.virtual_address(address)
    }

    /// Returns true if the firewall filters the packet.
    fn is_concerned(&self, packet: &Packet) -> bool {
        let out_of_a_bridge = match &packet.path {
            Path::Forward { from, .. } | Path::Input { from } => self.bridges.contains_key(from),
            Path::Output { .. } => false,
        };
        out_of_a_bridge || self.is_policed(packet.source) || self.is_policed(packet.destination)
    }

    /// Returns true if a packet with this source address may come in over this interface.
    fn accepts_source(&self, packet: &Packet, from: &InterfaceName) -> bool {
        let source = packet.source;
        if is_loopback(from) {
            return true;
        }
        if let Some(bridge) = self.bridges.get(from) {
            // A multi-homed container answers over the interface that leads to the client, whatever
            // address the client used.
            let is_other_address =
                self.other_addresses(source).any(|other| has_address(bridge, other));
            return has_address(bridge, source)
                || is_other_address
                || packet.payload == Payload::Neighbour;
        }
        if self.is_mesh(from) {
            let local = self.bridges.values().any(|bridge| has_address(bridge, source));
            return !local && (self.scope_of(source).is_some() || !self.is_policed(source));
        }
        !self.is_policed(source)
    }

    fn accepts_forwarded(&self, packet: &Packet, from: &InterfaceName, to: &InterfaceName) -> bool {
        match self.bridges.get(from) {
            Some(_) => from == to || self.accepts_outgoing(packet, from, to),
            None if self.is_policed(packet.destination) => self.accepts_incoming(packet, from, to),
            // A container of another node must not reach the outside through this node.
            None => !self.is_policed(packet.source),
        }
    }

    /// Checks a packet from a local container to another interface.
    fn accepts_outgoing(&self, packet: &Packet, from: &InterfaceName, to: &InterfaceName) -> bool {
        let destination = packet.destination;
        if self.is_policed(destination) {
            let shares = self.share_scope(packet.source, destination)
                || self.shares_other_network(packet.source, destination)
                || packet.reply && self.shares_other_network(destination, packet.source);
            return self.is_cluster_link(to) && shares;
        }
        if self.is_member(destination) {
            // The hosts of other nodes may connect to local containers, but not the other way
            // round.
            return self.is_mesh(to) && packet.reply;
        }
        self.has_way_out(from, packet.source) && !self.is_cluster_link(to)
    }

    /// Checks a packet from another interface to a local container.
    fn accepts_incoming(&self, packet: &Packet, from: &InterfaceName, to: &InterfaceName) -> bool {
        let Some(bridge) = self.bridges.get(to) else { return false };
        if !has_address(bridge, packet.destination) {
            return false;
        }
        if self.is_mesh(from) {
            return self.share_scope(packet.source, packet.destination)
                || packet.reply && self.shares_other_network(packet.destination, packet.source)
                || self.is_member(packet.source);
        }
        self.has_way_out(to, packet.destination) && packet.reply
    }

    /// Returns true if the local container with `address` is in the network of `peer` with another
    /// of its addresses.
    fn shares_other_network(&self, address: IpAddr, peer: IpAddr) -> bool {
        self.other_addresses(address).any(|other| self.share_scope(other, peer))
    }

    /// Checks a packet to a process of this host.
    fn accepts_input(&self, packet: &Packet, from: &InterfaceName) -> bool {
        if is_loopback(from) || packet.reply || packet.payload == Payload::Neighbour {
            return true;
        }
        let Some(bridge) = self.bridges.get(from) else { return false };
        let own_gateway = bridge.blocks.values().any(|gateway| *gateway == packet.destination);
        if !own_gateway && self.is_policed(packet.destination) {
            return false;
        }
        match packet.payload {
            Payload::Port(_, DNS_PORT) if own_gateway => true,
            Payload::Port(protocol, port) => {
                bridge.host_access
                    || self.ingress.iter().any(|i| i.protocol == protocol && i.port == port)
            }
            Payload::Neighbour | Payload::Other => bridge.host_access,
        }
    }

    /// Checks a packet from a process of this host.
    fn accepts_output(&self, packet: &Packet, to: &InterfaceName) -> bool {
        is_loopback(to)
            || !self.is_policed(packet.destination)
            || self.scope_of(packet.destination).is_some()
    }

    fn is_mesh(&self, interface: &InterfaceName) -> bool {
        self.mesh.as_ref().is_some_and(|mesh| mesh.interface == *interface)
    }

    fn is_member(&self, address: IpAddr) -> bool {
        self.mesh.as_ref().is_some_and(|mesh| mesh.members.contains(&address))
    }

    fn is_own_mesh_address(&self, address: IpAddr) -> bool {
        self.mesh.as_ref().is_some_and(|mesh| mesh.own.contains(&address))
    }

    /// Returns true if the interface is a bridge of the cluster or the mesh.
    fn is_cluster_link(&self, interface: &InterfaceName) -> bool {
        self.bridges.contains_key(interface) || self.is_mesh(interface)
    }
}

fn has_address(bridge: &Bridge, address: IpAddr) -> bool {
    bridge.blocks.keys().any(|block| block.contains(&address))
}

fn is_loopback(interface: &InterfaceName) -> bool {
    interface.as_str() == "lo"
}
