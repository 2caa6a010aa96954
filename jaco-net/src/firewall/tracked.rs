//! Selects the tracked connections to virtual addresses that the kernel must forget. Pure.
//!
//! A client that keeps sending keeps its tracked connection alive, and with it the chosen replica. Input is the
//! connections that the kernel lists, and two rulesets; output is requests to the kernel. It must never select
//! connections to other addresses.

use std::{
    collections::BTreeSet,
    net::{IpAddr, Ipv4Addr, Ipv6Addr},
};

use netlink_packet_core::{NLM_F_ACK, NLM_F_DUMP, NLM_F_REQUEST};

use super::{
    Ruleset,
    netlink::{Message, attribute, encode_attribute, encode_message},
};

/// The subsystem of connection tracking, in the upper byte of the message type.
const SUBSYSTEM: u16 = 1 << 8;
/// `IPCTNL_MSG_CT_NEW`, `_GET` and `_DELETE`.
const NEW: u16 = SUBSYSTEM;
const GET: u16 = SUBSYSTEM | 1;
const DELETE: u16 = SUBSYSTEM | 2;

/// Attributes of a connection.
const ORIGINAL: u16 = 1;
const REPLY: u16 = 2;
const STATUS: u16 = 3;
const ID: u16 = 12;
const ZONE: u16 = 18;
const STATUS_MASK: u16 = 26;
/// Attributes of one direction of a connection.
const ADDRESSES: u16 = 1;
const PROTOCOL: u16 = 2;
/// The attribute with the protocol number.
const PROTOCOL_NUMBER: u16 = 1;
const TCP: u8 = 6;
/// `IPS_SEEN_REPLY` and `IPS_DST_NAT`.
const ANSWERED: u32 = 1 << 1;
const TRANSLATED: u32 = 1 << 5;

/// The tracked connections that a change of the rules can make stale.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum AffectedConnections {
    /// Those that the rules have led to a replica.
    Translated,
    /// Those to all virtual addresses.
    All,
}

impl AffectedConnections {
    /// Returns the connections to check after `desired` has replaced `held`; `None` if none can be stale.
    ///
    /// `match_held` is true if none was stale before. Then each connection to a virtual address leads to one of its
    /// replicas, because refused ones are not tracked, and becomes stale only without that replica.
    pub(super) fn by_change(held: &Ruleset, desired: &Ruleset, match_held: bool) -> Option<Self> {
        let pools = &desired.virtual_pools;
        if pools.is_empty() && held.virtual_pools.is_empty() {
            return None;
        }
        if !match_held || !pools.is_subset(&held.virtual_pools) {
            return Some(Self::All);
        }
        let remain = |(address, replicas): (&IpAddr, &BTreeSet<IpAddr>)| {
            let remaining = desired.virtuals.get(address);
            replicas.iter().all(|replica| remaining.is_some_and(|all| all.contains(replica)))
        };
        (!held.virtuals.iter().all(remain)).then_some(Self::Translated)
    }
}

/// A tracked connection.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct TrackedConnection {
    family: u8,
    /// The attributes that identify the connection in the kernel.
    key: Vec<u8>,
    /// The address to which the client connected.
    destination: IpAddr,
    /// The address that answers.
    replica: IpAddr,
    /// True for a TCP connection that was answered.
    open: bool,
}

/// Encodes the request for tracked connections. Kernels that cannot select them return all.
pub(super) fn list_request(affected: AffectedConnections) -> Vec<u8> {
    let bits = TRANSLATED.to_be_bytes();
    let selection = match affected {
        AffectedConnections::Translated => {
            [encode_attribute(STATUS, &bits), encode_attribute(STATUS_MASK, &bits)].concat()
        }
        AffectedConnections::All => Vec::new(),
    };
    encode_message(GET, NLM_F_REQUEST | NLM_F_DUMP, 0, &selection)
}

