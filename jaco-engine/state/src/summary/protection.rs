//! Describes how well volumes are protected against the loss of their nodes.

use jaco_model::model::{
    CopyRole, FailoverPolicy, Node, ProtectionGap, Replica, VolumeBackupStatus, VolumeCopy,
    VolumeRef,
};

use crate::{
    scheduler::failover::{find_automatic_policy, measure_loss, plan_failover},
    state::State,
};

/// Lists the volumes of services that have no protection, failing backups, or a failover that would
/// not work.
#[must_use]
pub fn protection_gaps(state: &State) -> Vec<ProtectionGap> {
    let mut gaps = Vec::new();
    for record in state.volume_records() {
        if record.confirmed && state.dependants_of_volume(record).next().is_some() {
            gaps.extend(find_gaps(state, &state.volume_ref(record)));
        }
    }
    gaps
}

fn find_gaps(state: &State, volume: &VolumeRef) -> Vec<ProtectionGap> {
    if state.is_in_memory(volume) {
        return Vec::new();
    }

    let wants_backups = !state.backup_policy(volume).is_off;
    let status = state.backup_status(&volume.name);
    let copy = find_newest_copy(state, volume);

    let gap = |problem| ProtectionGap { volume: volume.clone(), problem };
    let mut gaps = Vec::new();

    if wants_backups && let Some(problem) = status.and_then(describe_backup_problem) {
        gaps.push(gap(Some(problem)));
    }

    if let Some(reason) = find_failover_obstacle(state, volume, copy) {
        gaps.push(gap(Some(format!("it cannot fail over: {reason}"))));
    }

    let is_dumped = state.backup_policy(volume).is_dump;
    if wants_backups && !is_dumped && state.is_uncopyable(volume) {
        let problem = "copies and backups leave it out, because it is not a directory that its \
                       node can read; `backup: off` in jaco.yaml accepts that";
        return vec![gap(Some(problem.to_owned()))];
    }

    // A gap without a problem says that nothing protects the volume.
    let has_backup = status.is_some_and(|status| status.taken_at.is_some());
    if wants_backups && !has_backup && copy.is_none() {
        gaps.push(gap(None));
    }

    gaps
}

/// Returns the newest complete standing copy of a volume.
fn find_newest_copy<'a>(state: &'a State, volume: &VolumeRef) -> Option<&'a VolumeCopy> {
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
fn find_failover_obstacle(
    state: &State,
    volume: &VolumeRef,
    copy: Option<&VolumeCopy>,
) -> Option<String> {
    let wants_failover = state.copy_policy(std::slice::from_ref(volume)).failover.is_some();
    if !wants_failover {
        return None;
    }

    if state.nodes().count() < FailoverPolicy::MIN_NODES {
        return Some("the cluster has fewer than three nodes".to_owned());
    }

    match copy {
        Some(copy) => plan_failover(state, copy, "").err(),
        None => Some("it has no copy yet".to_owned()),
    }
}

/// Explains how a replica can get its data without its node, if that node is down.
pub(super) fn suggest_recovery(state: &State, replica: &Replica, node: &Node) -> Option<String> {
    if !state.is_down(&node.name) {
        return None;
    }

    // A standing copy is usually newer than a backup.
    let mut copies = state.standing_copies_of(replica);
    if let Some(copy) = copies.find(|copy| plan_failover(state, copy, "").is_ok()) {
        let id = &copy.volumes[0].id;
        let to = &copy.node;
        let loss = measure_loss(copy, node);
        return Some(match find_automatic_policy(state, copy, node) {
            Some(FailoverPolicy { after, .. }) => format!("it fails over to {to} after {after}"),
            None => format!(
                "`jaco volume promote {id}` starts it on {to}, and loses up to {loss} of writes"
            ),
        });
    }

    let mut backed_up = state
        .backup_statuses()
        .filter(|status| status.taken_at.is_some())
        .map(|status| &status.volume);
    let volume = backed_up.find(|volume| state.mounts_volume(replica, &volume.name))?;

    let id = &volume.id;
    if state.backup_policy(volume).is_dump {
        return Some(format!("`jaco volume export {id} --dump` returns its last dump"));
    }
    Some(format!("`jaco volume restore {id}` starts it on its last backup"))
}
