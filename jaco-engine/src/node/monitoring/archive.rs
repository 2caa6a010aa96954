//! Copies the output of a container into the log archive before the engine deletes it.

use std::{
    path::PathBuf,
    sync::Arc,
    time::{Duration, SystemTime},
};

use async_trait::async_trait;
use futures::{
    StreamExt as _, TryStreamExt as _,
    stream::{self, BoxStream},
};
use jaco_model::{
    model::{ContainerLabels, ReplicaId, Timestamp},
    pb,
};
use jaco_monitoring::logs::{LogArchive, LogChunk, SEGMENT_BYTES};
use jaco_runtime::{
    ContainerRuntime, RuntimeError,
    container::{ContainerLogQuery, label},
};
use tokio::{
    task::{JoinHandle, spawn_blocking},
    time::{Instant, timeout_at},
};

/// A successor may be waiting for the removal, so only the last lines are read: one line for this
/// number of the archive's bytes.
const BYTES_PER_LINE: u64 = 2048;
const READ_TIMEOUT: Duration = Duration::from_secs(5);
/// The removal of a running container is a kill, which must not be late.
const MAX_KILL_DELAY: Duration = Duration::from_millis(200);

/// The log archive of this node.
pub(super) struct NodeLogArchive(Arc<LogArchive>);

impl NodeLogArchive {
    pub(super) fn new(directory: PathBuf, max_bytes: u64) -> Self {
        Self(Arc::new(LogArchive::new(directory, max_bytes)))
    }

    pub(super) fn wrap_engine(
        &self,
        inner: Arc<dyn ContainerRuntime>,
    ) -> Arc<dyn ContainerRuntime> {
        if self.0.max_bytes() == 0 {
            return inner;
        }
        Arc::new(ArchivingEngine { inner, archive: Arc::clone(&self.0) })
    }

    /// Deletes the logs of deployments that no longer exist, which blocks.
    pub(super) fn retain(&self, exists: impl Fn(&str) -> bool) {
        self.0.retain(exists);
    }

    pub(super) fn read(&self, request: pb::LogsRequest) -> BoxStream<'static, pb::RelayLines> {
        // Opening the reader blocks like each of its steps, so it is delayed until the first one.
        let archive = Arc::clone(&self.0);
        let messages = std::iter::once_with(move || archive.read(&request)).flatten();

        stream::unfold(messages, |mut messages| async {
            let step = spawn_blocking(move || Some((messages.next()?, messages)));
            // A step is cancelled only when the runtime stops.
            step.await.unwrap_or(None)
        })
        .boxed()
    }
}

struct ArchivingEngine {
    inner: Arc<dyn ContainerRuntime>,
    archive: Arc<LogArchive>,
}

/// The progress of copying one container's output.
struct OutputCopy {
    archive: Arc<LogArchive>,
    replica: ReplicaId,
    generation: u64,
    /// The lines that are not stored yet, and their size in memory.
    pending: Vec<pb::LogLine>,
    pending_bytes: usize,
    line_count: u32,
    first_at: Option<Timestamp>,
}

impl ArchivingEngine {
    /// Archives what can be read in time. No failure keeps the container from being removed.
    async fn save_output(&self, id: &str) {
        let began = Instant::now();
        let Ok(Ok(container)) = timeout_at(began + READ_TIMEOUT, self.inner.inspect(id)).await
        else {
            return;
        };

        // The output of an attached task belongs to its client.
        let labels = &container.labels;
        if container.started_at.is_none() || ContainerLabels(labels).is_attached() {
            return;
        }
        // Only the containers of replicas have these labels.
        let Some(Ok(replica)) = labels.get(label::REPLICA).map(|id| id.parse()) else { return };
        let Some(Ok(generation)) = labels.get(label::GENERATION).map(|number| number.parse())
        else {
            return;
        };

        let is_alive = container.status.is_alive();
        let deadline = began + if is_alive { MAX_KILL_DELAY } else { READ_TIMEOUT };
        let max_lines = u32::try_from(self.archive.max_bytes() / BYTES_PER_LINE).ok();
        let mut copy = OutputCopy::new(Arc::clone(&self.archive), replica, generation);
        let lost_until = match timeout_at(deadline, copy.read(&*self.inner, id, max_lines)).await {
            Ok(Ok(())) if Some(copy.line_count) < max_lines => None,
            // The container may have had earlier lines.
            Ok(Ok(())) => copy.first_at,
            Ok(Err(_)) | Err(_) => {
                tracing::debug!(replica = %copy.replica, "cannot read all logs before the removal");
                Some(Timestamp::from_system_time(SystemTime::now()))
            }
        };
        if copy.pending.is_empty() && lost_until.is_none() {
            return;
        }

        // A kill does not wait for the disk.
        let storing = copy.store_pending(lost_until);
        if !is_alive {
            let _ = storing.await;
        }
    }
}

impl OutputCopy {
    fn new(archive: Arc<LogArchive>, replica: ReplicaId, generation: u64) -> Self {
        Self {
            archive,
            replica,
            generation,
            pending: Vec::new(),
            pending_bytes: 0,
            line_count: 0,
            first_at: None,
        }
    }

    /// Reads the last lines of a container, and stores each full segment.
    async fn read(
        &mut self,
        engine: &dyn ContainerRuntime,
        id: &str,
        max_lines: Option<u32>,
    ) -> Result<(), RuntimeError> {
        let query = ContainerLogQuery { follow: false, since: None, tail: max_lines };
        let mut output = engine.logs(id, &query).await?;
        while let Some(line) = output.try_next().await? {
            self.first_at.get_or_insert(line.at);
            self.line_count += 1;
            self.pending_bytes += line.text.len() + size_of::<pb::LogLine>();
            self.pending.push(pb::LogLine {
                at: line.at.0,
                stderr: line.stderr,
                text: line.text.into(),
                ..pb::LogLine::default()
            });

            if self.pending_bytes >= SEGMENT_BYTES {
                let _ = self.store_pending(None).await;
            }
        }
        Ok(())
    }

    /// Begins to store the pending lines. The archive logs its own failures.
    fn store_pending(&mut self, lost_until: Option<Timestamp>) -> JoinHandle<()> {
        let mut chunk = LogChunk::new(self.replica.clone(), self.generation);
        chunk.lines = std::mem::take(&mut self.pending);
        chunk.last_line_number = self.line_count;
        chunk.lost_until = lost_until;
        self.pending_bytes = 0;

        let archive = Arc::clone(&self.archive);
        spawn_blocking(move || archive.store(chunk))
    }
}

#[async_trait]
impl jaco_runtime::Delegate for ArchivingEngine {
    fn inner(&self) -> &dyn ContainerRuntime {
        &*self.inner
    }

    async fn remove(&self, id: &str) -> Result<(), RuntimeError> {
        self.save_output(id).await;
        self.inner.remove(id).await
    }

    async fn remove_keeping_volumes(&self, id: &str) -> Result<(), RuntimeError> {
        self.save_output(id).await;
        self.inner.remove_keeping_volumes(id).await
    }
}
