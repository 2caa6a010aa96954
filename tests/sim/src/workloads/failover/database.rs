//! Writes in place of the database's container, and notes what each container finds.

use std::{
    fs::{self, File},
    path::{Path, PathBuf},
    sync::{Arc, Mutex, MutexGuard},
    time::Duration,
};

use jaco_engine::testing::SimulatedClock;
use jaco_model::{model::Timestamp, sync::LockExt as _};
use jaco_raft::clock::Clock as _;
use jaco_runtime::{
    container::{ContainerStatus, label},
    testing::FakeRuntime,
};
use tokio::time::{Instant, sleep};
use tokio_util::task::AbortOnDropHandle;

use crate::site::Site;

const WRITE_INTERVAL: Duration = Duration::from_millis(100);

/// A write, as the simulated time at which it was acknowledged.
pub(crate) type Write = Duration;

/// Writes that a container has not found.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Loss {
    /// The first of them.
    pub(crate) first: Write,
    /// The last write that was acknowledged.
    pub(crate) acknowledged: Write,
}

/// The host, the id and the start of a container.
pub(crate) type Server = (usize, String, Option<Timestamp>);

/// What has happened to the database.
#[derive(Debug, Default)]
pub(crate) struct History {
    /// The newest container that runs now.
    pub(crate) server: Option<Server>,
    /// The writes that the database should have.
    writes: Vec<Write>,
    pub(crate) losses: Vec<Loss>,
    /// The first time at which two containers were alive.
    overlap: Option<Duration>,
}

/// The database of a run. It keeps writing while the run waits for something else.
pub(crate) struct Database {
    history: Arc<Mutex<History>>,
    _writer: AbortOnDropHandle<()>,
}

/// A host on which the database may run.
struct DatabaseHost {
    engine: FakeRuntime,
    clock: SimulatedClock,
    volume: PathBuf,
}

impl DatabaseHost {
    /// Writes the time into the volume, and returns it as it is stored.
    fn write(&self, now: Duration) -> Write {
        let path = self.volume.join("time");
        fs::write(&path, now.as_millis().to_string()).expect("the volume exists");

        let dated = File::open(&path).and_then(|file| file.set_modified(self.clock.file_time()));
        dated.expect("the file was just written");
        read_last_write(&self.volume)
    }
}

/// Returns the engine's name for the volume of a deployment's database.
pub(crate) fn name_volume(deployment: &str) -> String {
    format!("jaco_{deployment}_data")
}

/// Returns the last write in the directory of a volume.
pub(crate) fn read_last_write(volume: &Path) -> Write {
    let text = fs::read_to_string(volume.join("time")).unwrap_or_default();
    Duration::from_millis(text.parse().unwrap_or_default())
}

impl Database {
    pub(crate) fn start(site: &Site, deployment: &'static str) -> Self {
        let began = Instant::now() - site.elapsed();
        let locate = |at| DatabaseHost {
            engine: site.cluster.host(at).engine().clone(),
            clock: site.cluster.host(at).clock().clone(),
            volume: site.locate_host(at).join(name_volume(deployment)),
        };
        let hosts: Vec<_> = site.hosts().map(locate).collect();
        let history = Arc::new(Mutex::new(History::default()));

        let shared = Arc::clone(&history);
        let writer = tokio::spawn(async move {
            loop {
                shared.lock_anyway().write(&hosts, deployment, began.elapsed());
                sleep(WRITE_INTERVAL).await;
            }
        });
        Self { history, _writer: AbortOnDropHandle::new(writer) }
    }

    pub(crate) fn history(&self) -> MutexGuard<'_, History> {
        self.history.lock_anyway()
    }

    pub(crate) fn take_overlap(&self) -> Option<Duration> {
        self.history.lock_anyway().overlap.take()
    }

    pub(crate) fn take_losses(&self) -> Vec<Loss> {
        std::mem::take(&mut self.history.lock_anyway().losses)
    }
}

impl History {
    fn write(&mut self, hosts: &[DatabaseHost], deployment: &str, now: Duration) {
        let mut alive = Vec::new();
        for (at, host) in hosts.iter().enumerate() {
            let mut containers = host.engine.containers();
            containers.retain(|container| container.status.is_alive());
            containers.retain(|container| {
                let has =
                    |key, value| container.labels.get(key).is_some_and(|label| label == value);
                has(label::DEPLOYMENT, deployment) && has(label::SERVICE, "db")
            });
            alive.extend(containers.into_iter().map(|container| (at, container)));
        }
        if alive.len() > 1 {
            self.overlap.get_or_insert(now);
        }

        alive.sort_by_key(|(_, container)| container.started_at);
        let newest = alive.pop();
        self.server = newest
            .as_ref()
            .map(|(at, container)| (*at, container.id.clone(), container.started_at));
        if let Some((at, _)) =
            newest.filter(|(_, container)| container.status == ContainerStatus::Running)
        {
            self.write_as_server(&hosts[at], now);
        }

        // A server that has outlived its failover adds to the loss.
        for (at, _) in
            alive.iter().filter(|(_, container)| container.status == ContainerStatus::Running)
        {
            let write = hosts[*at].write(now);
            if let Some(loss) = self.losses.last_mut() {
                loss.acknowledged = write;
            }
        }
    }

    fn write_as_server(&mut self, host: &DatabaseHost, now: Duration) {
        let found = read_last_write(&host.volume);
        let lost = self.writes.split_off(self.writes.partition_point(|write| *write <= found));
        if let Some((&first, &acknowledged)) = lost.first().zip(lost.last()) {
            self.losses.push(Loss { first, acknowledged });
        }

        self.writes.push(host.write(now));
    }
}
