//! Reads the copies of volumes, and judges what their loss would cost.

use std::iter;

use jaco_model::model::{
    CopyConsistency, CopyId, CopyRole, DeletionCause, Lineage, NodeId, NodeName, StorageName,
    TransferPhase, VolumeCopy, VolumeRef,
};

use super::VolumeRecord;
use crate::state::{Rules, State, Transfer};

/// The order to a node to delete a directory of its copies. Nothing else permits that.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Tombstone {
    /// The node.
    pub node: NodeName,
    /// The name of the directory, which is the id of the copy that it holds.
    pub directory: CopyId,
    /// The reason.
    pub cause: DeletionCause,
}

impl State {
    /// Lists the copies of volumes.
    pub fn copies(&self) -> impl Iterator<Item = &VolumeCopy> {
        self.copies.iter().map(|(_, copy)| &**copy)
    }

    /// Finds a copy.
    pub fn copy(&self, id: &CopyId) -> Option<&VolumeCopy> {
        self.copies.find(id).map(|copy| &**copy)
    }

    /// Returns whether a transfer reads or writes a copy.
    pub fn is_copy_in_use(&self, copy: &VolumeCopy) -> bool {
        self.transfers().any(|transfer| {
            !transfer.has_ended()
                && (transfer.copy == copy.id || transfer.source_copy() == Some(&copy.id))
        })
    }

    /// Returns whether a node has found a later instant in a copy than its row has, because the
    /// original cluster updated it after the backup from which this one was restored.
    pub fn has_missed_update(&self, found: &VolumeCopy) -> bool {
        let Some(row) = self.copy(&found.id) else { return false };
        let has_same_data = row.node == found.node && row.lineages == found.lineages;
        let is_later = row.taken_at.is_some() && row.taken_at < found.taken_at;
        let is_former = found.taken_at < Some(self.restored_at());
        has_same_data && is_later && is_former && self.follows(Rules::V0_1_3)
    }

    /// Returns whether a node has found an earlier instant in a standing copy than its row has. Its
    /// updates may have gone to another disk, while the usual one was not mounted.
    pub fn has_lost_update(&self, found: &VolumeCopy) -> bool {
        let Some(row) = self.copy(&found.id) else { return false };
        let has_same_data = row.node == found.node && row.lineages == found.lineages;
        let is_earlier = found.taken_at.is_some() && found.taken_at < row.taken_at;
        // Otherwise, an update may have ended since the node has looked.
        let is_unchanged = row.attempted_at == found.attempted_at;
        let is_standing = row.role == CopyRole::Standing;
        is_standing && has_same_data && is_earlier && is_unchanged && self.follows(Rules::V0_1_4)
    }

    /// Returns the transfer that is reading a copy, which cannot be updated meanwhile.
    pub fn find_copy_reader(&self, copy: &VolumeCopy) -> Option<&Transfer> {
        self.transfers().find(|transfer| match transfer.phase {
            TransferPhase::Archiving => transfer.copy == copy.id,
            TransferPhase::Copying => transfer.source_copy() == Some(&copy.id),
            _ => false,
        })
    }

