//! Removes what another incarnation of the cluster has left on this host, before the runtime agent begins.
//!
//! In: the mark of a host that returns after a restoration, the restored state, and what the container engine has. Out:
//! the [`LeftoverStatus`]. The former cluster may have gone on after the backup, so [`plan`] finds containers and networks
//! that only look like present ones. Everything else is left to the runtime agent. Volumes always stay.

mod plan;

use std::{collections::BTreeSet, fs, path::PathBuf, sync::Arc, time::Duration};

use futures::future::try_join_all;
use jaco_control::rpc::Membership;
use jaco_model::{
    error::ApiError,
    model::{Actor, Report},
    sync::replace_if_different,
};
use jaco_raft::retry::Backoff;
use jaco_runtime::{
    container::{ContainerRuntime, ContainerSummary, Network, RuntimeError, label},
    spec,
};
use jaco_state::{command::Command, state::State};
use tokio::{sync::watch, time::sleep};

/// First and longest delay between two attempts.
const RETRY_DELAYS: (Duration, Duration) = (Duration::from_millis(250), Duration::from_secs(2));
/// Number of attempts that the container engine refuses. It may release a network a little later than it removes the
/// containers.
const MAX_ATTEMPTS: u32 = 10;

/// The progress of the removal.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum LeftoverStatus {
    /// It is not known yet what is left.
    Unknown,
    /// The container engine does not answer.
    Delayed,
    /// Nothing is left.
    Removed,
}

#[derive(Debug, thiserror::Error)]
enum LeftoverError {
    #[error(transparent)]
    Engine(#[from] RuntimeError),
    #[error("cannot report the replicas whose containers are gone")]
    Report(#[from] ApiError),
}

/// The task that removes the leftovers.
pub(crate) struct LeftoverRemoval {
    membership: Arc<Membership>,
    runtime: Arc<dyn ContainerRuntime>,
    caught_up: watch::Receiver<bool>,
    /// Exists until the leftovers are removed.
    mark: PathBuf,
    status: watch::Sender<LeftoverStatus>,
}

impl LeftoverRemoval {
    /// Creates the task. It has nothing to do unless the mark exists.
    pub(crate) fn new(
        membership: Arc<Membership>,
        runtime: Arc<dyn ContainerRuntime>,
        caught_up: watch::Receiver<bool>,
        mark: PathBuf,
    ) -> Self {
        // A second search for leftovers does no harm.
        let is_marked = mark.try_exists().unwrap_or(true);
        let status = if is_marked { LeftoverStatus::Unknown } else { LeftoverStatus::Removed };
        Self { membership, runtime, caught_up, mark, status: watch::Sender::new(status) }
    }

    /// Returns a receiver for the progress.
    pub(crate) fn status(&self) -> watch::Receiver<LeftoverStatus> {
        self.status.subscribe()
    }

    /// Removes the leftovers as soon as this node has the present state.
    pub(crate) async fn run(mut self) {
        let is_done = *self.status.borrow() == LeftoverStatus::Removed;
        if is_done || self.caught_up.wait_for(|caught_up| *caught_up).await.is_err() {
            return;
        }
        let mut states = self.membership.state.subscribe();
        let me = self.membership.id;
        let mut pauses = Backoff::new(RETRY_DELAYS.0, RETRY_DELAYS.1);
        let mut attempts = 0;
        loop {
            // A state without this node would make everything a leftover.
            let known = states.wait_until(|state| state.node(me).is_some()).await;
            let Ok(state) = known else { return };
            if state.incarnation() == 0 {
                break;
            }
            let Err(error) = self.remove(&state).await else { break };
            let cause = std::error::Error::source(&error).map(ToString::to_string);
            match &error {
                LeftoverError::Engine(error) if error.is_unreachable() => {
                    attempts = 0;
                    let delayed = LeftoverStatus::Delayed;
                    self.status.send_if_modified(|status| replace_if_different(status, delayed));
                }
                LeftoverError::Engine(_) => attempts += 1,
                // The cluster has no leader now. The networks are removed after the report.
                LeftoverError::Report(_) => {}
            }
            if attempts == MAX_ATTEMPTS {
                tracing::error!(%error, cause,
                    "cannot remove what the former cluster has left on this host; \
                     remove it by hand");
                break;
            }
            tracing::warn!(%error, cause,
                "cannot remove what the former cluster has left on this host; trying again");
            sleep(pauses.pause()).await;
        }
        if let Err(error) = fs::remove_file(&self.mark) {
            tracing::warn!(%error, path = %self.mark.display(),
                "cannot record that nothing is left of the former cluster; \
                 the next start looks again");
        }
        self.status.send_replace(LeftoverStatus::Removed);
    }

    /// Makes one attempt to remove everything.
    async fn remove(&self, state: &State) -> Result<(), LeftoverError> {
        let runtime = &*self.runtime;
        let me = self.membership.id;
        let labels = spec::cluster_labels(self.membership.cluster);
        let networks = plan::outdated_networks(state, me, runtime.networks(&labels).await?);
        let mut leftovers = Vec::new();
        let mut present = BTreeSet::new();
        for container in runtime.list(&labels).await? {
            if plan::is_mistakable(state, me, &container)
                || is_attached(runtime, &container, &networks).await?
            {
                leftovers.push(container);
            } else {
                present.insert(container.id);
            }
        }
        try_join_all(leftovers.iter().map(|container| end(runtime, container))).await?;
        self.report_lost(state, &present).await?;
        for network in networks {
            ignore_missing(runtime.remove_network(&network.id).await)?;
            tracing::info!(network = network.name, "removed a network of the former cluster");
        }
        Ok(())
    }

    /// Reports the replicas whose containers are gone, so that the runtime agent creates them again.
    async fn report_lost(&self, state: &State, present: &BTreeSet<String>) -> Result<(), ApiError> {
        let node = self.membership.id;
        let replicas = plan::report_lost(state, node, present);
        if replicas.is_empty() {
            return Ok(());
        }
        let report = Command::Report(Report { node, replicas, removed_volumes: Vec::new() });
        let actor = Actor::system(Some(self.membership.name.clone()));
        self.membership.submitter.submit(actor, None, report).await?;
        Ok(())
    }
}

/// Returns whether a running container is attached to one of these networks.
async fn is_attached(
    runtime: &dyn ContainerRuntime,
    container: &ContainerSummary,
    networks: &[Network],
) -> Result<bool, RuntimeError> {
    if networks.is_empty() || !container.status.is_alive() {
        return Ok(false);
    }
    match runtime.inspect(&container.id).await {
        Ok(found) => Ok(networks.iter().any(|n| found.addresses.contains_key(&n.name))),
        Err(error) if error.is_not_found() => Ok(false),
        Err(error) => Err(error),
    }
}

/// Stops and removes a container. Keeps its volumes, except those of a scheduled run, which begins without data.
async fn end(
    runtime: &dyn ContainerRuntime,
    container: &ContainerSummary,
) -> Result<(), RuntimeError> {
    let id = &container.id;
    if container.status.is_alive() {
        ignore_missing(runtime.stop(id).await)?;
    }
    let removed = if container.labels.contains_key(label::SCHEDULED_RUN) {
        runtime.remove(id).await
    } else {
        runtime.remove_keeping_volumes(id).await
    };
    ignore_missing(removed)?;
    tracing::info!(container = container.name, "removed a container of the former cluster");
    Ok(())
}

fn ignore_missing(result: Result<(), RuntimeError>) -> Result<(), RuntimeError> {
    match result {
        Err(error) if error.is_not_found() => Ok(()),
        other => other,
    }
}
