//! A container engine that runs plain processes of its host.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    time::{Duration, SystemTime},
};

use async_trait::async_trait;
use futures::{StreamExt, stream};
use jaco_engine::{
    api::model::{Health, Timestamp},
    runtime::{
        Capability, ContainerRuntime, RuntimeError,
        container::{
            Container, ContainerLogLine, ContainerLogQuery, ContainerRequest, ContainerStatus,
            ContainerSummary, Credential, EngineEvent, EngineVersion, EventAction, EventStream,
            ImageRef, Labels, LogStream, Network, NetworkRequest, PullProgress, Stats, Volume,
            VolumeRequest,
        },
    },
};
use tokio::sync::{broadcast, oneshot, watch};
use tokio_stream::wrappers::BroadcastStream;

use crate::process;

/// The only image: the programs of the host.
const IMAGE: &str = "host";

/// Runs processes. Clones share their state.
#[derive(Clone, Default)]
pub(crate) struct ProcessRuntime {
    world: Arc<Mutex<World>>,
}

struct World {
    serial: u64,
    containers: BTreeMap<String, Entry>,
    networks: BTreeMap<String, Network>,
    events: broadcast::Sender<EngineEvent>,
}

struct Entry {
    request: ContainerRequest,
    seen: Container,
    logs: Vec<ContainerLogLine>,
    /// Stops the process. It receives the grace period.
    stop: Option<oneshot::Sender<Duration>>,
    /// False while the process runs.
    stopped: watch::Sender<bool>,
}

impl Default for World {
    fn default() -> Self {
        Self {
            serial: 0,
            containers: BTreeMap::new(),
            networks: BTreeMap::new(),
            events: broadcast::channel(1024).0,
        }
    }
}

fn now() -> Timestamp {
    Timestamp::from_system_time(SystemTime::now())
}

fn not_found(what: &str) -> RuntimeError {
    RuntimeError::NotFound { message: format!("there is no {what}") }
}

fn in_use(what: &str) -> RuntimeError {
    RuntimeError::Conflict { message: format!("{what} is in use") }
}

fn no_such_image(image: &str) -> RuntimeError {
    let message = format!("the only image of this engine is {IMAGE}");
    RuntimeError::ImageNotFound { image: image.to_owned(), message }
}

fn has_labels(labels: &Labels, requested: &Labels) -> bool {
    requested.iter().all(|(key, value)| labels.get(key) == Some(value))
}

impl World {
    fn entry(&mut self, id: &str) -> Result<&mut Entry, RuntimeError> {
        let entry = self.containers.values_mut().find(|e| e.seen.id == id || e.seen.name == id);
        entry.ok_or_else(|| not_found(id))
    }

    fn send_event(&self, id: &str, action: EventAction) {
        if let Some(entry) = self.containers.get(id) {
            let (container, labels) = (id.to_owned(), entry.seen.labels.clone());
            // Sending fails if there is no subscriber.
            let _ = self.events.send(EngineEvent { container, labels, action });
        }
    }
}

impl ProcessRuntime {
    fn world(&self) -> MutexGuard<'_, World> {
        self.world.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn write(&self, id: &str, stderr: bool, text: String) {
        if let Ok(entry) = self.world().entry(id) {
            entry.logs.push(ContainerLogLine { at: now(), stderr, text });
        }
    }

    /// Collects the output of a process and records its exit.
    async fn watch_process(
        self,
        id: String,
        mut child: tokio::process::Child,
        stop: oneshot::Receiver<Duration>,
    ) {
        let (out, err) = (child.stdout.take(), child.stderr.take());
        let ((), (), code) = tokio::join!(
            process::read_lines(out, |line| self.write(&id, false, line)),
            process::read_lines(err, |line| self.write(&id, true, line)),
            process::wait_until_ended(child, stop),
        );
        let mut world = self.world();
        if let Ok(entry) = world.entry(&id) {
            entry.seen.status = ContainerStatus::Exited;
            entry.seen.exit_code = Some(code);
            entry.seen.finished_at = Some(now());
            entry.stopped.send_replace(true);
        }
        world.send_event(&id, EventAction::Died);
    }

