//! Authorizes and validates changes of single volumes.

use jaco_model::{
    error::{ApiError, ErrorCode},
    model::{DeploymentName, Node, NodeId, Principal, VolumeName, key_of_directory},
};
use jaco_state::{
    command::{AdoptVolumes, Command, ForgetVolume, NoteVolumes, VolumeRemoval},
    state::{State, StorageCondition, VolumeRecord, is_anonymous_name, is_host_path},
};

use crate::admission::{Inventories, NodeInventory, permit_change};

/// Removes a volume from every node that has it. Returns a command for each of these nodes. `apply`
/// checks if the volume is used.
///
/// # Errors
/// `volume_not_found`, `permission_denied`.
pub fn remove_volume(
    state: &State,
    who: &Principal,
    name: &str,
    force: bool,
) -> Result<Vec<(NodeId, Command)>, ApiError> {
    remove_volume_from(state, who, name, None, force)
}

/// Does the same as [`remove_volume`], only on one node if it is given.
pub(crate) fn remove_volume_from(
    state: &State,
    who: &Principal,
    name: &str,
    node: Option<&Node>,
    force: bool,
) -> Result<Vec<(NodeId, Command)>, ApiError> {
    let records = find_changeable(state, who, name, node)?;
    let command = |record: &VolumeRecord| {
        let node = record.volume.node;
        let removal = Some(VolumeRemoval { volume: record.volume.name.clone(), force });
        (node, Command::NoteVolumes(NoteVolumes { node, replicas: Default::default(), removal }))
    };
    Ok(records.into_iter().map(command).collect())
}

/// Removes the rows of a volume and leaves its data alone. Returns a command for each node.
///
/// # Errors
/// `volume_not_found`, `permission_denied`.
pub(crate) fn forget_volume(
    state: &State,
    who: &Principal,
    name: &str,
    node: Option<&Node>,
    inventories: &Inventories,
) -> Result<Vec<(NodeId, Command)>, ApiError> {
    let mut awaited = state.list_awaited_volumes();
    if let Some(volume) = awaited.find(|volume| volume.id == name || volume.name == name) {
        permit_change(who, &volume.deployment)?;
        // No node has its data.
        let name = volume.name.clone();
        let node = NodeId(0);
        return Ok(vec![(
            node,
            Command::ForgetVolume(ForgetVolume { name, node, is_present: false }),
        )]);
    }
    let records = find_changeable(state, who, name, node)?;
    let command = |record: &VolumeRecord| {
        let name = record.volume.name.clone();
        let node = record.volume.node;
        let is_present =
            inventories.get(&node).is_some_and(|inventory| inventory.has_recorded(&name));
        (node, Command::ForgetVolume(ForgetVolume { name, node, is_present }))
    };
    Ok(records.into_iter().map(command).collect())
}

/// Records that volumes are on a node, which must have them.
///
/// # Errors
/// `volume_not_found`, `permission_denied`, `validation_failed`.
pub(crate) fn adopt_volumes(
    state: &State,
    who: &Principal,
    names: &[String],
    (node, inventory): (&Node, &NodeInventory),
) -> Result<Command, ApiError> {
    if names.is_empty() {
        return Err(ApiError::new(ErrorCode::ValidationFailed, "name at least one volume"));
    }
    let adopt = |id: &String| {
        let known = match find_changeable(state, who, id, None) {
            Err(error) if error.code == ErrorCode::VolumeNotFound => {
                find_planned(state, id, node.id).ok_or(error)?
            }
            records => records?
                .into_iter()
                .min_by_key(|r| r.volume.node != node.id)
                .cloned()
                .ok_or_else(|| unknown(id))?,
        };
        permit_change(who, &known.volume.deployment)?;
        let name = &known.volume.name;
        let deployment = &known.volume.deployment;
        if (is_host_path(name) || is_anonymous_name(name)) && known.volume.node != node.id {
            let hint = format!("`jaco volume move {id} --to {}` moves it", node.name);
            let kind = if is_host_path(name) { "a directory of its node" } else { "anonymous" };
            return Err(ApiError::new(
                ErrorCode::ValidationFailed,
                format!("{id} is {kind}, so it cannot be adopted on another node"),
            )
            .with("hint", hint));
        }
        let found = inventory.volumes.get(name).ok_or_else(|| {
            let hint = format!("`jaco volume move {id} --to {}` takes its data there", node.name);
            ApiError::new(ErrorCode::VolumeNotFound, format!("{} has no volume {name}", node.name))
                .with("hint", hint)
        })?;
        let record = VolumeRecord::new(name, node.id, deployment, known.volume.external);
        let condition =
            if found.is_other_data { StorageCondition::Missing } else { StorageCondition::Present };
        Ok(VolumeRecord {
            condition,
            key: known.key.clone(),
            is_provisional: known.is_provisional,
            adopted: found.is_foreign(),
            confirmed: true,
            ..record
        })
    };
    let volumes = names.iter().map(adopt).collect::<Result<_, ApiError>>()?;
    Ok(Command::AdoptVolumes(AdoptVolumes { volumes }))
}

fn unknown(name: &str) -> ApiError {
    ApiError::new(ErrorCode::VolumeNotFound, format!("there is no volume {name}"))
}

/// Returns the rows that an id or an engine name stands for, the spares last, if the caller may
/// change them.
pub(crate) fn find_changeable<'a>(
    state: &'a State,
    who: &Principal,
    name: &str,
    node: Option<&Node>,
) -> Result<Vec<&'a VolumeRecord>, ApiError> {
    let all = state.volume_records().map(|record| &**record);
    let there = all.filter(|record| node.is_none_or(|node| node.id == record.volume.node));
    let mut records: Vec<_> = there
        .filter(|record| {
            record.volume.name == name
                || record.location() == name
                || state.volume_id(record) == name
        })
        .collect();
    records.sort_by_key(|record| record.spare);
    for record in records.iter() {
        permit_change(who, &record.volume.deployment)?;
    }
    match (records.is_empty(), node) {
        (true, Some(node)) => Err(absent_from(state, who, name, node)),
        (true, None) => Err(unknown(name)),
        (false, _) => Ok(records),
    }
}

/// Returns the error for a volume that a node does not have. It says where the volume is, if the
/// caller may know that.
fn absent_from(state: &State, who: &Principal, name: &str, node: &Node) -> ApiError {
    let error =
        ApiError::new(ErrorCode::VolumeNotFound, format!("{} has no volume {name}", node.name));
    let Ok(records) = find_changeable(state, who, name, None) else { return error };

    let nodes: Vec<String> =
        records.iter().map(|record| state.node_name(record.volume.node).to_string()).collect();
    error.with("hint", format!("it is on {}", nodes.join(" and ")))
}

/// Returns a row for a volume that an active revision declares and that no node has yet.
pub(super) fn find_planned(state: &State, id: &str, node: NodeId) -> Option<VolumeRecord> {
    let (deployment, key) = id.split_once('/')?;
    let deployment: DeploymentName = deployment.parse().ok()?;
    let spec = state
        .active_revision(&deployment)?
        .volumes
        .get(&VolumeName::new(key).unwrap_or_else(|_| key_of_directory(key)))?;
    Some(VolumeRecord {
        key: key.to_owned(),
        ..VolumeRecord::new(&spec.engine_name, node, &deployment, spec.external)
    })
}
