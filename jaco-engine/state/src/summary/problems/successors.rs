//! Finds the volumes of a restored cluster whose services have returned to replaced data.

use jaco_model::model::{
    OperatorAction, ProblemKind, ProblemSubject, Remedy, Timestamp, VolumeRef,
};

use super::Symptom;
use crate::state::{State, VolumeRecord};

/// The length of restic's short ids.
const BACKUP_ID_CHARS: usize = 8;

/// A place that has the writes which a volume lacks.
struct NewerData {
    /// The subject of the problem's title.
    holder: String,
    /// The instant of its last write, as far as that is known.
    instant: Timestamp,
    remedy: Remedy,
    /// Says how the problem ends without the remedy.
    dismissal: String,
}

pub(super) fn check_successors(state: &State, now: Timestamp) -> Vec<Symptom> {
    if state.incarnation() == 0 {
        return Vec::new();
    }

    let records = state.volume_records().filter(|record| {
        // The recovery of lost data has its own advice.
        state.dependants_of_volume(record).next().is_some()
            && record.has_data()
            && !state.has_lost_data(&state.volume_ref(record))
    });
    records.filter_map(|record| check_volume(state, record, now)).collect()
}

fn check_volume(state: &State, record: &VolumeRecord, now: Timestamp) -> Option<Symptom> {
    let volume = state.volume_ref(record);
    let candidates = [
        describe_backup(state, &volume, now),
        describe_copy(state, &volume, record),
        describe_spare(state, &volume, record),
    ];
    // Of two that show the same instant, this takes the later one in the list.
    let newest = candidates.into_iter().flatten().max_by_key(|successor| successor.instant)?;

    let title = format!("{} has writes that {} lacks", newest.holder, volume.id);
    let cause = format!(
        "its data was replaced after the backup from which the cluster was restored; if you do \
         not need those writes, {}",
        newest.dismissal
    );
    let subject = ProblemSubject::ReplacedData(volume.id.clone());
    let symptom = Symptom::new(ProblemKind::Failover, subject, title, state.restored_at());
    Some(symptom.affecting([&volume.deployment]).with_advice(cause, newest.remedy))
}

fn describe_backup(state: &State, volume: &VolumeRef, now: Timestamp) -> Option<NewerData> {
    if !state.is_recently_restored(now) {
        return None;
    }

    let successor = state.find_succeeding_backup(&volume.name)?;
    // The newest backup may be of the replaced data by now, so the command names this one.
    let backup = format!("{:.BACKUP_ID_CHARS$}", successor.id).into();
    let action = OperatorAction::RestoreBackup { volume: volume.id.clone(), backup };
    Some(NewerData {
        holder: "A backup".to_owned(),
        instant: successor.taken_at,
        remedy: Remedy::new(action, describe_restore(successor.taken_at)),
        dismissal: "this ends a week after the restore".to_owned(),
    })
}

fn describe_copy(state: &State, volume: &VolumeRef, record: &VolumeRecord) -> Option<NewerData> {
    let copy = state.find_succeeding_copy(record)?;
    let instant = copy.taken_at?;
    let action = OperatorAction::RestoreCopy { volume: volume.id.clone(), copy: copy.id.clone() };
    Some(NewerData {
        holder: format!("A copy on {}", copy.node),
        instant,
        remedy: Remedy::new(action, describe_restore(instant)),
        dismissal: format!("`jaco volume remove {}` deletes the copy", copy.id),
    })
}

fn describe_spare(state: &State, volume: &VolumeRef, record: &VolumeRecord) -> Option<NewerData> {
    let spare = state.find_succeeding_spare(record)?;
    let node = state.node_name(spare.volume.node);

    // It was in use until the end, unless it was replaced in turn.
    let data = spare.data_lineage();
    let backup = state.find_succeeding_backup(&volume.name);
    let is_replaced = state
        .find_succeeding_copy(spare)
        .is_some_and(|copy| copy.lineages.of(&volume.name).refers_to(&data))
        || backup.is_some_and(|covered| covered.lineage.parent.as_ref() == Some(&data.id));

    let action = OperatorAction::Adopt { volume: volume.id.clone(), node: node.clone() };
    Some(NewerData {
        holder: node.to_string(),
        instant: if is_replaced { data.began_at } else { state.restored_at() },
        remedy: Remedy::new(action, "uses that data, and keeps the current data as a spare"),
        dismissal: format!("`jaco volume remove {} --node {node}` deletes the spare", volume.id),
    })
}

fn describe_restore(instant: Timestamp) -> String {
    format!("uses the data of {instant}, and keeps the current data for a week")
}
