//! Leads a one-off task to the data of its service, and finds the other writers of that data.

use std::collections::BTreeSet;

use jaco_manifest::Diagnostic;
use jaco_model::{
    error::{ApiError, ErrorCode},
    model::{
        ContainerSpec, DeploymentName, Hazard, Health, Intent, Mount, MountSource, NodeId, Replica,
        ReplicaId, ReplicaState, ServiceDefinition, ServiceName, StorageName, shares_data,
    },
};
use jaco_state::{
    scheduler::place_task,
    state::{State, TaskDefinition, VolumeRecord},
};

use super::{TaskRequest, TaskSource};

/// Gives a task the anonymous volumes of its service's first replica, or those that the next replica will get. A database
/// may have no other volume.
pub(super) fn mount_anonymous_volumes(
    state: &State,
    request: &TaskRequest,
    schedule: &mut ServiceDefinition,
    spec: &mut ContainerSpec,
) {
    let TaskRequest { deployment, service, .. } = request;
    let all = || state.replica_volumes_of(deployment, service);
    let mounted = all().filter(|volume| state.replica(&volume.replica).is_some());
    let Some(first) =
        mounted.chain(state.abandoned_volumes(deployment, service)).chain(all()).next()
    else {
        return;
    };
    for volume in state.volumes_of_replica(&first.replica) {
        let at_path =
            spec.mounts.iter_mut().find(|mount| mount.target.trim_end_matches('/') == volume.path);
        match at_path.map(|mount| &mut mount.source) {
            Some(MountSource::Volume { name, .. }) if name.is_empty() => {
                *name = volume.name.to_string()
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
    let locate = |volume: &StorageName| {
        let found =
            source.found.iter().map(|record| &record.volume).find(|found| found.name == *volume);
        state.volume(volume).or(found).map(|volume| volume.node)
    };
    let volumes = task.planned.schedule.local_volumes();
    let nodes: BTreeSet<_> = volumes.filter_map(locate).chain(main.map(|main| main.node)).collect();
    let node = match (&Vec::from_iter(nodes)[..], find_failing_writer(state, name, &task.service)) {
        (&[node], _) | ([], Some(node)) => Ok(node),
        ([], None) => {
            let deployment = state.deployment(name).zip(state.active_revision(name));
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

/// Returns the node on which a service keeps failing. Only that node can hold it back while a task repairs a network volume.
fn find_failing_writer(
    state: &State,
    deployment: &DeploymentName,
    service: &ServiceName,
) -> Option<NodeId> {
    let replicas = state.replicas_of_service(deployment, service);
    let failing =
        replicas.filter(|r| !is_up(r) && may_start(r) && state.data_written_by(r).next().is_some());
    failing
        .map(|replica| replica.node)
        .find(|node| state.node(*node).is_some_and(|node| node.condition.holds_replicas()))
}

/// Lists the rows for the volumes that a task is the first to use.
pub(super) fn list_new_volumes(
    state: &State,
    TaskSource { document, found, .. }: &TaskSource,
    schedule: &ServiceDefinition,
    node: NodeId,
) -> Vec<VolumeRecord> {
    let describe = |name: &StorageName| {
        let declared = document.volumes.iter().find(|(_, spec)| spec.engine_name == *name);
        let path = schedule.relative_paths().find(|(volume, _)| *volume == name);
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

/// Returns whether a replica runs, or its node may start it at any time.
fn may_start(replica: &Replica) -> bool {
    let has_ended = replica.is_completed() || (replica.tick.is_some() && replica.has_ended());
    replica.intent == Intent::Run && !has_ended
}

/// Lists the writers of a volume that `node` does not hold back for a task: running services, other tasks, and the replicas
/// of other nodes.
pub(super) fn list_writers<'a>(
    state: &'a State,
    data: &StorageName,
    node: NodeId,
) -> Vec<&'a ReplicaId> {
    let is_writer = |replica: &Replica| {
        let is_local = replica.node == node;
        let is_reachable = is_local
            || state
                .service_of_replica(replica)
                .is_some_and(|s| s.schedule.network_address(data).is_some());
        let can_wait = is_local && state.task(&replica.id).is_none();
        is_reachable
            && if can_wait { is_up(replica) } else { may_start(replica) }
            && state.data_written_by(replica).any(|written| shares_data(written, data))
    };
    state.replicas().filter(|replica| is_writer(replica)).map(|replica| &replica.id).collect()
}

/// Warns that a task joins the writers of a volume. It is a hazard if the task is a second copy of such a writer.
pub(super) fn warn_about_writers(
    state: &State,
    TaskRequest { deployment, service, .. }: &TaskRequest,
    (data, node): (&StorageName, NodeId),
    writers: &[&ReplicaId],
    is_second_copy: bool,
) -> Diagnostic {
    let is_same = |id: &ReplicaId| id.service == *service || id.service == service.for_tasks();
    let own = writers.iter().filter(|id| id.deployment == *deployment);
    let writer = own.max_by_key(|id| (id.service == *service, is_same(id)));
    let name = writer.map_or_else(|| "another deployment".to_owned(), ToString::to_string);
    let volume = state
        .volume_record(data, node)
        .map_or_else(|| data.to_string(), |record| state.volume_id(record).into());
    let message = format!("{name} is running and writes to {volume}, which the task mounts too");
    if is_second_copy && writer.is_some_and(|id| is_same(id)) {
        let hint =
            format!("the task is a second {service}: add a command that does not start its server");
        return Hazard::VolumeShared.to_warning(message, hint);
    }
    let hint = "stop it first if the task changes its files directly";
    Diagnostic::of_data(message, Some(hint.to_owned()))
}
