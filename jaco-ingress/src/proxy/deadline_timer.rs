//! Reuses timers for deadlines that are hardly ever reached, such as those for request heads and responses.
//!
//! Registering and cancelling a timer of the runtime is expensive. So each connection keeps its timers registered, one
//! for each concurrent request. A timer that fires before the current deadline is moved then, instead of with each
//! request.

use std::{
    fmt,
    future::Future,
    pin::Pin,
    sync::{Arc, Mutex},
    task::{Context, Poll, ready},
};

use jaco_model::sync::LockExt as _;
use tokio::time::{Instant, Sleep};

/// The number of unused timers that one connection keeps.
const MAX_IDLE_TIMERS: usize = 16;

/// The unused timers of one connection.
#[derive(Clone, Default)]
pub(super) struct TimerPool(Arc<Mutex<Vec<Pin<Box<Sleep>>>>>);

impl fmt::Debug for TimerPool {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("TimerPool").finish_non_exhaustive()
    }
}

impl TimerPool {
    /// Frees the unused timers.
    pub(super) fn clear(&self) {
        *self.0.lock_anyway() = Vec::new();
    }

    /// Returns a future that is ready at `deadline`.
    pub(super) fn start(&self, deadline: Instant) -> DeadlineTimer {
        let idle = self.0.lock_anyway().pop();
        let sleep = match idle {
            Some(mut sleep) => {
                if deadline < sleep.deadline() {
                    sleep.as_mut().reset(deadline);
                }
                sleep
            }
            None => Box::pin(tokio::time::sleep_until(deadline)),
        };
        DeadlineTimer { deadline, sleep: Some(sleep), pool: self.clone() }
    }
}

/// A future for one deadline. Dropping it returns its timer to the pool.
pub(super) struct DeadlineTimer {
    deadline: Instant,
    /// The timer, which fires at the deadline or earlier. `None` only after the drop.
    sleep: Option<Pin<Box<Sleep>>>,
    pool: TimerPool,
}

impl Future for DeadlineTimer {
    type Output = ();

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<()> {
        let deadline = self.deadline;
        let Some(sleep) = &mut self.sleep else { return Poll::Ready(()) };
        loop {
            ready!(sleep.as_mut().poll(cx));
            if sleep.deadline() >= deadline {
                return Poll::Ready(());
            }
            sleep.as_mut().reset(deadline);
        }
    }
}

impl Drop for DeadlineTimer {
    fn drop(&mut self) {
        let mut pool = self.pool.0.lock_anyway();
        if pool.len() < MAX_IDLE_TIMERS {
            pool.extend(self.sleep.take());
        }
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    #[tokio::test(start_paused = true)]
    async fn each_deadline_is_kept_whatever_the_one_before_was() {
        let timers = TimerPool::default();
        let began = Instant::now();
        // Dropped before the deadline, like nearly all timers.
        let waited = tokio::time::timeout(SECOND, timers.start(began + 5 * SECOND)).await;
        assert!(waited.is_err());
        for (seconds, what) in [(9, "later than the one before"), (2, "earlier"), (0, "past")] {
            let began = Instant::now();
            timers.start(began + seconds * SECOND).await;
            assert_eq!(began.elapsed().as_secs(), u64::from(seconds), "{what}");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn two_at_once_are_independent() {
        let timers = TimerPool::default();
        for _ in 0..2 {
            let began = Instant::now();
            let late = timers.start(began + 3 * SECOND);
            timers.start(began + SECOND).await;
            assert_eq!(began.elapsed(), SECOND);
            late.await;
            assert_eq!(began.elapsed(), 3 * SECOND);
        }
    }

    #[tokio::test(start_paused = true)]
    async fn no_more_are_kept_than_a_connection_may_need() {
        let timers = TimerPool::default();
        let deadline = Instant::now() + SECOND;
        let mut many: Vec<DeadlineTimer> =
            (0..MAX_IDLE_TIMERS + 4).map(|_| timers.start(deadline)).collect();
        futures::future::join_all(&mut many).await;
        assert_eq!(Instant::now(), deadline);
        drop(many);
        assert_eq!(timers.0.lock().expect("not poisoned").len(), MAX_IDLE_TIMERS);
    }
}
