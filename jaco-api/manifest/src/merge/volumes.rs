//! Resolves the volumes of a service to their names in the engine.

use std::collections::{BTreeMap, BTreeSet};

use super::{Merge, digest};
use crate::{
    compose::{ComposeDraft, MountDraft, ServiceDraft, VolumeDraft},
    delivery_reference,
    report::{Mark, cut},
    suggest,
};
use jaco_model::model::{
    ContainerSpec, DeploymentName, Digest, Mount, MountSource, NodeName, ServiceDefinition,
    ServiceName, StorageName, VolumeName, VolumeSpec, image_repository, is_system_path,
    network_address,
};

/// The names of images whose processes must not share their files.
const DATABASES: [&str; 12] = [
    "clickhouse-server",
    "elasticsearch",
    "influxdb",
    "mariadb",
    "mongo",
    "mysql",
    "pgvector",
    "postgis",
    "postgres",
    "redis",
    "timescaledb",
    "valkey",
];

/// The effects of mounts on the schedule of a service.
pub(super) struct Storage {
    /// Engine names of its volumes.
    pub(super) volumes: Vec<StorageName>,
    /// True if its replicas stay on their node.
    pub(super) stateful: bool,
    /// True if it has data on its node. Only members before 0.1.2 bind a service to the node of a network volume.
    pub(super) has_local_data: bool,
    /// The path in the container of a writable mount that two containers would share.
    pub(super) written: Option<(String, Mark)>,
    /// The nodes whose directories it mounts.
    pub(super) nodes: BTreeSet<NodeName>,
    /// The digests of the content that it mounts.
    pub(super) mounted: BTreeSet<Digest>,
    /// The digests of its volumes' initial content, by their name in the engine.
    pub(super) contents: BTreeMap<StorageName, Digest>,
    /// The mounts that the schedule describes, each with the volume and the relative path that the cluster has chosen.
    described: Vec<(Mount, Option<(String, String)>)>,
}

impl Storage {
    /// Adds the description of the mounts to a schedule.
    pub(super) fn describe(&self, schedule: &mut ServiceDefinition) {
        for (mount, chosen) in &self.described {
            let source = match (&mount.source, chosen) {
                (_, Some((volume, path))) => {
                    let volume = StorageName::from(volume.as_str());
                    schedule.describe_path(&volume, path);
                    if mount.as_content().is_some() {
                        schedule.describe_file(&mount.target, &volume);
                    }
                    volume
                }
                (MountSource::Volume { name, driver_opts, .. }, None) if !name.is_empty() => {
                    let name = StorageName::from(name.as_str());
                    if let Some(address) = network_address(driver_opts) {
                        schedule.describe_network_volume(&name, &address);
                    }
                    name
                }
                (source @ MountSource::Bind { path, .. }, None)
                    if holds_data(source) && mount.as_content().is_none() =>
                {
                    path.as_str().into()
                }
                _ => continue,
            };
            schedule.describe_mount(&source, !mount.read_only);
            schedule.describe_target(&mount.target);
        }
    }
}

