//! Reads the kernel's notifications about changes of nf_tables. Pure.

use super::netlink::{self, Message};

/// The group `NFNLGRP_NFTABLES`, the seventh one, as a bit.
pub(super) const NFTABLES: u32 = 1 << 6;
/// The largest datagram. A truncated one counts as a change of our tables.
pub(super) const MAX_DATAGRAM_BYTES: usize = 64 << 10;

/// `NFT_MSG_NEWGEN` of nf_tables. It ends every transaction and concerns no table.
const NEW_GENERATION: u16 = 10 << 8 | 15;
/// `NFPROTO_INET` and `NFPROTO_BRIDGE`.
const INET: u8 = 1;
const BRIDGE: u8 = 7;

/// The tables of this node that may have changed, by family.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct ChangedTables {
    pub(super) inet: bool,
    pub(super) bridge: bool,
}

impl ChangedTables {
    pub(super) const ALL: Self = Self { inet: true, bridge: true };

    /// Returns the tables of this name that a datagram may concern. A malformed one may concern all.
    pub(super) fn from_datagram(bytes: &[u8], table: &str) -> Self {
        let changed = netlink::messages(bytes).map(|message| match message {
            Some(message) => Self::from_message(&message, table),
            None => Self::ALL,
        });
        changed.fold(Self::default(), Self::union)
    }

    /// Attribute 1 of every message about a table or its content is the name of the table.
    fn from_message(message: &Message<'_>, table: &str) -> Self {
        let name = message.attributes().and_then(|all| netlink::attribute(all, 1));
        let name = name.and_then(|name| name.strip_suffix(&[0]));
        let is_other = name.is_some_and(|name| name != table.as_bytes());
        match message.family() {
            _ if is_other || message.kind == NEW_GENERATION => Self::default(),
            Some(INET) => Self { inet: true, bridge: false },
            Some(BRIDGE) => Self { inet: false, bridge: true },
            _ => Self::ALL,
        }
    }

    pub(super) fn union(self, other: Self) -> Self {
        Self { inet: self.inet || other.inet, bridge: self.bridge || other.bridge }
    }

    pub(super) fn any(self) -> bool {
        self.inet || self.bridge
    }
}

/// The tables that a transaction has changed until now.
#[derive(Debug, Default)]
pub(super) struct PendingTransaction {
    changed: ChangedTables,
    /// True once firewalld has changed its table. Its reload flushes the rules of iptables, which the engine then rebuilds.
    has_firewalld: bool,
}

impl PendingTransaction {
    /// Adds a datagram. Returns true if it ends a transaction that may have changed a table of this name. A malformed
    /// one does.
    pub(super) fn add(&mut self, datagram: &[u8], table: &str) -> bool {
        let find = |table| ChangedTables::from_datagram(datagram, table);
        self.has_firewalld |= find("firewalld") == ChangedTables { inet: true, bridge: false };
        let others = ["firewalld", "filter", "raw"].into_iter().filter(|_| self.has_firewalld);
        self.changed = others.chain([table]).map(find).fold(self.changed, ChangedTables::union);
        let ends = |message: Option<Message<'_>>| message.is_none_or(|m| m.kind == NEW_GENERATION);
        netlink::messages(datagram).any(ends) && std::mem::take(&mut self.changed).any()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const INET_ONLY: ChangedTables = ChangedTables { inet: true, bridge: false };
    const BRIDGE_ONLY: ChangedTables = ChangedTables { inet: false, bridge: true };

    fn attribute(kind: u16, value: &[u8]) -> Vec<u8> {
        netlink::encode_attribute(kind, value)
    }

    fn message(kind: u16, family: u8, attributes: &[u8]) -> Vec<u8> {
        netlink::encode_message(10 << 8 | kind, 0, family, attributes)
    }

    /// Returns a message about the elements of a set in this table.
    fn elements(family: u8, table: &[u8]) -> Vec<u8> {
        message(12, family, &[attribute(3, b"x\0"), attribute(1, table)].concat())
    }

    fn generation() -> Vec<u8> {
        message(15, 0, &attribute(1, &[0, 0, 0, 9]))
    }

    fn changed(datagram: &[u8]) -> ChangedTables {
        ChangedTables::from_datagram(datagram, "jaco")
    }

    #[test]
    fn only_messages_about_the_table_concern_it() {
        let inet = elements(INET, b"jaco\0");
        let bridge = elements(BRIDGE, b"jaco\0");
        let theirs = elements(INET, b"filter\0");
        assert_eq!(changed(&inet), INET_ONLY);
        assert_eq!(changed(&bridge), BRIDGE_ONLY);
        assert!(!changed(&theirs).any());
        assert!(!changed(&elements(INET, b"jaco_reference\0")).any());
        assert!(!changed(&generation()).any());
        assert_eq!(changed(&[theirs.clone(), generation(), inet.clone()].concat()), INET_ONLY);
        assert_eq!(changed(&[inet, theirs, bridge].concat()), ChangedTables::ALL);
    }

    #[test]
    fn what_cannot_be_read_may_concern_us() {
        let theirs = elements(INET, b"filter\0");
        for end in 1..theirs.len() {
            assert_eq!(changed(&theirs[..end]), ChangedTables::ALL, "cut after {end} bytes");
        }
        assert_eq!(changed(&message(6, INET, &[])), INET_ONLY, "without a name");
        assert_eq!(changed(&elements(2, b"jaco\0")), ChangedTables::ALL, "another family");
        assert_eq!(changed(&[0; 64]), ChangedTables::ALL, "a length of zero");
    }

    #[test]
    fn a_change_is_complete_when_its_transaction_ends() {
        let ours = elements(INET, b"jaco\0");
        let theirs = elements(INET, b"filter\0");
        let mut pending = PendingTransaction::default();
        let mut add = |datagram: &[u8]| pending.add(datagram, "jaco");
        assert!(!add(&ours) && !add(&theirs), "more may follow");
        assert!(add(&generation()));
        assert!(!add(&theirs) && !add(&generation()), "a transaction of another program");
        assert!(!add(&generation()), "an earlier change is announced once");
        assert!(add(&theirs[..9]), "it could have been the end");
    }
}
