//! Lets a service manager find out whether the main loops of a node still run.

use std::{
    sync::{Arc, Mutex},
    time::Duration,
};

use jaco_model::sync::LockExt as _;
use tokio::sync::{mpsc, oneshot};

/// Asks a loop for a sign of life. The response is the loop's deadline.
type ProbeRequest = oneshot::Sender<Option<Duration>>;

/// The main loops of a node. Clones share them.
#[doc(hidden)]
#[derive(Debug, Clone, Default)]
pub struct Watchdog {
    loops: Arc<Mutex<Vec<mpsc::UnboundedSender<ProbeRequest>>>>,
}

impl Watchdog {
    /// Adds a loop, until its probe is dropped.
    pub(super) fn register(&self) -> LoopProbe {
        let (sender, requests) = mpsc::unbounded_channel();
        let mut loops = self.loops.lock_anyway();
        loops.retain(|other| !other.is_closed());
        loops.push(sender);
        LoopProbe { requests, deadline: None }
    }

    /// Waits until every loop has shown that it runs. Returns the time after which a node that
    /// stands still no longer fences its containers in time, if it has any to fence.
    pub async fn probe(&self) -> Option<Duration> {
        let loops = self.loops.lock_anyway().clone();
        let responses = loops.iter().map(|requests| {
            let (request, response) = oneshot::channel();
            // A loop that has ended drops the request, which ends the wait for it.
            let _ = requests.send(request);
            response
        });

        futures::future::join_all(responses).await.into_iter().flatten().flatten().min()
    }
}

/// The end of the [`Watchdog`] in one loop.
#[derive(Debug)]
pub(crate) struct LoopProbe {
    requests: mpsc::UnboundedReceiver<ProbeRequest>,
    deadline: Option<Duration>,
}

impl LoopProbe {
    /// Sets the time for which this loop may stand still.
    pub(crate) fn set_deadline(&mut self, deadline: Option<Duration>) {
        self.deadline = deadline;
    }

    /// Waits for the loop's next event, and responds meanwhile. A loop that hangs anywhere else
    /// does not respond.
    pub(crate) async fn respond_during<T>(&mut self, event: impl Future<Output = T>) -> T {
        let mut event = std::pin::pin!(event);
        loop {
            tokio::select! {
                biased;
                Some(request) = self.requests.recv() => {
                    // The watchdog may have given up.
                    let _ = request.send(self.deadline);
                }
                result = &mut event => return result,
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::future::pending;

    use tokio::time::timeout;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_probe_returns_only_while_every_loop_responds() {
        let watchdog = Watchdog::default();
        let deadline = Some(Duration::from_secs(9));
        let mut waiting = watchdog.register();
        waiting.set_deadline(deadline);
        tokio::spawn(async move { waiting.respond_during(pending::<()>()).await });

        let stuck = watchdog.register();
        assert!(timeout(Duration::from_secs(60), watchdog.probe()).await.is_err());

        drop(stuck);
        assert_eq!(watchdog.probe().await, deadline);
    }
}
