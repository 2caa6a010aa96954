//! Describes the data that the containers of a manifest can reach, so that two manifests can be compared.

use jaco_model::model::{
    DeploymentDefinition, Mount, MountSource, NodeName, ServiceDefinition, ServiceName,
    StorageName, binds_host_directory, image_repository, is_system_path, network_address,
    path_below, volume_location,
};
use jaco_state::state::{State, host_path_name, is_host_path};

/// The store that contains the data of a mount.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum DataRoot {
    /// A volume of the engine.
    Volume(StorageName),
    /// The servers of network file systems.
    Network,
    /// The file system of a node, or of any node.
    Host(Option<NodeName>),
}

/// The access of a service to data.
#[derive(Debug, Clone)]
pub(super) struct DataAccess<'a> {
    pub(super) service: &'a ServiceName,
    /// The same for two services with the same program.
    pub(super) image: &'a str,
    pub(super) mount: &'a Mount,
    pub(super) root: DataRoot,
    /// The path below the root.
    pub(super) path: String,
    /// The row of the host's directory that contains the path, if it is a relative one.
    pub(super) directory: Option<&'a StorageName>,
}

impl DataAccess<'_> {
    pub(super) fn writes(&self) -> bool {
        !self.mount.read_only
    }

    /// Returns the name of the engine volume through which the service has the access.
    pub(super) fn volume(&self) -> Option<&str> {
        match &self.mount.source {
            MountSource::Volume { name, .. } => Some(name),
            _ => None,
        }
    }

    pub(super) fn is_external(&self) -> bool {
        matches!(self.mount.source, MountSource::Volume { external: true, .. })
    }

    /// Returns whether it is to an absolute path, which is other data on each node.
    pub(super) fn is_absolute(&self) -> bool {
        self.volume().is_none() && self.root == DataRoot::Host(None)
    }

    /// Returns the name of the row of its data, or the path if that has no row.
    pub(super) fn name_storage(&self) -> StorageName {
        match (self.volume().or(self.directory.map(StorageName::as_str)), &self.root) {
            (Some(name), _) => name.into(),
            (None, DataRoot::Host(Some(node))) => host_path_name(node, &self.path),
            (None, _) => self.path.as_str().into(),
        }
    }

    /// Returns whether both write with the same program.
    pub(super) fn competes_with(&self, other: &DataAccess<'_>) -> bool {
        self.writes() && other.writes() && self.image == other.image
    }

    /// Returns whether both can reach the same files.
    pub(super) fn overlaps(&self, other: &DataAccess<'_>) -> bool {
        let has_same_root = match (&self.root, &other.root) {
            (DataRoot::Host(None), DataRoot::Host(_))
            | (DataRoot::Host(_), DataRoot::Host(None)) => true,
            (own, other) => own == other,
        };
        // An external volume does not show its device.
        let is_same_volume =
            !has_same_root && self.volume().is_some() && self.volume() == other.volume();
        is_same_volume || (has_same_root && paths_overlap(&self.path, &other.path))
    }
}

/// Returns whether two paths are the same, or one is inside the other.
pub(super) fn paths_overlap(a: &str, b: &str) -> bool {
    path_below(a, b).or(path_below(b, a)).is_some()
}

/// Returns the node to which a constraint binds a service or its main service.
pub(super) fn pinned_node(
    document: &DeploymentDefinition,
    service: &ServiceName,
) -> Option<NodeName> {
    let (own, _) = document.services.get(service)?;
    let main = own.beside.as_ref().and_then(|main| document.services.get(main));
    let mut constraints = main.map_or(own, |(schedule, _)| schedule).constraints.iter();
    constraints.find_map(|constraint| constraint.strip_prefix("node.hostname == ")?.parse().ok())
}

/// Returns the row of the nearest directory of a node that contains the source of a mount.
pub(super) fn find_directory<'a>(
    schedule: &'a ServiceDefinition,
    mount: &Mount,
) -> Option<&'a StorageName> {
    let MountSource::Bind { path, .. } = &mount.source else { return None };
    let directories = schedule.volumes.iter().filter(|name| is_host_path(name));
    directories
        .filter(|name| path_below(path, volume_location(name)).is_some())
        .max_by_key(|name| name.len())
}

