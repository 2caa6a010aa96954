//! Explains a volume: its place, its copies, its transfers and its protection.

use jaco_model::model::{
    Explanation, ExplanationSubject, Timestamp, Timetable, VolumeDetails, VolumeRef,
};

use super::{append_reason, begin_explanation, format_recent};
use crate::{
    state::{State, VolumeRecord},
    summary,
};

pub(super) fn explain_volume(
    state: &State,
    record: &VolumeRecord,
    details: &VolumeDetails,
    now: Timestamp,
) -> Explanation {
    let volume = &state.volume_ref(record);
    let subject = ExplanationSubject::Volume(volume.id.clone());
    let mut explanation = begin_explanation(&subject, details.state.as_str().replace('_', " "));

    let node = &details.summary.node;
    // Copies, transfers and backups concern the volume in use.
    if record.spare {
        let id = &volume.id;
        explanation.placement.push(format!("it is a spare on {node}, as {}", details.location()));
        explanation
            .next
            .push(format!("it stays until you run `jaco volume remove {id} --node {node}`"));
        return explanation;
    }

    explanation.placement.push(format!(
        "it is on {node}, as {}; only a move, a restore or a failover takes it elsewhere",
        details.location()
    ));
    for copy in &details.copies {
        let place = format!("{} has a {} copy", copy.node, copy.role);
        explanation.placement.push(append_reason(place, copy.error.as_ref()));
    }

    if state.is_down(node) {
        explanation.waits_for.push(format!("{node} is down"));
    }

    let mut ended = Vec::new();
    for transfer in state.transfers() {
        if !transfer.all_volumes().any(|other| other == volume) {
            continue;
        }

        let name = format!("{} to {}", transfer.kind(), transfer.to);
        if transfer.has_ended() {
            ended.push((transfer.changed_at, format!("{name} {}", transfer.phase)));
        } else {
            explanation.waits_for.push(format!("its {name} is {}", transfer.phase));
        }
    }
    explanation.happened = format_recent(now, ended);

    explanation.next.push(match find_next_backup(state, volume, now) {
        Some(at) => format!("it is backed up at {at}"),
        None => "no backup is scheduled".to_owned(),
    });
    for gap in summary::protection_gaps(state, now) {
        if gap.volume == *volume {
            explanation.next.extend(gap.problem);
        }
    }

    explanation
}

fn find_next_backup(state: &State, volume: &VolumeRef, now: Timestamp) -> Option<Timestamp> {
    let schedule = state.backup_policy(volume).to_cron_schedule()?;
    Timetable::of(&schedule)?.next_after(now)
}
