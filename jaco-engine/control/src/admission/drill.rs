//! Turns a deployment into the copy for its drill. Pure.
//!
//! The copy has the secrets and the data of production, and nobody has edited its manifest. So it is
//! isolated more strictly than a preview: it has no routes, and its networks lead nowhere.

use std::{
    collections::{BTreeMap, BTreeSet},
    path::Path,
};

use jaco_manifest::host_rights;
use jaco_model::{
    error::{ApiError, ErrorCode},
    model::{
        BindAllowlist, ContainerSpec, DeploymentDefinition, DeploymentName, Digest, Drill,
        FILE_VOLUME_PREFIX, FailureAction, FileContent, FileSource, Mount, MountSource,
        NetworkSpec, Placement, PreviewSpec, ServiceDefinition, ServiceName, Span, StorageName,
        VolumeId, VolumeName, VolumeRef, VolumeSpec, file_volume_name, path_below, volume_location,
    },
};
use jaco_state::{
    command::{ApplyDeployment, ApplyWithVolumes, Command},
    seal::{self, Keyring},
    state::{State, is_host_path, unbind_from_paths},
};

use super::{apply::seal_containers, covers, open_definition};

/// The time after which the copy is deleted even if its drill never ends.
const LIFETIME: Span = Span::secs(2 * 86_400);
/// The directories in which a host has its sockets. These work through a read-only mount too.
const SOCKET_PATHS: [&str; 3] = ["/run", "/tmp", "/var/run"];

/// Returns the name and the lifetime of the copy of a deployment.
pub(crate) fn describe_drill(of: &DeploymentName) -> PreviewSpec {
    let (prefix, name) = Drill::DEPLOYMENT.split_once('-').expect("the name has a dash");
    let prefix = prefix.parse().expect("the prefix is a valid name");
    let mut spec = PreviewSpec::new(prefix, name, LIFETIME).expect("the name is valid");
    spec.of = of.clone();
    spec
}

/// The copy of a deployment.
pub(crate) struct DrillCopy {
    spec: PreviewSpec,
    document: DeploymentDefinition,
    /// The volumes of production whose backups it gets, by their names.
    restored: BTreeMap<StorageName, VolumeRef>,
    /// The services that it does not have, although they would run.
    pub(crate) left_out: Vec<ServiceName>,
}

impl DrillCopy {
    pub(crate) fn new(
        state: &State,
        keyring: &Keyring,
        of: &DeploymentName,
    ) -> Result<Self, ApiError> {
        let revision = state.active_revision(of).ok_or_else(|| {
            ApiError::new(ErrorCode::DeploymentNotFound, format!("there is no deployment {of}"))
        })?;
        let mut restored = state.list_restorable(of);
        restored.retain(|volume| {
            let policy = state.backup_policy(volume);
            !policy.is_off && (policy.is_dump || !state.is_uncopyable(volume))
        });

        let mut copy = Self {
            spec: describe_drill(of),
            document: open_definition(state, keyring, of, revision)?,
            restored: restored.into_iter().map(|volume| (volume.name.clone(), volume)).collect(),
            left_out: Vec::new(),
        };
        copy.isolate_networks();
        copy.leave_out_services();

        let mut services = std::mem::take(&mut copy.document.services);
        copy.document.volumes.clear();
        for (name, (schedule, container)) in &mut services {
            copy.name_anonymous_volumes(state, name, schedule, container);
            copy.replace_storage(schedule, container);
            include_files(state, keyring, of, schedule, container)?;
            reduce(schedule, container);
        }
        copy.document.services = services;
        copy.document.deployment = copy.spec.deployment.clone();
        Ok(copy)
    }

    /// Lists the volumes of production whose backups the copy gets.
    pub(crate) fn list_restored(&self) -> Vec<VolumeRef> {
        self.restored.values().cloned().collect()
    }

    /// Returns the volume that the copy has in place of one of production.
    pub(crate) fn find_counterpart(&self, name: &StorageName) -> VolumeRef {
        let deployment = self.spec.deployment.clone();
        let own_key = self.restored.get(name).map(|volume| volume.id.key());
        let digest = format!("volume-{}", Digest::of(name.as_bytes()).short());
        let key = own_key.and_then(|key| VolumeName::new(key).ok());
        let key = key.unwrap_or_else(|| VolumeName::new(digest).expect("a digest is a valid name"));

        let name = if name.starts_with(FILE_VOLUME_PREFIX) {
            file_volume_name(&deployment, key.as_str()).into()
        } else {
            VolumeSpec::engine_name(&deployment, &key)
        };
        VolumeRef { id: VolumeId::new(&deployment, key.as_str()), name, deployment }
    }

