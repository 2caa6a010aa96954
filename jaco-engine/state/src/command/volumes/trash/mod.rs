//! Sends deleted data to the trash, and empties that.
//!
//! The row of a deleted volume first names a copy. Its node moves the data there and reports that,
//! and only then does its assignment tell it to remove the empty volume.

use std::{collections::BTreeSet, sync::Arc};

use jaco_model::{
    convert::{InvalidMessage, convert_all, parse},
    model::{
        AuditType, CopyId, CopyRole, DeletionCause, DeploymentName, Digest, Identity, NodeId,
        NodeName, StorageName, Volume, VolumeCopy, VolumeRef,
    },
    pb,
};

use super::{
    leftovers::{RETENTION_TIME, keep_for_good},
    records::check_node,
};
use crate::{
    command::{Outcome, rejection::Rejection},
    state::{Disposal, Rules, State, Transaction, VolumeRecord, payload, row::Row},
};

/// Records that a node has moved deleted volumes into its trash.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RecordTrash {
    /// The node.
    pub node: NodeId,
    /// The copy that the rows of the volumes name.
    pub id: CopyId,
    /// The names of the volumes that had a directory to move.
    pub moved: Vec<StorageName>,
}

/// Deletes the trash of volumes, and lets those that are being deleted skip it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PurgeVolumes {
    /// Their owner.
    pub deployment: DeploymentName,
    /// The id or the name of one volume; absent for all.
    pub volume: Option<String>,
    /// Limits it to one node.
    pub node: Option<NodeName>,
}

fn edit_disposal(tx: &mut Transaction<'_>, volume: &Volume, edit: impl FnOnce(&mut Disposal)) {
    let Some(old) = tx.view().volume_record(&volume.name, volume.node) else { return };
    let mut record = VolumeRecord::clone(old);
    edit(&mut record.disposal);
    tx.put_volume_record(record);
}

/// Remembers the operator who deletes a volume. Its removal may begin only with a later entry.
pub(in crate::command) fn note_deleter(tx: &mut Transaction<'_>, volume: &Volume) {
    if tx.view().follows(Rules::V0_1_3) {
        let identity = tx.actor().identity.clone();
        edit_disposal(tx, volume, |disposal| disposal.deleted_by = Some(identity));
    }
}

/// Marks a volume for removal. The volumes of a node that one entry marks share their trash. Spares
/// get another one, or an undelete would bring them back with the others.
pub(in crate::command) fn begin_removal(tx: &mut Transaction<'_>, volume: &Volume) {
    let state = tx.view();
    let Some(old) = state.volume_record(&volume.name, volume.node) else { return };
    let mut record = VolumeRecord::clone(old);
    record.volume = Arc::new(Volume { removing: true, ..volume.clone() });

    if state.follows(Rules::V0_1_3) {
        // The trash needs the key, which may derive from rows that are about to go.
        record.key = state.volume_key(old);
        record.disposal.is_purged |=
            state.preview(&volume.deployment).is_some() && state.is_expendable(old);
        if !record.disposal.is_purged {
            let kind = if record.spare { "spares" } else { "trash" };
            let seed = format!("{kind} {} {} {}", state.index(), volume.node, volume.deployment);
            record.disposal.trash = Some(Digest::of(seed.as_bytes()).short().into());
        }
    }
    tx.put_volume_record(record);
}

/// Takes a volume out of use, and keeps its data in a copy until a person removes that.
pub(in crate::command) fn set_aside(tx: &mut Transaction<'_>, volume: &Volume) {
    edit_disposal(tx, volume, |disposal| disposal.is_set_aside = true);
    begin_removal(tx, volume);
}

/// Takes the deletion of a volume back. `volume` may have another owner.
pub(in crate::command) fn cancel_removal(tx: &mut Transaction<'_>, volume: &Volume) {
    tx.put_volume(Volume { removing: false, ..volume.clone() });
    edit_disposal(tx, volume, |disposal| *disposal = Disposal::default());
}

/// Turns a copy into trash. One that expires earlier keeps its time.
pub(super) fn move_to_trash(
    tx: &mut Transaction<'_>,
    mut copy: VolumeCopy,
    deleted_by: Option<Identity>,
) {
    copy.reason.get_or_insert(format!("it was a {} copy", copy.role));
    copy.role = CopyRole::Trash;
    copy.expires_at.get_or_insert(tx.at().after(RETENTION_TIME));
    copy.error = None;
    copy.deleted_by = deleted_by;
    tx.put_copy(copy);
}

/// Gives the copies of a deleted volume the week that its own data does not get, because that data
/// does not reach the trash. If the data was to be set aside, its newest copy stays for good.
pub(super) fn trash_copies_instead(tx: &mut Transaction<'_>, record: &VolumeRecord) {
    if record.disposal.is_set_aside {
        if let Some(newest) = tx.view().find_promotable_copy(&record.volume.name).cloned() {
            keep_for_good(tx, newest, "the data that a rollback was to set aside is missing");
        }
        return;
    }

    let copies = tx.select_copies(|copy| {
        copy.taken_at.is_some() && copy.find_volume(&record.volume.name).is_some()
    });
    let in_a_week = tx.at().after(RETENTION_TIME);

    for copy in copies {
        if copy.role == CopyRole::Standing {
            move_to_trash(tx, copy, record.disposal.deleted_by.clone());
        } else if copy.role == CopyRole::Previous && copy.expires_at.is_some() {
            // It follows when none of its volumes is in use any more.
            tx.edit_copy(&copy.id, |copy| copy.expires_at = Some(in_a_week));
        }
    }
}

