//! Leads clients to new connections before the listeners stop.
//!
//! If a connection is closed while it is idle, that may meet a request on its way, which then fails. So clients are asked
//! to close their connections themselves.

use std::{
    sync::atomic::{AtomicBool, Ordering::Relaxed},
    time::Duration,
};

use tokio::time::{sleep, timeout};
use tokio_util::{
    sync::{CancellationToken, WaitForCancellationFuture},
    task::{TaskTracker, task_tracker::TaskTrackerToken},
};

/// The time that clients have to learn from a response that they must open a new connection.
pub(super) const NOTICE_TIME: Duration = Duration::from_secs(1);
/// The time after which open requests count as long. By then, the connections of clients that are gone have ended.
const SHORT_REQUESTS_TIMEOUT: Duration = Duration::from_millis(3500);

/// The retirement of the connections that are open when the node prepares to stop.
#[derive(Debug, Default)]
pub(super) struct Retirement {
    /// True while responses ask clients to close their connections. Read with every response, and the token below would
    /// take a lock.
    asks_to_close: AtomicBool,
    /// Has the same effect, while the node hands its floating address over.
    is_handing_over: AtomicBool,
    begun: CancellationToken,
    /// The listeners whose former connections are still open.
    listeners: TaskTracker,
}

impl Retirement {
    /// Begins the retirement. Waits up to `time` until the former connections have ended, and then until clients do not use
    /// the latest ones again.
    pub(super) async fn run(&self, time: Duration) {
        self.asks_to_close.store(true, Relaxed);
        self.begun.cancel();
        self.listeners.close();
        if timeout(SHORT_REQUESTS_TIMEOUT, self.listeners.wait()).await.is_ok() {
            return;
        }
        // Some requests are long. Until they end, clients can use their new connections as usual.
        self.asks_to_close.store(false, Relaxed);
        let rest = time.saturating_sub(SHORT_REQUESTS_TIMEOUT);
        let _ = timeout(rest, self.listeners.wait()).await;
        self.asks_to_close.store(true, Relaxed);
        sleep(NOTICE_TIME).await;
    }

    /// Returns true if clients must close their connections after the next response.
    pub(super) fn asks_to_close(&self) -> bool {
        self.asks_to_close.load(Relaxed) || self.is_handing_over.load(Relaxed)
    }

    pub(super) fn set_handing_over(&self, is_handing_over: bool) {
        self.is_handing_over.store(is_handing_over, Relaxed);
    }

    /// Waits until the retirement begins.
    pub(super) fn begun(&self) -> WaitForCancellationFuture<'_> {
        self.begun.cancelled()
    }

    /// Returns a token that a listener drops when its former connections have ended.
    pub(super) fn listener_token(&self) -> TaskTrackerToken {
        self.listeners.token()
    }
}
