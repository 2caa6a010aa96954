//! Decides whether a container must wait for its data: for a volume that has vanished, or for the
//! writer that it succeeds. Pure.

use std::{path::Path, time::Duration};

use jaco_model::{
    delay::backoff,
    error::ErrorCode,
    model::{
        AssignedReplica, AssignedVolumes, Assignment, ContainerSpec, Mount, MountSource, Reason,
        ReplicaId, is_time_zone, shares_data,
    },
};

use crate::container::{ContainerMounts, label};

/// The first delay between two checks. Events and assignments cause earlier ones.
const MIN_CHECK_DELAY: Duration = Duration::from_secs(1);
const MAX_CHECK_DELAY: Duration = Duration::from_secs(30);
/// Host paths that hold no data.
const KERNEL_DIRECTORIES: [&str; 3] = ["/dev", "/proc", "/sys"];

/// The state of a replica that waits for its data. This is not a failure.
#[derive(Debug, Clone)]
pub(crate) struct VolumeWait {
    pub(crate) reason: Reason,
    /// The time of the next check.
    pub(crate) until: Duration,
    checks: u32,
}

impl VolumeWait {
    /// Returns the state after a check at `at` has found a reason to wait.
    pub(crate) fn new(previous: Option<&Self>, reason: Reason, at: Duration) -> Self {
        let checks = previous.map_or(0, |previous| previous.checks.saturating_add(1));
        Self { reason, until: at + backoff(MIN_CHECK_DELAY, checks, MAX_CHECK_DELAY), checks }
    }
}

/// Returns the facts about the volumes of a replica. Clusters with older members assign none.
pub(crate) fn read_volume_facts(replica: &AssignedReplica) -> Option<AssignedVolumes> {
    let spec = replica.spec.as_deref().filter(|spec| AssignedVolumes::are_attached(spec))?;
    Some(AssignedVolumes::read(spec))
}

/// Returns whether the leader waits for the previous container of a replica to go.
pub(crate) fn ends_previous(replica: &AssignedReplica) -> bool {
    read_volume_facts(replica).is_some_and(|facts| facts.ends_previous)
}

/// Returns the reason to wait for a recorded volume that does not exist.
pub(crate) fn describe_missing(name: &str, location: &str) -> Reason {
    let message = format!(
        "volume {name} ({location}) no longer exists on this node; \
         it waits, so that it does not start empty"
    );
    Reason { code: Some(ErrorCode::VolumeMissing), message }
}

/// Returns the reason to wait for a volume whose name now belongs to other data.
pub(crate) fn describe_replaced(name: &str, node: &str) -> Reason {
    let message = format!(
        "volume {name} was deleted on this node, and the one in its place may be empty; \
         `jaco volume promote {name}` starts it on a copy, `jaco volume restore {name}` on a \
         backup, and `jaco volume adopt {name} --node {node}` on what is there"
    );
    Reason { code: Some(ErrorCode::VolumeMissing), message }
}

/// Returns the reason to wait for a volume that cannot be checked.
pub(crate) fn describe_unreachable(name: &str, node: &str) -> Reason {
    let message = format!(
        "this node cannot read the directory of volume {name}; check its disk, or run \
         `jaco volume adopt {name} --node {node}` to start without that check"
    );
    Reason { code: Some(ErrorCode::VolumeMissing), message }
}

/// Returns the reason to wait for a directory of the host that has been replaced.
pub(crate) fn describe_other_directory(name: &str, path: &str, node: &str) -> Reason {
    let message = format!(
        "{path} is no longer the directory that had the data of {name}; check that its disk is \
         mounted, or run `jaco volume adopt {name} --node {node}` to start on what is there"
    );
    Reason { code: Some(ErrorCode::VolumeMissing), message }
}

