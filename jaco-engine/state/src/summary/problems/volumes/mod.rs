//! Finds the problems of backups, standing copies and failovers.

use std::time::Duration;

use jaco_model::model::{
    CopyRole, ExpectedLoss, NodeName, OperatorAction, ProblemKind, ProblemSubject, RecoverySource,
    Remedy, Timestamp, Timetable, VolumeCopy, VolumeRef,
};

use super::{Symptom, nodes::identify_outage, successors::check_successors};
use crate::{
    scheduler::{backups::has_better_place, failover::find_failover_blocker},
    state::{State, TransferOperation, VolumeRecord},
    summary::protection::{find_failover_obstacle, find_newest_copy, measure_lag},
};

/// The time after its schedule at which a backup that has not begun is overdue.
const BACKUP_START_GRACE: Duration = Duration::from_hours(1);
/// The time after its schedule at which a running backup is overdue.
const BACKUP_RUN_GRACE: Duration = Duration::from_hours(24);
/// The shortest time after its interval at which a standing copy is overdue.
const COPY_GRACE: Duration = Duration::from_mins(15);
/// The time for which the update of a copy may fail. An update of its service interrupts it, and the
/// next attempt follows within about a minute.
const COPY_RETRY_GRACE: Duration = Duration::from_mins(3);
/// The time for which a failover is reported that has left no diverged copy to remove.
const UNCOPIED_REPORT_TIME: Duration = Duration::from_hours(24);
/// The reason why a backup or a copy stays on the node of its volume.
const NO_OTHER_NODE: &str =
    "no other node is ready and meets the placement constraints of its services";

pub(super) fn check_volumes(state: &State, now: Timestamp) -> Vec<Symptom> {
    let mut found: Vec<Symptom> = Vec::new();

    // The first volume with a cause stands for the others.
    let records = state.volume_records().filter(|record| !record.spare);
    let mut records: Vec<_> = records.map(|record| (state.volume_ref(record), record)).collect();
    records.sort_by_cached_key(|(volume, _)| state.rank_volume(volume));

    for (volume, record) in records {
        // There are two while the copy changes its node.
        let copy = list_standing_copies(state, &volume).min_by_key(|copy| copy.error.is_none());

        let blocked = check_blocked_failover(state, &volume, now);
        let is_blocked = blocked.is_some();
        let symptom = blocked
            .or_else(|| check_backup(state, &volume, now))
            .or_else(|| check_standby(state, &volume, copy, now))
            .or_else(|| check_copy(&volume, copy?))
            .or_else(|| check_place(state, record, now))
            .or_else(|| check_place_of_copy(state, &volume, record));
        let Some(symptom) = symptom else { continue };

        // The protection of a volume that no service uses is not urgent.
        if state.dependants_of_volume(record).next().is_none() {
            continue;
        }

        // Under the outage of the volume's node, nobody would see why that outage lasts.
        let own_node = if is_blocked { None } else { state.node(record.volume.node) };
        let copy_node = copy.and_then(|copy| state.node_named(&copy.node));
        let outage = own_node.into_iter().chain(copy_node).find_map(|node| identify_outage(node));

        // One full or unreachable target fails the backups of all volumes with the same error.
        let same_cause = found.iter().find(|other| other.problem.cause == symptom.problem.cause);

        let origin = outage.or(same_cause.map(Symptom::root));
        found.push(symptom.with_origin(origin));
    }

    found.extend(check_failovers(state, now));
    found.extend(check_successors(state, now));
    found
}

fn list_standing_copies<'a>(
    state: &'a State,
    volume: &'a VolumeRef,
) -> impl Iterator<Item = &'a VolumeCopy> {
    state
        .copies()
        .filter(|copy| copy.role == CopyRole::Standing && copy.find_volume(&volume.name).is_some())
}

pub(super) fn check_drills(state: &State) -> impl Iterator<Item = Symptom> {
    state.drills().filter_map(|drill| {
        let name = &drill.deployment;
        let result = drill.result.as_ref()?;
        let title = format!("The drill of {name} has failed, so its backups may be of no use");

        let subject = ProblemSubject::Drill(name.clone());
        let symptom = Symptom::new(ProblemKind::Backup, subject, title, result.ended_at);
        let command = OperatorAction::Drill { deployment: name.clone() };
        Some(symptom.affecting([name]).with_advice(result.error.as_ref()?, command))
    })
}

fn describe_volume(volume: &VolumeRef, title: String, since: Timestamp) -> Symptom {
    let subject = ProblemSubject::Volume(volume.volume_id());
    Symptom::new(ProblemKind::Backup, subject, title, since).affecting([&volume.deployment])
}

