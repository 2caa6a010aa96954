//! Describes how well volumes are protected against the loss of their nodes.

use std::time::Duration;

use jaco_model::model::{
    CopyRole, ExpectedLoss, FailoverPolicy, Node, NodeCondition, OperatorAction, ProtectionGap,
    ProtectionLimit, Remedy, Replica, StopCause, Timestamp, VolumeBackupStatus, VolumeCopy,
    VolumeExposure, VolumeRef, WriterStatus,
};

use crate::{
    scheduler::disposable::leaves_without_data,
    scheduler::failover::{
        find_automatic_policy, find_failover_blocker, find_missing, measure_loss, plan_failover,
        refuse_older_data,
    },
    state::{State, StorageCondition},
};

/// Lists the volumes of services that are less protected than their owner may expect, have failing
/// backups, or have a failover that would not work.
#[must_use]
pub fn protection_gaps(state: &State, now: Timestamp) -> Vec<ProtectionGap> {
    let mut gaps = Vec::new();
    for exposure in state.assess_volumes().iter().filter(|exposed| !exposed.services.is_empty()) {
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
    let refusal = plan_failover(state, copy, "", now).err();
    refusal.or(too_old).or_else(|| find_failover_blocker(state, copy, now))
}

/// Returns the period of writes that a standing copy may lack, while its services can still write.
pub(super) fn measure_lag(state: &State, copy: &VolumeCopy, now: Timestamp) -> Option<Duration> {
    let source = state.find_copy_source(copy)?;
    let is_falling_behind =
        source.condition.holds_replicas() && !state.writer_status(copy).is_copied();

    copy.taken_at.filter(|_| is_falling_behind).map(|taken_at| now.since(taken_at))
}

/// The way in which a replica gets its data without its node.
#[derive(Default)]
struct RecoveryAdvice {
    /// What the cluster does by itself, or why it does not.
    outlook: Option<String>,
    remedy: Option<Remedy>,
}

/// Explains how a replica can get its data without its node, if that node is down.
pub(super) fn suggest_recovery(state: &State, replica: &Replica, node: &Node) -> Option<String> {
    let RecoveryAdvice { outlook, remedy } = advise_recovery(state, replica, node)?;
    let parts = outlook.into_iter().chain(remedy.map(|remedy| remedy.to_string()));
    parts.reduce(|outlook, remedy| format!("{outlook}; {remedy}"))
}

/// Lists the actions that would end a replica's wait for its data.
pub(super) fn list_recoveries(state: &State, replica: &Replica) -> Vec<Remedy> {
    if let Some(node) = state.node(replica.node).filter(|node| !node.condition.holds_replicas()) {
        let advice = advise_recovery(state, replica, node).unwrap_or_default();
        return Vec::from_iter(advice.remedy);
    }

    let missing = state.local_volumes_on(replica.node).filter(|record| {
        record.condition == StorageCondition::Missing
            && state.mounts_volume(replica, &record.volume.name)
    });
    let missing: Vec<_> = missing.map(|record| state.volume_ref(record)).collect();
    let lost = state.find_awaited_volume(replica).or_else(|| state.choose_main_volume(&missing));

    // A recovery that is under way needs no advice.
    let is_recovering = |volume: &VolumeRef| {
        state.transfers().any(|transfer| {
            transfer.operation.is_recovery()
                && transfer.is_undecided()
                && transfer.volumes.contains(volume)
        })
    };
    lost.filter(|volume| !is_recovering(volume))
        .map(|volume| state.list_recoveries(volume))
        .unwrap_or_default()
}

fn advise_recovery(state: &State, replica: &Replica, node: &Node) -> Option<RecoveryAdvice> {
    let is_down = node.condition == NodeCondition::Down;
    if leaves_without_data(state, replica, node) {
        let outlook = "it is disposable, so it is about to start empty on another node";
        return Some(RecoveryAdvice { outlook: Some(outlook.to_owned()), remedy: None });
    }

    // A standing copy is usually newer than a backup.
    let now = node.condition_since;
    let find_blocker = |copy| find_failover_blocker(state, copy, now);
    let is_usable =
        |copy| plan_failover(state, copy, "", now).is_ok() && find_blocker(copy).is_none();
    if let Some(copy) = state.standing_copies_of(replica).find(|copy| is_usable(copy)) {
        return advise_failover(state, copy, node);
    }

    let fallback = if is_down { advise_without_failover(state, replica) } else { None };
    let complete = state.standing_copies_of(replica).filter(|copy| copy.taken_at.is_some());
    let Some(blocker) = complete.filter_map(find_blocker).next() else { return fallback };

    let RecoveryAdvice { outlook, remedy } = fallback.unwrap_or_default();
    let rest = outlook.map(|outlook| format!("; {outlook}")).unwrap_or_default();
    Some(RecoveryAdvice { outlook: Some(format!("it cannot fail over: {blocker}{rest}")), remedy })
}

/// Advises a part of a copy, or a backup, for a replica whose node is down.
fn advise_without_failover(state: &State, replica: &Replica) -> Option<RecoveryAdvice> {
    let mut copies = state.standing_copies_of(replica);
    if let Some(remedy) = copies.find_map(|copy| advise_partial_promotion(state, replica, copy)) {
        return Some(RecoveryAdvice { outlook: None, remedy: Some(remedy) });
    }

    let statuses = state.backup_statuses().filter(|status| status.taken_at.is_some());
    let backed_up = statuses.map(|status| &status.volume);
    let volume = state.choose_main_volume(
        backed_up.filter(|volume| state.mounts_volume(replica, &volume.name)),
    )?;
    let status = state.backup_status(&volume.name)?;
    if let Some(store) = status.find_storing_node().filter(|store| state.is_down(store)) {
        let outlook = format!("its last backup cannot be restored while {store} is down");
        return Some(RecoveryAdvice { outlook: Some(outlook), remedy: None });
    }

    let action = OperatorAction::RestoreLost { deployment: volume.deployment.clone() };
    let effect = match state.find_own_backup(&volume.name) {
        Some(time) => format!("starts it on its last backup, and loses the writes since {time}"),
        None => "starts it on a backup, but the newest is of data that was replaced".to_owned(),
    };
    Some(RecoveryAdvice { outlook: None, remedy: Some(Remedy::new(action, effect)) })
}

/// Advises a copy that has more volumes than a replica needs, unless a backup is newer.
fn advise_partial_promotion(state: &State, replica: &Replica, copy: &VolumeCopy) -> Option<Remedy> {
    let mounted = copy.volumes.iter().filter(|volume| state.mounts_volume(replica, &volume.name));
    let volume = state.choose_main_volume(mounted)?;
    let time = copy.taken_at.filter(|at| Some(*at) >= state.find_own_backup(&volume.name))?;
    if state.is_down(&copy.node) || !state.exceeds_group(copy, state.used_volume(&volume.name)?) {
        return None;
    }

    let effect = format!("starts it on {}, and loses the writes since {time}", copy.node);
    Some(Remedy::new(OperatorAction::Promote { volume: volume.id.clone() }, effect))
}

/// Explains what happens to a replica that its node holds, because a volume that fails over has
/// vanished.
pub(super) fn describe_missing_data(state: &State, replica: &Replica) -> Option<String> {
    let is_held =
        |copy: &&VolumeCopy| copy.standby.writers.stop_cause() == Some(StopCause::DataMissing);
    let copy =
        state.copies().filter(is_held).find(|copy| state.writes_to(replica, &copy.volumes))?;
    let source = state.find_copy_source(copy)?;
    let missing = find_missing(state, &copy.volumes)?;
    let id = &missing.id;
    let node = &source.name;

    let policy = find_automatic_policy(state, copy, source, copy.attempted_at);
    let refusal = plan_failover(state, copy, "", copy.attempted_at).err();
    let obstacle = refusal.or_else(|| find_failover_blocker(state, copy, copy.attempted_at));
    let outlook = match (obstacle, policy) {
        (None, Some(FailoverPolicy { after, .. })) => {
            format!("it fails over to {} after {after}", copy.node)
        }
        (None, None) => {
            let reason =
                refuse_older_data(state, copy, source, copy.attempted_at).unwrap_or_default();
            format!("it does not fail over, because {reason}")
        }
        (Some(reason), _) => format!("it cannot fail over: {reason}"),
    };
    let volume = missing.id.clone();
    let promote = OperatorAction::Promote { volume: volume.clone() };
    let mut text = format!(
        "volume {id} no longer exists on {node}; {outlook}; `{promote}` starts it on its copy now"
    );
    if state.backup_status(&missing.name).is_some_and(|status| status.taken_at.is_some()) {
        text.push_str(&format!(", and `{}` on a backup", OperatorAction::Restore { volume }));
    }
    Some(text)
}

/// Says when the services of a lost node start on a copy, or how an operator makes them.
fn advise_failover(state: &State, copy: &VolumeCopy, source: &Node) -> Option<RecoveryAdvice> {
    let volume = state.choose_main_volume(&copy.volumes)?.id.clone();
    let to = &copy.node;
    let now = source.condition_since;
    if let Some(FailoverPolicy { after, .. }) = find_automatic_policy(state, copy, source, now) {
        let outlook = format!("it fails over to {to} after {after}");
        return Some(RecoveryAdvice { outlook: Some(outlook), remedy: None });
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
    let remedy =
        Remedy::new(OperatorAction::Promote { volume }, format!("starts it on {to}, {effect}"));
    let refusal = refuse_older_data(state, copy, source, now);
    let outlook = refusal.map(|reason| format!("it does not fail over, because {reason}"));
    Some(RecoveryAdvice { outlook, remedy: Some(remedy) })
}
