//! Plans the transfers that restore a safety point.

use std::collections::BTreeMap;

use jaco_manifest::Diagnostic;
use jaco_model::{
    error::{ApiError, ErrorSubcode},
    model::{DeploymentName, Hazard, NodeName, SafetyPoint, VolumeRef, units},
};
use jaco_state::{
    command::{Command, ImageChange},
    state::{
        CloneDestination, SafetyPointPart, State, StorageCondition, StoredSafetyPoint, Transfer,
        TransferOperation,
    },
    summary::updates::describe_safety_point,
    updates::Stranding,
};

use crate::admission::{TransferPlanner, deploy::check_changeable, permit_volumes};

/// A rollback with data that the nodes have not checked yet.
pub(crate) struct DataRollbackPlan {
    pub(crate) point: SafetyPoint,
    pub(crate) transfers: Vec<Transfer>,
    /// The places in which the replaced data stays, by volume.
    pub(crate) set_aside: BTreeMap<String, String>,
    pub(crate) warnings: Vec<Diagnostic>,
}

impl DataRollbackPlan {
    pub(crate) fn to_command(&self, name: &DeploymentName) -> Command {
        let transfers = self.transfers.clone();
        ImageChange::RollBack { revision: self.point.revision, transfers }.into_command(name)
    }
}

/// Plans to restore the safety point of a revision, or else of the last update.
pub(crate) fn plan_data_rollback(
    planner: &TransferPlanner<'_>,
    name: &DeploymentName,
    revision: Option<u64>,
) -> Result<DataRollbackPlan, ApiError> {
    let state = planner.state;
    check_changeable(state, planner.who, name)?;
    let stored = state.find_safety_point(name, revision);
    let stored = stored.ok_or_else(|| refuse_missing(state, name, revision))?;
    permit_volumes(state, planner.who, stored.volumes())?;

    let point = describe_safety_point(state, name, stored);
    if let Some(obstacle) = &point.obstacle {
        let message = format!("cannot restore the safety point of {name}: {obstacle}");
        let hint = "`jaco volume copies` and `jaco volume backups` show what else can be restored";
        return Err(ApiError::from_subcode(ErrorSubcode::SafetyPointUnavailable, message)
            .with("hint", hint));
    }

    let mut plan = DataRollbackPlan {
        point,
        transfers: Vec::new(),
        set_aside: BTreeMap::new(),
        warnings: Vec::new(),
    };
    for part in &stored.parts {
        let mut by_node: BTreeMap<NodeName, Vec<VolumeRef>> = BTreeMap::new();
        for volume in &part.volumes {
            let node = state.choose_restore_node(volume, &part.node);
            planner.check_path(volume, &node)?;

            by_node.entry(node).or_default().push(volume.clone());
        }
        for (node, volumes) in by_node {
            let transfer = plan_transfer(planner.seed, part, node, volumes);
            note_set_aside(state, &transfer, &mut plan.set_aside);
            plan.transfers.push(transfer);
        }
    }

    for record in state.list_added_volumes(name, stored) {
        let id = state.volume_id(record);
        if record.can_be_set_aside() {
            let node = state.node_name(record.volume.node);
            plan.set_aside
                .insert(id.to_string(), format!("a copy on {node}, which does not expire"));
        } else {
            let message = format!("{id} keeps the writes of the newer version, which has added it");
            let hint = "empty it before a later version mounts it again".to_owned();
            plan.warnings.push(Diagnostic::of_data(message, Some(hint)));
        }
    }
    if !plan.transfers.is_empty() {
        plan.warnings.extend(find_stranded_clients(state, name, stored));
    }
    if state.stored_revision(name, stored.revision).is_some_and(|saved| saved.services.is_empty()) {
        let message = "no service will run, because the images of the saved data are unknown";
        let hint = "apply the files that belong to that data".to_owned();
        plan.warnings.push(Diagnostic::of_data(message.to_owned(), Some(hint)));
    }
    if let Some(earlier) = state.find_earlier_safety_point(name, stored) {
        let message = "another failed version had already run on this data".to_owned();
        let revision = earlier.revision;
        let hint = format!("`jaco rollback {name} --with-data --to {revision}` also undoes that");
        plan.warnings.push(Diagnostic::of_data(message, Some(hint)));
    }
    if !stored.left_out.is_empty() {
        let message = format!(
            "the safety point lacks {}, where the writes of the newer version stay",
            units::join(&stored.left_out)
        );
        plan.warnings.push(Diagnostic::of_data(message, None));
    }
    Ok(plan)
}

