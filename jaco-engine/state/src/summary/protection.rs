//! Describes how well volumes are protected against the loss of their nodes.

use std::time::Duration;

use jaco_model::model::{
    CopyRole, ExpectedLoss, FailoverPolicy, Feature, Node, NodeCondition, ProtectionGap,
    ProtectionLimit, Replica, StopCause, Timestamp, VolumeBackupStatus, VolumeCopy, VolumeExposure,
    VolumeRef, WriterStatus,
};

use crate::{
    scheduler::disposable::leaves_without_data,
    scheduler::failover::{
        find_automatic_policy, find_missing, measure_loss, plan_failover, refuse_older_data,
    },
    state::State,
};

/// Lists the volumes of services that are less protected than their owner may expect, have failing
/// backups, or have a failover that would not work.
#[must_use]
pub fn protection_gaps(state: &State, now: Timestamp) -> Vec<ProtectionGap> {
    let mut gaps = Vec::new();
    for exposure in state.assess_volumes().iter().filter(|own| !own.services.is_empty()) {
        gaps.extend(find_gaps(state, exposure, now));
    }
    // A global service has its volume on each node.
    gaps.dedup();
    gaps
}

fn find_gaps(state: &State, exposure: &VolumeExposure, now: Timestamp) -> Vec<ProtectionGap> {
    let volume = &exposure.volume;
    let gap = |problem| ProtectionGap { volume: volume.clone(), problem };
    let left_out = |reason| format!("copies and backups leave it out, because {reason}");

    match exposure.limit {
        None | Some(ProtectionLimit::Off) => {}
        Some(limit @ ProtectionLimit::Uncopyable) => {
            let remedy = "`backup: off` in jaco.yaml accepts that";
            return vec![gap(Some(format!("{}; {remedy}", left_out(limit.explain()))))];
        }
        // Whoever schedules backups of all volumes expects them to include these.
        Some(limit @ (ProtectionLimit::GlobalService | ProtectionLimit::HostPath))
            if state.backup_settings().volume_schedule.is_some() =>
        {
            return vec![gap(Some(left_out(limit.explain())))];
        }
        Some(_) => return Vec::new(),
    }

    let wants_backups = exposure.limit.is_none();
    let status = state.backup_status(&volume.name);
    let copy = find_newest_copy(state, volume);
    let mut gaps = Vec::new();

    if wants_backups && let Some(problem) = status.and_then(describe_backup_problem) {
        gaps.push(gap(Some(problem)));
    }
    if let Some(reason) = find_failover_obstacle(state, volume, copy, now) {
        gaps.push(gap(Some(format!("it cannot fail over: {reason}"))));
    }
    if !wants_backups {
        return gaps;
    }

    let has_backup = status.is_some_and(|status| status.taken_at.is_some());
    if !has_backup && copy.is_none() {
        // A gap without a problem says that nothing protects the volume.
        gaps.push(gap(None));
    } else if let Some(node) = &exposure.node
        && exposure.if_node_lost == ExpectedLoss::Everything
    {
        gaps.push(gap(Some(format!("no copy or backup of it would survive the loss of {node}"))));
    } else if exposure.if_all_lost == ExpectedLoss::Everything && state.has_bucket_for_volumes() {
        gaps.push(gap(Some("the bucket has no backup of it yet".to_owned())));
    }
    gaps
}

/// Returns the newest complete standing copy of a volume.
pub(super) fn find_newest_copy<'a>(state: &'a State, volume: &VolumeRef) -> Option<&'a VolumeCopy> {
    state
        .copies()
        .filter(|copy| copy.role == CopyRole::Standing && copy.find_volume(&volume.name).is_some())
        .filter(|copy| copy.taken_at.is_some())
        .max_by_key(|copy| copy.taken_at)
}

fn describe_backup_problem(status: &VolumeBackupStatus) -> Option<String> {
    match &status.error {
        Some(error) => Some(format!("its last backup has failed: {error}")),
        None => status.warning.clone(),
    }
}

/// Returns the reason why a volume that is meant to fail over could not do so now.
pub(super) fn find_failover_obstacle(
    state: &State,
    volume: &VolumeRef,
    copy: Option<&VolumeCopy>,
    now: Timestamp,
) -> Option<String> {
    let FailoverPolicy { max_loss, .. } =
        state.copy_policy(std::slice::from_ref(volume)).failover?;
    if state.nodes().count() < FailoverPolicy::MIN_NODES {
        return Some("the cluster has fewer than three nodes".to_owned());
    }
    let Some(copy) = copy else { return Some("it has no copy yet".to_owned()) };

    let too_old = measure_lag(state, copy, now).filter(|lag| *lag > max_loss.to_std()).map(|_| {
        let taken_at = copy.taken_at.unwrap_or_default();
        format!("its copy is from {taken_at}, which is older than its `max_loss` of {max_loss}")
    });
    plan_failover(state, copy, "", now).err().or(too_old)
}

