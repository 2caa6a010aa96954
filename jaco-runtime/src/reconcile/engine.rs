//! The container engine as shared by all workers: its connection, and locks for operations that must not run twice at
//! once.

use std::{
    collections::BTreeMap,
    path::PathBuf,
    sync::{Arc, Mutex, MutexGuard},
};

use jaco_model::{
    model::{Assignment, DependencyStatus, ImageOrigin, PullPolicy, Timestamp},
    sync::LockExt as _,
};
use tokio::sync::{Notify, watch};

use super::{
    fetched::FetchTimes,
    fill::VolumeFills,
    images::{self, fetched::FetchedImages, usage},
    killed::KilledContainers,
    marks::HookMarks,
    network_readiness::{NetworkProgress, NetworkReadinessWatch},
    report::EngineStatus,
    volumes::files::DeliveryState,
    volumes::pause::PauseState,
};
use crate::container::{
    ContainerMounts, ContainerRuntime, Credentials, EngineVersion, ImageRef, ImageSource,
    NoImageSource, PullProgress, RuntimeError,
};

/// Watches the services that the replicas of a node depend on. `None` before their status is known.
pub type DependencyWatch = watch::Receiver<Option<Arc<DependencyStatus>>>;

/// The connection to the engine. A session begins each time the engine comes up.
#[derive(Debug, Clone, Default)]
pub(crate) struct EngineConnection {
    /// Status of the engine.
    pub(crate) status: EngineStatus,
    /// Number of sessions so far.
    pub(crate) session: u64,
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock_anyway()
}

/// The container engine as shared by all workers.
pub(crate) struct SharedEngine {
    pub(crate) runtime: Arc<dyn ContainerRuntime>,
    credentials: Arc<dyn Credentials>,
    /// The other nodes.
    nodes: Arc<dyn ImageSource>,
    pub(crate) assignment: watch::Receiver<Option<Arc<Assignment>>>,
    link: watch::Sender<EngineConnection>,
    /// Locked while networks are read and changed.
    pub(crate) networks: tokio::sync::Mutex<()>,
    /// One lock per image, so that the replicas of a service fetch it only once.
    fetching: Mutex<BTreeMap<ImageRef, Arc<tokio::sync::Mutex<()>>>>,
    /// Times at which images were last fetched.
    pub(crate) fetch_times: FetchTimes,
    /// The images that this node has fetched or received.
    pub(super) fetched_images: FetchedImages,
    /// Notified when an image was fetched or received, so that the disk may be full.
    pub(super) image_fetched: Notify,
    /// The container starts whose hooks have ended.
    pub(crate) marks: HookMarks,
    /// The volumes that are being filled.
    pub(super) fills: VolumeFills,
    /// The sent files and directories in volumes.
    pub(super) deliveries: DeliveryState,
    /// The containers that are frozen for copies of their volumes.
    pub(super) pauses: PauseState,
    /// The writers that are being created or started, by replica. The engine does not list them as running yet.
    pub(super) starting: Mutex<BTreeMap<String, ContainerMounts>>,
    /// Changes with the assignment and when a container has ended, so that replicas that wait for their data look again.
    pub(super) storage_changes: watch::Sender<()>,
    /// True while the node has no quorum to catch up with, so that workers resume what it last ran.
    pub(super) is_offline: watch::Sender<bool>,
    /// The containers that the node has killed without their workers.
    pub(super) killed: KilledContainers,
    /// The newest assignment whose networks are clean. `None` before the first check.
    pub(crate) tidied: watch::Sender<Option<Arc<Assignment>>>,
    /// Network that the node prepares for its containers. Absent when the engine does everything.
    pub(crate) network_readiness: Option<NetworkReadinessWatch>,
    /// Reports when DNS and firewall rules are up to date. Absent when the engine does everything.
    pub(crate) progress: Option<Arc<dyn NetworkProgress>>,
    /// The services that the replicas of the node depend on. Absent when their status is not known.
    pub(crate) dependencies: Option<DependencyWatch>,
    /// Notified when a container was removed, so that networks and volumes may be unused.
    pub(crate) freed: Notify,
}