    /// Stops a container and waits for its end. Without `limit`, it has its own grace period.
    async fn stop_process(&self, id: &str, limit: Option<Duration>) -> Result<(), RuntimeError> {
        let mut stopped = {
            let mut world = self.world();
            let entry = world.entry(id)?;
            let grace_period = limit.unwrap_or_else(|| entry.request.spec.grace().to_std());
            if let Some(stop) = entry.stop.take() {
                // It may have ended by itself since.
                let _ = stop.send(grace_period);
            }
            entry.stopped.subscribe()
        };
        let _ = stopped.wait_for(|stopped| *stopped).await;
        Ok(())
    }
}

#[async_trait]
impl ContainerRuntime for ProcessRuntime {
    /// Leaves out what processes lack: addresses, volumes, health checks and commands beside the main one.
    fn capabilities(&self) -> BTreeSet<Capability> {
        [Capability::Events, Capability::StopLimit].into()
    }

    async fn ping(&self) -> Result<(), RuntimeError> {
        Ok(())
    }

    async fn version(&self) -> Result<EngineVersion, RuntimeError> {
        Ok(EngineVersion {
            name: "processes".to_owned(),
            version: env!("CARGO_PKG_VERSION").to_owned(),
            api: "none".to_owned(),
            platform: format!("linux/{}", std::env::consts::ARCH),
            cpus: std::thread::available_parallelism().map_or(1, |n| n.get() as u32),
            memory_bytes: 1 << 30,
        })
    }

    async fn image_present(&self, image: &ImageRef) -> Result<bool, RuntimeError> {
        Ok(image.name == IMAGE)
    }

    async fn pull(
        &self,
        image: &ImageRef,
        _: Option<&Credential>,
        _: &(dyn Fn(PullProgress) + Send + Sync),
    ) -> Result<(), RuntimeError> {
        if image.name == IMAGE { Ok(()) } else { Err(no_such_image(&image.name)) }
    }

    async fn networks(&self, labels: &Labels) -> Result<Vec<Network>, RuntimeError> {
        let world = self.world();
        Ok(world.networks.values().filter(|n| has_labels(&n.labels, labels)).cloned().collect())
    }

    /// Records the network. Without [`Capability::Addresses`], it is only a name.
    async fn create_network(&self, request: &NetworkRequest) -> Result<(), RuntimeError> {
        let mut world = self.world();
        if world.networks.contains_key(&request.name) {
            return Err(in_use(&request.name));
        }
        let (id, name) = (request.name.clone(), request.name.clone());
        let network = Network { id, name, labels: request.labels.clone() };
        world.networks.insert(request.name.clone(), network);
        Ok(())
    }

    async fn remove_network(&self, id: &str) -> Result<(), RuntimeError> {
        let mut world = self.world();
        let uses = |entry: &Entry| {
            entry.seen.status.is_alive() && entry.request.networks.iter().any(|n| n.network == id)
        };
        if world.containers.values().any(uses) {
            return Err(in_use(id));
        }
        world.networks.remove(id).map(drop).ok_or_else(|| not_found(id))
    }

    async fn volume(&self, _: &str) -> Result<Option<Volume>, RuntimeError> {
        Ok(None)
    }

    async fn create_volume(&self, _: &VolumeRequest) -> Result<(), RuntimeError> {
        Err(RuntimeError::Unsupported { operation: "mount volumes" })
    }

    async fn remove_volume(&self, name: &str) -> Result<(), RuntimeError> {
        Err(not_found(name))
    }

    async fn list(&self, labels: &Labels) -> Result<Vec<ContainerSummary>, RuntimeError> {
        let world = self.world();
        let all = world.containers.values().map(|entry| &entry.seen);
        Ok(all
            .filter(|container| has_labels(&container.labels, labels))
            .map(|container| ContainerSummary {
                id: container.id.clone(),
                name: container.name.clone(),
                labels: container.labels.clone(),
                status: container.status,
            })
            .collect())
    }

    async fn inspect(&self, id: &str) -> Result<Container, RuntimeError> {
        self.world().entry(id).map(|entry| entry.seen.clone())
    }