impl<'a> Merge<'a, '_, '_> {
    /// Lists the paths that deployed services mount, in their relative form if they have one.
    pub(super) fn list_mounted_paths(&self) -> BTreeSet<&'a str> {
        let services = self.compose.services.iter();
        let deployed = services.filter(|(name, _)| self.enabled.contains(name.as_str()));
        let mounts = deployed.flat_map(|(_, draft)| &draft.mounts);
        let paths = mounts.filter_map(|draft| match (&draft.client.path, &draft.mount.source) {
            (Some(path), _) | (None, MountSource::Bind { path, .. }) => Some(path.as_str()),
            _ => None,
        });
        paths.collect()
    }

    /// Sets `spec.mounts` and adds the volumes to those in use.
    pub(super) fn mounts(
        &mut self,
        name: &ServiceName,
        draft: &ServiceDraft,
        path: &str,
        spec: &mut ContainerSpec,
        used: &mut BTreeMap<VolumeName, VolumeSpec>,
    ) -> Storage {
        let mut volumes = BTreeSet::new();
        let mut stateful = false;
        let mut written = None;
        let mut described = Vec::new();
        let describes = self.compose.describes_storage;
        let mut nodes = BTreeSet::new();
        let mut mounted = BTreeSet::new();
        let mut contents = BTreeMap::new();
        // As in Compose, the last mount at a path replaces the others.
        let last: BTreeMap<&str, usize> =
            draft.mounts.iter().enumerate().map(|(at, m)| (m.mount.target.as_str(), at)).collect();
        for (at, mount_draft) in draft.mounts.iter().enumerate() {
            let mut mount = mount_draft.mount.clone();
            if last.get(mount.target.as_str()) != Some(&at) {
                self.report.within(&format!("{path}.volumes"), |report| {
                    let target = cut(&mount.target);
                    let message =
                        format!("a later mount of `{name}` at `{target}` replaces this one");
                    report.warn(mount_draft.mark, message, Some("remove this one".to_owned()));
                });
                continue;
            }
            nodes.extend(mount_draft.node.clone());
            let is_content = mount.as_content().is_some() && !mount_draft.is_written_file;
            mounted.extend(mount.as_content());
            if describes && !is_content {
                volumes.extend(
                    mount_draft.volume.iter().map(|(volume, _)| StorageName::from(volume.as_str())),
                );
            }
            match (&mut mount.source, &mount_draft.key) {
                (MountSource::Bind { .. }, _) if is_content => {}
                (MountSource::Bind { path, .. }, _) if is_system_path(path) => {}
                (MountSource::Bind { .. }, _) => stateful = true,
                (
                    MountSource::Volume { name, external, driver, driver_opts, labels, .. },
                    Some(key),
                ) => {
                    let Some((key, (volume, digest))) = self.volumes.get_key_value(key.as_str())
                    else {
                        self.unknown_volume(key, mount_draft.mark, path);
                        continue;
                    };
                    let copied = volume.driver_opts.iter().chain(&volume.labels);
                    let bytes: usize = copied.map(|(key, value)| key.len() + value.len()).sum();
                    self.copied_bytes += bytes + volume.engine_name.len() + volume.driver.len();
                    if self.copied_bytes > super::MAX_COPIED_BYTES {
                        continue;
                    }
                    *name = volume.engine_name.to_string();
                    *external = volume.external;
                    driver.clone_from(&volume.driver);
                    driver_opts.clone_from(&volume.driver_opts);
                    labels.clone_from(&volume.labels);
                    volumes.insert(volume.engine_name.clone());
                    let draft = self.compose.volumes.get(key);
                    let content = draft.and_then(|draft| draft.content);
                    let delivery = draft.and_then(|draft| draft.delivery);
                    spec.references
                        .extend(delivery.map(|content| (delivery_reference(key), content)));
                    contents.extend(content.map(|content| (volume.engine_name.clone(), content)));
                    spec.references.insert(format!("volume:{key}"), *digest);
                    used.entry(key.clone()).or_insert_with(|| volume.clone());
                    stateful |= network_address(&volume.driver_opts).is_none();
                }
                // A read-only anonymous volume contains no data of the service.
                (MountSource::Volume { .. }, None) => stateful |= !mount.read_only,
                _ => {}
            }
            if !mount.read_only && !is_content && holds_data(&mount.source) && written.is_none() {
                written = Some((mount.target.clone(), mount_draft.mark));
            }
            if describes {
                described.push((mount.clone(), mount_draft.volume.clone()));
            }
            spec.mounts.push(mount);
        }
        spec.mounts.sort_by(|a, b| a.target.cmp(&b.target));
        Storage {
            stateful: stateful || (!describes && !volumes.is_empty()),
            has_local_data: stateful,
            volumes: volumes.into_iter().collect(),
            written,
            nodes,
            mounted,
            contents,
            described,
        }
    }

    /// Warns about several replicas of a database that write to the same files.
    pub(super) fn check_database_copies(
        &mut self,
        name: &ServiceName,
        draft: &ServiceDraft,
        path: &str,
        replicas: u32,
        storage: &Storage,
    ) {
        let is_database = DATABASES.contains(&image_repository(&draft.spec.image));
        let is_shared =
            |m: &&MountDraft| m.key.is_some() || matches!(m.mount.source, MountSource::Bind { .. });
        let written = storage.written.as_ref().filter(|_| is_database && replicas > 1);
        let Some((target, mark)) = written else { return };
        if draft.mounts.iter().filter(is_shared).any(|m| m.mount.target == *target) {
            let message = format!(
                "the {replicas} replicas of `{name}` write to the same files at `{}`, \
                 which corrupts a database",
                cut(target)
            );
            let hint =
                "run one replica, or use a service with its own volume for each copy".to_owned();
            self.report.within(&format!("{path}.volumes"), |r| r.warn(*mark, message, Some(hint)));
        }
    }

    fn unknown_volume(&mut self, key: &str, mark: Mark, path: &str) {
        if self.compose.partial || self.compose.other_names.contains(&("volume", key.to_owned())) {
            return;
        }
        let known = self.volumes.keys().map(VolumeName::as_str);
        let near = if self.report.full() { None } else { suggest::nearest(key, known) };
        let hint = match near {
            Some(near) => format!("did you mean `{near}`?"),
            None => format!(
                "declare it under the top-level `volumes`: `{}:`; a path begins with `./` or `/`",
                cut(key)
            ),
        };
        self.report.within(&format!("{path}.volumes"), |report| {
            report.once(format!("unknown volume {key}"), mark, |report| {
                report.error_hint(mark, format!("the volume `{}` is not defined", cut(key)), hint);
            });
        });
    }
}

/// Returns true if a mount can contain data of the service.
fn holds_data(source: &MountSource) -> bool {
    match source {
        MountSource::Volume { .. } => true,
        MountSource::Bind { path, .. } => !is_system_path(path),
        MountSource::Tmpfs { .. } | MountSource::Image { .. } => false,
    }
}

/// Returns the volumes of the file.
pub(super) fn declared(
    deployment: &DeploymentName,
    compose: &ComposeDraft,
) -> BTreeMap<VolumeName, (VolumeSpec, Digest)> {
    let with_digest = |(name, draft): (&VolumeName, &VolumeDraft)| {
        let spec = spec(deployment, name, draft);
        let digest = digest(&spec);
        (name.clone(), (spec, digest))
    };
    compose.volumes.iter().map(with_digest).collect()
}

fn spec(deployment: &DeploymentName, name: &VolumeName, draft: &VolumeDraft) -> VolumeSpec {
    let engine_name = match &draft.name {
        Some(literal) => literal.as_str().into(),
        None if draft.external => name.as_str().into(),
        None => VolumeSpec::engine_name(deployment, name),
    };
    VolumeSpec {
        engine_name,
        external: draft.external,
        driver: draft.driver.clone(),
        driver_opts: draft.driver_opts.clone(),
        labels: draft.labels.clone(),
    }
}
