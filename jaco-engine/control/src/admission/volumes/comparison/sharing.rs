//! Finds data that gets another writer: of the same deployment, of another one, or outside JACO.

use std::collections::BTreeSet;

use jaco_manifest::deployment_name;
use jaco_model::model::{
    DeploymentDefinition, DeploymentName, Hazard, Intent, MountSource, NodeName,
};
use jaco_state::state::StoredService;

use super::{Comparison, Finding, RevisionCause};
use crate::admission::{
    open_definition,
    volumes::{
        ForeignContainer,
        access::{DataAccess, DataRoot, list_accesses, paths_overlap},
        databases::{WriterChange, has_database_files},
        list_names,
        locate::find_node,
    },
};

/// A manifest with data that another deployment runs or may return to.
struct OtherManifest {
    document: DeploymentDefinition,
    is_active: bool,
}

/// Two accesses to the same data, by the next manifest and by another deployment.
struct SharedData<'a> {
    /// The name that people know for the data.
    id: String,
    access: &'a DataAccess<'a>,
    other: &'a DataAccess<'a>,
    other_deployment: &'a DeploymentName,
    /// True if the current revision has no such access.
    is_new: bool,
    /// True if the current revision has no such access with the same image.
    is_new_image: bool,
}

impl SharedData<'_> {
    /// Returns whether either access is to an absolute path, which belongs to the host and may be
    /// on two different nodes.
    fn is_absolute(&self) -> bool {
        self.access.is_absolute() || self.other.is_absolute()
    }

    /// Checks against an access that the other deployment is giving up, and that a failed rollout
    /// would restore.
    fn check_previous_writer(&self) -> Option<Finding> {
        let Self { id, access, other, other_deployment: deployment, .. } = self;
        if !self.is_new_image
            || !access.competes_with(other)
            || access.is_external()
            || self.is_absolute()
        {
            return None;
        }

        let message = format!(
            "{} would write to {id}, to which {deployment}/{} may write with the same image until \
             its rollout has succeeded",
            access.service, other.service
        );
        let hint = format!("wait until `jaco status {deployment}` shows the end of the rollout");
        Some(Finding::Harm(Hazard::VolumeShared, message, hint))
    }
}

