//! Finds the data that had replaced a volume before its cluster was restored.
//!
//! A restored cluster expects each volume where its backup has it, even if a failover or a restore
//! has replaced it since. A host that was down then still has the replaced data.

use jaco_model::model::{CopyRole, Lineage, StorageName, SucceedingBackup, VolumeCopy};

use super::VolumeRecord;
use crate::state::State;

impl State {
    /// Returns the newest backup of the data that had replaced a volume's.
    pub fn find_succeeding_backup(&self, name: &StorageName) -> Option<&SucceedingBackup> {
        let successor = self.backup_status(name)?.successor.as_deref()?;
        let data = self.find_last_lineage(name)?;

        // A failover, or a restore of this cluster's own backup, only continues the replaced data.
        let is_continued = data.parent.as_ref() == Some(&successor.replaced)
            && data.began_at >= self.restored_at();
        (data.id == successor.replaced || is_continued).then_some(successor)
    }

    /// Returns the newest spare that has succeeded a volume in use.
    pub(crate) fn find_succeeding_spare(&self, used: &VolumeRecord) -> Option<&VolumeRecord> {
        let records = self.volume_records_named(&used.volume.name).map(|record| &**record);
        let spares =
            records.filter(|record| record.spare && record.has_data() && !record.volume.removing);
        let successors = spares.filter(|spare| self.has_succeeded(&spare.data_lineage(), used));
        successors.max_by_key(|spare| spare.data_lineage().began_at)
    }

    /// Returns the newest copy of data that has succeeded a volume in use.
    pub(crate) fn find_succeeding_copy(&self, used: &VolumeRecord) -> Option<&VolumeCopy> {
        let name = &used.volume.name;
        // Nodes report unknown copies as previous data, unless they are diverged.
        let successors = self.list_complete_copies(name).filter(|copy| {
            copy.role == CopyRole::Previous
                && copy.taken_at < Some(self.restored_at())
                && self.has_succeeded(&copy.lineages.of(name), used)
        });
        successors.max_by_key(|copy| copy.taken_at)
    }

    fn has_succeeded(&self, data: &Lineage, used: &VolumeRecord) -> bool {
        let name = &used.volume.name;
        let own = used.data_lineage();
        // Since the restoration, only an operator can have chosen the older data.
        if data.id == own.id || data.began_at >= self.restored_at() {
            return false;
        }

        let backed_up = self.find_succeeding_backup(name).map(|backup| &backup.lineage);
        self.continues_lineage(name, data, &own)
            || backed_up.is_some_and(|successor| self.continues_lineage(name, data, successor))
    }
}
