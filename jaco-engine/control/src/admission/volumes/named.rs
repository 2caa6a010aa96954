//! Chooses the engine volume for each volume that a compose file declares.

use std::collections::BTreeMap;

use jaco_manifest::{BoundVolume, DeclaredVolume, StorageRequest, deployment_name};
use jaco_model::{
    error::{ApiError, ErrorCode},
    model::{
        COPIES_VOLUME_PREFIX, Digest, FILE_VOLUME_PREFIX, Hazard, PATH_VOLUME_PREFIX, StorageName,
        VolumeName, VolumeSpec, binds_host_directory, is_in_memory, network_address,
    },
};

use super::{FoundVolume, StorageChoice, VolumeCreator};
use crate::admission::sealing::open_values;

const REMOVE_BINDING: &str =
    "its data is in an ordinary volume, not in the `device`; remove `driver_opts` to stay with it";

/// The driver of a volume with its options.
#[derive(Clone, Copy, PartialEq, Eq)]
struct VolumeDriver<'a> {
    /// Empty for the default driver.
    name: &'a str,
    options: &'a BTreeMap<String, String>,
}

impl<'a> VolumeDriver<'a> {
    fn new(name: &'a str, options: &'a BTreeMap<String, String>) -> Self {
        let name = name.strip_suffix(":latest").unwrap_or(name);
        Self { name: if name == "local" { "" } else { name }, options }
    }

    fn from_spec(spec: &'a VolumeSpec) -> Self {
        Self::new(&spec.driver, &spec.driver_opts)
    }

    fn from_found(found: &'a FoundVolume) -> Self {
        Self::new(&found.driver, &found.options)
    }

    fn is_default(self) -> bool {
        self.name.is_empty() && self.options.is_empty()
    }

    /// Returns whether it is an ordinary volume where a bound one is `wanted`, as after a restore.
    fn is_unbound(self, wanted: Self) -> bool {
        self.is_default() && binds_host_directory(wanted.options)
    }

    /// Returns the end of the name of a volume that was created again with this driver.
    fn suffix(self) -> String {
        let options = self.options.iter().flat_map(|(key, value)| [key.as_str(), value]);
        let text = std::iter::once(self.name).chain(options).collect::<Vec<_>>().join("\0");
        format!("-{}", &Digest::of(text.as_bytes()).short()[..8])
    }

    /// Returns whether data is left behind if a volume with the `next` driver replaces this one.
    fn leaves_data(self, next: Self) -> bool {
        let binds = binds_host_directory(self.options);
        !(network_address(self.options).is_some()
            || is_in_memory(self.options)
            || (binds && binds_host_directory(next.options)))
    }
}

impl<'a> StorageChoice<'a> {
    /// Binds the declared volumes, except those that stand for a relative path.
    pub(super) fn bind_named_volumes(&mut self, request: &StorageRequest) -> Result<(), ApiError> {
        for (key, declared) in &request.volumes {
            let reserved = [FILE_VOLUME_PREFIX, PATH_VOLUME_PREFIX, COPIES_VOLUME_PREFIX];
            if let Some(prefix) =
                reserved.iter().find(|prefix| declared.spec.engine_name.starts_with(**prefix))
            {
                let message =
                    format!("volume {key}: names that begin with `{prefix}` are reserved");
                return Err(ApiError::new(ErrorCode::ValidationFailed, message)
                    .with("hint", "choose another `name`"));
            }
            if declared.spec.external
                || request.paths.iter().any(|path| path.declared_as.as_ref() == Some(key))
            {
                continue;
            }
            let name = self
                .bind_by_id(key, declared)
                .or_else(|| self.present_name(key, declared))
                .unwrap_or_else(|| declared.spec.engine_name.clone());
            let name = self.follow_driver(key, name, VolumeDriver::from_spec(&declared.spec));
            self.warn_about_other_project(key, &name);
            self.warn_about_removed_name(key, declared, &name);
            self.bindings.volumes.insert(key.clone(), BoundVolume::new(name.into()));
        }
        Ok(())
    }