impl TrackedConnection {
    /// Parses a listed connection; `None` for other messages.
    pub(super) fn read(message: &Message<'_>) -> Option<Self> {
        let all = message.attributes().filter(|_| message.kind == NEW)?;
        let original = attribute(all, ORIGINAL)?;
        let reply = attribute(all, REPLY)?;
        let protocol = attribute(attribute(original, PROTOCOL)?, PROTOCOL_NUMBER)?.first()?;
        let status = attribute(all, STATUS).and_then(|bits| bits.try_into().ok());
        let status = u32::from_be_bytes(status.unwrap_or_default());
        let mut key = encode_attribute(ORIGINAL, original);
        for kind in [ZONE, ID] {
            if let Some(value) = attribute(all, kind) {
                key.extend(encode_attribute(kind, value));
            }
        }
        Some(Self {
            family: message.family()?,
            key,
            destination: address(original, FlowEnd::Destination)?,
            replica: address(reply, FlowEnd::Source)?,
            open: *protocol == TCP && status & ANSWERED != 0,
        })
    }

    /// Returns true if `desired` would send the connection to another replica.
    ///
    /// An established TCP connection stays with its replica, because no other replica could continue it. If the replica
    /// is gone, the connection times out.
    pub(super) fn is_stale(&self, held: &Ruleset, desired: &Ruleset) -> bool {
        let to_virtual = [held, desired].iter().any(|r| r.virtual_address(self.destination));
        let leads = |replicas: &BTreeSet<IpAddr>| replicas.contains(&self.replica);
        let stays = self.open && self.replica != self.destination;
        to_virtual && !stays && !desired.virtuals.get(&self.destination).is_some_and(leads)
    }

    /// Encodes the request for the connection's current state.
    pub(super) fn query(&self) -> Vec<u8> {
        encode_message(GET, NLM_F_REQUEST, self.family, &self.key)
    }

    /// Encodes the request to delete the connection.
    pub(super) fn deletion(&self) -> Vec<u8> {
        encode_message(DELETE, NLM_F_REQUEST | NLM_F_ACK, self.family, &self.key)
    }
}

/// One end of a direction.
enum FlowEnd {
    Source,
    Destination,
}

fn address(direction: &[u8], end: FlowEnd) -> Option<IpAddr> {
    let addresses = attribute(direction, ADDRESSES)?;
    let (v4, v6) = match end {
        FlowEnd::Source => (1, 3),
        FlowEnd::Destination => (2, 4),
    };
    if let Some(bytes) = attribute(addresses, v4) {
        return Some(Ipv4Addr::from(<[u8; 4]>::try_from(bytes).ok()?).into());
    }
    let bytes = attribute(addresses, v6)?;
    Some(Ipv6Addr::from(<[u8; 16]>::try_from(bytes).ok()?).into())
}

#[cfg(test)]
mod tests {
    use super::{super::netlink::messages, *};

    const CLIENT: [u8; 4] = [10, 244, 0, 2];
    const SERVICE: [u8; 4] = [10, 248, 0, 1];

    fn direction(source: [u8; 4], destination: [u8; 4], protocol: u8) -> Vec<u8> {
        let addresses = [encode_attribute(1, &source), encode_attribute(2, &destination)].concat();
        let protocol = encode_attribute(PROTOCOL_NUMBER, &[protocol]);
        [encode_attribute(ADDRESSES, &addresses), encode_attribute(PROTOCOL, &protocol)].concat()
    }

    fn tracked(
        protocol: u8,
        destination: [u8; 4],
        replica: [u8; 4],
        status: u32,
    ) -> TrackedConnection {
        let all = [
            encode_attribute(ORIGINAL, &direction(CLIENT, destination, protocol)),
            encode_attribute(REPLY, &direction(replica, CLIENT, protocol)),
            encode_attribute(STATUS, &status.to_be_bytes()),
            encode_attribute(ID, &[1, 2, 3, 4]),
        ];
        let bytes = encode_message(NEW, 0, 2, &all.concat());
        TrackedConnection::read(&messages(&bytes).next().unwrap().unwrap()).unwrap()
    }