/// Returns the period of writes that a standing copy may lack, while its services can still write.
pub(super) fn measure_lag(state: &State, copy: &VolumeCopy, now: Timestamp) -> Option<Duration> {
    let source = state.find_copy_source(copy)?;
    let is_falling_behind =
        source.condition.holds_replicas() && !state.writer_status(copy).is_copied();

    copy.taken_at.filter(|_| is_falling_behind).map(|taken_at| now.since(taken_at))
}

/// Explains how a replica can get its data without its node, if that node is down.
pub(super) fn suggest_recovery(state: &State, replica: &Replica, node: &Node) -> Option<String> {
    let is_down = node.condition == NodeCondition::Down;
    if !is_down && !state.supports(Feature::StandbyStatus) {
        return None;
    }

    if leaves_without_data(state, replica, node) {
        return Some("it is disposable, so it is about to start empty on another node".to_owned());
    }

    // A standing copy is usually newer than a backup.
    let mut copies = state.standing_copies_of(replica);
    if let Some(copy) =
        copies.find(|copy| plan_failover(state, copy, "", node.condition_since).is_ok())
    {
        return Some(suggest_failover(state, copy, node));
    }
    if !is_down {
        return None;
    }

    let mut backed_up = state
        .backup_statuses()
        .filter(|status| status.taken_at.is_some())
        .map(|status| &status.volume);
    let volume = backed_up.find(|volume| state.mounts_volume(replica, &volume.name))?;

    if state.supports(Feature::ApplicationRecovery) {
        let deployment = &volume.deployment;
        return Some(format!(
            "`jaco volume restore {deployment} --lost` starts it on its last backup"
        ));
    }

    let id = &volume.id;
    if state.backup_policy(volume).is_dump {
        return Some(format!("`jaco volume export {id} --dump` returns its last dump"));
    }
    Some(format!("`jaco volume restore {id}` starts it on its last backup"))
}

/// Explains what happens to a replica that its node holds, because a volume that fails over has
/// vanished.
pub(super) fn describe_missing_data(state: &State, replica: &Replica) -> Option<String> {
    let is_held =
        |copy: &&VolumeCopy| copy.standby.writers.stop_cause() == Some(StopCause::DataMissing);
    let copy =
        state.copies().filter(is_held).find(|copy| state.writes_to(replica, &copy.volumes))?;
    let source = state.find_copy_source(copy)?;
    let id = &find_missing(state, &copy.volumes)?.id;
    let node = &source.name;

    let policy = find_automatic_policy(state, copy, source, copy.attempted_at);
    let outlook = match (plan_failover(state, copy, "", copy.attempted_at), policy) {
        (Ok(_), Some(FailoverPolicy { after, .. })) => {
            format!("it fails over to {} after {after}", copy.node)
        }
        (Ok(_), None) => {
            let reason =
                refuse_older_data(state, copy, source, copy.attempted_at).unwrap_or_default();
            format!("it does not fail over, because {reason}")
        }
        (Err(reason), _) => format!("it cannot fail over: {reason}"),
    };
    Some(format!(
        "volume {id} no longer exists on {node}; {outlook}; `jaco volume promote {id}` starts it \
         on its copy now, and `jaco volume restore {id}` on a backup"
    ))
}

/// Says when the services of a lost node start on a copy, or how an operator makes them.
fn suggest_failover(state: &State, copy: &VolumeCopy, source: &Node) -> String {
    let id = &copy.volumes[0].id;
    let to = &copy.node;
    let now = source.condition_since;
    if let Some(FailoverPolicy { after, .. }) = find_automatic_policy(state, copy, source, now) {
        return format!("it fails over to {to} after {after}");
    }

    let writers = state.writer_status(copy);
    let effect = if writers.is_copied() {
        "and loses no writes".to_owned()
    } else if writers == WriterStatus::Unattended {
        format!("but make sure first that it no longer runs on {}", source.name)
    } else if source.condition == NodeCondition::Down {
        format!("and loses up to {} of writes", measure_loss(state, copy, source, now))
    } else {
        "with all writes that its node can still send".to_owned()
    };
    let remedy = format!("`jaco volume promote {id}` starts it on {to}, {effect}");

    match refuse_older_data(state, copy, source, now) {
        Some(reason) => format!("it does not fail over, because {reason}; {remedy}"),
        None => remedy,
    }
}