/// Turns the copy of volumes that nobody has deleted into one that stays.
fn describe_as_kept(copy: &mut VolumeCopy) {
    let (role, reason) = if copy.was_in_use {
        (CopyRole::Previous, "only a version that was rolled back has used it")
    } else {
        (CopyRole::Diverged, "its disk has returned after the data was replaced")
    };
    copy.role = role;
    copy.reason = Some(reason.to_owned());
    copy.expires_at = None;
    copy.deleted_by = None;
}

impl RecordTrash {
    pub(in crate::command) fn apply(&self, tx: &mut Transaction<'_>) -> Result<Outcome, Rejection> {
        check_node(tx.view(), self.node)?;
        let state = tx.view().clone();
        let mut trash =
            VolumeCopy::new(&self.id, CopyRole::Trash, &state.node_name(self.node), &[]);
        trash.taken_at = Some(tx.at());
        trash.attempted_at = tx.at();
        trash.expires_at = Some(tx.at().after(RETENTION_TIME));

        let is_set_aside = state.volumes_bound_for(&self.id).any(|row| row.disposal.is_set_aside);
        for record in state.volumes_bound_for(&self.id) {
            let name = &record.volume.name;
            let is_moved = self.moved.contains(name);
            if is_moved {
                trash.volumes.push(state.volume_ref(record));
                trash.lineages.0.insert(name.clone(), record.data_lineage());
                trash.deleted_by.clone_from(&record.disposal.deleted_by);
                trash.was_in_use |= !record.spare;
            }
            let is_saved = is_moved && record.has_data();
            if !record.spare && !is_saved {
                trash_copies_instead(tx, record);
            }
            edit_disposal(tx, &record.volume, |disposal| disposal.trash = None);
        }

        if is_set_aside {
            describe_as_kept(&mut trash);
        } else if !trash.was_in_use {
            trash.reason = Some("it was a spare".to_owned());
        }
        if !trash.volumes.is_empty() {
            tx.put_copy(trash);
        }
        Ok(Outcome::Done)
    }
}

impl PurgeVolumes {
    /// Returns whether it names a volume on a node.
    #[must_use]
    pub fn selects(&self, volume: &VolumeRef, node: &NodeName) -> bool {
        let is_named = |name: &String| volume.id == name.as_str() || volume.name == name.as_str();
        volume.deployment == self.deployment
            && self.volume.as_ref().is_none_or(is_named)
            && self.node.as_ref().is_none_or(|selected| selected == node)
    }

    /// Returns whether it deletes a copy. A copy is deleted whole, so it must name all its volumes.
    #[must_use]
    pub fn empties(&self, copy: &VolumeCopy) -> bool {
        copy.role == CopyRole::Trash
            && copy.volumes.iter().all(|volume| self.selects(volume, &copy.node))
    }

    fn skips_trash(&self, state: &State, record: &VolumeRecord) -> bool {
        let selects = |record: &VolumeRecord| {
            self.selects(&state.volume_ref(record), &state.node_name(record.volume.node))
        };
        let is_next = state.is_deleting_volumes(&self.deployment)
            && !record.adopted
            && !record.volume.external;

        // The node may have moved the volumes that share its trash already.
        let mut sharing = record.disposal.trash.iter().flat_map(|id| state.volumes_bound_for(id));
        (record.volume.removing || is_next) && selects(record) && sharing.all(selects)
    }

    pub(in crate::command) fn apply(&self, tx: &mut Transaction<'_>) -> Result<Outcome, Rejection> {
        let state = tx.view().clone();
        let mut purged = BTreeSet::new();

        for record in state.volume_records().filter(|record| self.skips_trash(&state, record)) {
            if let Some(id) = &record.disposal.trash {
                tx.put_tombstone(&state.node_name(record.volume.node), id, DeletionCause::Purged);
            }
            edit_disposal(tx, &record.volume, |disposal| {
                disposal.is_purged = true;
                disposal.trash = None;
            });
            purged.insert(state.volume_id(record));
        }

        for copy in state.copies().filter(|copy| self.empties(copy)) {
            tx.discard_copy(&copy.id, DeletionCause::Purged);
            purged.extend(copy.volumes.iter().map(|volume| volume.id.clone()));
        }

        for id in purged {
            let facts =
                payload([("deployment", self.deployment.to_string()), ("volume", id.into())]);
            tx.audit(AuditType::VolumePurge, facts);
        }
        Ok(Outcome::Done)
    }
}

impl Row for RecordTrash {
    type Message = pb::RecordTrash;
    fn write(&self) -> pb::RecordTrash {
        pb::RecordTrash {
            node: self.node.0,
            id: self.id.to_string(),
            moved: convert_all(self.moved.clone()),
        }
    }
    fn read(m: pb::RecordTrash) -> Result<Self, InvalidMessage> {
        Ok(Self { node: NodeId(m.node), id: m.id.into(), moved: convert_all(m.moved) })
    }
}

impl Row for PurgeVolumes {
    type Message = pb::PurgeVolumes;
    fn write(&self) -> pb::PurgeVolumes {
        pb::PurgeVolumes {
            deployment: self.deployment.to_string(),
            volume: self.volume.clone(),
            node: self.node.as_ref().map(ToString::to_string),
        }
    }
    fn read(m: pb::PurgeVolumes) -> Result<Self, InvalidMessage> {
        Ok(Self {
            deployment: parse("deployment", &m.deployment)?,
            volume: m.volume,
            node: m.node.map(|node| parse("node", &node)).transpose()?,
        })
    }
}

#[cfg(test)]
mod tests;
