//! Decides whether services can start on a standing copy, and whether they do so by themselves.

use std::time::Duration;

use jaco_model::model::{
    CopyConsistency, FailoverPolicy, Node, Span, Timestamp, TransferKind, TransferPhase,
    VolumeCopy, VolumeRef, VolumeTransfer,
};

use super::{lost::FENCE_MARGIN, transfers::refuse_new_target};
use crate::state::State;

/// The time after which an automatic failover is tried again.
const RETRY_DELAY: Duration = Duration::from_secs(60);

/// Returns the node that has the volumes of a copy.
pub fn find_source<'a>(state: &'a State, copy: &VolumeCopy) -> Option<&'a Node> {
    let volume = state.volume(&copy.volumes.first()?.name)?;
    state.node(volume.node).map(|node| &**node)
}

/// Returns the longest period of writes that a copy lacks, once its `source` is down and has
/// stopped its containers.
pub(crate) fn measure_loss(copy: &VolumeCopy, source: &Node) -> Span {
    let stopped_at = source.condition_since.after(FENCE_MARGIN);
    let loss = stopped_at.since(copy.taken_at.unwrap_or_default());
    // The result is an upper bound, so it is rounded up.
    Span::secs(loss.as_secs() + 1)
}

/// Plans the failover to a standing copy. The node of its volumes need not be down.
///
/// # Errors
/// The reason why the services could not start on the copy.
pub fn plan_failover(
    state: &State,
    copy: &VolumeCopy,
    seed: &str,
) -> Result<VolumeTransfer, String> {
    let nodes = find_source(state, copy).zip(state.node_named(&copy.node));
    let (from, to) =
        nodes.filter(|(from, to)| from.id != to.id).ok_or("no other node has a copy")?;
    let taken_at = copy.taken_at.ok_or("its copy is incomplete")?;
    if copy.consistency == CopyConsistency::Live {
        return Err("its copy is not of one instant".to_owned());
    }

    let record = state.live_volume(&copy.volumes[0].name, &from.name);
    let is_copied = |volumes: &[VolumeRef]| {
        volumes.iter().map(|volume| &volume.name).eq(copy.volumes.iter().map(|volume| &volume.name))
    };
    let group = match record.map(|record| state.data_group(record)) {
        Some(group) if is_copied(&group.volumes) => group,
        _ => return Err("its services also use volumes that are not in its copy".to_owned()),
    };

    for (.., service) in &group.services {
        let written = service.schedule.written_data();
        if let Some(path) = written.iter().find(|data| data.starts_with('/')) {
            return Err(format!("its services also write to {path}"));
        }
    }
    if let Some(reason) = refuse_new_target(state, &group, to) {
        return Err(reason);
    }

    let mut transfer = VolumeTransfer::new(
        seed,
        TransferKind::Failover,
        group.volumes.clone(),
        from.name.clone(),
        to.name.clone(),
    );
    transfer.copy = copy.id.clone();
    transfer.services = group.service_ids();
    transfer.reason = Some(format!(
        "its data is from {taken_at}: up to {} of writes on {} are lost",
        measure_loss(copy, from),
        from.name
    ));
    Ok(transfer)
}

/// Returns the policy under which the services of a lost node start on a copy without an operator.
pub fn find_automatic_policy(
    state: &State,
    copy: &VolumeCopy,
    source: &Node,
) -> Option<FailoverPolicy> {
    // A node that has not joined a restored cluster may still serve the original one.
    let is_fenced =
        copy.fails_over && state.is_down(&source.name) && !state.is_former_member(source.id);
    if !is_fenced {
        return None;
    }

    let policy = state.failover_policy(copy)?;
    if measure_loss(copy, source) > policy.max_loss {
        return None;
    }
    Some(policy)
}

/// Returns the failover that the node of a copy must start now. `measure_outage` returns for how
/// long it has seen a node down.
pub fn plan_automatic_failover(
    state: &State,
    copy: &VolumeCopy,
    now: Timestamp,
    measure_outage: impl FnOnce(&Node) -> Duration,
) -> Option<VolumeTransfer> {
    let source = find_source(state, copy)?;
    let policy = find_automatic_policy(state, copy, source)?;
    let transfer = plan_failover(state, copy, &format!("{} {}", copy.id, state.index())).ok()?;

    let is_recent = |t: &VolumeTransfer| {
        t.is_undecided()
            || (t.phase == TransferPhase::Failed && now.since(t.changed_at) < RETRY_DELAY)
    };
    let is_tried = state.transfers().any(|t| {
        t.kind.is_recovery() && t.to != source.name && t.overlaps(&transfer) && is_recent(t)
    });

    let is_due = measure_outage(source) >= policy.after.to_std();
    if is_due && !is_tried { Some(transfer) } else { None }
}