/// Lists the mounts of a manifest that may contain data, except anonymous volumes and sent files.
pub(super) fn list_accesses(document: &DeploymentDefinition) -> Vec<DataAccess<'_>> {
    let mut found = Vec::new();
    for (service, (schedule, container)) in &document.services {
        let repository = image_repository(&container.image);
        // An image that was built for a service has the deployment's name in its own.
        let built = repository
            .strip_prefix(document.deployment.as_str())
            .and_then(|rest| rest.strip_prefix('.'));
        let host = DataRoot::Host(pinned_node(document, service));
        for mount in container.mounts.iter().filter(|mount| mount.as_content().is_none()) {
            let directory = find_directory(schedule, mount);
            let (root, path) = match &mount.source {
                MountSource::Bind { path, .. } if !is_system_path(path) => {
                    // No constraint names the node of a directory whose data has moved.
                    let origin = directory.and_then(|name| name.split_once(':')?.0.parse().ok());
                    (origin.map_or(host.clone(), |node| DataRoot::Host(Some(node))), path.clone())
                }
                MountSource::Volume { name, driver_opts, subpath, .. } if !name.is_empty() => {
                    let device =
                        driver_opts.get("device").filter(|_| binds_host_directory(driver_opts));
                    let (root, path) = match (network_address(driver_opts), device) {
                        (Some(address), _) => (DataRoot::Network, address),
                        (None, Some(device)) => (host.clone(), device.clone()),
                        (None, None) => (DataRoot::Volume(name.as_str().into()), ".".to_owned()),
                    };
                    (root, join_path(&path, subpath.as_deref().unwrap_or_default()))
                }
                _ => continue,
            };
            found.push(DataAccess {
                service,
                image: built.unwrap_or(repository),
                mount,
                root,
                path,
                directory,
            });
        }
    }
    found
}

/// Appends a relative path, which may be empty.
pub(super) fn join_path(directory: &str, rest: &str) -> String {
    match rest {
        "" => directory.to_owned(),
        rest => format!("{}/{rest}", directory.trim_end_matches('/')),
    }
}

/// Lists the paths of single nodes that services mount whose schedules do not describe their storage. Before 0.1.2, these
/// were the relative paths of manifests that were applied on a node.
pub fn pinned_host_paths(document: &DeploymentDefinition) -> Vec<(NodeName, String)> {
    let is_undescribed = |access: &DataAccess<'_>| {
        access.volume().is_none()
            && document.services.get(access.service).is_some_and(|(s, _)| !s.describes_storage())
    };
    let paths =
        list_accesses(document).into_iter().filter(is_undescribed).filter_map(
            |access| match access.root {
                DataRoot::Host(node) => Some((node?, access.path)),
                _ => None,
            },
        );
    let mut paths: Vec<_> = paths.collect();
    paths.sort();
    paths.dedup();
    paths
}

/// Returns a manifest without the mounts that the cluster, not the caller, has chosen, and that the deployment had already.
/// Keeping its storage gives a deployment no new rights.
pub(in crate::admission) fn without_kept_paths(
    document: &DeploymentDefinition,
    proposed: &DeploymentDefinition,
    in_force: Option<&DeploymentDefinition>,
) -> DeploymentDefinition {
    let has = |document: &DeploymentDefinition, mount: &Mount| {
        let mut mounts = document.services.values().flat_map(|(_, container)| &container.mounts);
        mounts.any(|other| other.source == mount.source && (mount.read_only || !other.read_only))
    };
    let mut rest = document.clone();
    for (_, container) in rest.services.values_mut() {
        container
            .mounts
            .retain(|mount| has(proposed, mount) || !in_force.is_some_and(|old| has(old, mount)));
    }
    rest
}

/// Returns a stored manifest without the mounts of relative paths that are recorded as its own. Keeping its storage gives a
/// deployment no new rights.
pub(in crate::admission) fn without_own_paths(
    state: &State,
    mut document: DeploymentDefinition,
) -> DeploymentDefinition {
    let recorded = state.volumes_of(&document.deployment).map(|volume| &volume.name);
    let described = document.services.values().flat_map(|(schedule, _)| schedule.relative_paths());
    let names = recorded.filter(|name| is_host_path(name)).chain(described.map(|(name, _)| name));
    let own: Vec<String> = names.map(|name| volume_location(name).to_owned()).collect();
    for (_, container) in document.services.values_mut() {
        container.mounts.retain_mut(|mount| match &mut mount.source {
            MountSource::Bind { path, .. } => {
                own.iter().all(|root| path_below(path, root).is_none())
            }
            MountSource::Volume { name, driver_opts, .. } => {
                driver_opts.retain(|_, _| !own.contains(name));
                true
            }
            _ => true,
        });
    }
    document
}