/// Reports why the services of a volume that is out of reach do not fail over.
fn check_blocked_failover(state: &State, volume: &VolumeRef, now: Timestamp) -> Option<Symptom> {
    let blocker = find_failover_blocker(state, find_newest_copy(state, volume)?, now)?;
    Some(describe_failover_obstacle(volume, &blocker, now))
}

/// The state does not say when an obstacle has appeared, so that is left to the problem's record.
fn describe_failover_obstacle(volume: &VolumeRef, obstacle: &str, now: Timestamp) -> Symptom {
    let title = format!("{} cannot fail over", volume.id);
    describe_volume(volume, title, now).with_advice(obstacle, OperatorAction::ListCopies)
}

fn check_backup(state: &State, volume: &VolumeRef, now: Timestamp) -> Option<Symptom> {
    let status = state.backup_status(&volume.name)?;
    let policy = state.backup_policy(volume);
    if policy.is_off {
        return None;
    }

    let describe = |verdict: &str, since, cause: &str| {
        let title = format!("The backup of {} {verdict}", volume.id);
        let command = OperatorAction::BackUp { volume: volume.volume_id() };
        describe_volume(volume, title, since).with_advice(cause, command)
    };

    if let Some(error) = &status.error {
        return Some(describe("has failed", status.attempted_at, error));
    }
    if let Some(warning) = &status.warning {
        return Some(describe("needs attention", status.attempted_at, warning));
    }

    let last = status.taken_at?;
    let timetable = Timetable::of(&policy.to_cron_schedule()?)?;
    let due = timetable.next_after(state.start_of_backup_period(status.attempted_at))?;

    let is_running = state.transfers().any(|transfer| {
        transfer.operation.writes_backup()
            && !transfer.has_ended()
            && transfer.volumes.contains(volume)
    });
    let grace = if is_running { BACKUP_RUN_GRACE } else { BACKUP_START_GRACE };
    if now.since(due) <= grace {
        return None;
    }

    Some(describe("is overdue", due, &format!("the last one is from {last}")))
}

/// Reports scheduled backups that stay on the disk of their volume, although there are other nodes.
fn check_place(state: &State, record: &VolumeRecord, now: Timestamp) -> Option<Symptom> {
    let status = state.backup_status(&record.volume.name)?;
    let own = state.node(record.volume.node)?;
    if status.find_storing_node() != Some(&own.name) || state.servers().count() == 1 {
        return None;
    }

    let exposure = state.assess_volume(record);
    let volume = &exposure.volume;
    state.backup_policy(volume).schedule?;
    // Otherwise, the next backup is due now, and ends this.
    let is_lasting = !has_better_place(state, record, status, own, now);
    if exposure.if_node_lost != ExpectedLoss::Everything || !is_lasting {
        return None;
    }

    let title = format!("{} has both {} and its only backups", own.name, volume.id);
    let symptom = describe_volume(volume, title, status.attempted_at);
    Some(symptom.with_advice(NO_OTHER_NODE, OperatorAction::ShowProtection))
}

/// Reports a standing copy that stays on the disk of its volume, although there are other nodes.
fn check_place_of_copy(
    state: &State,
    volume: &VolumeRef,
    record: &VolumeRecord,
) -> Option<Symptom> {
    let own = state.node_name(record.volume.node);
    let mut points = state.list_recovery_points(record);
    points.retain(|point| point.source == RecoverySource::Copy);
    let survives = points.iter().any(|point| point.node.as_ref() != Some(&own));

    // If a successor fails, that is reported instead.
    let is_leaving = list_standing_copies(state, volume).any(|copy| copy.taken_at.is_none());
    if survives || is_leaving || state.servers().count() == 1 {
        return None;
    }

    let title = format!("{own} has both {} and its standing copy", volume.id);
    let symptom = describe_volume(volume, title, points.first()?.taken_at);
    Some(symptom.with_advice(NO_OTHER_NODE, OperatorAction::ShowProtection))
}

fn check_copy(volume: &VolumeRef, copy: &VolumeCopy) -> Option<Symptom> {
    let (verdict, cause, grace) = match (&copy.error, &copy.reason) {
        (_, Some(loss)) if copy.taken_at.is_none() => ("has vanished", loss, Duration::ZERO),
        (Some(error), _) => ("has failed", error, COPY_RETRY_GRACE),
        _ => return None,
    };
    let title = format!("The copy of {} {verdict}", volume.id);

    let symptom = describe_volume(volume, title, copy.attempted_at).with_grace(grace);
    Some(symptom.with_advice(cause, OperatorAction::ListCopies))
}

