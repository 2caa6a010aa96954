//! Keeps the deadline of the replicas that fail over on disk, so that it outlives the daemon.

use std::{
    collections::BTreeMap,
    fs::{self, File},
    io,
    os::unix::fs::FileExt as _,
    path::{Path, PathBuf},
    time::Duration,
};

use jaco_model::model::{ClusterId, Span};
use jaco_raft::clock::Clock;
use jaco_runtime::{ContainerRuntime, RuntimeError, spec::replica_labels};
use serde::{Deserialize, Serialize};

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
/// # Errors
/// The error of the engine.
pub async fn fence_after_failure(
    data_dir: &Path,
    runtime: &dyn ContainerRuntime,
    clock: &dyn Clock,
) -> Result<Vec<String>, RuntimeError> {
    let record = match FenceRecordFile::in_data_dir(data_dir).read() {
        Ok(Some(record)) => record,
        Ok(None) => return Ok(Vec::new()),
        Err(error) => {
            // Only the state says which replicas fail over, and the next daemon reads it.
            tracing::error!(%error, "cannot read when to fence; jacod fences at its start");
            return Ok(Vec::new());
        }
    };
    let now = clock.uptime();
    let silence = now - record.last_confirmation(now) + RESTART_TIME;

    let mut containers = Vec::new();
    for (replica, _) in record.delays.iter().filter(|(_, delay)| silence >= delay.to_std()) {
        containers.extend(runtime.list(&replica_labels(record.cluster, replica)).await?);
    }
    containers.retain(|container| container.status.is_alive());

    // The containers stay, so that the next daemon starts them again if no node has taken over.
    let stops =
        containers.iter().map(|container| runtime.stop_within(&container.id, Duration::ZERO));
    for result in futures::future::join_all(stops).await {
        result?;
    }
    Ok(containers.into_iter().map(|container| container.name).collect())
}

#[cfg(test)]
mod tests;
