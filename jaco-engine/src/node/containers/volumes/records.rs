//! Keeps the rows of this node's volumes true: records what the state lacks, and removes the
//! volumes that JACO took over.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};

use jaco_control::admission::{VolumeCreator, VolumeQuery, open_definition, pinned_host_paths};
use jaco_model::model::{
    Actor, AssignedVolumes, Assignment, DeploymentName, FILE_VOLUME_PREFIX, Report, StorageName,
    Volume, unnamed_file_path,
};
use jaco_raft::retry::Backoff;
use jaco_runtime::container::RuntimeError;
use jaco_state::{
    assignment::volumes_to_remove,
    command::{Command, RecordVolumes},
    state::{State, VolumeRecord, host_path_name, is_host_path},
};
use tokio::sync::watch;

use super::inventory::{NodeVolumes, has_random_name};
use crate::node::transfers::mark_file::Mark;

/// Time between two checks for writes to sent files, and between two attempts to remove a volume.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);
const MAX_RETRY_DELAY: Duration = Duration::from_secs(30);

impl NodeVolumes {
    /// Runs until the state machine stops.
    pub(crate) async fn keep_records(
        self: Arc<Self>,
        mut caught_up: watch::Receiver<bool>,
        mut assignments: watch::Receiver<Option<Arc<Assignment>>>,
    ) {
        if caught_up.wait_for(|is_done| *is_done).await.is_err() {
            return;
        }

        let mut states = self.membership.state.subscribe();
        let mut backoff = Backoff::new(CHECK_INTERVAL, MAX_RETRY_DELAY);
        let mut compared_at = None;
        let mut files = BTreeMap::new();
        loop {
            let state = states.newest();
            let assignment = assignments.borrow_and_update().clone();
            // A disk that returns changes the node's condition, or restarts its engine.
            let since = state.node(self.membership.id).map(|node| node.condition_since);
            let is_compared = compared_at == Some(since) || self.compare_records(&state).await;
            if is_compared {
                compared_at = Some(since);
            }
            self.record_written_files(&state, assignment.as_deref(), &mut files).await;
            let is_removed = self.remove_adopted(&state).await;

            let is_done = is_removed && is_compared;
            if !is_done {
                tokio::time::sleep(backoff.pause()).await;
                continue;
            }
            backoff.reset();

            // A write to a file changes neither the state nor the assignment, so files are polled.
            if !files.is_empty() {
                tokio::time::sleep(CHECK_INTERVAL).await;
                continue;
            }
            tokio::select! {
                changed = states.changed() => if changed.is_err() { return },
                changed = assignments.changed() => if changed.is_err() { return },
            }
        }
    }

    /// Confirms the recorded volumes that exist, and records those that earlier versions or a
    /// restore have left out. Returns false if it must be repeated.
    async fn compare_records(&self, state: &State) -> bool {
        let node = self.membership.id;
        let inventory = match self.take_inventory(&VolumeQuery::default()).await {
            Ok(inventory) => inventory,
            Err(error) => {
                tracing::debug!(%error, "cannot list the volumes");
                return matches!(error, RuntimeError::Unsupported { .. });
            }
        };

        let is_inventory = !state.is_inventoried(node);
        let mut found = Vec::new();
        let mut confirmed = BTreeMap::new();
        for (name, volume) in &inventory.volumes {
            let adopted = volume.is_foreign() && !has_random_name(name) && !is_host_path(name);
            match (state.volume_record(name, node), &volume.creator) {
                // A power cut may have undone half of the engine's removal: the labels are gone,
                // and the directory is back. The transfer must still finish it.
                (Some(record), _) if record.confirmed && state.is_in_transit(record) => {}
                (Some(record), _) if !record.confirmed || record.adopted != adopted => {
                    confirmed.insert(name.clone(), adopted);
                }
                (None, VolumeCreator::Cluster(deployment))
                    if (is_inventory || self.has_returned(name).await)
                        && self.may_hold_data(state, name).await =>
                {
                    found.push(self.create_record(name, deployment));
                }
                // A host that joins again still has the external volumes that have moved away. No
                // copy can take their place, so the cluster must know them as spares.
                (None, _) if is_inventory && adopted && !volume.is_empty => {
                    let used = state.used_volume(name).filter(|used| used.confirmed);
                    found.extend(used.map(|used| self.create_spare(&used.volume)));
                }
                _ => {}
            }
        }
        if is_inventory {
            found.extend(self.find_unrecorded_host_paths(state).await);
        }

        if found.is_empty() && confirmed.is_empty() {
            return true;
        }
        let record = RecordVolumes { node, found, confirmed, is_inventory };
        self.submit(Command::RecordVolumes(record)).await
    }

    /// Returns whether a volume without a row has data that the cluster has known, and that nobody
    /// has told it to forget. Its disk must have been away when its row was removed.
    async fn has_returned(&self, name: &StorageName) -> bool {
        let volumes = self.runtime.volumes().await.unwrap_or_default();
        let file = volumes
            .into_iter()
            .find(|volume| volume.name == name.as_str())
            .and_then(|volume| volume.lineage_file);
        let Some(Ok(Some(mark))) = file.as_deref().map(Mark::read) else { return false };

        let state = self.membership.state.newest();
        let is_moving = state.transfers().any(|transfer| {
            !transfer.has_ended() && transfer.all_volumes().any(|volume| volume.name == *name)
        });
        let history = state.data_history(&mark.lineage);
        !is_moving && history.is_some_and(|history| !history.is_forgotten)
    }

