//! Checks that the loss of a node would cost no more than the cluster says.
//!
//! The nodes need not be destroyed for that: the files and the repositories on the other hosts are
//! all that would be left.

use jaco_api::model::{NodeName, VolumeBackup, VolumeExposure};

use super::{Checked, Operator};
use crate::{
    invariants::Violation,
    ledger::files::{self, Write},
};

impl Operator {
    pub(super) fn check_exposure(&self, backups: &[VolumeBackup]) -> Checked<()> {
        // The cluster needs some seconds to notice a fault.
        let state = self.site.state();
        if !self.site.is_whole() || state.transfers().any(|transfer| !transfer.has_ended()) {
            return Ok(());
        }

        for exposure in state.assess_volumes() {
            let Some(node) = &exposure.node else { continue };
            let Some(point) = exposure.if_node_lost.recovery_point() else { continue };
            let live = files::read(&self.site.locate_volume(node, &exposure.volume.name));
            let owed = live.iter().rfind(|write| self.writes.is_older(**write, point.taken_at));

            if let Some(owed) = owed
                && !self.survives(*owed, &exposure, node, backups)
            {
                let id = &exposure.volume.id;
                return Err(Violation {
                    invariant: "the loss of a node costs no more than its exposure says",
                    what: format!("only {node} has {owed:?} of {id}, despite {point:?}"),
                });
            }
        }
        Ok(())
    }

    /// Returns whether a standing copy or a backup on another node has a write of a volume.
    fn survives(
        &self,
        write: Write,
        exposure: &VolumeExposure,
        own: &NodeName,
        backups: &[VolumeBackup],
    ) -> bool {
        let volume = &exposure.volume;
        let state = self.site.state();
        let mut copies = state.copies().filter(|copy| copy.node != *own);
        let is_copied = copies.any(|copy| {
            files::read(&self.site.locate_in_copy(copy, &volume.name)).contains(&write)
        });

        let is_backed_up =
            backups.iter().filter(|backup| backup.node.as_ref() != Some(own)).any(|backup| {
                // A volume that a node finds again is called after its name in the engine.
                let stored = backup.find_volume(&volume.id).or(backup.find_volume(&volume.name));
                let last = stored.and_then(|own| Write::from_size(own.bytes));
                last.is_some_and(|last| self.writes.descends_from(last, write))
            });
        is_copied || is_backed_up
    }
}
