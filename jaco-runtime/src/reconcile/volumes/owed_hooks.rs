//! Lets the successor of a container run the `after` hooks that the container itself could not.
//!
//! A `before` hook may leave something in the volume, such as the flag for a maintenance mode. An
//! update or a crash must not keep the `after` hook from taking that back.

use std::{
    collections::BTreeMap,
    fs,
    future::pending,
    path::{Path, PathBuf},
    sync::{Arc, Mutex},
    time::Duration,
};

use jaco_model::{
    model::{Assignment, ContainerLabels, CopyHookPoint, Intent},
    sync::LockExt as _,
};
use tokio::time::sleep;

use crate::{
    container::{Container, ContainerStatus, Labels, RuntimeError, label},
    reconcile::{engine::SharedEngine, marks},
    spec::cluster_labels,
};

const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// A successor may need a while until it can run its hooks.
const RETRY_DELAY: Duration = Duration::from_secs(5);
const MAX_ATTEMPTS: u32 = 60;

/// The services whose `before` hooks have begun, and whose `after` hooks have not ended. Each has a
/// file, so that the next agent knows of it.
pub(in crate::reconcile) struct OwedHooks {
    directory: Option<PathBuf>,
    /// By `deployment.service`.
    services: Mutex<BTreeMap<String, Debt>>,
}

#[derive(Default)]
struct Debt {
    /// The container that is in a pause, and runs the hooks if it outlives that.
    container: String,
    is_handed_over: bool,
}

fn name_service(labels: &Labels) -> String {
    let read = |key| labels.get(key).map_or("", String::as_str);
    format!("{}.{}", read(label::DEPLOYMENT), read(label::SERVICE))
}

impl OwedHooks {
    pub(super) fn new(directory: Option<&Path>) -> Self {
        let directory = directory.map(|directory| directory.join("owed-hooks"));
        let files = directory.iter().flat_map(fs::read_dir).flatten().flatten();
        let services = files.map(|file| (file.file_name().display().to_string(), Debt::default()));
        Self { services: Mutex::new(services.collect()), directory }
    }

    /// Records that the service of a container owes its `after` hooks, if it has any.
    pub(super) fn add(&self, container: &Container) -> Result<(), RuntimeError> {
        let hooks = ContainerLabels(&container.labels).copy_hooks(CopyHookPoint::After);
        if hooks.unwrap_or_default().is_empty() {
            return Ok(());
        }

        let service = name_service(&container.labels);
        if let Some(directory) = &self.directory {
            marks::blocking(|| marks::write(directory, &service, ""))
                .map_err(|source| RuntimeError::Files { operation: "record a hook", source })?;
        }
        self.services.lock_anyway().entry(service).or_default().container = container.id.clone();
        Ok(())
    }

    /// Records that a container has run the hooks of its service.
    pub(super) fn settle(&self, container: &Container) {
        let service = name_service(&container.labels);
        if self.services.lock_anyway().remove(&service).is_some()
            && let Some(directory) = &self.directory
        {
            // A file that stays makes the next agent repeat the hooks.
            let _ = fs::remove_file(directory.join(service));
        }
    }
}

impl SharedEngine {
    /// Starts a task for each service that owes its hooks although its pause is over.
    pub(super) fn hand_over_owed_hooks(self: &Arc<Self>) {
        for (service, debt) in self.pauses.owed.services.lock_anyway().iter_mut() {
            if debt.is_handed_over || self.pauses.holds(&debt.container) {
                continue;
            }
            debt.is_handed_over = true;

            tracing::info!(service, "the next container will run the `after` hooks of a copy");
            let engine = Arc::clone(self);
            let service = service.clone();
            self.pauses.tasks.spawn(async move {
                engine.pauses.stop.run_until_cancelled(engine.run_owed_hooks(&service)).await
            });
        }
    }

    async fn run_owed_hooks(&self, service: &str) {
        for attempt in 1..=MAX_ATTEMPTS {
            let Some(container) = self.wait_for_successor(service).await else { return };
            // The mark keeps a new pause from running its `before` hooks meanwhile.
            if self.pauses.mark(&container.id).is_ok() {
                let outcome = self.run_hooks(CopyHookPoint::After, &container, pending()).await;
                self.pauses.unmark(&container.id);

                match outcome {
                    Err(_) if attempt < MAX_ATTEMPTS => {}
                    Err(error) => {
                        tracing::warn!(service, %error, "giving up the `after` hooks of a copy");
                        return self.pauses.owed.settle(&container);
                    }
                    Ok(()) => {
                        tracing::info!(service, "ran the `after` hooks of an interrupted copy");
                        return self.pauses.owed.settle(&container);
                    }
                }
            }
            sleep(RETRY_DELAY).await;
        }
    }

    /// Returns a running container of a service, or `None` once its hooks are no longer owed or the
    /// agent has stopped.
    async fn wait_for_successor(&self, service: &str) -> Option<Container> {
        let mut assignments = self.assignment.clone();
        loop {
            // A stopped service may start again days later.
            let is_assigned = |assignment: &Option<Arc<Assignment>>| {
                let mut replicas =
                    assignment.iter().flat_map(|assigned| assigned.replicas.values());
                replicas.any(|replica| {
                    replica.intent == Intent::Run
                        && format!("{}.{}", replica.id.deployment, replica.id.service) == service
                })
            };
            let cluster = assignments.wait_for(is_assigned).await.ok()?.as_ref()?.cluster;
            assignments.has_changed().ok()?;
            self.pauses.owed.services.lock_anyway().get(service)?;

            let listed = self.runtime.list(&cluster_labels(cluster)).await.unwrap_or_default();
            for own in
                listed.iter().filter(|container| container.status == ContainerStatus::Running)
            {
                if !self.pauses.holds(&own.id)
                    && !own.labels.contains_key(label::SCHEDULED_RUN)
                    && name_service(&own.labels) == service
                    && let Ok(container) = self.runtime.inspect(&own.id).await
                {
                    return Some(container);
                }
            }
            sleep(POLL_INTERVAL).await;
        }
    }
}
