//! Keeps the deadline of the replicas that fail over on disk, so that it outlives the daemon.

use std::{
    collections::BTreeMap,
    fs::{self, File},
    io,
    os::unix::fs::FileExt as _,
    path::{Path, PathBuf},
    time::Duration,
};

use jaco_model::model::{COPIES_VOLUME_PREFIX, ClusterId, Span};
use jaco_raft::clock::Clock;
use jaco_runtime::{
    ContainerRuntime, RuntimeError,
    container::ContainerSummary,
    spec::{cluster_labels, replica_labels},
};
use serde::{Deserialize, Serialize};

use crate::node::data_dir::read_member;

/// The time that a daemon needs after a failure until it fences by itself.
const RESTART_TIME: Duration = Duration::from_secs(5);

/// The deadlines of a node.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct FenceRecord {
    pub(super) cluster: ClusterId,
    /// The host's uptime at the last confirmation.
    pub(super) confirmed_at: Span,
    /// The time for which each replica may run after that.
    pub(super) delays: BTreeMap<String, Span>,
}

impl FenceRecord {
    /// Returns the uptime at the last confirmation. One in the future is from before a reboot.
    pub(super) fn last_confirmation(&self, now: Duration) -> Duration {
        Some(self.confirmed_at.to_std()).filter(|at| *at <= now).unwrap_or_default()
    }
}

/// The file with the record. It is not synced, because no container survives a loss of power.
#[derive(Debug)]
pub(crate) struct FenceRecordFile {
    path: PathBuf,
    /// The last record that this process has tried to save.
    saved: Option<Option<FenceRecord>>,
    is_failing: bool,
}

impl FenceRecordFile {
    pub(crate) fn in_data_dir(data_dir: &Path) -> Self {
        Self { path: data_dir.join("agent/fence.json"), saved: None, is_failing: false }
    }

    /// Returns the record, or `None` if there is none.
    ///
    /// # Errors
    /// Fails if the file cannot be read. Its deadlines may have passed then.
    pub(super) fn read(&self) -> io::Result<Option<FenceRecord>> {
        match fs::read(&self.path) {
            Ok(json) => Ok(Some(serde_json::from_slice(&json)?)),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
            Err(error) => Err(error),
        }
    }

    /// Saves a record, or removes the file.
    pub(super) fn save(&mut self, record: Option<FenceRecord>) {
        if self.saved.as_ref() == Some(&record) {
            return;
        }

        let result = match &record {
            Some(record) => self.write(record),
            None => jaco_durable::remove_file(&self.path).map(drop),
        };
        let error = result.err();
        if let Some(error) = error.as_ref().filter(|_| !self.is_failing) {
            let path = self.path.display();
            tracing::warn!(%error, %path, "cannot record the deadline of fencing");
        }
        self.is_failing = error.is_some();
        self.saved = Some(record);
    }

    /// Overwrites the file with one call, so that it is never empty, and needs no free space.
    fn write(&self, record: &FenceRecord) -> io::Result<()> {
        if let Some(directory) = self.path.parent().filter(|directory| !directory.exists()) {
            jaco_durable::create_private_directory(directory)?;
        }
        let file = File::options().write(true).create(true).truncate(false).open(&self.path)?;

        let mut json = serde_json::to_vec(record)?;
        let length = usize::try_from(file.metadata()?.len()).unwrap_or_default();
        json.resize(json.len().max(length), b' ');
        file.write_all_at(&json, 0)
    }
}

/// Kills the containers that a failed daemon would have to fence before its successor can. Returns
/// their names. A service manager calls this whenever the daemon has ended.
///
/// If the deadlines cannot be read, this kills all of the node's containers that write to data.
///
/// # Errors
/// The error of the engine, or the caller may not read the data directory.
pub async fn fence_after_failure(
    data_dir: &Path,
    runtime: &dyn ContainerRuntime,
    clock: &dyn Clock,
) -> Result<Vec<String>, RuntimeError> {
    let mut containers = match FenceRecordFile::in_data_dir(data_dir).read() {
        Ok(Some(record)) => list_overdue(&record, runtime, clock).await?,
        Ok(None) => Vec::new(),
        // The caller is not the service manager, and the daemon may be running.
        Err(source) if source.kind() == io::ErrorKind::PermissionDenied => {
            return Err(RuntimeError::Files { operation: "read agent/fence.json", source });
        }
        Err(error) => {
            // What has damaged the record may also keep the next daemon from starting.
            tracing::error!(%error, "cannot read when to fence, so all writers are killed");
            list_writers(data_dir, runtime).await?
        }
    };
    containers.retain(|container| container.status.is_alive());

    // The containers stay, so that the next daemon starts them again if no node has taken over.
    let stops =
        containers.iter().map(|container| runtime.stop_within(&container.id, Duration::ZERO));
    for result in futures::future::join_all(stops).await {
        result?;
    }
    Ok(containers.into_iter().map(|container| container.name).collect())
}

async fn list_overdue(
    record: &FenceRecord,
    runtime: &dyn ContainerRuntime,
    clock: &dyn Clock,
) -> Result<Vec<ContainerSummary>, RuntimeError> {
    let now = clock.uptime();
    let silence = now - record.last_confirmation(now) + RESTART_TIME;

    let mut containers = Vec::new();
    for (replica, _) in record.delays.iter().filter(|(_, delay)| silence >= delay.to_std()) {
        containers.extend(runtime.list(&replica_labels(record.cluster, replica)).await?);
    }
    Ok(containers)
}

/// Lists the node's containers that write to data. The engine does not know which ones fail over.
async fn list_writers(
    data_dir: &Path,
    runtime: &dyn ContainerRuntime,
) -> Result<Vec<ContainerSummary>, RuntimeError> {
    let clusters = match read_member(data_dir) {
        Ok(Some(member)) => vec![member.cluster],
        Ok(None) | Err(_) => list_clusters_with_copies(runtime).await?,
    };
    let mut containers = Vec::new();
    for cluster in clusters {
        containers.extend(runtime.list(&cluster_labels(cluster)).await?);
    }

    let mut writers = runtime.running_mounts().await?;
    writers.retain(|mounts| !mounts.written.is_empty());
    containers.retain(|container| writers.iter().any(|writer| writer.name == container.name));
    Ok(containers)
}

/// Lists the clusters that have a store of copies in the engine, as the source of a copy does.
async fn list_clusters_with_copies(
    runtime: &dyn ContainerRuntime,
) -> Result<Vec<ClusterId>, RuntimeError> {
    let volumes = runtime.volumes().await?;
    let ids = volumes.iter().filter_map(|volume| volume.name.strip_prefix(COPIES_VOLUME_PREFIX));
    Ok(ids.filter_map(|id| id.parse().ok()).collect())
}

#[cfg(test)]
mod tests;