/// Reports a standing copy that protects less than its owner has asked for. If the update of the
/// `standing` copy has failed, that is the cause.
fn check_standby(
    state: &State,
    volume: &VolumeRef,
    standing: Option<&VolumeCopy>,
    now: Timestamp,
) -> Option<Symptom> {
    let symptom = check_lag(state, volume, now)?;
    let failure = standing.and_then(|copy| check_copy(volume, copy));
    Some(failure.map_or(symptom, |failure| failure.with_grace(Duration::ZERO)))
}

fn check_lag(state: &State, volume: &VolumeRef, now: Timestamp) -> Option<Symptom> {
    let copy = find_newest_copy(state, volume)?;
    let taken_at = copy.taken_at?;
    if let Some(obstacle) = find_failover_obstacle(state, volume, Some(copy), now) {
        return Some(describe_failover_obstacle(volume, &obstacle, now));
    }

    let interval = state.own_policy(&volume.deployment, &volume.name).interval?.to_std();
    if measure_lag(state, copy, now)? <= interval + interval.max(COPY_GRACE) {
        return None;
    }
    let title = format!("The copy of {} is overdue", volume.id);
    let symptom = describe_volume(volume, title, taken_at.after(interval));
    Some(symptom.with_advice(format!("it is from {taken_at}"), OperatorAction::ListCopies))
}

/// Reports each failover until an operator has removed its diverged copy, or for a day if it has none.
fn check_failovers(state: &State, now: Timestamp) -> Vec<Symptom> {
    let mut found = Vec::new();

    // The transfer stays open until the lost node returns.
    for transfer in state.transfers() {
        let TransferOperation::Failover(failover) = &transfer.operation else { continue };

        let awaits_node = transfer.has_succeeded() && !transfer.has_ended();
        let is_only_trace = transfer.has_succeeded()
            && (failover.has_vanished_source || state.has_left_spare(transfer))
            && state.copy(&transfer.id).is_none()
            && transfer.volumes.iter().any(|volume| state.used_volume(&volume.name).is_some())
            && now.since(transfer.changed_at) < UNCOPIED_REPORT_TIME;

        let is_reported = awaits_node || is_only_trace;
        if is_reported && !transfer.is_disposal() {
            let since = transfer.changed_at;
            let volumes = &transfer.volumes;
            found.extend(describe_failover(state, &transfer.id, volumes, &transfer.from, since));
        }
    }

    // The node's data then becomes a copy with the id of the transfer, so the problem continues.
    for copy in state.copies().filter(|copy| copy.role == CopyRole::Diverged) {
        let since = copy.taken_at.unwrap_or_default();
        found.extend(describe_failover(state, &copy.id, &copy.volumes, &copy.node, since));
    }

    found
}

fn describe_failover(
    state: &State,
    id: &str,
    volumes: &[VolumeRef],
    from: &NodeName,
    since: Timestamp,
) -> Option<Symptom> {
    let main = state.choose_main_volume(volumes)?;
    let failover = state.transfer(id).filter(|transfer| transfer.operation.is_failover());
    let loss = failover.and_then(|transfer| transfer.reason.clone());
    let mut cause =
        loss.unwrap_or_else(|| format!("its last writes are in the diverged copy {id}"));
    if failover.is_some_and(|transfer| transfer.has_ended() && state.has_left_spare(transfer)) {
        cause.push_str(&format!("; `jaco volume list` shows the old data on {from} as a spare"));
    }

    // A source that confirms the assumed loss removes it.
    let is_correction = failover.is_some_and(|transfer| {
        transfer.has_ended() && transfer.operation.assumed_loss().is_some()
    });

    let subject = ProblemSubject::Failover(id.into());
    let title = if state.copy(id).is_some_and(|copy| copy.reason.is_some()) {
        format!("{from} has writes that {} lacks", main.id)
    } else if is_correction {
        format!("{} has failed over from {from}, and may have lost more than announced", main.id)
    } else {
        format!("{} has failed over from {from}", main.id)
    };

    // The copy exists once the node has returned.
    let removal = state.copy(id).map(|_| {
        let effect = "ends this and gives up those writes; export what you need first";
        Remedy::new(OperatorAction::RemoveCopy { copy: id.into() }, effect)
    });
    let symptom = Symptom::new(ProblemKind::Failover, subject, title, since)
        .with_advice(cause, OperatorAction::ListCopies)
        .with_remedies(removal)
        .affecting([&main.deployment]);
    Some(Symptom { is_correction, ..symptom })
}

#[cfg(test)]
mod tests;
