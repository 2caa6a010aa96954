//! Checks the data of a replica before its container is created or started.

use std::{fs, os::unix::fs::FileTypeExt as _, sync::Arc};

use jaco_model::{
    model::{AssignedReplica, AssignedVolumes, ContainerSpec, Reason},
    sync::LockExt as _,
};

use super::Worker;
use crate::{
    container::{Container, ContainerMounts, RuntimeError, identify_directory, label},
    reconcile::{
        engine::SharedEngine,
        volumes::wait::{self, Successor, VolumeWait, find_predecessor, read_volume_facts},
    },
    spec,
};

/// Returns whether a host path is a socket. The name decides for one that this process does not
/// see.
fn is_socket(location: &str) -> bool {
    if !location.starts_with('/') {
        return false;
    }
    match fs::metadata(location) {
        Ok(status) => status.file_type().is_socket(),
        Err(_) => location.ends_with(".sock"),
    }
}

/// The permission to create or start a container. While it exists, other replicas treat the
/// container as running.
pub(super) struct StartPermit {
    engine: Arc<SharedEngine>,
    key: String,
}

impl Drop for StartPermit {
    fn drop(&mut self) {
        self.engine.starting.lock_anyway().remove(&self.key);
    }
}

impl Worker {
    /// Returns `None` if the replica must wait for its data, and remembers the reason. Also returns
    /// `None` if its assignment has changed during this pass.
    pub(super) async fn request_start(
        &mut self,
        replica: &AssignedReplica,
        spec: &ContainerSpec,
        has_run: bool,
    ) -> Result<Option<StartPermit>, RuntimeError> {
        self.storage_changes.mark_unchanged();
        let permit = StartPermit { engine: Arc::clone(&self.engine), key: self.key.clone() };

        // The state may know nothing about the data while a container from before the node's
        // reinstallation still writes to it.
        let mut facts = read_volume_facts(replica);
        if facts.is_none() && spec.mounts.iter().any(|mount| !mount.read_only) {
            facts = Some(AssignedVolumes::default());
        }

        let mut reason = None;
        if let Some(facts) = &facts {
            reason = self.check_data(replica, spec, facts, has_run).await?;
        }

        // While the engine was answering, a successor that `replica` does not list may have started.
        // Any later one finds the permit.
        if self.assignments.has_changed().unwrap_or(false) {
            return Ok(None);
        }

        let now = self.now().at;
        let previous = self.memory().volume_wait.take();
        let Some(reason) = reason else {
            if previous.is_some() {
                tracing::info!(replica = self.key, "the replica's data is available");
            }
            return Ok(Some(permit));
        };

        if previous.as_ref().is_none_or(|previous| previous.reason != reason) {
            tracing::info!(
                replica = self.key,
                reason = reason.message,
                "the replica waits for its data"
            );
        }
        self.memory().volume_wait = Some(VolumeWait::new(previous.as_ref(), reason, now));
        Ok(None)
    }

    /// Returns the reason to wait, unless the storage has the expected data and no other writer.
    async fn check_data(
        &self,
        replica: &AssignedReplica,
        spec: &ContainerSpec,
        facts: &AssignedVolumes,
        has_run: bool,
    ) -> Result<Option<Reason>, RuntimeError> {
        if let Some(reason) = self.find_missing_volume(facts).await? {
            return Ok(Some(reason));
        }

        let mounted = match self.with_volumes(replica, spec).await {
            Ok(mounted) => mounted,
            // Creating the container handles an image that has vanished, and the check is repeated
            // before the start.
            Err(error) if error.is_not_found() || error.is_definitive_for_image() => spec.clone(),
            Err(error) => return Err(error),
        };
        if let Some((name, reason)) = wait::find_abandoned_volume(spec, &mounted)
            && !self.is_empty(name).await?
        {
            return Ok(Some(reason));
        }
        self.claim_data(replica, &mounted, facts, has_run).await
    }