impl SharedEngine {
    pub(crate) fn new(
        runtime: Arc<dyn ContainerRuntime>,
        credentials: Arc<dyn Credentials>,
        assignment: watch::Receiver<Option<Arc<Assignment>>>,
        directory: Option<PathBuf>,
    ) -> Self {
        Self {
            runtime,
            credentials,
            nodes: Arc::new(NoImageSource),
            assignment,
            link: watch::Sender::default(),
            networks: tokio::sync::Mutex::default(),
            tidied: watch::Sender::default(),
            fetching: Mutex::default(),
            fetch_times: FetchTimes::at(directory.clone()),
            fetched_images: FetchedImages::at(directory.clone()),
            image_fetched: Notify::new(),
            marks: HookMarks::at(directory.clone()),
            deliveries: DeliveryState::new(directory.as_deref()),
            pauses: PauseState::new(directory.clone()),
            fills: VolumeFills::at(directory),
            starting: Mutex::default(),
            storage_changes: watch::Sender::default(),
            is_offline: watch::Sender::default(),
            killed: KilledContainers::default(),
            network_readiness: None,
            progress: None,
            dependencies: None,
            freed: Notify::new(),
        }
    }

    /// Sets the network that the node prepares for its containers.
    pub(crate) fn with_network_readiness(
        self,
        network_readiness: Option<NetworkReadinessWatch>,
    ) -> Self {
        Self { network_readiness, ..self }
    }

    /// Sets the progress of DNS and firewall rules.
    pub(crate) fn with_progress(self, progress: Option<Arc<dyn NetworkProgress>>) -> Self {
        Self { progress, ..self }
    }

    /// Sets the status of the services that the replicas of the node depend on.
    pub(crate) fn with_dependencies(self, dependencies: Option<DependencyWatch>) -> Self {
        Self { dependencies, ..self }
    }

    /// Sets the other nodes, which may have an image.
    pub(crate) fn with_nodes(self, nodes: Arc<dyn ImageSource>) -> Self {
        Self { nodes, ..self }
    }

    /// Returns the connection, to be watched.
    pub(crate) fn link(&self) -> watch::Receiver<EngineConnection> {
        self.link.subscribe()
    }

    /// Records that the engine answers.
    pub(crate) fn mark_up(&self, version: EngineVersion) {
        let EngineVersion { name, version: number, api, .. } = &version;
        tracing::info!(engine = %name, version = %number, %api, "container engine is up");
        self.link.send_modify(|link| {
            link.status = EngineStatus::Up(version);
            link.session += 1;
        });
    }

    /// Records that the engine does not answer. Logs only the change.
    pub(crate) fn mark_down(&self, reason: &str) {
        self.link.send_if_modified(|link| {
            let changed = !matches!(link.status, EngineStatus::Down { .. });
            if changed {
                tracing::warn!(reason, "container engine does not answer");
                link.status = EngineStatus::Down { reason: reason.to_owned() };
            }
            changed
        });
    }

    /// Returns a value that changes with the logins at registries. `None` when they never change.
    pub(crate) fn login_changes(&self) -> Option<watch::Receiver<u64>> {
        self.credentials.changes()
    }

    /// Returns the newest assignment.
    pub(crate) fn newest(&self) -> Option<Arc<Assignment>> {
        self.assignment.borrow().clone()
    }

    /// Returns true when the pull policy requires fetching the image again, and `None` when the engine does not have
    /// it.
    pub(crate) async fn is_stale(
        &self,
        image: &ImageRef,
        policy: PullPolicy,
        now: Timestamp,
    ) -> Result<Option<bool>, RuntimeError> {
        if !self.runtime.image_present(image).await? {
            return Ok(None);
        }
        let fetched_at = match policy {
            PullPolicy::Refresh(_) => self.runtime.image_fetched_at(image).await?,
            _ => None,
        };
        let ours = self.fetch_times.get(image);
        Ok(Some(images::is_stale(image, policy, fetched_at.max(ours), now)))
    }

    /// Records that the engine has no networks but those of this assignment. A newer assignment with the same networks
    /// takes its place.
    pub(crate) fn mark_tidied(&self, assignment: Arc<Assignment>) {
        self.tidied.send_if_modified(|tidied| {
            let newest = self.newest().filter(|newest| same_networks(newest, &assignment));
            let settled = newest.unwrap_or(assignment);
            let changed = tidied.as_ref().is_none_or(|t| t.index < settled.index);
            if changed {
                *tidied = Some(settled);
            }
            changed
        });
    }

    /// Moves the mark of clean networks to a newer assignment that needs the same networks.
    pub(crate) fn carry_over_tidied(&self, newest: &Arc<Assignment>) {
        self.tidied.send_if_modified(|tidied| {
            let same = |t: &Arc<Assignment>| t.index < newest.index && same_networks(t, newest);
            let changed = tidied.as_ref().is_some_and(same);
            if changed {
                *tidied = Some(Arc::clone(newest));
            }
            changed
        });
    }

