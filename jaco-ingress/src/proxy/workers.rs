//! Serves each client connection on one thread, with a runtime of its own.
//!
//! One thread polls the client's socket and the replica's, so a request wakes no other thread. A
//! few busy threads need less CPU time than many that compete with the replicas for every core. So
//! half of the threads are a reserve, which gets connections only while the others are saturated.

use std::{
    cell::Cell,
    io,
    sync::Mutex,
    thread,
    time::{Duration, Instant},
};

use jaco_model::sync::LockExt as _;
use tokio::{
    runtime::{Builder, Handle},
    sync::oneshot,
};

/// The shortest time over which the load of a thread is measured.
const MIN_SAMPLE_TIME: Duration = Duration::from_millis(100);
/// A thread that was busy for this share of the time is saturated.
const SATURATED_SHARE: f64 = 0.85;

thread_local!(static WORKER_NUMBER: Cell<usize> = const { Cell::new(0) });

/// Returns the number of the calling worker, from 1. It is 0 on all other threads.
pub(super) fn identify_worker() -> usize {
    WORKER_NUMBER.get()
}

/// The threads of an ingress. Each starts when it is first needed.
pub(super) struct WorkerThreads(Mutex<Vec<Option<WorkerThread>>>);

struct WorkerThread {
    runtime: Handle,
    sampled_at: Instant,
    /// The total time for which it had been busy at the last sample.
    busy_time: Duration,
    is_saturated: bool,
    /// Dropping it ends the thread.
    _running: oneshot::Sender<()>,
}

#[derive(Clone, Copy, Default)]
struct WorkerLoad {
    is_saturated: bool,
    tasks: usize,
}

/// Returns the position of the thread that gets the next connection.
fn choose_position(loads: impl ExactSizeIterator<Item = WorkerLoad>) -> Option<usize> {
    let first_reserve = loads.len().div_ceil(2);
    let (position, _) = loads.enumerate().min_by_key(|(position, load)| {
        let is_spared = *position >= first_reserve && !load.is_saturated;
        (load.is_saturated, is_spared, load.tasks)
    })?;
    Some(position)
}

impl WorkerThreads {
    pub(super) fn new(count: usize) -> Self {
        Self(Mutex::new((0..count).map(|_| None).collect()))
    }

    /// Returns the runtime for a new connection, or `None` if the caller's own must serve it.
    pub(super) fn choose(&self) -> Option<Handle> {
        let mut workers = self.0.lock_anyway();
        let loads = workers.iter_mut().map(|slot| slot.as_mut().map(WorkerThread::measure));
        let position = choose_position(loads.map(Option::unwrap_or_default))?;

        let slot = &mut workers[position];
        if slot.is_none() {
            match WorkerThread::start(position + 1) {
                Ok(worker) => *slot = Some(worker),
                Err(error) => tracing::warn!(%error, "cannot start a thread of the ingress"),
            }
        }
        slot.as_ref().map(|worker| worker.runtime.clone())
    }
}

impl WorkerThread {
    fn start(number: usize) -> io::Result<Self> {
        let (running, dropped) = oneshot::channel();
        let (started, runtime) = std::sync::mpsc::channel();

        // The thread builds its runtime, because dropping one within another would panic.
        thread::Builder::new().name(format!("ingress-{number}")).spawn(move || {
            WORKER_NUMBER.set(number);
            match Builder::new_current_thread().enable_all().build() {
                Ok(runtime) => {
                    let _ = started.send(Ok(runtime.handle().clone()));
                    let _ = runtime.block_on(dropped);
                }
                Err(error) => drop(started.send(Err(error))),
            }
        })?;

        Ok(Self {
            runtime: runtime.recv().map_err(io::Error::other)??,
            sampled_at: Instant::now(),
            busy_time: Duration::ZERO,
            is_saturated: false,
            _running: running,
        })
    }

    fn measure(&mut self) -> WorkerLoad {
        let metrics = self.runtime.metrics();
        let elapsed = self.sampled_at.elapsed();
        if elapsed >= MIN_SAMPLE_TIME {
            let busy_time = metrics.worker_total_busy_duration(0);
            let share = busy_time.saturating_sub(self.busy_time).div_duration_f64(elapsed);
            // The runtime reports its time after each batch of tasks, and a batch may take long.
            let is_stuck = busy_time == self.busy_time && metrics.global_queue_depth() > 0;
            self.is_saturated = share >= SATURATED_SHARE || is_stuck;
            self.sampled_at += elapsed;
            self.busy_time = busy_time;
        }
        WorkerLoad { is_saturated: self.is_saturated, tasks: metrics.num_alive_tasks() }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_reserve_gets_connections_only_while_the_others_are_saturated() {
        let calm = |tasks| WorkerLoad { is_saturated: false, tasks };
        let full = |tasks| WorkerLoad { is_saturated: true, tasks };
        for (loads, expected) in [
            ([calm(9), calm(8), calm(0), calm(0)], 1),
            ([calm(9), full(1), calm(0), calm(0)], 0),
            ([full(1), full(1), calm(5), calm(4)], 3),
            ([full(9), full(9), full(2), full(9)], 2),
        ] {
            assert_eq!(choose_position(loads.into_iter()), Some(expected));
        }
        assert!(WorkerThreads::new(0).choose().is_none());
    }

    #[tokio::test]
    async fn a_thread_without_a_break_is_relieved_and_ends_with_its_ingress() {
        let workers = WorkerThreads::new(2);
        let endless = workers.choose().unwrap().spawn(std::future::poll_fn(|cx| {
            std::hint::black_box(vec![1_u8; 1 << 20]);
            cx.waker().wake_by_ref();
            std::task::Poll::<()>::Pending
        }));

        let began = Instant::now();
        while workers.choose().unwrap().spawn(async { identify_worker() }).await.unwrap() != 2 {
            assert!(began.elapsed() < Duration::from_secs(30), "the reserve has not started");
        }

        drop(workers);
        assert!(endless.await.unwrap_err().is_cancelled());
    }
}