    /// Returns true only if it is certain that a volume has no files.
    async fn is_empty(&self, name: &str) -> Result<bool, RuntimeError> {
        let volumes = self.engine.runtime.volumes().await?;
        let path =
            volumes.into_iter().find(|volume| volume.name == name).and_then(|found| found.path);
        Ok(path
            .is_some_and(|path| fs::read_dir(path).is_ok_and(|mut files| files.next().is_none())))
    }

    async fn find_missing_volume(
        &self,
        facts: &AssignedVolumes,
    ) -> Result<Option<Reason>, RuntimeError> {
        let runtime = &self.engine.runtime;
        for (location, name) in &facts.recorded {
            let exists = if location.starts_with('/') {
                runtime.has_host_path(location).await?
            } else {
                runtime.volume(location).await?.is_some()
            };
            if !exists {
                return Ok(Some(wait::describe_missing(name, location)));
            }
        }

        let node = self.engine.newest().map(|assignment| assignment.node.to_string());
        let node = node.unwrap_or_default();
        for (name, expected) in &facts.identities {
            if identify_directory(&expected.path).ok().as_ref() != Some(expected) {
                return Ok(Some(wait::describe_other_directory(name, &expected.path, &node)));
            }
        }
        if facts.lineages.is_empty() {
            return Ok(None);
        }

        for volume in runtime.volumes().await? {
            let Some(lineage) = facts.lineages.get(&volume.name) else { continue };
            let is_other_data = volume.lacks_lineage(lineage).map_err(|source| {
                RuntimeError::Files { operation: "read a volume's mark", source }
            })?;
            if is_other_data {
                let name = facts.recorded.get(&volume.name).unwrap_or(&volume.name);
                return Ok(Some(if volume.is_out_of_reach {
                    wait::describe_unreachable(name, &node)
                } else {
                    wait::describe_replaced(name, &node)
                }));
            }
        }
        Ok(None)
    }

    /// Announces the container as a writer of its data. Returns the reason to wait if it has a
    /// predecessor.
    async fn claim_data(
        &self,
        replica: &AssignedReplica,
        spec: &ContainerSpec,
        facts: &AssignedVolumes,
        has_run: bool,
    ) -> Result<Option<Reason>, RuntimeError> {
        let Some(assignment) = self.engine.newest() else { return Ok(None) };
        let written = wait::list_written(spec, facts);
        if written.is_empty() {
            return Ok(None);
        }

        let successor = Successor { facts, written: &written, has_run };
        {
            // Of two rivals that start together, the second one finds the first one here, or else
            // in the engine's list.
            let mut starting = self.engine.starting.lock_anyway();
            if self.engine.pauses.covers(&written) {
                return Ok(Some(Reason {
                    code: None,
                    message: "waiting for a copy of its data".to_owned(),
                }));
            }
            let found = find_predecessor(&successor, starting.values(), &assignment, is_socket);
            if found.is_some() {
                return Ok(found);
            }

            let mut labels = spec::replica_labels(assignment.cluster, &self.key);
            labels.insert(label::GENERATION.to_owned(), replica.generation.to_string());
            let written = written.iter().map(|location| (*location).to_owned()).collect();
            starting
                .insert(self.key.clone(), ContainerMounts { name: String::new(), labels, written });
        }

        let running = self.engine.runtime.running_mounts().await?;
        Ok(find_predecessor(&successor, &running, &assignment, is_socket))
    }

    /// Records the sent files that the current container may change, whenever the container or
    /// their volumes have changed.
    pub(super) fn record_writable_files(
        &mut self,
        replica: &AssignedReplica,
        current: Option<&Container>,
    ) {
        let mut mounts = replica.spec.iter().flat_map(|spec| &spec.mounts);
        let has_any = mounts.any(|mount| !mount.read_only && mount.as_content().is_some());
        if !has_any {
            return;
        }
        let Some(current) = current else { return };

        let volumes = read_volume_facts(replica).unwrap_or_default().files;
        let state = Some((current.id.clone(), volumes, replica.files.len()));
        if self.files_recorded_for != state {
            self.engine.record_writable_files(replica, &current.id);
            self.files_recorded_for = state;
        }
    }
}
