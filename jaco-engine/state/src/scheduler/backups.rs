//! Plans backups of volumes, and decides when they are due.

use jaco_model::model::{
    Node, Replica, ReplicaState, Timestamp, Timetable, VolumeBackupStatus, VolumeRef,
};

use super::transfers::{MAX_RETRY_DELAY, choose_copy_node};
use crate::state::{
    BackupOperation, BackupPlace, State, Transfer, TransferOperation, VolumeRecord, find_coverage,
};

/// Plans the backup of a volume on its node. Unless it is a dump, it includes the volumes that must
/// be of one instant with it.
pub fn plan_backup(
    state: &State,
    record: &VolumeRecord,
    own: &Node,
    seed: &str,
    now: Timestamp,
) -> Transfer {
    let volume = state.volume_ref(record);
    let mut group = state.owned_group(record);
    let mut archived = state.instant_group(record).volumes;
    // No service connects the volumes of a deleted deployment.
    if group.services.is_empty() && archived.contains(&volume) {
        group.volumes.clone_from(&archived);
    }

    let is_dump = state.backup_policy(&volume).is_dump;
    if is_dump {
        group.volumes = vec![volume];
    } else if state.copy_policy(&group.volumes).interval.is_none() {
        group.volumes.retain(|volume| state.has_file_backups(volume));
    }

    // A standing copy has all that is placed together, so that it can be promoted.
    archived.retain(|volume| group.volumes.contains(volume));
    archived.retain(|volume| is_dump || state.has_file_backups(volume));
    if !archived.is_empty() && !state.wants_standing_copy(&group.volumes) {
        group.volumes.clone_from(&archived);
    }

    let to = choose_copy_node(state, &group, own, now).name.clone();
    let archived = archived.into_iter().map(|volume| volume.name.into()).collect();
    let backup = BackupOperation { archived, ..Default::default() };
    let operation =
        if is_dump { TransferOperation::Dump(backup) } else { TransferOperation::Backup(backup) };

    let mut transfer = Transfer::new(seed, operation, group.volumes, own.name.clone(), to);
    transfer.consistency = state.copy_policy(&transfer.volumes).consistency;
    transfer
}

/// Returns the scheduled backup that a node must start next, and its time.
pub fn find_next_backup<'a>(
    state: &'a State,
    own: &Node,
    now: Timestamp,
) -> Option<(Timestamp, &'a VolumeRecord)> {
    let records = state
        .volume_records()
        .filter(|r| r.volume.node == own.id && r.confirmed && !r.volume.removing);
    let scheduled = records.filter_map(|record| {
        let at = find_next_time(state, record, own, now)?;
        let is_used =
            state.dependants_of_volume(record).next().is_some() || is_of_tasks(state, record);
        is_used.then_some((at, &**record))
    });
    scheduled.min_by_key(|(at, _)| *at)
}

/// Returns whether a volume belongs to a service that only runs as a task, so that no revision mounts it.
fn is_of_tasks(state: &State, record: &VolumeRecord) -> bool {
    let name = &record.volume.name;
    let owner = &record.volume.deployment;
    let mut services =
        state.stored_revisions(owner).flat_map(|revision| revision.services.values());
    state.inactive_services(owner).is_some()
        && record.has_data()
        && !record.spare
        && !state.is_anonymous(&state.volume_ref(record))
        && !services.any(|service| service.schedule.volumes.contains(name))
}

fn find_next_time(
    state: &State,
    record: &VolumeRecord,
    own: &Node,
    now: Timestamp,
) -> Option<Timestamp> {
    let volume = &state.volume_ref(record);
    let policy = state.backup_policy(volume);
    let table = Timetable::of(&policy.to_cron_schedule()?)?;
    if state.is_uncopyable(volume) && !policy.is_dump {
        return None;
    }

    // A backup queues behind the update of a standing copy, which might otherwise always come
    // first.
    let mut open =
        state.transfers().filter(|t| t.is_undecided() && !t.operation.is_standing_copy());
    if state.is_awaited_volume(&volume.name)
        || open.any(|t| t.all_volumes().any(|v| v.name == volume.name))
    {
        return None;
    }

    let Some(status) = state.backup_status(&volume.name) else {
        return find_first_time(state, volume, own, now);
    };

    // The newest backup has vanished or is damaged.
    let is_gone = status.taken_at.is_some() && find_coverage(status).is_none();
    // A rollback with data, an adoption or a restored copy has replaced the data in it.
    let is_of_other_data =
        find_coverage(status).is_some_and(|covered| covered.lineage != record.data_lineage().id);
    let is_ready = || {
        let mut users = list_users(state, volume, own).peekable();
        // A dump needs a running database.
        let can_begin = users.peek().is_some() || !policy.is_dump;
        can_begin && !users.any(|replica| is_starting(state, replica))
    };

    let is_needed = is_gone
        || (is_of_other_data && is_ready())
        || has_better_place(state, record, status, own, now);
    if status.error.is_none() && is_needed {
        return Some(now);
    }

    // A clock that was ahead must not suspend the backups.
    let is_plausible = status.attempted_at.since(now) < MAX_RETRY_DELAY;
    let attempted_at = if is_plausible { status.attempted_at } else { Timestamp(0) };
    let last = state.start_of_backup_period(attempted_at);

    let scheduled = table.next_after(last);
    if status.error.is_none() {
        return scheduled;
    }
    let retry = last.after(MAX_RETRY_DELAY);
    Some(scheduled.map_or(retry, |scheduled| scheduled.min(retry)))
}

/// Returns whether a backup would now go to a better place than the last one has: to a new target,
/// or away from the disk to which the volume has moved.
pub(crate) fn has_better_place(
    state: &State,
    record: &VolumeRecord,
    status: &VolumeBackupStatus,
    own: &Node,
    now: Timestamp,
) -> bool {
    if status.taken_at.is_none() {
        return false;
    }
    if state.locate_backup(status) != BackupPlace::Target {
        return true;
    }
    status.find_storing_node() == Some(&own.name)
        && plan_backup(state, record, own, "", now).to != own.name
}

/// Returns the time of a volume's first backup. It shows immediately whether backups work, but
/// waits for a while for the services to start.
fn find_first_time(
    state: &State,
    volume: &VolumeRef,
    own: &Node,
    now: Timestamp,
) -> Option<Timestamp> {
    let must_wait = list_users(state, volume, own).any(|replica| is_starting(state, replica));
    let applied_at = state.active_revision(&volume.deployment)?.at;
    Some(if must_wait { applied_at.after(MAX_RETRY_DELAY) } else { now })
}

fn list_users<'a>(
    state: &'a State,
    volume: &'a VolumeRef,
    own: &'a Node,
) -> impl Iterator<Item = &'a Replica> {
    let replicas = state.replicas_on(own.id).map(|replica| &**replica);
    replicas.filter(|replica| state.mounts_volume(replica, &volume.name))
}

fn is_starting(state: &State, replica: &Replica) -> bool {
    let is_outdated = !state.is_current(replica) && replica.tick.is_none();
    is_outdated
        || matches!(
            replica.observed.state,
            ReplicaState::Pending | ReplicaState::Pulling | ReplicaState::Starting
        )
}
