//! Leads a one-off task to the data of its service, and finds the other writers of that data.

use std::{
    collections::{BTreeMap, BTreeSet},
    path::Path,
};

use jaco_api::{
    error::{ApiError, ErrorCode},
    manifest::Diagnostic,
    model::{
        ContainerSpec, DeploymentName, Hazard, Health, Intent, Mount, MountSource, NodeId, Replica,
        ReplicaState, ServiceName, ServiceSchedule, volume_location,
    },
};

use super::{TaskRequest, TaskSource};
use crate::{
    scheduler::place_task,
    state::{State, TaskDefinition, VolumeRecord},
};

/// Gives a task the anonymous volumes of its service's first replica. A database may have no other volume.
pub(super) fn mount_anonymous_volumes(
    state: &State,
    request: &TaskRequest,
    schedule: &mut ServiceSchedule,
    spec: &mut ContainerSpec,
) {
    let all = state.replica_volumes_of(&request.deployment, &request.service);
    let Some(first) = all.min_by_key(|volume| state.replica(&volume.replica).is_none()) else {
        return;
    };
    for volume in state.volumes_of_replica(&first.replica) {
        let at_path =
            spec.mounts.iter_mut().find(|mount| mount.target.trim_end_matches('/') == volume.path);
        match at_path.map(|mount| &mut mount.source) {
            Some(MountSource::Volume { name, .. }) if name.is_empty() => {
                name.clone_from(&volume.name)
            }
            Some(_) => continue,
            None => spec.mounts.push(Mount::volume(&volume.name, &volume.path)),
        }
        // Without a description, all volumes of a service with data count as written.
        if schedule.describes_storage() {
            schedule.describe_mount(&volume.name, true);
        }
        schedule.volumes.push(volume.name.clone());
    }
}

/// Returns the replica whose container the task of a sidecar joins.
pub(super) fn find_main<'a>(
    state: &'a State,
    deployment: &'a DeploymentName,
    main: &'a ServiceName,
) -> Result<&'a Replica, ApiError> {
    let running = state.replicas_of_service(deployment, main).find(|replica| is_up(replica));
    running.map(|replica| &**replica).ok_or_else(|| {
        let message =
            format!("the task joins a container of {deployment}/{main}, and none is running");
        ApiError::new(ErrorCode::ReplicaNotRunning, message)
    })
}

/// Chooses the node of a task. A task goes to its data even if that node takes no new replicas.
pub(super) fn choose_node(
    state: &State,
    source: &TaskSource,
    task: &TaskDefinition,
    main: Option<&Replica>,
) -> Result<NodeId, ApiError> {
    let name = &source.document.deployment;
    let refuse = |code, why: String| {
        let message = format!("no node can run a task of {name}/{}: {why}", task.service);
        ApiError::new(code, message).with("hint", "check `jaco node ls` and `jaco volume ls`")
    };
    let locate = |volume: &String| {
        let found =
            source.found.iter().map(|record| &record.volume).find(|found| found.name == *volume);
        state.volume(volume).or(found).map(|volume| volume.node)
    };
    let volumes = task.planned.schedule.local_volumes();
    let nodes: BTreeSet<_> = volumes.filter_map(locate).chain(main.map(|main| main.node)).collect();
    let node = match Vec::from_iter(nodes)[..] {
        [node] => Ok(node),
        [] => {
            let deployment = state.deployment(name).zip(state.revision_in_force(name));
            let deployment = deployment.ok_or_else(|| "the deployment is gone".to_owned());
            deployment.and_then(|(row, revision)| place_task(state, (row, revision), task))
        }
        _ => Err("its volumes are on different nodes".to_owned()),
    };
    let node = node.map_err(|why| refuse(ErrorCode::Conflict, why))?;
    if state.node(node).is_none_or(|node| !node.condition.holds_replicas()) {
        let why = format!("its data is on {}, which is not available", state.node_name(node));
        return Err(refuse(ErrorCode::NodeUnreachable, why));
    }
    Ok(node)
}

/// Lists the rows for the volumes that a task is the first to use.
pub(super) fn list_new_volumes(
    state: &State,
    TaskSource { document, found, .. }: &TaskSource,
    schedule: &ServiceSchedule,
    node: NodeId,
) -> Vec<VolumeRecord> {
    let describe = |name: &String| {
        let declared = document.volumes.iter().find(|(_, spec)| spec.engine_name == *name);
        let path = schedule.relative_paths().find(|(volume, _)| volume == name);
        let key = path.map(|(_, path)| path).or(declared.map(|(key, _)| key.as_str()));
        let is_external = declared.is_some_and(|(_, spec)| spec.external);
        let found = found.iter().find(|record| record.volume.name == *name).cloned();
        let record = found
            .unwrap_or_else(|| VolumeRecord::new(name, node, &document.deployment, is_external));
        VolumeRecord { key: key.unwrap_or_default().to_owned(), ..record }
    };
    schedule.volumes.iter().filter(|name| state.volume(name).is_none()).map(describe).collect()
}

/// Returns whether a replica has a container that is expected to keep running.
fn is_up(replica: &Replica) -> bool {
    let seen = &replica.observed;
    replica.intent == Intent::Run
        && match seen.state {
            ReplicaState::Running | ReplicaState::Updating => true,
            ReplicaState::Starting => seen.restarts == 0,
            _ => seen.health == Health::Unhealthy,
        }
}

/// Returns a warning for each volume that a task shares with running writers. It is a hazard if the task is a second copy of
/// such a writer.
pub(super) fn warn_about_writers(
    state: &State,
    TaskRequest { deployment, service, .. }: &TaskRequest,
    (written, node): (&[&str], NodeId),
    is_second_copy: bool,
) -> Vec<Diagnostic> {
    let writes = |location: &str| {
        let mut own = written.iter().map(|own| Path::new(volume_location(own)));
        own.any(|own| own.starts_with(location) || Path::new(location).starts_with(own))
    };
    let mut writers: BTreeMap<String, Vec<&Replica>> = BTreeMap::new();
    for replica in state.replicas().filter(|replica| is_up(replica)) {
        let Some(schedule) = state.service_of(replica).map(|planned| &planned.schedule) else {
            continue;
        };
        let anonymous = state.volumes_of_replica(&replica.id).map(|volume| volume.name.as_str());
        for data in schedule.written_data().into_iter().chain(anonymous) {
            let is_reachable = replica.node == node || schedule.network_address(data).is_some();
            if is_reachable && writes(volume_location(data)) {
                let name =
                    state.volume_record(data, replica.node).map(|record| state.volume_id(record));
                writers.entry(name.unwrap_or_else(|| data.to_owned())).or_default().push(replica);
            }
        }
    }
    let warn = |(volume, writers): (String, Vec<&Replica>)| {
        let own = writers.iter().map(|writer| &writer.id).filter(|id| id.deployment == *deployment);
        let writer = own.max_by_key(|id| id.service == *service);
        let name = writer.map_or_else(|| "another deployment".to_owned(), ToString::to_string);
        let message =
            format!("{name} is running and writes to {volume}, which the task mounts too");
        if is_second_copy && writer.is_some_and(|id| id.service == *service) {
            let hint = format!("without a command, the task is a second {service}: add a command");
            return Hazard::VolumeShared.to_warning(message, hint);
        }
        let hint = "stop that service first if the task changes its files directly";
        Diagnostic::of_data(message, Some(hint.to_owned()))
    };
    writers.into_iter().map(warn).collect()
}