    pub(crate) fn has_services(&self) -> bool {
        !self.document.services.is_empty()
    }

    /// Returns the command that starts the services of the copy.
    pub(crate) fn into_command(mut self, state: &State, keyring: &Keyring) -> Command {
        let (services, documents) = seal_containers(state, keyring, &mut self.document);
        let apply = ApplyDeployment {
            deployment: self.spec.deployment.clone(),
            services,
            networks: self.document.networks,
            volumes: self.document.volumes,
            routes: Vec::new(),
            acme_email: None,
            documents,
            privileged: BTreeMap::new(),
        };
        Command::ApplyWithVolumes(Box::new(ApplyWithVolumes {
            basis: apply.storage_basis(state),
            apply,
            volumes: Vec::new(),
            aliases: BTreeMap::new(),
            inactive: None,
            translated_with: None,
            source: None,
            safety_point: None,
            earlier: Vec::new(),
            preview: Some(self.spec),
        }))
    }

    fn isolate_networks(&mut self) {
        for network in self.document.networks.values_mut() {
            *network = NetworkSpec { internal: true, ..NetworkSpec::default() };
        }
    }

    /// Removes the services that do not run now, could reach production, or ask to stay out.
    fn leave_out_services(&mut self) {
        let rights = host_rights(&self.document, &BindAllowlist::default());
        let mut unfit: BTreeSet<_> = rights.into_iter().flat_map(|right| right.services).collect();
        let services = &mut self.document.services;
        for (name, (schedule, container)) in services.iter() {
            let label = schedule.labels.get(Drill::LABEL).or(container.labels.get(Drill::LABEL));
            let is_off = |value: &String| matches!(&*value.to_lowercase(), "false" | "no" | "off");
            let has_own_network =
                container.network_mode.as_deref().is_none_or(|mode| mode == "none");
            if label.is_some_and(is_off) || !has_own_network {
                unfit.insert(name.clone());
            }
        }

        services.retain(|_, (schedule, _)| {
            let is_wanted =
                schedule.replicas > 0 || schedule.is_global() || schedule.beside.is_some();
            schedule.cron.is_none() && is_wanted
        });
        let mut kept: BTreeSet<_> =
            services.keys().filter(|service| !unfit.contains(*service)).cloned().collect();
        for (name, (schedule, _)) in services.iter() {
            if schedule.beside.as_ref().is_some_and(|main| !kept.contains(main)) {
                kept.remove(name);
            }
        }

        self.left_out = services.keys().filter(|name| !kept.contains(*name)).cloned().collect();
        services.retain(|name, _| kept.contains(name));
        for (schedule, _) in services.values_mut() {
            schedule.depends_on.retain(|name, _| kept.contains(name));
        }
    }

    /// Mounts the anonymous volumes of a service's first replica by name, so that they can be
    /// restored like the others.
    fn name_anonymous_volumes(
        &self,
        state: &State,
        service: &ServiceName,
        schedule: &mut ServiceDefinition,
        container: &mut ContainerSpec,
    ) {
        let rows = || state.anonymous_volumes_of(&self.spec.of);
        let Some(first) = rows().find(|row| row.replica.service == *service) else { return };

        for row in rows().filter(|row| row.replica == first.replica) {
            let is_there = |mount: &Mount| Path::new(&mount.target) == Path::new(&row.path);
            let is_covered =
                container.mounts.iter().any(|mount| is_there(mount) && !is_anonymous(mount));
            if is_covered || !self.restored.contains_key(&row.name) {
                continue;
            }

            container.mounts.retain(|mount| !is_there(mount));
            container.mounts.push(Mount::volume(&row.name, &row.path));
            schedule.volumes.push(row.name.clone());
            schedule.describe_mount(&row.name, true);
            schedule.describe_target(&row.path);
        }
    }