    async fn create(&self, request: &ContainerRequest) -> Result<String, RuntimeError> {
        if !request.files.is_empty() {
            return Err(RuntimeError::Unsupported { operation: "keep files in memory" });
        }
        if !request.spec.mounts.is_empty() {
            return Err(RuntimeError::Unsupported { operation: "mount volumes" });
        }
        if request.spec.image != IMAGE {
            return Err(no_such_image(&request.spec.image));
        }
        let mut world = self.world();
        let mut networks = request.networks.iter().map(|join| &join.network);
        if let Some(missing) = networks.find(|name| !world.networks.contains_key(*name)) {
            return Err(not_found(missing));
        }
        if world.entry(&request.name).is_ok() {
            return Err(in_use(&request.name));
        }
        world.serial += 1;
        let id = format!("process-{}", world.serial);
        let seen = Container {
            id: id.clone(),
            name: request.name.clone(),
            labels: request.labels.clone(),
            status: ContainerStatus::Created,
            health: Health::None,
            health_output: None,
            exit_code: None,
            oom_killed: false,
            error: None,
            created_at: Some(now()),
            started_at: None,
            finished_at: None,
            addresses: BTreeMap::new(),
        };
        let (request, logs, stopped) = (request.clone(), Vec::new(), watch::Sender::new(true));
        world.containers.insert(id.clone(), Entry { request, seen, logs, stop: None, stopped });
        world.send_event(&id, EventAction::Created);
        Ok(id)
    }

    async fn start(&self, id: &str) -> Result<(), RuntimeError> {
        let mut world = self.world();
        let entry = world.entry(id)?;
        if entry.seen.status.is_alive() {
            return Ok(());
        }
        let child = match process::spawn(&entry.request.spec) {
            Ok(child) => child,
            Err(error) => {
                // The exit code of a shell that does not find a program.
                entry.seen.exit_code = Some(127);
                return Err(RuntimeError::Refused { status: 400, message: error.to_string() });
            }
        };
        let (stop, stop_request) = oneshot::channel();
        entry.stop = Some(stop);
        entry.stopped.send_replace(false);
        entry.seen.status = ContainerStatus::Running;
        entry.seen.started_at = Some(now());
        (entry.seen.finished_at, entry.seen.exit_code) = (None, None);
        let id = entry.seen.id.clone();
        world.send_event(&id, EventAction::Started);
        tokio::spawn(self.clone().watch_process(id, child, stop_request));
        Ok(())
    }

    async fn stop(&self, id: &str) -> Result<(), RuntimeError> {
        self.stop_process(id, None).await
    }

    async fn stop_within(&self, id: &str, limit: Duration) -> Result<(), RuntimeError> {
        self.stop_process(id, Some(limit)).await
    }

    async fn remove(&self, id: &str) -> Result<(), RuntimeError> {
        self.stop_process(id, Some(Duration::ZERO)).await?;
        let mut world = self.world();
        let id = world.entry(id)?.seen.id.clone();
        world.send_event(&id, EventAction::Removed);
        world.containers.remove(&id);
        Ok(())
    }

    /// Returns the existing lines. An engine with [`Capability::FollowLogs`] would continue if `query.follow` is set.
    async fn logs(&self, id: &str, query: &ContainerLogQuery) -> Result<LogStream, RuntimeError> {
        let mut lines = self.world().entry(id)?.logs.clone();
        lines.retain(|line| query.since.is_none_or(|since| line.at >= since));
        let skipped = query.tail.map_or(0, |tail| lines.len().saturating_sub(tail as usize));
        Ok(stream::iter(lines.into_iter().skip(skipped).map(Ok)).boxed())
    }

    async fn events(&self, labels: &Labels) -> Result<EventStream, RuntimeError> {
        let (events, labels) = (self.world().events.subscribe(), labels.clone());
        // A slow subscriber may miss events. That is harmless: after each event, the node reads the whole state again.
        let events = BroadcastStream::new(events).filter_map(move |event| {
            let event = event.ok().filter(|event| has_labels(&event.labels, &labels));
            async move { event.map(Ok) }
        });
        Ok(events.boxed())
    }

    async fn stats(&self, _: &str) -> Result<Stats, RuntimeError> {
        Err(RuntimeError::Unsupported { operation: "measure containers" })
    }
}

#[cfg(test)]
mod tests {
    use jaco_engine::runtime::testing::conformance;

    use super::*;

    #[tokio::test]
    async fn processes_follow_the_rules_for_container_engines() {
        conformance::all(&ProcessRuntime::default(), IMAGE).await;
    }
}
