//! Lets the tasks of a member prepare for the orderly end of their daemon.

use std::sync::Arc;

use jaco_state::scheduler::standby::Departure;
use tokio::sync::watch;
use tokio_util::task::{TaskTracker, task_tracker::TaskTrackerToken};

/// The announcement of a departure to this node's own tasks. Clones are the same announcement.
#[derive(Debug, Clone, Default)]
pub(crate) struct DepartureNotice {
    departure: Arc<watch::Sender<Option<Departure>>>,
    preparations: TaskTracker,
}

impl DepartureNotice {
    /// Announces the departure, and waits until the tasks have prepared for it.
    pub(crate) async fn give(&self, departure: Departure) {
        self.departure.send_replace(Some(departure));
        self.preparations.close();
        self.preparations.wait().await;
    }

    pub(crate) fn subscribe(&self) -> watch::Receiver<Option<Departure>> {
        self.departure.subscribe()
    }

    /// Returns a token that a task drops when it is prepared.
    pub(crate) fn delay(&self) -> TaskTrackerToken {
        self.preparations.token()
    }
}
