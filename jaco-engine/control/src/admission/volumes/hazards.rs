//! Finds the ways in which a manifest would harm data: the hazards, and what only needs a warning.

use std::collections::BTreeSet;

use jaco_manifest::deployment_name;
use jaco_model::model::{
    DeploymentDefinition, DeploymentName, DeploymentPhase, Hazard, Intent, MountSource, NodeName,
    ServiceName,
};
use jaco_state::state::{StoredService, host_path_name};

use super::{
    ForeignContainer, StorageChoice,
    access::{DataAccess, DataRoot, list_accesses, paths_overlap},
    databases::WriterChange,
    list_names,
    named::original_name,
};
use crate::admission::{open_definition, volumes::writers::warn_about_more_writers};

/// Returns whether either access is to an absolute path, which belongs to the host and may be on
/// two different nodes.
fn is_absolute(a: &DataAccess<'_>, b: &DataAccess<'_>) -> bool {
    [a, b].iter().any(|access| access.volume().is_none() && access.root == DataRoot::Host(None))
}

/// Returns whether a new deployment has a service that keeps data like one of an `old` deployment.
fn seems_to_replace(new: &DeploymentDefinition, old: &DeploymentDefinition) -> bool {
    new.services.iter().any(|(name, (_, container))| {
        let Some((schedule, previous)) = old.services.get(name) else { return false };
        let written = Vec::from_iter(previous.mounts.iter().filter(|mount| !mount.read_only));
        let mut mounts = container.mounts.iter();
        let shares_path =
            mounts.any(|mount| written.iter().any(|written| written.target == mount.target));

        // Without mounts, the data is in the volumes that the image declares.
        schedule.has_data() && (shares_path || written.is_empty())
    })
}

/// A manifest with data that another deployment runs or may return to.
struct OtherManifest {
    document: DeploymentDefinition,
    is_active: bool,
}

/// Two accesses to the same data, by the applied manifest and by another deployment.
struct SharedData<'a> {
    /// The name that people know for the data.
    id: &'a str,
    access: &'a DataAccess<'a>,
    other: &'a DataAccess<'a>,
    other_deployment: &'a DeploymentName,
    /// True if the current revision has no such access.
    is_new: bool,
    /// True if the current revision has no such access with the same image.
    is_new_image: bool,
}