impl Comparison<'_> {
    pub(super) fn find_shared_data(&self) -> Vec<Finding> {
        let mut findings = self.check_other_deployments();
        for access in self.after.iter().filter(|access| access.writes()) {
            if !self.before.iter().any(|old| old.overlaps(access) && old.writes()) {
                findings.extend(self.check_foreign_writers(access));
            }
        }

        let writers = WriterChange::new(self.state, self.active, self.next);
        let contested = writers.list_conflicts(self.facts.inventories.as_ref());
        let hint = "that corrupts a database: run one server on each volume";
        findings.extend(
            contested
                .into_iter()
                .map(|message| Finding::new(true, Hazard::VolumeShared, message, hint)),
        );
        findings.extend(self.check_replica_counts());
        findings
    }

    /// Finds the only writers of volumes that get more replicas.
    fn check_replica_counts(&self) -> Vec<Finding> {
        let mut findings = Vec::new();
        for (service, (before, _)) in self.active.iter().flat_map(|active| &active.services) {
            let Some((schedule, _)) = self.next.services.get(service) else { continue };
            let replicas = schedule.replicas;
            let written = before.written_data().into_iter().filter(|data| !data.starts_with('/'));
            let written = Vec::from_iter(written.map(|data| self.state.describe_volume(data)));
            let grows = before.replicas <= 1 && replicas > 1 && !before.is_global();

            if grows && schedule.has_data() && !written.is_empty() {
                let message = format!(
                    "{replicas} replicas of {service} write to {} at once",
                    written.join(" and ")
                );
                let hint = "this corrupts a database: run one replica unless the application can \
                            share its files";
                findings.push(Finding::new(false, Hazard::VolumeShared, message, hint));
            }
        }
        findings
    }

    fn check_other_deployments(&self) -> Vec<Finding> {
        // The mounts and the repositories of the images stay as they are.
        let is_same = matches!(self.cause, RevisionCause::Scale | RevisionCause::Update { .. });
        let mut findings = Vec::new();
        if self.after.is_empty() || is_same {
            return findings;
        }

        for manifest in self.open_other_manifests() {
            let theirs = list_accesses(&manifest.document);
            for access in &self.after {
                // An earlier access that only read does not excuse one that writes.
                let earlier = self
                    .before
                    .iter()
                    .filter(|old| old.overlaps(access) && (old.writes() || !access.writes()));
                let earlier = Vec::from_iter(earlier);

                for other in theirs.iter().filter(|other| other.overlaps(access)) {
                    let shared = SharedData {
                        id: self.describe(&access.name_storage()),
                        access,
                        other,
                        other_deployment: &manifest.document.deployment,
                        is_new: earlier.is_empty(),
                        is_new_image: earlier.iter().all(|old| old.image != access.image),
                    };
                    if manifest.is_active {
                        findings.extend(self.check_sharing(&shared));
                    } else if !findings.iter().any(|known| matches!(known, Finding::Harm(..))) {
                        findings.extend(shared.check_previous_writer());
                    }
                }
            }
        }
        findings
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

    /// Checks an access against one of another deployment to the same data.
    fn check_sharing(&self, shared: &SharedData<'_>) -> Option<Finding> {
        let SharedData { ref id, access, other, other_deployment, is_new, is_new_image } = *shared;
        let service = access.service;
        let theirs = format!("{other_deployment}/{}", other.service);
        let is_absolute = shared.is_absolute();
        let hint = match &access.mount.source {
            _ if self.cause != RevisionCause::Apply && self.cause != RevisionCause::Task => {
                "apply a manifest that gives the service its own volume"
            }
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
            if !is_new_image {
                return (!is_absolute).then(|| Finding::Note(message, hint.to_owned()));
            }
            // `external` says that sharing is intended, but no database survives that.
            let is_database =
                has_database_files(self.next, access, self.facts.inventories.as_ref());
            let is_same_host = !is_absolute || self.state.servers().count() == 1;
            let is_harmful =
                (is_database && is_same_host) || !(access.is_external() || is_absolute);
            return Some(Finding::new(is_harmful, Hazard::VolumeShared, message, hint));
        }
        if !is_new || is_absolute {
            return None;
        }

        let message = format!("{service} shares {id} with {theirs}");
        match (access.writes(), access.is_external()) {
            (true, true) => Some(Finding::new(
                false,
                Hazard::VolumeShared,
                message,
                "mount it with `:ro` unless it must write",
            )),
            (true, false) => Some(Finding::new(false, Hazard::VolumeShared, message, hint)),
            (false, false) => Some(Finding::Note(message, hint.to_owned())),
            (false, true) => None,
        }
    }

    /// Checks that no container outside the cluster writes to data to which a service begins to
    /// write.
    fn check_foreign_writers(&self, access: &DataAccess<'_>) -> Vec<Finding> {
        let mut findings = Vec::new();
        for (node, inventory) in self.inventories() {
            let there = self.state.node_name(node);
            if !self.may_be_on(access, &there) {
                continue;
            }

            let containers = inventory.foreign_containers.iter();
            let writers: Vec<_> =
                containers.filter(|container| self.writes_to(container, access)).collect();
            let Some(first) = writers.first() else { continue };

            let id = self.describe(&access.name_storage());
            let names =
                list_names(writers.iter().map(|container| container.name.trim_start_matches('/')));
            let message = format!("{id} is still in use on {there}, outside JACO: {names}");
            let hint = match &first.project {
                Some(project) => format!("run `docker compose -p {project} down` there first"),
                None => "stop these containers first".to_owned(),
            };
            let is_harmful = !access.is_external()
                || writers.iter().any(|container| self.is_own_project(container));
            findings.push(Finding::new(is_harmful, Hazard::VolumeInUse, message, hint));
        }
        findings
    }

    /// Returns whether the data of an access is on a node, or could be.
    fn may_be_on(&self, access: &DataAccess<'_>, node: &NodeName) -> bool {
        match &access.root {
            DataRoot::Host(Some(pinned)) => pinned == node,
            DataRoot::Network => true,
            _ => {
                let chosen = access
                    .volume()
                    .and_then(|name| find_node(self.state, self.found, &name.into()));
                chosen.is_none_or(|chosen| chosen == *node)
            }
        }
    }

    /// Returns whether a container outside the cluster writes to the data of an access.
    fn writes_to(&self, container: &ForeignContainer, access: &DataAccess<'_>) -> bool {
        // An absolute path belongs to the host, so only the project's own containers count there.
        let is_own_project = self.is_own_project(container);
        if access.is_absolute() && !is_own_project {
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
}