    fn rules(replicas: &[[u8; 4]]) -> Ruleset {
        let replicas = replicas.iter().map(|r| IpAddr::from(*r)).collect();
        Ruleset {
            pools: ["10.244.0.0/14".parse().unwrap()].into(),
            virtual_pools: ["10.248.0.0/16".parse().unwrap()].into(),
            virtuals: [(SERVICE.into(), replicas)].into(),
            ..Ruleset::default()
        }
    }

    #[test]
    fn what_leads_nowhere_is_forgotten_and_what_was_answered_goes_on() {
        let here = [10, 244, 0, 3];
        let gone = [10, 244, 0, 4];
        let held = rules(&[here, gone]);
        let desired = rules(&[here]);
        let stale = |tracked: TrackedConnection| tracked.is_stale(&held, &desired);
        assert!(stale(tracked(17, SERVICE, gone, ANSWERED | TRANSLATED)), "UDP");
        assert!(stale(tracked(1, SERVICE, gone, ANSWERED | TRANSLATED)), "an echo");
        assert!(stale(tracked(6, SERVICE, gone, TRANSLATED)), "an attempt to connect");
        assert!(!stale(tracked(6, SERVICE, gone, ANSWERED | TRANSLATED)), "a connection");
        assert!(!stale(tracked(17, SERVICE, here, TRANSLATED)), "the replica still exists");
        assert!(stale(tracked(6, SERVICE, SERVICE, ANSWERED)), "it was never translated");
        assert!(!stale(tracked(17, here, here, 0)), "not to a virtual address");
        assert!(!stale(tracked(17, [192, 0, 2, 1], gone, TRANSLATED)), "an external address");
        let without = Ruleset { pools: desired.pools.clone(), ..Ruleset::default() };
        let of_a_pool_that_is_gone = tracked(17, SERVICE, here, TRANSLATED);
        assert!(of_a_pool_that_is_gone.is_stale(&held, &without));
    }

    #[test]
    fn connections_are_only_checked_if_one_can_be_stale() {
        use AffectedConnections::{All, Translated};
        let one = [10, 244, 0, 3];
        let other = [10, 244, 0, 4];
        let none = Ruleset::default();
        let few = rules(&[one]);
        let many = rules(&[one, other]);
        let without_service = Ruleset { virtuals: Default::default(), ..few.clone() };
        for (what, held, desired, affected) in [
            ("a new replica", &few, &many, None),
            ("the same rules", &many, &many, None),
            ("a new service", &without_service, &many, None),
            ("a service without replicas", &rules(&[]), &without_service, None),
            ("a replica that is gone", &many, &few, Some(Translated)),
            ("another replica", &few, &rules(&[other]), Some(Translated)),
            ("a service that is gone", &few, &without_service, Some(Translated)),
            ("no more services", &few, &none, Some(Translated)),
            ("the first services", &none, &few, Some(All)),
        ] {
            assert_eq!(AffectedConnections::by_change(held, desired, true), affected, "{what}");
            let unchecked = AffectedConnections::by_change(held, desired, false);
            assert_eq!(unchecked, Some(All), "{what}, while some may be stale");
        }
        assert_eq!(
            AffectedConnections::by_change(&none, &none, false),
            None,
            "there are no services"
        );
    }

    #[test]
    fn it_is_forgotten_by_the_key_under_which_it_was_listed() {
        let one = tracked(17, SERVICE, [10, 244, 0, 4], TRANSLATED);
        let deletion = one.deletion();
        let deletion = messages(&deletion).next().unwrap().unwrap();
        assert_eq!((deletion.kind, deletion.family()), (DELETE, Some(2)));
        let key = deletion.attributes().unwrap();
        assert_eq!(attribute(key, ORIGINAL).unwrap(), direction(CLIENT, SERVICE, 17));
        assert_eq!(attribute(key, ID).unwrap(), [1, 2, 3, 4]);
    }
}