impl StorageChoice<'_> {
    pub(super) fn find_hazards(&mut self, document: &DeploymentDefinition) {
        let accesses = list_accesses(document);
        let previous = self.in_force.map(list_accesses).unwrap_or_default();

        self.check_other_deployments(document);
        for access in accesses.iter().filter(|access| access.writes()) {
            if !previous.iter().any(|old| old.overlaps(access) && old.writes()) {
                self.check_foreign_writers(access, &self.describe_access(document, access));
            }
        }

        let writers = WriterChange::new(self.state, self.in_force, document);
        self.warnings.extend(writers.find_hazards(self.facts.inventories.as_ref()));

        self.check_project(document);
        self.check_renamed_deployment(document);
        self.check_changed_storage(document, &accesses, &previous);

        for (service, (schedule, _)) in &document.services {
            if schedule.has_data()
                && let Some(in_force) = self.in_force
                && let Some((before, _)) = in_force.services.get(service)
                && let Some(warning) =
                    warn_about_more_writers(self.state, service, before, schedule.replicas)
            {
                let hint = warning.hint.unwrap_or_default();
                self.warn_or_block(Hazard::VolumeShared, warning.message, hint);
            }
        }
    }

    /// Checks whether a manifest shares data with other deployments.
    pub(super) fn check_other_deployments(&mut self, document: &DeploymentDefinition) {
        let accesses = list_accesses(document);
        if accesses.is_empty() {
            return;
        }
        let previous = self.in_force.map(list_accesses).unwrap_or_default();

        for manifest in self.open_other_manifests() {
            let theirs = list_accesses(&manifest.document);
            for access in &accesses {
                // An earlier access that only read does not excuse one that writes.
                let earlier: Vec<_> = previous
                    .iter()
                    .filter(|old| old.overlaps(access) && (old.writes() || !access.writes()))
                    .collect();

                for other in theirs.iter().filter(|other| other.overlaps(access)) {
                    let shared = SharedData {
                        id: &self.describe_access(document, access),
                        access,
                        other,
                        other_deployment: &manifest.document.deployment,
                        is_new: earlier.is_empty(),
                        is_new_image: earlier.iter().all(|old| old.image != access.image),
                    };
                    if manifest.is_active {
                        self.check_sharing(&shared);
                    } else if shared.is_new_image {
                        self.check_previous_writer(&shared);
                    }
                }
            }
        }
    }

    /// Returns the manifests of the other deployments, each deployment's newest first.
    fn open_other_manifests(&self) -> Vec<OtherManifest> {
        let state = self.state;
        let has_data = |s: &StoredService| s.schedule.stateful || !s.schedule.volumes.is_empty();

        let mut manifests = Vec::new();
        for other in state.deployments().filter(|other| other.name != *self.deployment) {
            let mut numbers = BTreeSet::from([other.revision]);
            if let Some(rollout) = &other.rollout
                && rollout.ended_at.is_none()
            {
                numbers.insert(rollout.from);
            }
            for replica in state.replicas_of(&other.name) {
                if replica.intent == Intent::Run
                    && !state.is_current(replica)
                    && replica.takes_room()
                {
                    numbers.insert(replica.revision);
                }
            }

            for number in numbers.into_iter().rev() {
                if let Some(revision) = state.stored_revision(&other.name, number)
                    && revision.services.values().any(has_data)
                    && let Ok(document) =
                        open_definition(state, self.keyring, &other.name, revision)
                {
                    manifests.push(OtherManifest { document, is_active: number == other.revision });
                }
            }
        }
        manifests
    }

    /// Checks an access against one that another deployment is giving up, and that a failed rollout
    /// would restore.
    fn check_previous_writer(&mut self, shared: &SharedData<'_>) {
        let SharedData { id, access, other, other_deployment: deployment, .. } = *shared;
        let is_known =
            self.warnings.iter().any(|w| Hazard::from_warning(w) == Some(Hazard::VolumeShared));
        if access.competes_with(other)
            && !access.is_external()
            && !is_absolute(access, other)
            && !is_known
        {
            let service = access.service;
            let theirs = other.service;
            let message = format!(
                "{service} would write to {id}, to which {deployment}/{theirs} may write with the \
                 same image until its rollout has succeeded"
            );
            let hint =
                format!("wait until `jaco status {deployment}` shows the end of the rollout");
            self.report(Hazard::VolumeShared.to_warning(message, hint));
        }
    }

    /// Returns the name that people know for the data of an access.
    fn describe_access(&self, document: &DeploymentDefinition, access: &DataAccess<'_>) -> String {
        match (access.volume(), &access.root) {
            (Some(name), _) => self.describe_volume(document, &name.into()),
            (None, DataRoot::Host(Some(node))) => {
                self.describe_volume(document, &host_path_name(node, &access.path))
            }
            (None, _) => access.path.clone(),
        }
    }

    /// Checks an access against one of another deployment to the same data.
    fn check_sharing(&mut self, shared: &SharedData<'_>) {
        let SharedData { id, access, other, other_deployment, is_new, is_new_image } = *shared;
        let service = access.service;
        let theirs = format!("{other_deployment}/{}", other.service);
        let is_absolute = is_absolute(access, other);
        let hint = match &access.mount.source {
            MountSource::Volume { .. } if access.is_external() => {
                "make sure that only one of them runs at a time"
            }
            MountSource::Volume { driver_opts, .. } if driver_opts.contains_key("device") => {
                "give each deployment its own `device`"
            }
            MountSource::Volume { .. } => {
                "remove `name` from the volume, so that each deployment gets its own"
            }
            _ => "give each deployment its own directory",
        };

        if access.competes_with(other) {
            let message =
                format!("{service} and {theirs} run the same image and would both write to {id}");
            if is_new_image && !access.is_external() && !is_absolute {
                self.report(Hazard::VolumeShared.to_warning(message, hint.to_owned()));
            } else if is_new || !is_absolute {
                self.warn(message, hint);
            }
        } else if is_new && !is_absolute && (access.writes() || !access.is_external()) {
            let hint = if access.is_external() {
                "mount it with `:ro` unless it must write"
            } else {
                hint
            };
            self.warn(format!("{service} shares {id} with {theirs}"), hint);
        }
    }

    /// Checks that no container outside the cluster writes to data to which a service begins to
    /// write.
    fn check_foreign_writers(&mut self, access: &DataAccess<'_>, id: &str) {
        for (node, inventory) in self.inventories() {
            let there = self.state.node_name(node);
            if !self.may_be_on(access, &there) {
                continue;
            }

            let containers = inventory.foreign_containers.iter();
            let writers: Vec<_> =
                containers.filter(|container| self.writes_to(container, access)).collect();
            let Some(first) = writers.first() else { continue };

            let names =
                list_names(writers.iter().map(|container| container.name.trim_start_matches('/')));
            let message = format!("{id} is still in use on {there}, outside JACO: {names}");
            let hint = match &first.project {
                Some(project) => format!("run `docker compose -p {project} down` there first"),
                None => "stop these containers first".to_owned(),
            };
            if access.is_external()
                && !writers.iter().any(|container| self.is_own_project(container))
            {
                self.warn(message, hint);
            } else {
                self.report(Hazard::VolumeInUse.to_warning(message, hint));
            }
        }
    }

    /// Returns whether the data of an access is on a node, or could be.
    fn may_be_on(&self, access: &DataAccess<'_>, node: &NodeName) -> bool {
        match &access.root {
            DataRoot::Host(Some(pinned)) => pinned == node,
            DataRoot::Network => true,
            _ => {
                let chosen = access.volume().and_then(|name| self.find_node(&name.into()));
                chosen.is_none_or(|chosen| chosen == *node)
            }
        }
    }

    /// Returns whether a container outside the cluster writes to the data of an access.
    fn writes_to(&self, container: &ForeignContainer, access: &DataAccess<'_>) -> bool {
        // An absolute path belongs to the host, so only the project's own containers count there.
        let is_own_project = self.is_own_project(container);
        let is_absolute = access.volume().is_none() && access.root == DataRoot::Host(None);
        if is_absolute && !is_own_project {
            return false;
        }

        let is_same_path = |path: &str| {
            path == access.path || (is_own_project && paths_overlap(path, &access.path))
        };
        container.written.iter().any(|data| {
            Some(data.as_str()) == access.volume()
                || (matches!(access.root, DataRoot::Host(_)) && is_same_path(data))
        })
    }

    fn is_own_project(&self, container: &ForeignContainer) -> bool {
        let project = container.project.as_deref().map(deployment_name);
        project.is_some_and(|project| {
            project == self.deployment.as_str() || project == self.facts.compose_project
        })
    }

    /// Checks that a manifest does not replace another project from a directory of the same name.
    fn check_project(&mut self, document: &DeploymentDefinition) {
        let name = self.deployment;
        let stays = self
            .state
            .deployment(name)
            .is_some_and(|d| !matches!(d.phase, DeploymentPhase::Deleting { .. }));
        // A new directory of a repository may name any deployment.
        let takes_over = self.facts.commit.as_ref().is_some_and(|commit| commit.takes_over);
        let origin = if takes_over {
            "which this repository has not created"
        } else {
            "whose name comes from the directory"
        };
        if !stays || !(takes_over || self.facts.named_after_directory) {
            return;
        }
        let Some(in_force) = self.in_force else { return };

        let old = &in_force.services;
        let removed: Vec<_> =
            old.keys().filter(|service| !document.services.contains_key(*service)).collect();

        // Many projects have a service `web`, so one name in common proves little.
        let leaves_data = removed.iter().any(|service| !old[*service].0.written_data().is_empty());
        let adds_service = document.services.keys().any(|service| !old.contains_key(service));
        let shares_volume = document.volumes.keys().any(|key| in_force.volumes.contains_key(key));

        let difference = if !old.is_empty() && removed.len() == old.len() {
            "none of this file's services"
        } else if leaves_data && adds_service && !in_force.volumes.is_empty() && !shares_volume {
            "none of this file's volumes"
        } else if takes_over && !removed.is_empty() {
            "services that are not committed"
        } else {
            return;
        };
        let message = format!(
            "the deployment {name}, {origin}, has {difference}; {} would be removed",
            list_names(removed)
        );
        let hint = "if this is another project, give it a `name` in the compose file".to_owned();
        self.report(Hazard::ProjectReplaced.to_warning(message, hint));
    }

    /// Checks that a commit does not replace a deployment by an empty one with another name.
    fn check_renamed_deployment(&mut self, document: &DeploymentDefinition) {
        let state = self.state;
        let Some(source) = self.facts.commit.as_ref().map(|commit| &commit.source) else { return };
        let Some(repo) = state.repo(&source.repo) else { return };
        if self.in_force.is_some() || source.key.preview.is_some() {
            return;
        }

        let is_replaced = |name: &&DeploymentName| {
            let Some(revision) = state.active_revision(name) else { return false };
            match open_definition(state, self.keyring, name, revision) {
                Ok(old) => seems_to_replace(document, &old),
                // Its mounts cannot be compared, so any service with data and the same name counts.
                Err(_) => revision.services.iter().any(|(service, old)| {
                    old.schedule.has_data() && document.services.contains_key(service)
                }),
            }
        };
        let orphans = repo.applied.keys().filter(|name| repo.find_stack(name).is_none());
        let replaced = Vec::from_iter(orphans.filter(is_replaced).map(DeploymentName::as_str));
        if replaced.is_empty() {
            return;
        }

        let message = format!(
            "{} seems to be renamed, and would start without the data of {}",
            self.deployment,
            replaced.join(" or ")
        );
        let hint = "keep its previous name with `name` in the compose file".to_owned();
        self.report(Hazard::VolumeDetached.to_warning(message, hint));
    }

    /// Warns where a service finds other data at a path than before.
    fn check_changed_storage(
        &mut self,
        document: &DeploymentDefinition,
        accesses: &[DataAccess<'_>],
        previous: &[DataAccess<'_>],
    ) {
        let Some(in_force) = self.in_force else { return };
        let original = |document: &DeploymentDefinition, access: &DataAccess<'_>| {
            let spec = document
                .volumes
                .values()
                .find(|spec| Some(spec.engine_name.as_str()) == access.volume())?;
            Some(original_name(spec).to_owned())
        };

        for old in previous {
            let is_absolute = old.volume().is_none() && old.root == DataRoot::Host(None);
            if !old.writes() || is_absolute {
                continue;
            }

            // The successor is at the same path of the same service, or of a new service that
            // replaces a removed one.
            let at_same_path = accesses.iter().filter(|new| new.mount.target == old.mount.target);
            let mut successors = at_same_path.filter(|new| {
                new.service == old.service
                    || !(document.services.contains_key(old.service)
                        || in_force.services.contains_key(new.service))
            });
            let successor = successors.next();
            let service = successor.map_or(old.service, |new| new.service);
            let target = &old.mount.target;

            let is_recreated = successor.is_some_and(|new| {
                old.volume() != new.volume()
                    && original(in_force, old)
                        .is_some_and(|name| Some(name) == original(document, new))
            });
            // A database does not find its files at another path. An operator would notice that.
            let may_move = self.facts.commit.is_none();
            let is_kept = |new: &DataAccess<'_>| {
                new.service == service
                    && new.overlaps(old)
                    && new.path == old.path
                    && (may_move || new.mount.target == *target)
            };
            if is_recreated
                || accesses.iter().any(is_kept)
                || !document.services.contains_key(service)
            {
                continue;
            }

            let id = self.describe_access(in_force, old);
            let next = successor.map(|new| (self.describe_access(document, new), new.volume()));
            let now = match next {
                Some((next, Some(volume))) if next == id => format!(", but the volume {volume}"),
                Some((next, _)) => format!(", but {next}"),
                None => String::new(),
            };
            self.report_detached(service, &format!("{id} at {target}{now}"));
        }

        self.check_abandoned_volumes(in_force, document, accesses);
    }

    fn report_detached(&mut self, service: &ServiceName, data: &str) {
        let (verb, hint) = match self.facts.commit {
            Some(_) => ("would no longer have", "the data would stay where it is"),
            None => {
                ("no longer has", "the data stays where it is, and `jaco rollback` returns to it")
            }
        };
        self.warn_or_block(Hazard::VolumeDetached, format!("{service} {verb} {data}"), hint);
    }

    /// Warns where a mount covers an anonymous volume, or its service is removed.
    fn check_abandoned_volumes(
        &mut self,
        in_force: &DeploymentDefinition,
        document: &DeploymentDefinition,
        accesses: &[DataAccess<'_>],
    ) {
        let anonymous: Vec<(ServiceName, String)> = self
            .state
            .anonymous_volumes_of(self.deployment)
            .map(|row| (row.replica.service.clone(), row.path.clone()))
            .collect();

        for (service, path) in anonymous {
            if !in_force.services.contains_key(&service) {
                continue;
            }
            let is_covered =
                accesses.iter().any(|new| *new.service == service && new.mount.target == path);
            if is_covered || !document.services.contains_key(&service) {
                let hint = match self.facts.commit {
                    Some(_) => "`jaco volume list` shows the volume",
                    None => {
                        "`jaco volume list` shows the volume, and `jaco rollback` returns to it"
                    }
                };
                self.warn_or_block(
                    Hazard::VolumeDetached,
                    format!("the data of {service} at {path} stays behind in an anonymous volume"),
                    hint,
                );
            }
        }
    }
}
