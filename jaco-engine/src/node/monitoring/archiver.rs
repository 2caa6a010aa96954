//! Copies the output of a container into the archive before the engine deletes it.

use std::{sync::Arc, time::Duration};

use async_trait::async_trait;
use futures::TryStreamExt as _;
use jaco_api::{
    model::{ContainerSpec, ReplicaId, Timestamp},
    pb,
};
use jaco_monitoring::logs::{LogArchive, SEGMENT_BYTES};
use jaco_runtime::{
    ContainerRuntime, RuntimeError,
    container::{ContainerLogQuery, label},
};
use tokio::{
    task::spawn_blocking,
    time::{Instant, timeout_at},
};

/// A successor may be waiting for the removal, so only the last lines are read: one for this number of the archive's bytes.
const BYTES_PER_LINE: u64 = 2048;
const READ_TIMEOUT: Duration = Duration::from_secs(5);
/// The removal of a running container is a kill, which must not be late.
const KILL_DELAY: Duration = Duration::from_millis(200);

pub(super) struct ArchivingEngine {
    pub(super) inner: Arc<dyn ContainerRuntime>,
    pub(super) archive: Arc<LogArchive>,
}

impl ArchivingEngine {
    async fn save_output(&self, id: &str) -> Option<()> {
        let began = Instant::now();
        let container =
            timeout_at(began + READ_TIMEOUT, self.inner.inspect(id)).await.ok()?.ok()?;
        let labels = Some(&container.labels).filter(|labels| {
            container.started_at.is_some() && !labels.contains_key(ContainerSpec::ATTACHED_LABEL)
        })?;
        let replica: ReplicaId = labels.get(label::REPLICA)?.parse().ok()?;
        let generation = labels.get(label::GENERATION)?.parse().ok()?;
        let tail = u32::try_from(self.archive.max_bytes / BYTES_PER_LINE).ok();
        let store = |number, lines, gone| {
            let archive = Arc::clone(&self.archive);
            let replica = replica.clone();
            spawn_blocking(move || archive.store(&replica, generation, number, lines, gone))
        };
        let mut lines = Vec::new();
        let mut bytes = 0;
        let mut count = 0;
        let mut first = None;
        let read = async {
            let mut output = self
                .inner
                .logs(id, &ContainerLogQuery { follow: false, since: None, tail })
                .await?;
            while let Some(line) = output.try_next().await? {
                bytes = bytes + line.text.len() + size_of::<pb::LogLine>();
                count = count + 1;
                first = first.or(Some(line.at));
                lines.push(pb::LogLine {
                    at: line.at.0,
                    stderr: line.stderr,
                    text: line.text.into(),
                    ..pb::LogLine::default()
                });
                if bytes >= SEGMENT_BYTES {
                    bytes = 0;
                    let _ = store(count, std::mem::take(&mut lines), None).await;
                }
            }
            Ok::<_, RuntimeError>(())
        };
        let gone = match timeout_at(
            began + if container.status.is_alive() { KILL_DELAY } else { READ_TIMEOUT },
            read,
        )
        .await
        {
            Ok(Ok(())) => first.filter(|_| Some(count) >= tail),
            _ => Some(Timestamp::from_system_time(std::time::SystemTime::now())),
        };
        let stored = (gone.is_some() || !lines.is_empty()).then(|| store(count, lines, gone))?;
        if container.status.is_alive() { None } else { stored.await.ok() }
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
