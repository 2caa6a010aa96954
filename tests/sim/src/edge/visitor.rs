//! Plays a client of the floating address, and measures for how long nobody serves it.

use std::{
    sync::{Arc, Mutex},
    time::Duration,
};

use jaco_model::sync::LockExt as _;
use jaco_net::testing::FakeLan;
use tokio::time::{Instant, sleep};

use super::ADDRESS;

const VISIT_INTERVAL: Duration = Duration::from_millis(10);

pub(super) struct Visitor(Arc<Mutex<VisitorState>>);

#[derive(Default)]
struct VisitorState {
    /// A host whose kernel may have the address, but whose daemon does not serve it.
    dead_daemon: Option<usize>,
    longest_outage: Duration,
}

impl Visitor {
    pub(super) fn start(lan: FakeLan) -> Self {
        let state = Arc::<Mutex<VisitorState>>::default();
        let shared = Arc::downgrade(&state);
        tokio::spawn(async move {
            let mut served_at = Instant::now();
            loop {
                sleep(VISIT_INTERVAL).await;
                let Some(state) = shared.upgrade() else { return };
                let mut state = state.lock_anyway();
                if lan.find_receiver(ADDRESS).is_some_and(|at| Some(at) != state.dead_daemon) {
                    served_at = Instant::now();
                }
                state.longest_outage = state.longest_outage.max(served_at.elapsed());
            }
        });
        Self(state)
    }

    pub(super) fn set_dead_daemon(&self, host: Option<usize>) {
        self.0.lock_anyway().dead_daemon = host;
    }

    /// Returns the longest outage since the last call.
    pub(super) fn take_longest_outage(&self) -> Duration {
        std::mem::take(&mut self.0.lock_anyway().longest_outage)
    }
}