    /// Returns the volume that has the id of a declaration, but not its `name`, because it was
    /// filled before any manifest said what that is.
    fn bind_by_id(&mut self, key: &VolumeName, declared: &DeclaredVolume) -> Option<StorageName> {
        if !declared.has_name {
            return None;
        }
        let wanted = &declared.spec.engine_name;
        if let Some(name) = self.state.resolve_alias(self.deployment, wanted) {
            return Some(name.to_owned());
        }

        let mut records = self.own_records();
        records.retain(|record| !record.spare && self.state.volume_key(record) == key.as_str());
        if records.iter().any(|record| record.volume.name == *wanted) {
            return None;
        }
        let record = records.into_iter().find(|record| record.is_provisional)?;
        let name = &record.volume.name;
        self.aliases.insert(name.clone(), wanted.clone());

        let id = self.state.volume_id(record);
        let message = format!(
            "{id} was filled before this apply, so it stays in the volume {name} instead of \
             {wanted}"
        );
        self.warn(message, format!("other projects that mount it need `name: {name}`"));
        Some(name.clone())
    }

    /// Returns the engine volume that a key stands for today, if there is one.
    pub(super) fn present_name(
        &self,
        key: &VolumeName,
        declared: &DeclaredVolume,
    ) -> Option<StorageName> {
        let default = &declared.spec.engine_name;
        let previous = self
            .in_force
            .and_then(|document| document.volumes.get(key))
            .filter(|spec| !spec.external);
        if declared.has_name {
            let is_same = |spec: &&VolumeSpec| original_name(spec) == default.as_str();
            let previous = previous.filter(is_same).map(|spec| spec.engine_name.clone());
            return previous.or_else(|| self.exists(default).then(|| default.clone()));
        }
        // Without `name`, a volume that belongs to another deployment is never meant.
        let is_free = |name: &StorageName| {
            self.state.volume(name).is_none_or(|volume| volume.deployment == *self.deployment)
        };
        let previous =
            previous.map(|spec| &spec.engine_name).filter(|name| *name == default || is_free(name));
        let own = || {
            let mut records =
                self.own_records().into_iter().filter(|record| !record.volume.external);
            records
                .find(|record| self.state.volume_key(record) == key.as_str())
                .map(|record| &record.volume.name)
        };
        let composed =
            || self.find_compose_volume(key, self.deployment.as_str()).filter(|name| is_free(name));
        previous
            .or_else(own)
            .or_else(|| self.exists(default).then_some(default))
            .or_else(composed)
            .cloned()
    }