    /// Fetches an image from another node or its registry. Of several concurrent callers only one fetches it, unless the
    /// policy is to fetch it always.
    pub(crate) async fn fetch(
        &self,
        image: &ImageRef,
        policy: PullPolicy,
        now: Timestamp,
    ) -> Result<(), RuntimeError> {
        let image_lock = {
            let mut all = lock(&self.fetching);
            all.retain(|_, lock| Arc::strong_count(lock) > 1);
            all.entry(image.clone()).or_default().clone()
        };
        let _guard = image_lock.lock().await;
        let stale = match policy {
            PullPolicy::Always => None,
            _ => self.is_stale(image, policy, now).await?,
        };
        if stale == Some(false) {
            return Ok(());
        }
        tracing::info!(%image, "fetching image");
        match policy {
            PullPolicy::Always => self.pull(image, now).await,
            PullPolicy::Never => {
                if self.nodes.fetch(image).await? {
                    Ok(())
                } else {
                    // A service with `build` has this policy without naming it.
                    let message = "no node has it, and it is not pulled from a registry; \
                                   `jaco up --build` builds and sends it"
                        .to_owned();
                    Err(RuntimeError::ImageNotFound { image: image.name.clone(), message })
                }
            }
            PullPolicy::Missing => self.fetch_missing(image, now).await,
            PullPolicy::Refresh(_) => {
                let pulled = self.pull(image, now).await;
                // The copy of another node is better than none.
                let needs_copy = pulled.is_err() && stale.is_none();
                if needs_copy && self.nodes.fetch(image).await.unwrap_or(false) {
                    return Ok(());
                }
                pulled
            }
        }
    }

    /// Fetches an image from another node, or else from its registry.
    async fn fetch_missing(&self, image: &ImageRef, now: Timestamp) -> Result<(), RuntimeError> {
        let failure = match self.nodes.fetch(image).await {
            Ok(true) => return Ok(()),
            Ok(false) => None,
            Err(RuntimeError::PullFailed { message, .. }) => Some(message),
            Err(error) => return Err(error),
        };
        match (self.pull(image, now).await, failure) {
            // Another attempt may succeed: a node that does not answer now may have it.
            (Err(RuntimeError::ImageNotFound { image, message }), Some(failure)) => {
                let message = format!("{message}; other nodes: {failure}");
                Err(RuntimeError::PullFailed { image, message })
            }
            (result, _) => result,
        }
    }

    /// Fetches an image from its registry, with the present login.
    async fn pull(&self, image: &ImageRef, now: Timestamp) -> Result<(), RuntimeError> {
        let login = self.credentials.login(&image.name).await?;
        let progress = |p: PullProgress| {
            let PullProgress { layer, status, current, total } = p;
            tracing::debug!(%image, layer, status, current, total, "pull");
        };
        let pulling = async {
            let pulled = self.runtime.pull(image, login.credential.as_ref(), &progress).await;
            pulled.map_err(|error| error.with_login(&login.description))
        };
        self.record_image(&image.name, ImageOrigin::Registry, pulling).await?;
        let assigned = self.newest();
        let needed = |image: &ImageRef| {
            let replicas = assigned.iter().flat_map(|a| a.replicas.values());
            let mut specs = replicas.flat_map(|r| r.spec.iter().chain(&r.prepare));
            specs.any(|spec| ImageRef::all(spec).any(|other| other == *image))
        };
        self.fetch_times.set(image, now, needed);
        Ok(())
    }

    /// Runs `fetch`, which brings an image with this name to the engine, and records the image, so that it can be removed
    /// later.
    pub(super) async fn record_image<T, E>(
        &self,
        name: &str,
        origin: ImageOrigin,
        fetch: impl Future<Output = Result<T, E>>,
    ) -> Result<T, E> {
        let before = self.runtime.images().await;
        let fetched = fetch.await?;
        if let (Ok(before), Ok(now)) = (before, self.runtime.images().await) {
            self.fetched_images
                .change(|records| usage::record(records, name, origin, &before, now));
        }
        self.image_fetched.notify_one();
        Ok(fetched)
    }
}

/// Waits until a value has changed. Waits forever without one, or when it is no longer updated.
pub(crate) async fn wait_for_change<T>(value: Option<&mut watch::Receiver<T>>) {
    if let Some(watch) = value
        && watch.changed().await.is_ok()
    {
        return;
    }
    std::future::pending().await
}

/// Returns true when two assignments need the same networks and both have caught up, or neither.
fn same_networks(a: &Assignment, b: &Assignment) -> bool {
    (a.caught_up, a.cluster, &a.networks) == (b.caught_up, b.cluster, &b.networks)
}