    /// Lists the standing copies of exactly these volumes, and of the data that they have now.
    pub fn standing_copies<'a>(
        &'a self,
        volumes: &'a [VolumeRef],
    ) -> impl Iterator<Item = &'a VolumeCopy> {
        self.copies().filter(move |copy| {
            let is_outdated = |volume: &VolumeRef| {
                self.used_volume(&volume.name).is_some()
                    && self.find_original(copy, volume).is_none()
            };
            copy.role == CopyRole::Standing
                && copy.volumes == volumes
                && !volumes.iter().any(is_outdated)
        })
    }

    /// Returns the volume in use that has the lineage of a volume in a copy.
    pub fn find_original(&self, copy: &VolumeCopy, volume: &VolumeRef) -> Option<&VolumeRecord> {
        let copied = copy.lineages.of(&volume.name);
        let mut records = self.volume_records_named(&volume.name).map(|record| &**record);
        records.find(|record| !record.spare && record.data_lineage().id == copied.id)
    }

    /// Returns whether a standing copy has one instant of a volume's group, and also volumes that
    /// an apply has since separated from it. A restore can take a part of a copy, but a failover cannot.
    pub fn exceeds_group(&self, copy: &VolumeCopy, record: &VolumeRecord) -> bool {
        let group = self.data_group(record).volumes;
        let has_group = group.iter().all(|volume| copy.find_volume(&volume.name).is_some());
        let is_usable = copy.taken_at.is_some() && copy.consistency != CopyConsistency::Live;
        has_group && copy.volumes.len() > group.len() && is_usable
    }

    /// Returns whether a copy may be all that is left of some data: it is meant to stay, or one of
    /// its volumes is missing or on a lost node.
    pub fn is_last_copy(&self, copy: &VolumeCopy) -> bool {
        let is_out_of_reach = |record: &VolumeRecord| {
            let node = self.node(record.volume.node);
            let is_lost =
                node.is_some_and(|node| node.name != copy.node && !node.condition.holds_replicas());
            is_lost || (record.confirmed && !record.has_data())
        };

        let mut volumes = copy.volumes.iter();
        match copy.role {
            CopyRole::Previous | CopyRole::Diverged => {
                copy.expires_at.is_none()
                    || volumes
                        .any(|volume| self.used_volume(&volume.name).is_some_and(is_out_of_reach))
            }
            CopyRole::Standing => {
                copy.taken_at.is_some()
                    && volumes
                        .any(|volume| self.find_original(copy, volume).is_none_or(is_out_of_reach))
            }
            _ => false,
        }
    }

    /// Returns the node that must look at a volume before a rule deletes its data in a copy. Only
    /// the volume's own node can see whether the copy has become the last one.
    pub fn find_witness(&self, copy: &VolumeCopy, volume: &VolumeRef) -> Option<NodeId> {
        let may_be_last = matches!(copy.role, CopyRole::Standing | CopyRole::Previous);
        if !may_be_last || !self.follows(Rules::V0_1_3) {
            return None;
        }
        let record = self.used_volume(&volume.name)?;
        record.confirmed.then_some(record.volume.node)
    }

    /// Lists the complete copies of a volume that are not just a step of a transfer.
    pub(super) fn list_complete_copies(&self, name: &str) -> impl Iterator<Item = &VolumeCopy> {
        self.copies().filter(move |copy| {
            matches!(copy.role, CopyRole::Standing | CopyRole::Previous | CopyRole::Diverged)
                && copy.taken_at.is_some()
                && copy.find_volume(name).is_some()
        })
    }

    /// Returns the newest complete copy of a volume, which may have data that was replaced since.
    pub fn find_newest_copy(&self, name: &str) -> Option<&VolumeCopy> {
        self.list_complete_copies(name).max_by_key(|copy| copy.taken_at)
    }

    /// Returns the newest copy of the data that a volume had last. What a restore, a rollback or a
    /// failover has replaced may be newer, but must not come back unless a person names it.
    pub fn find_promotable_copy(&self, name: &StorageName) -> Option<&VolumeCopy> {
        let last = self.find_last_lineage(name);
        let has_last_data = |copy: &&VolumeCopy| match &last {
            Some(last) => self.continues_lineage(name, &copy.lineages.of(name), last),
            None => copy.role != CopyRole::Diverged,
        };
        self.list_complete_copies(name).filter(has_last_data).max_by_key(|copy| copy.taken_at)
    }

    /// Returns the lineage that a volume has, or had last. It is unknown if hosts have brought all
    /// its copies from another cluster.
    pub(crate) fn find_last_lineage(&self, name: &StorageName) -> Option<Lineage> {
        if self.is_awaited_volume(name) {
            return self.backup_status(name)?.lineage.clone();
        }
        match self.used_volume(name) {
            Some(record) if record.confirmed => Some(record.data_lineage()),
            _ => self
                .list_complete_copies(name)
                .find_map(|copy| copy.last_lineages.0.get(name).cloned()),
        }
    }

    /// Returns whether some data of a volume is `ancestor`, or descends from it. A restored cluster
    /// knows the lineages that have begun since its backup only from the copies that it finds.
    pub(crate) fn continues_lineage(
        &self,
        name: &StorageName,
        data: &Lineage,
        ancestor: &Lineage,
    ) -> bool {
        let known = Vec::from_iter(self.copies().filter_map(|other| other.lineages.0.get(name)));
        let find_parent = |child: &&Lineage| {
            known.iter().copied().find(|other| child.parent.as_ref() == Some(&other.id))
        };

        // Lineages are read from disks, so they may form a cycle.
        let mut line = iter::successors(Some(data), find_parent).take(known.len() + 1);
        line.any(|lineage| lineage.refers_to(ancestor))
    }

    /// Lists the deleted volumes that their node must still move into the trash with this id.
    pub fn volumes_bound_for<'a>(
        &'a self,
        id: &'a CopyId,
    ) -> impl Iterator<Item = &'a VolumeRecord> {
        let records = self.volume_records().map(|record| &**record);
        records.filter(move |record| record.disposal.trash.as_ref() == Some(id))
    }

    /// Lists the tombstones of a node.
    pub fn tombstones_on<'a>(&'a self, node: &'a NodeName) -> impl Iterator<Item = &'a Tombstone> {
        self.tombstones.iter().map(|(_, row)| &**row).filter(move |row| row.node == *node)
    }
}

#[cfg(test)]
mod tests;