/// Finds an anonymous volume that a container would lose, because its image declares a new one at
/// another path instead. `mounted` is `spec` with the volumes of the image. Returns the name of the
/// lost volume, and the reason to wait.
pub(crate) fn find_abandoned_volume<'a>(
    spec: &'a ContainerSpec,
    mounted: &ContainerSpec,
) -> Option<(&'a str, Reason)> {
    let has = |spec: &ContainerSpec, path: &str| {
        let paths = spec
            .mounts
            .iter()
            .map(|mount| mount.as_kept().map_or(mount.target.as_str(), |(path, _)| path));
        paths.map(Path::new).any(|other| other == Path::new(path))
    };
    let added = &mounted.mounts.iter().find(|mount| !has(spec, &mount.target))?.target;
    let mut kept = spec.mounts.iter().filter_map(Mount::as_kept);
    let (path, name) = kept.find(|(path, _)| !has(mounted, path))?;

    let message = format!(
        "its image keeps data at {added}, and would start without the data at {path}; to proceed, \
         list either path under `volumes` of the service"
    );
    Some((name, Reason { code: Some(ErrorCode::ConfirmationRequired), message }))
}

/// Returns the volumes and host paths that a container may change.
pub(crate) fn list_written<'a>(
    spec: &'a ContainerSpec,
    facts: &'a AssignedVolumes,
) -> Vec<&'a str> {
    let locate = |mount: &'a Mount| match &mount.source {
        _ if mount.read_only || mount.as_kept().is_some() => None,
        _ if mount.as_content().is_some() => facts.files.get(&mount.target),
        MountSource::Volume { name, .. } if !name.is_empty() => Some(name),
        MountSource::Bind { path, .. } => Some(path),
        _ => None,
    };
    spec.mounts.iter().filter_map(locate).map(String::as_str).filter(|l| holds_data(l)).collect()
}

fn holds_data(location: &str) -> bool {
    let is_kernel = KERNEL_DIRECTORIES.iter().any(|root| Path::new(location).starts_with(root));
    !is_kernel && !is_time_zone(location)
}

/// A container that is about to start.
pub(crate) struct Successor<'a> {
    pub(crate) facts: &'a AssignedVolumes,
    /// The volumes and host paths that it may change.
    pub(crate) written: &'a [&'a str],
    /// True if it has run before.
    pub(crate) has_run: bool,
}

/// Returns the replica of a container if the container must be gone before the successor writes to
/// its data.
fn identify_predecessor(
    container: &ContainerMounts,
    successor: &Successor<'_>,
    assignment: &Assignment,
) -> Option<ReplicaId> {
    let read = |key: &str| container.labels.get(key);
    if *read(label::CLUSTER)? != assignment.cluster.to_string() {
        return None;
    }
    let id: ReplicaId = read(label::REPLICA)?.parse().ok()?;
    let generation: u64 = read(label::GENERATION).and_then(|g| g.parse().ok()).unwrap_or(0);

    let mut listed = successor.facts.predecessors.iter();
    let is_listed = listed.any(|(other, first)| *other == id && generation < *first);
    // The state may not know the container, for example after a restore.
    let is_unknown = match assignment.replicas.get(&id) {
        Some(assigned) => assigned.generation != generation && !successor.has_run,
        None => true,
    };
    (is_listed || is_unknown).then_some(id)
}

/// Returns the reason to wait if a predecessor among the `running` containers may change the data
/// of the successor.
pub(crate) fn find_predecessor<'a>(
    successor: &Successor<'_>,
    running: impl IntoIterator<Item = &'a ContainerMounts>,
    assignment: &Assignment,
    is_socket: impl Fn(&str) -> bool,
) -> Option<Reason> {
    let Successor { facts, written, .. } = successor;

    let mut conflicts = Vec::new();
    for container in running {
        let Some(id) = identify_predecessor(container, successor, assignment) else { continue };
        let is_contested = |location: &str| {
            let mut theirs = container.written.iter().filter(|other| shares_data(location, other));
            theirs.any(|other| holds_data(other) && !is_socket(other) && !is_socket(location))
        };
        if let Some(location) = written.iter().copied().find(|location| is_contested(location)) {
            conflicts.push((id, location));
        }
    }

    // The order of the engine's list must not change the report.
    let (id, location) = conflicts.into_iter().min()?;
    let name = facts.recorded.get(location).map_or(location, String::as_str);
    Some(Reason { code: None, message: format!("waiting for {id} to stop writing to {name}") })
}
