//! Turns openraft's metrics into the status watch.

use std::{sync::Arc, time::Duration};

use openraft::{alias::WatchReceiverOf, async_runtime::WatchReceiver as _};
use tokio::{sync::watch, task::JoinHandle};

use super::{
    error::RaftError,
    machine::Halt,
    status::{Metrics, RaftStatus},
    storage::RaftStorage,
    types::C,
};

/// The sources of the status.
pub(super) struct StatusSource {
    pub(super) metrics: WatchReceiverOf<C, Metrics>,
    pub(super) lease: Duration,
    pub(super) halt: Halt,
    pub(super) storage: Arc<dyn RaftStorage>,
}

/// Follows the metrics until openraft stops.
pub(super) fn follow_status(source: StatusSource) -> (watch::Receiver<RaftStatus>, JoinHandle<()>) {
    let mut recovery = Recovery::new(source.storage.extent().end.saturating_sub(1));
    let mut first = RaftStatus::default();
    let (metrics, fault) = source.read(&mut recovery);
    first.update(&metrics, source.lease, recovery.caught_up, fault);
    let (sender, receiver) = watch::channel(first);
    let task = tokio::spawn(async move {
        let mut source = source;
        loop {
            let open = source.changed().await;
            let (metrics, fault) = source.read(&mut recovery);
            let lease = source.lease;
            let caught_up = recovery.caught_up;
            sender.send_if_modified(|shown| shown.update(&metrics, lease, caught_up, fault));
            if !open {
                break;
            }
        }
        // The last status stays readable. A receiver that waits for another one gets an error.
    });
    (receiver, task)
}

impl StatusSource {
    /// Waits for a change. A leader of several voters also wakes up without one, because its lease may have ended.
    async fn changed(&mut self) -> bool {
        let leads_others = {
            let metrics = self.metrics.borrow_watched();
            metrics.current_leader == Some(metrics.id)
                && metrics.membership_config.membership().voter_ids().nth(1).is_some()
        };
        let pause = if leads_others { self.lease / 2 } else { Duration::from_secs(3_600) };
        tokio::select! {
            changed = self.metrics.changed() => changed.is_ok(),
            () = tokio::time::sleep(pause) => true,
        }
    }

    fn read(&self, recovery: &mut Recovery) -> (Metrics, Option<Arc<RaftError>>) {
        let metrics = self.metrics.borrow_watched().clone();
        recovery.observe(&metrics);
        let fault = self.fault(&metrics);
        (metrics, fault)
    }

    fn fault(&self, metrics: &Metrics) -> Option<Arc<RaftError>> {
        if let Some(halt) = self.halt.get() {
            return Some(halt.clone());
        }
        if let Some(fault) = self.storage.fault() {
            return Some(Arc::new(RaftError::Storage(fault)));
        }
        match &metrics.running_state {
            Err(openraft::errors::Fatal::Stopped) | Ok(()) => None,
            Err(fatal) => Some(Arc::new(RaftError::Stopped(fatal.clone().into()))),
        }
    }
}

/// Tracks whether the state has reached the group's commit index at the start of this node.
#[derive(Debug)]
struct Recovery {
    /// Last entry in the log at the start; all entries up to it may have been applied before.
    at_start: u64,
    /// A commit index from a leader of this run that covers `at_start`.
    target: Option<u64>,
    caught_up: bool,
}

impl Recovery {
    fn new(at_start: u64) -> Self {
        Self { at_start, target: None, caught_up: false }
    }

    fn observe(&mut self, metrics: &Metrics) {
        if self.caught_up {
            return;
        }
        // Never uses a value restored from storage, only one that a leader has sent since the
        // start.
        let commit = metrics.cluster_committed.map(|id| id.index).filter(|c| *c >= self.at_start);
        self.target = self.target.or(commit);
        let applied = metrics.last_applied.map_or(0, |id| id.index);
        self.caught_up = self.target.is_some_and(|target| applied >= target);
    }
}