/// Finds the containers of the undone version for which the rollback could not wait. They may reach
/// the restored database before they are stopped.
fn find_stranded_clients(
    state: &State,
    name: &DeploymentName,
    point: &StoredSafetyPoint,
) -> Vec<Diagnostic> {
    let mut stranded = BTreeMap::<(Stranding, NodeName), Vec<_>>::new();
    for replica in state.replicas_of(name) {
        if let Some(cause) = state.find_stranding(replica, point) {
            stranded.entry((cause, state.node_name(replica.node))).or_default().push(&replica.id);
        }
    }

    let describe = |((cause, node), replicas)| {
        let replicas = units::join(replicas);
        match cause {
            Stranding::NodeDown => Hazard::VolumeInUse.to_warning(
                format!(
                    "{node} is down, so {replicas} may still run the undone version there, and \
                     write to the restored data"
                ),
                format!("wait until {node} is back, or make sure that nothing runs on its host"),
            ),
            Stranding::UpgradeUnfinished => Hazard::VolumeInUse.to_warning(
                format!(
                    "during an upgrade from 0.1.3, the rollback cannot wait for {replicas} to stop \
                     on {node}, so the undone version may write to the restored data"
                ),
                format!("run `jaco stop {name}` first, or finish the upgrade"),
            ),
        }
    };
    stranded.into_iter().map(describe).collect()
}

/// Plans to rename a copy into volumes, or to send it to the node to which they have moved since.
fn plan_transfer(
    seed: &str,
    part: &SafetyPointPart,
    node: NodeName,
    volumes: Vec<VolumeRef>,
) -> Transfer {
    let seed = format!("{seed} {} {node}", part.copy);
    if part.node != node {
        let operation = TransferOperation::Clone {
            source_copy: Some(part.copy.clone()),
            destination: CloneDestination::Group(volumes.clone()),
        };
        return Transfer::new(&seed, operation, volumes, part.node.clone(), node);
    }

    let operation = TransferOperation::Reinstate { has_lost_source: false };
    let mut transfer = Transfer::new(&seed, operation, volumes, part.node.clone(), node);
    transfer.copy.clone_from(&part.copy);
    transfer
}

fn note_set_aside(state: &State, transfer: &Transfer, places: &mut BTreeMap<String, String>) {
    let node = &transfer.to;
    for volume in &transfer.volumes {
        let record = state.live_volume(&volume.name, node).filter(|record| record.has_data());
        let place = match record {
            None => continue,
            Some(own) if own.location().starts_with('/') => {
                format!("{} on {node}, which is no longer mounted", own.location())
            }
            Some(own) if own.condition == StorageCondition::Bound => {
                format!("its `device` on {node}, which is no longer mounted")
            }
            Some(_) => format!("copy {} on {node}", transfer.id),
        };
        // A global service has this volume on several nodes.
        places
            .entry(volume.id.to_string())
            .and_modify(|known| *known = format!("{known}, {place}"))
            .or_insert(place);
    }
}

fn refuse_missing(state: &State, name: &DeploymentName, revision: Option<u64>) -> ApiError {
    let record = state.updates(name);
    let is_restored =
        state.find_last_apply(name).is_some_and(|applied| applied.number < record.restored_as);
    let message = match revision {
        Some(revision) => format!("{name} has no safety point of revision {revision}"),
        None if record.pending.is_some() => {
            format!("the new version of {name} has not started yet")
        }
        None if is_restored => format!("the data of {name} has already been rolled back"),
        None => format!("the last change of {name} has no safety point"),
    };

    let others = record.points.iter().rev().filter(|point| !point.parts.is_empty());
    let hint = match units::join(others.map(|point| point.revision)).as_str() {
        "" => "without `--with-data`, a rollback leaves the data as it is".to_owned(),
        others => format!("`--to` selects one of the revisions that have a safety point: {others}"),
    };
    ApiError::from_subcode(ErrorSubcode::SafetyPointNotFound, message).with("hint", hint)
}
