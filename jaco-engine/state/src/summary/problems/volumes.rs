//! Finds the problems of backups, standing copies and failovers.

use std::time::Duration;

use jaco_model::model::{
    CopyRole, CronSchedule, ProblemKind, Timestamp, Timetable, TransferKind, VolumeRef,
};

use super::{Symptom, cluster::identify_outage};
use crate::state::State;

/// The time after its schedule at which a backup is overdue, if it has not begun and if it has.
const BACKUP_GRACE: [Duration; 2] = [Duration::from_hours(1), Duration::from_hours(24)];

pub(super) fn check_volumes(state: &State, now: Timestamp) -> Vec<Symptom> {
    let mut found: Vec<Symptom> = Vec::new();
    for record in state.volume_records().filter(|record| !record.spare) {
        let volume = state.volume_ref(record);
        let copy = state.copies().find(|copy| {
            copy.role == CopyRole::Standing && copy.find_volume(&volume.name).is_some()
        });
        let of_copy = || {
            copy.and_then(|copy| {
                Some((
                    "copy",
                    "has failed",
                    copy.taken_at.unwrap_or(copy.attempted_at),
                    copy.error.clone()?,
                ))
            })
        };
        let Some((noun, verdict, since, cause)) =
            check_backup(state, &volume, now).or_else(of_copy)
        else {
            continue;
        };
        if state.dependants_of_volume(record).next().is_some() {
            let VolumeRef { id, deployment, .. } = &volume;
            let command = if noun == "copy" {
                "jaco volume copies".to_owned()
            } else {
                format!("jaco volume backup {} --wait", quote(id))
            };
            let mut symptom = Symptom::new(
                ProblemKind::Backup,
                format!("volume/{id}"),
                format!("The {noun} of {id} {verdict}"),
                since,
            )
            .with_advice(&cause, command)
            .with_impact([deployment], false);
            let nodes = [
                state.node(record.volume.node),
                copy.and_then(|copy| state.node_named(&copy.node)),
            ];
            let alike =
                || found.iter().find(|other| other.problem.cause == cause).map(Symptom::root);
            symptom.origin =
                nodes.into_iter().flatten().find_map(|node| identify_outage(node)).or_else(alike);
            found.push(symptom);
        }
    }
    found.extend(check_failovers(state));
    found
}

/// Makes the id of a volume, which may contain a path, safe to paste into a shell.
fn quote(id: &str) -> String {
    if id.chars().all(|c| c.is_alphanumeric() || "/._-:".contains(c)) {
        id.to_owned()
    } else {
        format!("'{}'", id.replace('\'', r"'\''"))
    }
}

fn check_backup(
    state: &State,
    volume: &VolumeRef,
    now: Timestamp,
) -> Option<(&'static str, &'static str, Timestamp, String)> {
    let status = state.backup_status(&volume.name)?;
    let policy = Some(state.backup_policy(volume)).filter(|policy| !policy.is_off)?;
    if let Some(cause) = status.error.clone().or(status.warning.clone()) {
        return Some((
            "backup",
            if status.error.is_some() { "has failed" } else { "needs attention" },
            status.attempted_at,
            cause,
        ));
    }
    let last = status.taken_at?;
    let is_running = state
        .transfers()
        .any(|t| t.kind.is_backup() && !t.has_ended() && t.volumes.contains(volume));
    let due =
        Timetable::of(&CronSchedule::new(policy.schedule?))?.next_after(status.attempted_at)?;
    (now.since(due) > BACKUP_GRACE[usize::from(is_running)])
        .then(|| ("backup", "is overdue", due, format!("the last one is from {last}")))
}

fn check_failovers(state: &State) -> impl Iterator<Item = Symptom> {
    let open = state
        .transfers()
        .filter(|t| t.kind == TransferKind::Failover && t.has_succeeded() && !t.has_ended());
    let diverged = state.copies().filter(|copy| copy.role == CopyRole::Diverged);
    let all = open
        .map(|t| (&t.id, &t.volumes, &t.from, t.changed_at))
        .chain(diverged.map(|c| (&c.id, &c.volumes, &c.node, c.taken_at.unwrap_or_default())));
    all.filter_map(|(id, volumes, from, since)| {
        let first = volumes.first()?;
        let loss = state.transfer(id).and_then(|t| t.reason.clone());
        let symptom = Symptom::new(
            ProblemKind::Failover,
            format!("failover/{id}"),
            format!("{} has failed over from {from}", first.id),
            since,
        );
        Some(
            symptom
                .with_advice(
                    loss.unwrap_or(format!("its last writes are in the diverged copy {id}")),
                    "jaco volume copies",
                )
                .with_impact([&first.deployment], false),
        )
    })
}
