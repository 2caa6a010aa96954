//! Finds the problems of backups, standing copies and failovers.

use std::time::Duration;

use jaco_model::model::{
    CopyId, CopyRole, ExpectedLoss, FailoverPolicy, NodeName, OperatorAction, ProblemKind,
    ProblemSubject, RecoverySource, Remedy, Timestamp, Timetable, VolumeCopy, VolumeRef,
};

use super::{Symptom, nodes::identify_outage, successors::check_successors};
use crate::{
    scheduler::{
        backups::has_better_place, failover::find_failover_blocker, transfers::refuse_node,
    },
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

/// A cause that the problems of several volumes can have in common.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum SharedCause<'a> {
    /// The cluster is too small for a failover.
    TooFewNodes,
    /// Only the volume's own node can store its backups or its copy.
    NoOtherNode,
    /// This node has the standing copy, but takes no volumes.
    UnfitNode(&'a NodeName),
    /// This standing copy is overdue, or cannot be promoted.
    Copy(&'a CopyId),
    /// The backup of this instant has no successor.
    OverdueBackup(Timestamp),
    /// A node has reported this. One full or unreachable target fails the backups of all volumes
    /// with the same report, and the state records nothing else about a failure.
    Report(&'a str),
}

/// The symptom of one volume.
struct VolumeSymptom<'a> {
    symptom: Symptom,
    cause: SharedCause<'a>,
}

pub(super) fn check_volumes(state: &State, now: Timestamp) -> Vec<Symptom> {
    let mut found: Vec<VolumeSymptom<'_>> = Vec::new();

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
        let Some(VolumeSymptom { symptom, cause }) = symptom else { continue };

        // The protection of a volume that no service uses is not urgent.
        if state.dependants_of_volume(record).next().is_none() {
            continue;
        }

        let own_outage = state.node(record.volume.node).and_then(|node| identify_outage(node));
        let copy_node = copy.and_then(|copy| state.node_named(&copy.node));
        let copy_outage = copy_node.and_then(|node| identify_outage(node));
        let same_cause = found.iter().filter(|other| other.cause == cause);
        let outages = own_outage.clone().into_iter().chain(copy_outage);
        let mut origins = outages.chain(same_cause.map(|other| other.symptom.root()));

        // Under the outage of the volume's node, nobody would see why that outage lasts.
        let origin = origins.find(|origin| !is_blocked || Some(origin) != own_outage.as_ref());
        found.push(VolumeSymptom { symptom: symptom.with_origin(origin), cause });
    }

    let mut found: Vec<_> = found.into_iter().map(|volume| volume.symptom).collect();
    found.extend(check_failovers(state, now));
    found.extend(check_successors(state, now));
    found
}

fn list_standing_copies<'a>(
    state: &'a State,
    volume: &VolumeRef,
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
    let subject = ProblemSubject::Volume(volume.id.clone());
    Symptom::new(ProblemKind::Backup, subject, title, since).affecting([&volume.deployment])
}

/// Reports why the services of a volume that is out of reach do not fail over.
fn check_blocked_failover<'a>(
    state: &'a State,
    volume: &VolumeRef,
    now: Timestamp,
) -> Option<VolumeSymptom<'a>> {
    let copy = find_newest_copy(state, volume)?;
    let blocker = find_failover_blocker(state, copy, now)?;
    Some(describe_failover_obstacle(state, volume, copy, blocker, now))
}

/// The state does not say when an obstacle has appeared, so that is left to the problem's record.
fn describe_failover_obstacle<'a>(
    state: &State,
    volume: &VolumeRef,
    copy: &'a VolumeCopy,
    obstacle: String,
    now: Timestamp,
) -> VolumeSymptom<'a> {
    // An obstacle of the cluster or the node comes first, because it stands for other volumes too.
    let unfit = state.node_named(&copy.node).and_then(|node| refuse_node(state, node));
    let (obstacle, cause) = match unfit {
        _ if state.nodes().count() < FailoverPolicy::MIN_NODES => {
            (obstacle, SharedCause::TooFewNodes)
        }
        Some(refusal) => (refusal, SharedCause::UnfitNode(&copy.node)),
        None => (obstacle, SharedCause::Copy(&copy.id)),
    };

    let title = format!("{} cannot fail over", volume.id);
    let symptom =
        describe_volume(volume, title, now).with_advice(obstacle, OperatorAction::ListCopies);
    VolumeSymptom { symptom, cause }
}

