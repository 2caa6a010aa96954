//! Checks after each command that the loss of hosts would cost no more than the cluster says.
//!
//! No host is destroyed for that: the files on the other hosts and on the file server are all that
//! would be left.

use jaco_model::model::{NodeName, RecoveryPoint, Timestamp, VolumeBackup, VolumeRef};
use jaco_state::state::StorageCondition;

use super::operator::{Checked, Operator};
use crate::{
    invariants::Violation,
    ledger::files::{self, Write},
};

/// The hosts that are lost.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Disaster {
    OwnNode,
    AllNodes,
}

/// A write that survives a disaster, according to the exposure of its volume.
#[derive(Debug)]
pub(super) struct Promise {
    disaster: Disaster,
    pub(super) volume: VolumeRef,
    pub(super) node: NodeName,
    pub(super) point: RecoveryPoint,
    /// The volume's last write before that point.
    pub(super) write: Write,
}

impl Promise {
    pub(super) fn into_violation(self, finding: &str) -> Violation {
        let Self { disaster, volume, node, point, write } = self;
        let id = volume.id;
        Violation {
            invariant: "the loss of hosts costs no more than the exposure says",
            what: format!("{write:?} of {id} on {node} {finding}, despite {disaster:?}: {point:?}"),
        }
    }
}

impl Operator<'_> {
    /// Returns whether the exposure is up to date. The cluster needs some seconds to notice a fault.
    pub(super) fn is_exposure_current(&self) -> bool {
        self.world.site.is_whole()
            && self.world.site.state().transfers().all(|transfer| transfer.has_ended())
    }

    pub(super) fn list_promises(&self, disaster: Disaster) -> Vec<Promise> {
        let state = self.world.site.state();
        let mut promises = Vec::new();
        for exposure in state.assess_volumes() {
            let loss = match disaster {
                Disaster::OwnNode => exposure.if_node_lost,
                Disaster::AllNodes => exposure.if_all_lost,
            };
            let Some(point) = loss.recovery_point().cloned() else { continue };
            let Some(node) = exposure.node else { continue };

            let volume = exposure.volume;
            if !self.is_own(&volume.deployment) {
                continue;
            }
            // What stands in the place of missing data says nothing about the data, which may have
            // lost these writes elsewhere before its backup.
            let record = state.used_volume(&volume.name);
            let is_missing = record.is_some_and(|row| row.condition == StorageCondition::Missing);
            if is_missing || state.is_awaited_volume(&volume.name) {
                continue;
            }

            let live = files::read(&self.world.site.locate_volume(&node, &volume.name));
            let surely_taken =
                Timestamp(point.taken_at.0 - self.world.site.largest_skew().as_millis() as u64);
            let surely_taken = self.world.site.undo_leaps(surely_taken);
            let last = live
                .into_iter()
                .rfind(|write| self.world.ledger.writes.is_older(*write, surely_taken));
            promises.extend(last.map(|write| Promise { disaster, volume, node, point, write }));
        }
        promises
    }

    pub(super) fn check_exposure(&self, backups: &[VolumeBackup]) -> Checked<()> {
        if !self.is_exposure_current() {
            return Ok(());
        }

        let disasters = [Disaster::OwnNode, Disaster::AllNodes].into_iter();
        let mut promises = disasters.flat_map(|disaster| self.list_promises(disaster));
        match promises.find(|promise| !self.would_survive(promise, backups)) {
            Some(broken) => Err(broken.into_violation("is in no copy or backup that survives")),
            None => Ok(()),
        }
    }

    /// Returns whether a standing copy or a backup that the disaster leaves has the promised write.
    fn would_survive(&self, promise: &Promise, backups: &[VolumeBackup]) -> bool {
        let Promise { disaster, volume, write, .. } = promise;
        let is_spared = |node: &NodeName| *disaster == Disaster::OwnNode && *node != promise.node;

        let state = self.world.site.state();
        let mut copies = state.copies().filter(|copy| is_spared(&copy.node));
        let is_copied = copies.any(|copy| {
            files::read(&self.world.site.locate_in_copy(copy, &volume.name)).contains(write)
        });

        let mut left = backups.iter().filter(|backup| {
            backup.repository.starts_with(self.world.site.locate_share())
                || backup.node.as_ref().is_some_and(is_spared)
        });
        let is_backed_up = left.any(|backup| {
            // The volume may have had another name then.
            let mut ends =
                backup.volumes.iter().filter_map(|stored| Write::from_size(stored.bytes));
            ends.any(|last| self.world.ledger.writes.descends_from(last, *write))
        });
        is_copied || is_backed_up
    }
}
