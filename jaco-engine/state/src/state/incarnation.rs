//! Keeps the numbers of a restored cluster apart from those of the former one.
//!
//! The former cluster may have gone on after the backup, and may still run. Its containers, networks and keys must never
//! be mistaken for those of the restored cluster. So a restored cluster gives out only numbers that are higher than the
//! time of the restoration, in seconds since 1970. No cluster gives out a number each second for all that time. Only
//! raft indexes and positions of events rise faster: they have a million numbers for each second.

use std::{sync::Arc, time::Duration};

use jaco_model::model::{Deployment, Node, NodeId, Replica, Subnet, SubnetKey, Timestamp, Volume};

use super::{ReplicaVolume, Rules, State, Table, VolumeRecord};

/// Number of raft indexes, and of positions of events, for each second since 1970.
const POSITIONS_PER_SECOND: u64 = 1 << 20;
/// The time for which a restored cluster expects to find data that its backup does not know.
const RESTORE_GRACE: Duration = Duration::from_hours(7 * 24);

/// Returns the first raft index, and the first position of an event, that follows a restoration.
pub(crate) fn first_position(incarnation: u64) -> u64 {
    incarnation.saturating_mul(POSITIONS_PER_SECOND)
}

impl State {
    /// Returns the time at which the cluster was last restored from a backup, in seconds since 1970; 0 if it never was.
    #[must_use]
    pub fn incarnation(&self) -> u64 {
        self.cluster.as_ref().map_or(0, |cluster| cluster.incarnation)
    }

    /// Returns the time of the last restoration, or the start of 1970.
    #[must_use]
    pub fn restored_at(&self) -> Timestamp {
        Timestamp(self.incarnation() * 1000)
    }

    /// Returns whether the cluster was restored within the last week.
    #[must_use]
    pub fn is_recently_restored(&self, now: Timestamp) -> bool {
        self.incarnation() > 0 && now.since(self.restored_at()) < RESTORE_GRACE
    }

    /// Returns whether a number belongs to a node that has not joined since the cluster was restored. Such a node must not be
    /// called as a member: it still belongs to the former cluster.
    #[must_use]
    pub fn is_former_member(&self, node: NodeId) -> bool {
        let restored = self.incarnation();
        restored > 0 && node.0 <= restored
    }

    /// Returns the nodes that have joined since the cluster was restored; all nodes if it never was.
    pub fn members(&self) -> impl Iterator<Item = &Arc<Node>> {
        self.nodes().filter(move |node| !self.is_former_member(node.id))
    }

    /// Returns the number that follows `last`.
    pub(crate) fn next_number(&self, last: u64) -> u64 {
        last.max(self.incarnation()) + 1
    }

    /// Returns the number of a deployment's next revision. A restored deployment skips the numbers that it may have used after
    /// the backup.
    pub(crate) fn next_revision(&self, deployment: &Deployment) -> u64 {
        let is_new = deployment.created_at.0 / 1000 > self.incarnation();
        if is_new && self.follows(Rules::V0_1_2) {
            return deployment.last_revision + 1;
        }
        self.next_number(deployment.last_revision)
    }

    /// Returns the number of the generation that follows `last`. It differs from the first one of any replica.
    pub(crate) fn next_generation(&self, last: u64) -> u64 {
        last.max(self.next_number(0)) + 1
    }

    /// Returns whether a generation is the first one of its replica.
    pub(crate) fn is_first_generation(&self, generation: u64) -> bool {
        generation == 1 || generation == self.next_number(0)
    }

    /// Gives a node another number, together with its replicas, volumes and blocks of addresses. O(state).
    pub(super) fn renumber_node(&mut self, from: NodeId, to: NodeId) {
        let there = |node: &NodeId| *node == from;
        rewrite(&mut self.nodes, |id, row| there(id).then(|| (to, Node { id: to, ..row.clone() })));
        rewrite(&mut self.replicas, |id, row| {
            there(&row.node).then(|| (id.clone(), Replica { node: to, ..row.clone() }))
        });
        rewrite(&mut self.failed_replicas, |key, row| {
            there(&row.node).then(|| (key.clone(), Replica { node: to, ..row.clone() }))
        });
        rewrite(&mut self.volumes, |(name, node), row| {
            there(node).then(|| {
                let volume = Arc::new(Volume { node: to, ..Volume::clone(&row.volume) });
                ((name.clone(), to), VolumeRecord { volume, ..row.clone() })
            })
        });
        // The node may have got more volumes after the backup.
        self.inventoried_nodes.remove(&from);
        rewrite(&mut self.replica_volumes, |key, row| {
            there(&row.node).then(|| (key.clone(), ReplicaVolume { node: to, ..row.clone() }))
        });
        rewrite(&mut self.subnets, |key, row| {
            there(&key.node).then(|| {
                let key = SubnetKey { node: to, ..key.clone() };
                (key.clone(), Subnet { key, ..row.clone() })
            })
        });
        rewrite(&mut self.closed_listeners, |id, row| there(id).then(|| (to, row.clone())));
        rewrite(&mut self.deployments, |name, row| {
            let mut runs = row.ticks.values().flat_map(|ticks| &ticks.runs);
            runs.any(|run| run.node == Some(from)).then(|| {
                let mut row = row.clone();
                let runs = row.ticks.values_mut().flat_map(|ticks| &mut ticks.runs);
                for run in runs.filter(|run| run.node == Some(from)) {
                    run.node = Some(to);
                }
                (name.clone(), row)
            })
        });
        self.rebuild_indexes();
    }
}

/// Replaces the rows for which `change` returns another key and row.
fn rewrite<K: Ord + Clone, V>(table: &mut Table<K, V>, change: impl Fn(&K, &V) -> Option<(K, V)>) {
    let changed: Vec<_> =
        table.iter().filter_map(|(key, row)| Some((key.clone(), change(key, row)?))).collect();
    for (former, (key, row)) in changed {
        table.remove(&former);
        table.put(key, Arc::new(row));
    }
}
