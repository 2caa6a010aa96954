//! Derives what a replica must know of its volumes.

pub(super) mod writers;

use std::sync::Arc;

use jaco_model::model::{
    AssignedVolumes, ContainerSpec, Intent, Mount, MountSource, OperatorAction, Replica,
    StorageName, VolumeRef, file_volume_name, path_below, unnamed_file_path, volume_location,
};

use crate::state::{State, VolumeRecord, host_path_name, is_host_path};
use writers::{UnsettledReplicas, may_hold_data};

/// Mounts the volumes that have replaced relative directories of a host. Revisions keep the paths, so a move changes none.
pub(super) fn replace_paths(state: &State, replica: &Replica, spec: &mut Arc<ContainerSpec>) {
    for at in 0..spec.mounts.len() {
        let MountSource::Bind { path, .. } = &spec.mounts[at].source else { continue };
        // A revision from before 0.1.2 does not list its paths.
        let services = [
            state.service_of_replica(replica),
            state.active_service(&replica.id.deployment, &replica.id.service),
        ];
        let names = services.into_iter().flatten().flat_map(|service| &service.schedule.volumes);
        let records = names.filter_map(|name| state.volume_record(name, replica.node));
        let mut replaced = records.filter(|record| record.is_replaced_path());
        let Some((record, rest)) = replaced.find_map(|record| {
            Some((record, path_below(path, volume_location(&record.volume.name))?))
        }) else {
            continue;
        };
        let mut source = Mount::volume(&record.location(), "").source;
        if let MountSource::Volume { nocopy, subpath, .. } = &mut source {
            *nocopy = true;
            *subpath = (!rest.is_empty()).then(|| rest.to_owned());
        }
        Arc::make_mut(spec).mounts[at].source = source;
    }
}

/// Returns the facts about the volumes of a replica with this container, or `None` if there are none.
pub(super) fn assign_volumes(
    state: &State,
    replica: &Replica,
    spec: &ContainerSpec,
    unsettled: &UnsettledReplicas<'_>,
) -> Option<AssignedVolumes> {
    let runs = replica.intent == Intent::Run;
    let schedule = &state.service_of_replica(replica).filter(|_| runs)?.schedule;
    let mut assigned = AssignedVolumes::default();
    assigned.releases_data = (!schedule.depends_on.is_empty() && may_hold_data(state, replica))
        || state.holding_transfer(replica).is_some()
        || state.find_safety_hold(replica).is_some();
    assigned.ends_previous = state.must_end_previous(replica);
    if spec.mounts.is_empty() {
        return (assigned.releases_data || assigned.ends_previous).then_some(assigned);
    }
    let mut names: Vec<StorageName> =
        schedule.relative_paths().map(|(volume, _)| volume.clone()).collect();
    assigned.files = schedule
        .file_volumes()
        .map(|(target, volume)| (target.to_owned(), volume.to_string()))
        .collect();
    for mount in &spec.mounts {
        if mount.as_content().is_some() && !mount.read_only && !schedule.describes_storage() {
            let volume = file_volume_name(
                &replica.id.deployment,
                &unnamed_file_path(&replica.id.service, &mount.target),
            );
            names.push(volume.as_str().into());
            assigned.files.insert(mount.target.clone(), volume);
        }
        match &mount.source {
            // A volume with a device only describes where the data is, so it may be created again.
            MountSource::Volume { name, driver_opts, .. }
                if !driver_opts.contains_key("device") =>
            {
                names.push(name.as_str().into())
            }
            MountSource::Bind { path, .. } => {
                names.push(host_path_name(&state.node_name(replica.node), path))
            }
            _ => {}
        }
    }
    let records = names.iter().filter_map(|name| state.volume_record(name, replica.node));
    // A cache that has vanished is simply created again.
    let is_required = |record: &&Arc<VolumeRecord>| {
        record.confirmed
            && !state.own_policy(&record.volume.deployment, &record.volume.name).is_disposable
    };
    for record in records.filter(is_required) {
        assigned.recorded.insert(record.location(), state.volume_id(record).into());
        if record.is_marked {
            assigned.lineages.insert(record.location(), record.data_lineage().id);
        }
    }
    // A volume that is bound to a directory may be created again, but not its directory.
    let mounted =
        schedule.volumes.iter().filter_map(|name| state.volume_record(name, replica.node));
    for record in mounted.filter(is_required) {
        let identity = record.directory.clone();
        assigned.identities.extend(identity.map(|known| (state.volume_id(record).into(), known)));
    }
    let written =
        state.data_written_by(replica).filter_map(|name| state.volume_record(name, replica.node));
    let replaced = written
        .filter_map(|record| record.lineage.as_ref())
        .filter(|lineage| lineage.source.is_some());
    assigned.replaced = replaced.max_by_key(|lineage| lineage.began_at).cloned();

    let is_directory = |volume: &&StorageName| {
        !is_host_path(volume) && assigned.files.values().all(|file| file != volume.as_str())
    };
    let directories = schedule.relative_paths().map(|(volume, _)| volume).filter(is_directory);
    assigned.directories = directories.map(ToString::to_string).collect();
    if spec.mounts.iter().any(|mount| !mount.read_only) {
        assigned.predecessors = unsettled.list_predecessors(state, replica);
    }
    Some(assigned)
}

/// Describes what the services of a volume that was given up wait for, with the ways to go on.
pub(super) fn describe_awaited(state: &State, volume: &VolumeRef) -> String {
    let remedies = state.list_recoveries(volume);
    let is_found =
        remedies.iter().any(|remedy| matches!(remedy.action, OperatorAction::Adopt { .. }));
    let awaited = if is_found { "a decision" } else { "its lost data" };
    let advice: Vec<_> = remedies.iter().map(ToString::to_string).collect();
    format!("{awaited}: {}", advice.join("; "))
}

/// Describes a volume of another node. A directory that has no row yet has its node in its name.
pub(super) fn describe_distant(state: &State, volume: &StorageName) -> String {
    let Some(record) = state.used_volume(volume) else { return format!("the directory {volume}") };
    format!("{}, which is on {}", state.volume_id(record), state.node_name(record.volume.node))
}
