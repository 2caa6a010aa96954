//! Changes blocks of addresses: puts unused ones into quarantine, and warns if few are left.

use std::sync::Arc;

use jaco_model::model::{AuditKind, BlockCount, NodeId, Replica, Subnet, SubnetKey};

use super::{Transaction, payload};
use crate::state::subnets::by_node;

/// Usage of all blocks, in percent, at which the audit log gets a warning.
const WARNING_PERCENTAGES: [u64; 2] = [75, 90];

impl Transaction<'_> {
    /// Adds or replaces a block.
    pub(crate) fn put_subnet(&mut self, row: Subnet) {
        self.remove_subnet(&row.key);
        let key = row.key.clone();
        self.state.count_block(row.prefix, row.released.is_some(), true);
        self.state.subnets_by_address.insert(row.prefix, key.clone());
        self.state.subnets_by_node.insert(by_node(&key));
        if let Some(released) = row.released {
            self.state.quarantine.insert((released, key.clone()));
        }
        self.state.subnets.put(key, Arc::new(row));
    }

    /// Removes a block, so that its addresses can be assigned again.
    pub(crate) fn remove_subnet(&mut self, key: &SubnetKey) {
        let Some(old) = self.state.subnets.remove(key) else { return };
        self.state.subnets_by_address.remove(&old.prefix);
        self.state.subnets_by_node.remove(&by_node(key));
        if let Some(released) = old.released {
            self.state.quarantine.remove(&(released, key.clone()));
        }
        self.state.count_block(old.prefix, old.released.is_some(), false);
    }

    /// Records that a replica may have been the last one to need a block, if it changed or was
    /// removed.
    pub(super) fn recheck_subnets(&mut self, old: &Replica, new: Option<&Replica>) {
        let needs =
            |r: &Replica| (r.node, r.container, r.preparation.as_ref().map(|p| p.container));
        if new.map(needs) != Some(needs(old)) {
            self.subnets_to_check.insert((old.id.deployment.clone(), old.node));
        }
    }

    /// Records that a node was removed and needs no blocks any more.
    pub(super) fn recheck_subnets_on(&mut self, node: NodeId) {
        let there = self.state.subnets_on(node).map(|s| (s.key.deployment.clone(), node));
        self.subnets_to_check.extend(there.collect::<Vec<_>>());
    }

    /// Puts the blocks that nothing needs any more into quarantine.
    pub(super) fn release_unused_subnets(&mut self) {
        for (deployment, node) in std::mem::take(&mut self.subnets_to_check) {
            let mut idle = self.state.subnets_of_on(&deployment, node).peekable();
            if idle.peek().is_none() {
                continue;
            }
            let Some(needed) = self.state.needed_networks(&deployment, node) else { continue };
            let idle = idle.filter(|s| s.released.is_none() && !needed.contains(&s.key.network));
            for row in idle.cloned().collect::<Vec<_>>() {
                self.audit_subnet(AuditKind::SubnetReleased, &row);
                let released = Some(self.state.index);
                self.put_subnet(Subnet { released, ..Subnet::clone(&row) });
            }
        }
    }

    /// Records a change of a block in the audit log.
    pub(crate) fn audit_subnet(&mut self, kind: AuditKind, row: &Subnet) {
        let facts = payload([
            ("deployment", row.key.deployment.to_string()),
            ("network", row.key.network.to_string()),
            ("node", self.state.node_name(row.key.node).to_string()),
            ("subnet", row.prefix.to_string()),
        ]);
        self.audit(kind, facts);
    }

    /// Records a warning when the usage of all blocks reaches one of [`WARNING_PERCENTAGES`].
    pub(super) fn warn_if_few_blocks(&mut self) {
        let before = self.blocks_before;
        let now = self.state.blocks();
        let crossed = |at: &&u64| before.percent() < **at && now.percent() >= **at;
        let Some(at) = WARNING_PERCENTAGES.iter().rev().find(crossed) else { return };
        let BlockCount { capacity, taken, quarantined, .. } = now;
        let facts = payload([
            ("percent", at.to_string()),
            ("taken", taken.to_string()),
            ("quarantined", quarantined.to_string()),
            ("capacity", capacity.to_string()),
        ]);
        self.audit(AuditKind::SubnetPoolLow, facts);
    }
}
