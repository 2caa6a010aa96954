//! The tasks of the cluster's leader, which run as long as it leads.
//!
//! In: the newest state, whether this node leads, and a way to write. Out: proposals. Leadership is a value that owns
//! its tasks: losing it drops them, and only the state survives. The tasks must not write except through the submitter,
//! and must not act on a node.

mod certificates;
mod driver;
mod former_hosts;
mod group;
mod observations;
mod propose;
mod samples;
mod sessions;
mod tasks;
mod term;
#[cfg(any(test, feature = "testing"))]
#[doc(hidden)]
pub mod testing;

use std::{
    fmt,
    sync::{Arc, Mutex},
};

use jaco_model::{
    model::{NodeId, NodeName},
    sync::LockExt as _,
};
use jaco_raft::{clock::Clock, watch::StateWatch};
use tokio::{sync::watch, task::JoinHandle};
use tokio_util::sync::CancellationToken;

pub use certificates::{AcmeOptions, Issuer, ServedProtocols};
pub use certificates::{PemCertificate, open_certificate, seal_certificate};
pub use driver::TaskStatus;
pub use group::TakeBackup;
pub use group::{Group, Rekey};
pub use propose::{Propose, Proposer};
pub use samples::Sampler;
pub use sessions::{HEARTBEAT, LEASE, Lease, Session, Sessions};

/// The dependencies of [`Control::spawn`].
pub struct ControlOptions {
    /// The name of this node.
    pub node: NodeName,
    /// Its id.
    pub id: NodeId,
    /// The raft group.
    pub group: Arc<dyn Group>,
    /// The latest heartbeats of the nodes.
    pub sessions: Sessions,
    /// Rotates the data key.
    pub keys: Arc<dyn Rekey>,
    /// Obtains certificates; absent where nothing is served to clients.
    pub issuer: Option<Arc<Issuer>>,
    /// Shows the status of the tasks.
    pub board: LeaderTaskStatuses,
    /// The newest state.
    pub state: StateWatch,
    /// Writes the commands of the leader's tasks.
    pub propose: Arc<dyn Propose>,
    /// The leader's clock.
    pub clock: Arc<dyn Clock>,
}

impl fmt::Debug for ControlOptions {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ControlOptions").field("node", &self.node).finish_non_exhaustive()
    }
}

/// The statuses of the leader's tasks, empty while another node leads. Clones show the same.
#[derive(Debug, Clone, Default)]
pub struct LeaderTaskStatuses {
    shown: Arc<Mutex<Vec<watch::Receiver<TaskStatus>>>>,
    /// The reason why this node could not delete old backups, or store images, at its last attempt.
    pub retention_failure: Arc<Mutex<Option<String>>>,
}

impl LeaderTaskStatuses {
    /// Returns the status of each task.
    #[must_use]
    pub fn tasks(&self) -> Vec<TaskStatus> {
        let shown = self.shown.lock_anyway();
        shown.iter().map(|status| status.borrow().clone()).collect()
    }

    /// Returns the status of the task that takes the backups of the schedule.
    pub fn backups(&self) -> Option<TaskStatus> {
        self.tasks().into_iter().find(|task| task.name == tasks::BACKUPS)
    }

    fn show(&self, statuses: Vec<watch::Receiver<TaskStatus>>) {
        *self.shown.lock_anyway() = statuses;
    }
}

/// Runs the leader's tasks on a node. Dropping it stops the tasks without waiting.
#[derive(Debug)]
pub struct Control {
    stop: CancellationToken,
    join: JoinHandle<()>,
    statuses: LeaderTaskStatuses,
}

impl Control {
    /// Follows `status`, and runs the leader's tasks while `leads` returns a term that this node leads.
    pub fn spawn<T: Send + Sync + 'static>(
        options: ControlOptions,
        status: watch::Receiver<T>,
        leads: impl Fn(&T) -> Option<u64> + Send + 'static,
    ) -> Self {
        Self::spawn_with_backups(options, None, status, leads)
    }

    /// Works like [`Self::spawn`], and also takes the backups of the cluster's schedule.
    pub fn spawn_with_backups<T: Send + Sync + 'static>(
        options: ControlOptions,
        backups: Option<Arc<dyn TakeBackup>>,
        status: watch::Receiver<T>,
        leads: impl Fn(&T) -> Option<u64> + Send + 'static,
    ) -> Self {
        let stop = CancellationToken::new();
        let statuses = options.board.clone();
        let follow = term::follow(options, backups, status, leads, statuses.clone());
        let token = stop.clone();
        let join = tokio::spawn(async move {
            tokio::select! {
                () = token.cancelled() => {}
                () = follow => {}
            }
        });
        Self { stop, join, statuses }
    }

    /// Returns the status of the leader's tasks; empty while another node leads.
    #[must_use]
    pub fn tasks(&self) -> Vec<TaskStatus> {
        self.statuses.tasks()
    }

    /// Stops the tasks and waits until they have ended.
    pub async fn shutdown(mut self) {
        self.stop.cancel();
        if let Err(error) = (&mut self.join).await
            && error.is_panic()
        {
            tracing::error!("the leader's part had ended by itself: {error}");
        }
    }
}

impl Drop for Control {
    fn drop(&mut self) {
        self.stop.cancel();
    }
}
