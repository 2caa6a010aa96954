//! Authorizes the deletion of data without the trash, and refuses a trash that would not last.

use jaco_model::{
    error::{ApiError, ErrorCode},
    model::{CopyRole, DeploymentName, Node, Principal, Role, VolumeCopy, VolumeRef},
};
use jaco_state::{
    command::PurgeVolumes,
    state::{State, VolumeRecord},
};

use super::{Inventories, commands::find_changeable, owners::may_read_copy};
use crate::admission::{VisibleDeployments, permit_change, permit_role};

/// Lists the trash that a caller may see, the oldest first.
pub(crate) fn list_trash<'a>(state: &'a State, who: &Principal) -> Vec<&'a VolumeCopy> {
    let visible = VisibleDeployments::of(who);
    let mut trash: Vec<_> = state.copies().filter(|copy| copy.role == CopyRole::Trash).collect();
    trash.retain(|copy| {
        copy.volumes.iter().all(|volume| visible.includes(&volume.deployment))
            && may_read_copy(state, who, copy)
    });
    trash.sort_by_key(|copy| copy.taken_at);
    trash
}

/// Checks that the caller may delete a deployment's data for good.
///
/// # Errors
/// `permission_denied`.
pub(crate) fn permit_purge(who: &Principal, deployment: &DeploymentName) -> Result<(), ApiError> {
    permit_role(who, Role::Admin)?;
    permit_change(who, deployment)
}

/// Returns the purges of the volumes with this id or name, which exist or are in the trash.
///
/// # Errors
/// `volume_not_found`, `permission_denied`, or `conflict` if the trash has the volume only together
/// with others.
pub(crate) fn purge_volume(
    state: &State,
    who: &Principal,
    name: &str,
    node: Option<&Node>,
) -> Result<Vec<PurgeVolumes>, ApiError> {
    let purge = |volume: &VolumeRef| PurgeVolumes {
        deployment: volume.deployment.clone(),
        volume: Some(volume.name.to_string()),
        node: node.map(|node| node.name.clone()),
    };

    let mut purges: Vec<_> = match find_changeable(state, who, name, node) {
        Ok(records) => records.iter().map(|record| purge(&state.volume_ref(record))).collect(),
        Err(error) if error.code == ErrorCode::VolumeNotFound => {
            let mut trash = list_trash(state, who);
            trash.retain(|copy| {
                copy.find_volume(name).is_some() && node.is_none_or(|node| node.name == copy.node)
            });
            if trash.is_empty() {
                return Err(error);
            }
            if let Some(shared) = trash.iter().find(|copy| copy.volumes.len() > 1) {
                return Err(refuse_shared(name, shared));
            }
            trash.iter().map(|copy| purge(&copy.volumes[0])).collect()
        }
        Err(error) => return Err(error),
    };

    purges.dedup();
    for purge in &purges {
        permit_purge(who, &purge.deployment)?;
    }
    Ok(purges)
}

/// Refuses a command that sends volumes to a trash that would not keep them for its week.
///
/// # Errors
/// `conflict`.
pub(crate) fn require_lasting_trash<'a>(
    state: &State,
    deleted: impl IntoIterator<Item = &'a VolumeRecord>,
    inventories: &Inventories,
) -> Result<(), ApiError> {
    for record in deleted.into_iter().filter(|record| record.has_data()) {
        let Some(inventory) = inventories.get(&record.volume.node) else { continue };
        let Some(found) = inventory.volumes.get(&record.volume.name) else { continue };
        let is_temporary = state.is_disposable(&state.volume_ref(record))
            || state.preview(&record.volume.deployment).is_some();

        if is_temporary {
            continue;
        }

        let node = state.node_name(record.volume.node);
        let (reason, remedy) = if found.is_out_of_reach {
            (format!("{node} cannot reach its files"), "check the disk")
        } else if inventory.is_out_of_space {
            (format!("the disk of {node} is full"), "free some space")
        } else {
            continue;
        };
        let message =
            format!("the trash cannot keep {}, because {reason}", state.volume_id(record));
        let hint = format!("{remedy}, or pass `--purge` to delete the data for good");
        return Err(ApiError::new(ErrorCode::Conflict, message).with("hint", hint));
    }
    Ok(())
}

fn refuse_shared(name: &str, trash: &VolumeCopy) -> ApiError {
    let volumes = VolumeRef::join(&trash.volumes);
    let message = format!("the trash has {name} only in one piece with others: {volumes}");
    let hint = format!("`jaco volume remove {} --purge` deletes all of them", trash.id);
    ApiError::new(ErrorCode::Conflict, message).with("hint", hint)
}
