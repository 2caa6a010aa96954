//! Clocks for tests: one that only moves on request, and one that can be wrong.

use std::{
    collections::BTreeMap,
    sync::{
        Arc, Mutex, MutexGuard,
        atomic::{AtomicI64, Ordering},
    },
    time::{Duration, SystemTime},
};

use futures::future::BoxFuture;
use jaco_model::{model::Timestamp, sync::LockExt as _};
use tokio::{sync::oneshot, time::Instant};

use crate::clock::Clock;

/// A clock that only moves by [`ManualClock::advance`]. Clones share the same clock.
#[derive(Debug, Clone, Default)]
pub struct ManualClock {
    state: Arc<Mutex<ClockState>>,
}

#[derive(Debug, Default)]
struct ClockState {
    now: Timestamp,
    next: u64,
    /// Waiting tasks by deadline, then by the order of their calls.
    sleepers: BTreeMap<(Timestamp, u64), oneshot::Sender<()>>,
}

impl ManualClock {
    /// Creates a clock that shows `now`.
    #[must_use]
    pub fn at(now: Timestamp) -> Self {
        Self { state: Arc::new(Mutex::new(ClockState { now, ..ClockState::default() })) }
    }
    /// Moves the time forward and wakes all tasks whose deadline has passed, earliest deadline first.
    pub fn advance(&self, span: Duration) {
        let mut state = self.lock();
        state.now = state.now.after(span);
        let now = state.now;
        while let Some(first) = state.sleepers.first_entry().filter(|f| f.key().0 <= now) {
            // The sleeping task may have been dropped.
            let _ = first.remove().send(());
        }
    }
    /// Returns the number of sleeping tasks.
    #[must_use]
    pub fn sleepers(&self) -> usize {
        self.lock().sleepers.values().filter(|s| !s.is_closed()).count()
    }
    /// Returns the earliest deadline of a sleeping task.
    #[must_use]
    pub fn next_deadline(&self) -> Option<Timestamp> {
        self.lock().sleepers.iter().find(|(_, s)| !s.is_closed()).map(|((at, _), _)| *at)
    }
    fn lock(&self) -> MutexGuard<'_, ClockState> {
        self.state.lock_anyway()
    }
}

impl Clock for ManualClock {
    fn now(&self) -> Timestamp {
        self.lock().now
    }
    fn sleep(&self, span: Duration) -> BoxFuture<'static, ()> {
        let mut state = self.lock();
        if span.is_zero() {
            return Box::pin(async {});
        }
        let (wake, woken) = oneshot::channel();
        let key = (state.now.after(span), state.next);
        state.next += 1;
        state.sleepers.insert(key, wake);
        // If the clock was dropped, the task sleeps forever.
        Box::pin(async move {
            if woken.await.is_err() {
                std::future::pending::<()>().await;
            }
        })
    }
}

/// The clock of a simulated host. It follows tokio's time, which tests can pause, plus an offset. Sleeping uses
/// tokio's time alone: a wrong clock is not a slow one. Clones share the same clock.
#[derive(Debug, Clone)]
pub struct SimulatedClock {
    start: (Timestamp, Instant),
    offset_ms: Arc<AtomicI64>,
    drift_permille: Arc<AtomicI64>,
}

impl SimulatedClock {
    /// Creates a clock that shows `now` and has no offset.
    #[must_use]
    pub fn at(now: Timestamp) -> Self {
        Self {
            start: (now, Instant::now()),
            offset_ms: Arc::default(),
            drift_permille: Arc::default(),
        }
    }
    /// Sets how many milliseconds the clock is ahead. A negative value puts it behind.
    pub fn set_ahead(&self, milliseconds: i64) {
        self.offset_ms.store(milliseconds, Ordering::Relaxed);
    }
    /// Lets the uptime run faster, or slower if the value is negative. It applies from the start of
    /// the clock, so set it before the node runs.
    #[doc(hidden)]
    pub fn set_drift(&self, permille: i64) {
        self.drift_permille.store(permille, Ordering::Relaxed);
    }

    /// Returns the time without the offset.
    #[must_use]
    pub fn true_time(&self) -> Timestamp {
        self.start.0.after(self.start.1.elapsed())
    }
}

impl Clock for SimulatedClock {
    fn now(&self) -> Timestamp {
        let offset_ms = self.offset_ms.load(Ordering::Relaxed);
        Timestamp(self.true_time().0.saturating_add_signed(offset_ms))
    }

    fn uptime(&self) -> Duration {
        let rate = 1_000 + self.drift_permille.load(Ordering::Relaxed);
        self.start.1.elapsed() * u32::try_from(rate).unwrap_or_default() / 1_000
    }

    /// Is decades behind, so that the real times of files lie in the future and cannot affect a
    /// simulation. A test dates the files that it cares about.
    fn file_time(&self) -> SystemTime {
        const LAG: Duration = Duration::from_hours(40 * 365 * 24);
        self.now().to_system_time() - LAG
    }

    fn sleep(&self, span: Duration) -> BoxFuture<'static, ()> {
        Box::pin(tokio::time::sleep(span))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_clock_that_is_off_is_not_slow() {
        let clock = SimulatedClock::at(Timestamp(100_000));
        clock.set_ahead(-30_000);
        clock.sleep(Duration::from_secs(5)).await;
        assert_eq!(clock.now(), Timestamp(75_000));
        assert_eq!(clock.true_time(), Timestamp(105_000));
    }

    #[tokio::test]
    async fn sleepers_wake_when_their_time_has_come_and_not_before() {
        let clock = ManualClock::at(Timestamp(1_000));
        let short = tokio::spawn(clock.sleep(Duration::from_millis(10)));
        let long = tokio::spawn(clock.sleep(Duration::from_millis(20)));
        assert_eq!(clock.sleepers(), 2);
        clock.advance(Duration::from_millis(10));
        short.await.unwrap();
        assert!(!long.is_finished());
        assert_eq!(clock.next_deadline(), Some(Timestamp(1_020)));
        clock.advance(Duration::from_millis(10));
        long.await.unwrap();
        assert_eq!(clock.now(), Timestamp(1_020));
    }
}