    /// Returns records for the existing host paths that deployments have pinned to this node, and
    /// that have none yet.
    async fn find_unrecorded_host_paths(&self, state: &State) -> Vec<VolumeRecord> {
        let mut found = Vec::new();
        for deployment in state.deployments().map(|deployment| &deployment.name) {
            let Some(revision) = state.active_revision(deployment) else { continue };
            let opened = open_definition(state, &self.membership.keyring, deployment, revision);
            let Ok(document) = opened else { continue };

            for (there, path) in pinned_host_paths(&document) {
                let name = host_path_name(&there, &path);
                let is_unrecorded = there == self.membership.name
                    && state.volume_record(&name, self.membership.id).is_none();
                if is_unrecorded && self.runtime.has_host_path(&path).await.unwrap_or_default() {
                    found.push(self.create_record(&name, deployment));
                }
            }
        }
        found
    }

    /// Returns false for a sent file that no container has written to, and for the volumes of a
    /// scheduled run.
    async fn may_hold_data(&self, state: &State, name: &StorageName) -> bool {
        let mut replicas =
            state.replicas_on(self.membership.id).filter(|replica| replica.tick.is_some());
        let is_of_run = replicas.any(|replica| name.starts_with(&format!("jaco.{}_", replica.id)));
        if is_of_run {
            return false;
        }
        if !name.starts_with(FILE_VOLUME_PREFIX) {
            return true;
        }

        // What cannot be read counts as data.
        self.files.is_written(name, None).await.unwrap_or(true)
    }

    fn create_record(&self, name: &StorageName, deployment: &DeploymentName) -> VolumeRecord {
        VolumeRecord {
            confirmed: true,
            ..VolumeRecord::new(name, self.membership.id, deployment, false)
        }
    }

    fn create_spare(&self, used: &Volume) -> VolumeRecord {
        let Volume { name, deployment, external, .. } = used;
        let record = VolumeRecord::new(name, self.membership.id, deployment, *external);
        VolumeRecord { confirmed: true, adopted: true, spare: true, ..record }
    }

    /// Records the sent files that containers have written to. `watched` contains the files without
    /// a row that replicas mounted at the last check; they are checked once more after their
    /// replica has gone.
    async fn record_written_files(
        &self,
        state: &State,
        assignment: Option<&Assignment>,
        watched: &mut BTreeMap<StorageName, VolumeRecord>,
    ) {
        let node = self.membership.id;
        let mounted = match assignment {
            Some(assignment) => self.list_unrecorded_files(state, assignment),
            None => BTreeMap::new(),
        };
        watched.extend(mounted.clone());

        let mut found = Vec::new();
        for (name, record) in &*watched {
            if state.volume_record(name, node).is_none()
                && self.files.is_written(name, None).await.unwrap_or_default()
            {
                found.push(record.clone());
            }
        }

        if !found.is_empty() {
            let record =
                RecordVolumes { node, found, confirmed: BTreeMap::new(), is_inventory: false };
            let is_recorded = self.submit(Command::RecordVolumes(record)).await;
            if !is_recorded {
                return;
            }
        }
        *watched = mounted;
    }

    /// Returns records for the volumes of sent files that replicas mount, and that have none yet.
    fn list_unrecorded_files(
        &self,
        state: &State,
        assignment: &Assignment,
    ) -> BTreeMap<StorageName, VolumeRecord> {
        let mut records = BTreeMap::new();
        for replica in assignment.replicas.values() {
            let Some(spec) = &replica.spec else { continue };
            for (target, name) in AssignedVolumes::read(spec).files {
                let name = StorageName::from(name);
                if state.volume_record(&name, self.membership.id).is_some() {
                    continue;
                }
                // The name from the revision replaces this key, if the revision has one.
                let key = unnamed_file_path(&replica.id.service, &target);
                let record =
                    VolumeRecord { key, ..self.create_record(&name, &replica.id.deployment) };
                records.insert(name, record);
            }
        }
        records
    }

    /// Removes the adopted volumes that an operator has removed; the runtime agent touches only
    /// volumes with the cluster's label. Returns false if some are left.
    async fn remove_adopted(&self, state: &State) -> bool {
        let node = self.membership.id;
        let names: BTreeSet<&StorageName> = volumes_to_remove(state, node, true).collect();
        let mut removed_volumes = Vec::new();
        for name in &names {
            match self.runtime.remove_volume(&self.locate(name)).await {
                Ok(()) | Err(RuntimeError::NotFound { .. }) => {
                    removed_volumes.push(name.to_string())
                }
                Err(error) => {
                    tracing::warn!(volume = %name, %error, "cannot remove a volume; trying again")
                }
            }
        }

        let is_complete = removed_volumes.len() == names.len();
        if removed_volumes.is_empty() {
            return is_complete;
        }

        let report = Report { node, replicas: Vec::new(), removed_volumes };
        let is_reported = self.submit(Command::Report(report)).await;
        is_complete && is_reported
    }

    /// Returns whether the cluster has accepted a command.
    async fn submit(&self, command: Command) -> bool {
        let actor = Actor::system(Some(self.membership.name.clone()));
        match self.membership.submitter.submit(actor, None, command).await {
            Ok(_) => true,
            Err(error) => {
                tracing::warn!(%error, "cannot record the volumes of this node; trying again");
                false
            }
        }
    }
}