    /// Returns the volume that Docker Compose has created for a key. `project` has the form of a deployment's name.
    fn find_compose_volume(&self, key: &VolumeName, project: &str) -> Option<&'a StorageName> {
        let mut volumes = self.inventories().flat_map(|(_, inventory)| &inventory.volumes);
        let found = volumes.find(|(name, volume)| match &volume.creator {
            VolumeCreator::Compose { project: own } => {
                name.as_str() == format!("{own}_{key}") && deployment_name(own) == project
            }
            _ => false,
        });
        found.map(|(name, _)| name).filter(|name| !self.find(name).is_empty())
    }

    /// Warns if removing a `name` does not bring back the volume that was used before it was added.
    /// Either volume may have the data that matters, so JACO does not choose.
    fn warn_about_removed_name(
        &mut self,
        key: &VolumeName,
        declared: &DeclaredVolume,
        chosen: &StorageName,
    ) {
        let composed = self.find_compose_volume(key, self.deployment.as_str());
        let is_implied = |name: &str| {
            declared.spec.engine_name == name || composed.is_some_and(|composed| composed == name)
        };
        let active = self.in_force.and_then(|document| document.volumes.get(key));
        if declared.has_name
            || is_implied(chosen)
            || active.map(original_name).is_none_or(is_implied)
        {
            return;
        }

        let revisions = self.state.stored_revisions(self.deployment);
        let mut used =
            revisions.filter_map(|revision| Some(&revision.volumes.get(key)?.engine_name));
        let Some(earlier) = used.find(|name| is_implied(name) && self.exists(name)) else { return };

        let id = format!("{}/{key}", self.deployment);
        self.warn_or_block(
            Hazard::VolumeDetached,
            format!("{id} stays in the volume {chosen}, although its earlier data is in {earlier}"),
            format!("give it `name: {earlier}` to return, or `name: {chosen}` to stay"),
        );
    }

    /// Asks if a volume starts empty although Docker Compose has data for the same file under another project name.
    fn warn_about_other_project(&mut self, key: &VolumeName, chosen: &StorageName) {
        let project = &self.facts.compose_project;
        let unused =
            self.find_compose_volume(key, project).filter(|name| self.state.volume(name).is_none());
        if let Some(name) = unused
            && !self.exists(chosen)
        {
            let message = format!(
                "{}/{key} starts empty: the volume {name} of Docker Compose belongs to the \
                 project {project}",
                self.deployment
            );
            let hint = format!(
                "to take it over, name the deployment {project}, or give the volume `name: {name}`"
            );
            self.report(Hazard::VolumeDetached.to_warning(message, hint));
        }
    }

    /// Returns the engine volume that has the `wanted` driver, because an engine cannot change the driver of a volume.
    fn follow_driver(
        &mut self,
        key: &VolumeName,
        name: StorageName,
        wanted: VolumeDriver<'_>,
    ) -> StorageName {
        let id = format!("{}/{key}", self.deployment);
        let previous = self
            .in_force
            .and_then(|document| document.volumes.get(key))
            .filter(|spec| spec.engine_name == name);
        let found = self.find(&name).first().map(|(_, found)| VolumeDriver::from_found(found));
        // As in Compose, a declaration without a driver accepts the one that the volume has.
        let differing = found.filter(|found| *found != wanted && !wanted.is_default());
        let present = match (previous.map(VolumeDriver::from_spec), differing) {
            (Some(declared), Some(found)) if declared == wanted && found.is_unbound(wanted) => {
                self.warn(format!("{id} is not bound to its `device`"), REMOVE_BINDING);
                return name;
            }
            (Some(declared), Some(_)) if declared == wanted => {
                let message = format!(
                    "{id} was created with `driver_opts` that differ from the compose file"
                );
                self.warn(
                    message,
                    "the volume keeps its original options; \
                     declare a volume with another key to use the new options",
                );
                return name;
            }
            (Some(declared), _) if declared != wanted && found != Some(wanted) => {
                found.unwrap_or(declared)
            }
            (None, Some(found)) => found,
            _ => return name,
        };
        let original = StorageName::from(previous.map_or(name.as_str(), original_name));
        let stored = self
            .state
            .stored_revisions(self.deployment)
            .flat_map(|revision| revision.volumes.values());
        let mut specs = stored.filter(|spec| spec.engine_name == original).cloned();
        let has_driver = |mut spec: VolumeSpec| {
            open_values(self.keyring, spec.driver_opts.values_mut()).is_ok()
                && VolumeDriver::from_spec(&spec) == wanted
        };
        let had_driver = match self.find(&original).first() {
            Some((_, found)) => VolumeDriver::from_found(found) == wanted,
            None => specs.any(has_driver),
        };
        let next = if had_driver && original != name {
            original
        } else {
            format!("{original}{}", wanted.suffix()).into()
        };
        if self.exists(&name) && present.leaves_data(wanted) {
            let successor = if self.exists(&next) { "another" } else { "a new" };
            let message = format!(
                "the changed `driver_opts` of {id} need {successor} volume, \
                 and the data stays behind in {name}"
            );
            let hint = if present.is_unbound(wanted) {
                REMOVE_BINDING
            } else {
                "keep the options, or declare a second volume and copy the data"
            };
            self.report(Hazard::VolumeRecreated.to_warning(message, hint.to_owned()));
        }
        next
    }
}

/// Returns the name that a volume had before it was created again with other options.
pub(super) fn original_name(spec: &VolumeSpec) -> &str {
    spec.engine_name
        .strip_suffix(&VolumeDriver::from_spec(spec).suffix())
        .unwrap_or(&spec.engine_name)
}
