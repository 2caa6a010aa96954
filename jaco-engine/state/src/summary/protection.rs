//! Describes how well volumes are protected against the loss of their nodes.

use jaco_model::model::{CopyRole, FailoverPolicy, Node, ProtectionGap, Replica, VolumeRef};

use crate::{
    scheduler::failover::{find_automatic_policy, measure_loss, plan_failover},
    state::State,
};

/// Lists the volumes of services that have no protection, failing backups, or a failover that would not work.
#[must_use]
pub fn protection_gaps(state: &State) -> Vec<ProtectionGap> {
    let mut gaps = Vec::new();
    for record in state
        .volume_records()
        .filter(|r| r.confirmed && state.dependants_of_volume(r).next().is_some())
    {
        let volume = state.volume_ref(record);
        let is_off = state.backup_policy(&volume).is_off;
        let status = state.backup_status(&volume.name);
        let copies = state
            .copies()
            .filter(|c| c.role == CopyRole::Standing && c.find_volume(&volume.name).is_some());
        let copy = copies.filter(|copy| copy.taken_at.is_some()).max_by_key(|copy| copy.taken_at);
        let of_backups = status.filter(|_| !is_off).and_then(|status| {
            status
                .error
                .as_ref()
                .map(|error| format!("its last backup has failed: {error}"))
                .or(status.warning.clone())
        });
        let of_failover =
            state.copy_policy(std::slice::from_ref(&volume)).failover.and_then(|_| match copy {
                _ if state.nodes().count() < FailoverPolicy::MIN_NODES => {
                    Some("the cluster has fewer than three nodes".to_owned())
                }
                Some(copy) => plan_failover(state, copy, "").err(),
                None => Some("it has no copy yet".to_owned()),
            });
        let problems = of_backups
            .into_iter()
            .chain(of_failover.map(|reason| format!("it cannot fail over: {reason}")));
        let is_bare =
            !is_off && copy.is_none() && status.is_none_or(|status| status.taken_at.is_none());
        let all = problems.map(Some).chain(is_bare.then_some(None));
        gaps.extend(all.map(|problem| ProtectionGap { volume: volume.clone(), problem }));
    }
    gaps
}

/// Explains how a replica can get its data without its node, which is down.
pub(super) fn suggest_recovery(state: &State, replica: &Replica, node: &Node) -> Option<String> {
    state.is_down(&node.name).then_some(())?;
    if let Some(copy) =
        state.standing_copies_of(replica).find(|copy| plan_failover(state, copy, "").is_ok())
    {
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
    let mut saved = state
        .backup_statuses()
        .filter(|status| status.taken_at.is_some())
        .map(|status| &status.volume);
    let VolumeRef { id, .. } = saved.find(|volume| state.mounts_volume(replica, &volume.name))?;
    Some(format!("`jaco volume restore {id}` starts it on its last backup"))
}
