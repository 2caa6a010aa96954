//! Knows which backups must still exist, by the rules that the operator has applied. Pure.
//!
//! It does not repeat the nodes' retention. It only knows what no rule may delete: the last backups
//! of each volume's history, and recent backups that were taken by hand.

use std::{collections::BTreeMap, time::Duration};

use jaco_model::model::{NodeName, Timestamp, VolumeBackup};

use super::{
    files::Write,
    names::to_ledger_id,
    writes::{History, WriteLedger},
};
use crate::invariants::Violation;

/// The number of backups that a volume without `keep` has at least.
pub(crate) const DEFAULT_KEEP: u32 = 7;
const MANUAL_LIFETIME: Duration = Duration::from_hours(30 * 24);

#[derive(Debug)]
struct SeenBackup {
    taken_at: Timestamp,
    /// Orders the backups, which the times of different clocks cannot.
    sequence: Option<u64>,
    /// Absent if it is on the file server.
    node: Option<NodeName>,
    /// Its volumes with their histories. An empty volume has none.
    volumes: BTreeMap<String, Option<History>>,
    /// The number of rules that had been replaced when it was first seen.
    first_rule: usize,
    is_manual: bool,
    is_kept: bool,
    /// False once it is gone, or a command or a fault has taken it away.
    is_owed: bool,
}

/// The backups that were ever listed.
#[derive(Debug, Default)]
pub(crate) struct BackupLedger {
    seen: BTreeMap<String, SeenBackup>,
    /// The values of `keep` by volume, after each change.
    rules: Vec<BTreeMap<String, u32>>,
    /// True if the cluster was restored, which may bring back any earlier rule.
    has_gone_back: bool,
    /// The last time at which each node has lost its backups, by the clock that was most ahead.
    released_at: BTreeMap<NodeName, Timestamp>,
}

impl BackupLedger {
    pub(crate) fn set_rule(&mut self, volume: &str, keep: u32) {
        let mut rules = self.rules.last().cloned().unwrap_or_default();
        rules.insert(to_ledger_id(volume), keep);
        self.rules.push(rules);
    }

    /// Records a rule that may take effect at any time, or never.
    pub(crate) fn propose_rule(&mut self, volume: &str, keep: u32) {
        let current = self.rules.last().and_then(|rules| rules.get(&to_ledger_id(volume)));
        self.set_rule(volume, keep.min(current.copied().unwrap_or(DEFAULT_KEEP)));
    }

    pub(crate) fn note_cluster_restore(&mut self) {
        self.has_gone_back = true;
    }

    pub(crate) fn add(&mut self, backup: &VolumeBackup, is_manual: bool, writes: &WriteLedger) {
        let volumes = backup.volumes.iter().map(|stored| {
            let history = Write::from_size(stored.bytes).map(|last| writes.history_of(last));
            (to_ledger_id(&stored.volume.id), history)
        });
        let node = backup.node.clone().filter(|_| !backup.is_on_network);
        // Its transfer may end after its node has lost it.
        let released_at = node.as_ref().and_then(|node| self.released_at.get(node));
        let seen = self.seen.entry(backup.id.clone()).or_insert(SeenBackup {
            taken_at: backup.taken_at,
            sequence: backup.sequence,
            node,
            volumes: volumes.collect(),
            first_rule: self.rules.len().saturating_sub(1),
            is_manual,
            is_kept: false,
            is_owed: released_at.is_none_or(|at| *at < backup.taken_at),
        });
        seen.is_manual |= is_manual;
    }

    /// Records that a command keeps a backup for good.
    pub(crate) fn keep(&mut self, id: &str) {
        self.seen.entry(id.to_owned()).and_modify(|backup| backup.is_kept = true);
    }

    /// Records that a command has deleted a backup.
    pub(crate) fn release(&mut self, id: &str) {
        self.seen.entry(id.to_owned()).and_modify(|backup| backup.is_owed = false);
    }

    /// Gives up the backups on a node, because its disk is lost or it was removed by force.
    pub(crate) fn release_node(&mut self, node: &NodeName, now: Timestamp) {
        self.released_at.insert(node.clone(), now);
        for backup in self.seen.values_mut().filter(|backup| backup.node.as_ref() == Some(node)) {
            backup.is_owed = false;
        }
    }

    /// Checks that a node which has left without `--force` had no history's newest backup.
    pub(crate) fn check_departure(
        &mut self,
        node: &NodeName,
        now: Timestamp,
    ) -> Result<(), Violation> {
        for backup in self.seen.values().filter(|b| b.is_owed && b.node.as_ref() == Some(node)) {
            for volume in backup.volumes.keys() {
                if self.count_successors(backup, volume) == Some(0) {
                    return Err(Violation {
                        invariant: "the last backup leaves the cluster only by force",
                        what: format!("{node} had the newest backup of {volume}"),
                    });
                }
            }
        }
        self.release_node(node, now);
        Ok(())
    }

    /// Checks that a rule permits the absence of each backup that a reachable node does not list.
    pub(crate) fn check_listed(
        &mut self,
        listed: &[VolumeBackup],
        is_reachable: impl Fn(&NodeName) -> bool,
        now: Timestamp,
    ) -> Result<(), Violation> {
        let mut gone = Vec::new();
        for (id, backup) in &self.seen {
            let is_expected = backup.is_owed && backup.node.as_ref().is_none_or(&is_reachable);
            if !is_expected || listed.iter().any(|listed| listed.id == *id) {
                continue;
            }
            if let Some(reason) = self.find_reason_to_keep(backup, now) {
                return Err(Violation {
                    invariant: "every backup that a rule keeps exists",
                    what: format!("the backup of {} is gone, although {reason}", backup.taken_at),
                });
            }
            gone.push(id.clone());
        }

        for id in gone {
            self.release(&id);
        }
        Ok(())
    }

    fn find_reason_to_keep(&self, backup: &SeenBackup, now: Timestamp) -> Option<String> {
        for volume in backup.volumes.keys() {
            let Some(successors) = self.count_successors(backup, volume) else { continue };
            let keep = self.find_weakest_rule(backup, volume);
            if successors < keep as usize {
                return Some(format!("{volume} keeps {keep}, and it has {successors} successors"));
            }
        }

        if backup.is_kept {
            return Some("it is kept for good".to_owned());
        }
        if backup.is_manual && now.since(backup.taken_at) < MANUAL_LIFETIME {
            return Some("it was taken by hand".to_owned());
        }
        None
    }

    /// Counts the later backups that may continue a volume's history. Returns `None` if the volume
    /// is empty in this backup.
    fn count_successors(&self, backup: &SeenBackup, volume: &str) -> Option<usize> {
        let history = backup.volumes[volume]?;
        let continues = |later: &Option<History>| match (history, later) {
            (History::From(own), Some(History::From(other))) => own == *other,
            _ => true,
        };
        let locate = |backup: &SeenBackup| (backup.sequence, backup.taken_at);
        let later = self.seen.values().filter(|other| locate(other) > locate(backup));
        Some(later.filter(|other| other.volumes.get(volume).is_some_and(continues)).count())
    }

    /// Returns the lowest `keep` that a volume has had since a backup was taken.
    fn find_weakest_rule(&self, backup: &SeenBackup, volume: &str) -> u32 {
        let first = if self.has_gone_back { 0 } else { backup.first_rule };
        let rules = self.rules[first..].iter().filter_map(|rules| rules.get(volume).copied());
        rules.min().unwrap_or(DEFAULT_KEEP)
    }
}
