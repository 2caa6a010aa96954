//! Keeps the facts about open transfers that are not worth a log entry.

use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex},
};

use jaco_model::sync::LockExt as _;
use tokio_util::sync::CancellationToken;

/// The progress of this node in one transfer.
#[derive(Default)]
struct OwnProgress {
    sent_bytes: u64,
    /// The reason why the transfer waits.
    obstacle: Option<String>,
    /// The error of the last attempt, until the transfer makes progress again.
    error: Option<String>,
    /// Cancelled when the stream that fills the copy has ended, or must give way to a newer one.
    session: Option<CancellationToken>,
}

/// The progress of this node in its transfers, by their ids. Clones share it.
#[derive(Clone, Default)]
pub(super) struct ProgressTable(Arc<Mutex<BTreeMap<String, OwnProgress>>>);

impl ProgressTable {
    fn with<T>(&self, id: &str, access: impl FnOnce(&mut OwnProgress) -> T) -> T {
        access(self.0.lock_anyway().entry(id.to_owned()).or_default())
    }

    pub(super) fn retain(&self, is_open: impl Fn(&str) -> bool) {
        self.0.lock_anyway().retain(|id, _| is_open(id));
    }

    pub(super) fn sent_bytes(&self, id: &str) -> u64 {
        self.with(id, |progress| progress.sent_bytes)
    }

    pub(super) fn add_sent_bytes(&self, id: &str, bytes: u64) {
        self.with(id, |progress| progress.sent_bytes += bytes);
    }

    /// Counts a transfer's bytes from zero again, and returns a function that adds to them.
    pub(super) fn restart_count(&self, id: &str) -> impl Fn(u64) + Send + use<> {
        self.with(id, |progress| progress.sent_bytes = 0);

        let table = self.clone();
        let id = id.to_owned();
        move |bytes| table.add_sent_bytes(&id, bytes)
    }

    /// Returns the reason why a transfer waits or is retried.
    pub(super) fn reason(&self, id: &str) -> Option<String> {
        self.with(id, |progress| progress.obstacle.clone().or_else(|| progress.error.clone()))
    }

    pub(super) fn show_obstacle(&self, id: &str, obstacle: Option<String>) {
        self.with(id, |progress| progress.obstacle = obstacle);
    }

    pub(super) fn show_error(&self, id: &str, error: Option<String>) {
        self.with(id, |progress| progress.error = error);
    }

    /// Registers the stream that now fills a transfer's copy, and cancels its predecessor.
    pub(super) fn begin_session(&self, id: &str) -> CancellationToken {
        let session = CancellationToken::new();
        if let Some(previous) = self.with(id, |progress| progress.session.replace(session.clone()))
        {
            previous.cancel();
        }
        session
    }

    pub(super) fn has_session(&self, id: &str) -> bool {
        self.with(id, |progress| {
            progress.session.as_ref().is_some_and(|session| !session.is_cancelled())
        })
    }
}