    /// Gives a service the volumes of the copy in place of all that it could write to.
    fn replace_storage(&mut self, schedule: &mut ServiceDefinition, container: &mut ContainerSpec) {
        unbind_from_paths(schedule, |_| true);
        for mount in &mut container.mounts {
            if let Some(source) = self.replace_source(schedule, mount) {
                mount.source = source;
            }
        }

        let rename = |name: &StorageName| self.find_counterpart(name).name;
        let is_fresh = |name: &StorageName| !self.restored.contains_key(name);
        let storage = &mut schedule.storage;
        storage.network_addresses.clear();
        storage.file_volumes.values_mut().for_each(|name| *name = rename(name));
        // A restored directory is data, and no longer follows the files of the manifest.
        storage.relative_paths.retain(|name, _| is_fresh(name) && !is_host_path(name));
        schedule.initial_contents.retain(|name, _| is_fresh(name));
        storage.access.retain(|source, _| !source.starts_with('/'));

        storage.access = rename_keys(std::mem::take(&mut storage.access), rename);
        storage.relative_paths = rename_keys(std::mem::take(&mut storage.relative_paths), rename);
        let contents = std::mem::take(&mut schedule.initial_contents);
        schedule.initial_contents = rename_keys(contents, rename);

        let counterparts: Vec<_> =
            schedule.volumes.iter().map(|name| self.find_counterpart(name)).collect();
        schedule.volumes = counterparts.iter().map(|volume| volume.name.clone()).collect();
        for VolumeRef { id, name, .. } in counterparts {
            let key = id.split_once('/').and_then(|(_, key)| VolumeName::new(key).ok());
            let spec = VolumeSpec { engine_name: name, ..VolumeSpec::default() };
            self.document.volumes.extend(key.map(|key| (key, spec)));
        }
    }

    /// Returns the source of a mount in the copy, unless it stays as it is.
    fn replace_source(&self, schedule: &ServiceDefinition, mount: &Mount) -> Option<MountSource> {
        let show = |name: &str, part: Option<&str>, is_nocopy: bool| {
            let mut source = Mount::volume(&self.find_counterpart(&name.into()).name, "").source;
            if let MountSource::Volume { subpath, nocopy, .. } = &mut source {
                *subpath = part.filter(|part| !part.is_empty()).map(str::to_owned);
                *nocopy = is_nocopy;
            }
            source
        };

        match &mount.source {
            MountSource::Volume { .. } if is_anonymous(mount) => None,
            MountSource::Volume { name, subpath, nocopy, .. } => {
                Some(show(name, subpath.as_deref(), *nocopy))
            }
            MountSource::Bind { .. } if mount.as_content().is_some() => None,
            MountSource::Bind { path, .. } => {
                let mut recorded = schedule.volumes.iter().filter(|name| is_host_path(name));
                let found = recorded
                    .find_map(|name| Some((name, path_below(path, volume_location(name))?)));
                if let Some((name, part)) = found {
                    return Some(show(name, Some(part), true));
                }

                let has_sockets =
                    SOCKET_PATHS.iter().any(|socket| Path::new(path).starts_with(socket));
                (!mount.read_only || has_sockets).then(|| Mount::volume("", "").source)
            }
            _ => None,
        }
    }
}

pub(super) fn is_anonymous(mount: &Mount) -> bool {
    matches!(&mount.source, MountSource::Volume { name, .. } if name.is_empty())
}

fn rename_keys<T>(
    map: BTreeMap<StorageName, T>,
    rename: impl Fn(&StorageName) -> StorageName,
) -> BTreeMap<StorageName, T> {
    map.into_iter().map(|(name, value)| (rename(&name), value)).collect()
}

/// Puts the cluster's secrets and configs into a container, because they may be limited to the
/// deployment of production.
fn include_files(
    state: &State,
    keyring: &Keyring,
    owner: &DeploymentName,
    schedule: &mut ServiceDefinition,
    container: &mut ContainerSpec,
) -> Result<(), ApiError> {
    for mount in &mut container.files {
        let FileSource::Named(id) = &mount.source else { continue };
        let file = state.file(id).filter(|file| covers(&file.deployments, owner.as_str()));
        let content = file.and_then(|file| keyring.open(seal::FILE, &file.content).ok());
        let content = content.ok_or_else(|| {
            ApiError::new(ErrorCode::SecretNotFound, format!("{owner} cannot read {id}"))
        })?;
        mount.source = FileSource::Content(FileContent(content.as_slice().into()));
    }
    schedule.files.clear();
    Ok(())
}

/// Leaves one replica of a service, which reserves nothing and which nobody can reach.
fn reduce(schedule: &mut ServiceDefinition, container: &mut ContainerSpec) {
    schedule.replicas = 1;
    schedule.placement.take_if(|placement| *placement == Placement::Global);
    schedule.reserved_cpu_millis = 0;
    schedule.reserved_memory_bytes = 0;
    schedule.ports.clear();
    schedule.bound_ports.clear();
    schedule.pages.clear();
    schedule.copy_policies.clear();
    schedule.anonymous_policies = Default::default();
    // The drill itself decides when it has failed.
    schedule.update.failure_action = FailureAction::Continue;

    // Other programs on the host watch labels, for example to send requests.
    container.labels.clear();
    container.environment.remove("VIRTUAL_HOST");
    // A collector of logs would take the drill's errors for production's.
    container.logging = None;
}