fn check_backup<'a>(
    state: &'a State,
    volume: &VolumeRef,
    now: Timestamp,
) -> Option<VolumeSymptom<'a>> {
    let status = state.backup_status(&volume.name)?;
    let policy = state.backup_policy(volume);
    if policy.is_off {
        return None;
    }

    let describe = |verdict: &str, since, cause: &str| {
        let title = format!("The backup of {} {verdict}", volume.id);
        let command = OperatorAction::BackUp { volume: volume.id.clone() };
        describe_volume(volume, title, since).with_advice(cause, command)
    };

    if let Some(error) = &status.error {
        let symptom = describe("has failed", status.attempted_at, error);
        return Some(VolumeSymptom { symptom, cause: SharedCause::Report(error) });
    }
    if let Some(warning) = &status.warning {
        let symptom = describe("needs attention", status.attempted_at, warning);
        return Some(VolumeSymptom { symptom, cause: SharedCause::Report(warning) });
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

    let symptom = describe("is overdue", due, &format!("the last one is from {last}"));
    Some(VolumeSymptom { symptom, cause: SharedCause::OverdueBackup(last) })
}

/// Reports scheduled backups that stay on the disk of their volume, although there are other nodes.
fn check_place<'a>(
    state: &'a State,
    record: &VolumeRecord,
    now: Timestamp,
) -> Option<VolumeSymptom<'a>> {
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
    Some(blame_placement(symptom))
}

/// Reports a standing copy that stays on the disk of its volume, although there are other nodes.
fn check_place_of_copy<'a>(
    state: &'a State,
    volume: &VolumeRef,
    record: &VolumeRecord,
) -> Option<VolumeSymptom<'a>> {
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
    Some(blame_placement(symptom))
}

fn blame_placement(symptom: Symptom) -> VolumeSymptom<'static> {
    let symptom = symptom.with_advice(NO_OTHER_NODE, OperatorAction::ShowProtection);
    VolumeSymptom { symptom, cause: SharedCause::NoOtherNode }
}

fn check_copy<'a>(volume: &VolumeRef, copy: &'a VolumeCopy) -> Option<VolumeSymptom<'a>> {
    let (verdict, report, grace) = match (&copy.error, &copy.reason) {
        (_, Some(loss)) if copy.taken_at.is_none() => ("has vanished", loss, Duration::ZERO),
        (Some(error), _) => ("has failed", error, COPY_RETRY_GRACE),
        _ => return None,
    };
    let title = format!("The copy of {} {verdict}", volume.id);

    let symptom = describe_volume(volume, title, copy.attempted_at).with_grace(grace);
    let symptom = symptom.with_advice(report, OperatorAction::ListCopies);
    Some(VolumeSymptom { symptom, cause: SharedCause::Report(report) })
}

/// Reports a standing copy that protects less than its owner has asked for. If the update of the
/// `standing` copy has failed, that is the cause.
fn check_standby<'a>(
    state: &'a State,
    volume: &VolumeRef,
    standing: Option<&'a VolumeCopy>,
    now: Timestamp,
) -> Option<VolumeSymptom<'a>> {
    let lag = check_lag(state, volume, now)?;
    let Some(failure) = standing.and_then(|copy| check_copy(volume, copy)) else {
        return Some(lag);
    };
    Some(VolumeSymptom { symptom: failure.symptom.with_grace(Duration::ZERO), ..failure })
}

fn check_lag<'a>(
    state: &'a State,
    volume: &VolumeRef,
    now: Timestamp,
) -> Option<VolumeSymptom<'a>> {
    let copy = find_newest_copy(state, volume)?;
    let taken_at = copy.taken_at?;
    if let Some(obstacle) = find_failover_obstacle(state, volume, Some(copy), now) {
        return Some(describe_failover_obstacle(state, volume, copy, obstacle, now));
    }

    let interval = state.own_policy(&volume.deployment, &volume.name).interval?.to_std();
    if measure_lag(state, copy, now)? <= interval + interval.max(COPY_GRACE) {
        return None;
    }
    let title = format!("The copy of {} is overdue", volume.id);
    let symptom = describe_volume(volume, title, taken_at.after(interval));
    let symptom = symptom.with_advice(format!("it is from {taken_at}"), OperatorAction::ListCopies);
    Some(VolumeSymptom { symptom, cause: SharedCause::Copy(&copy.id) })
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
            && state.copy(&transfer.previous_data()).is_none()
            && transfer.volumes.iter().any(|volume| state.used_volume(&volume.name).is_some())
            && now.since(transfer.changed_at) < UNCOPIED_REPORT_TIME;

        let is_reported = awaits_node || is_only_trace;
        if is_reported && !transfer.is_disposal() {
            let since = transfer.changed_at;
            let volumes = &transfer.volumes;
            found.extend(describe_failover(
                state,
                &transfer.previous_data(),
                volumes,
                &transfer.from,
                since,
            ));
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
    id: &CopyId,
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

    let subject = ProblemSubject::Failover(id.as_str().into());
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
