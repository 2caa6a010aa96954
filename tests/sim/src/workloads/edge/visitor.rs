//! Plays a client of the floating address, and measures for how long nobody serves it.

use std::{
    collections::BTreeSet,
    sync::{Arc, Mutex},
    time::Duration,
};

use jaco_model::sync::LockExt as _;
use tokio::time::{Instant, sleep};

use crate::{site::FLOATING_ADDRESS, world::World};

const VISIT_INTERVAL: Duration = Duration::from_millis(10);
/// The time after a fault or a new assignment within which a second holder must have given way.
pub(super) const YIELD_TIME: Duration = Duration::from_secs(4);

pub(super) struct Visitor(Arc<Mutex<VisitorState>>);

#[derive(Default)]
struct VisitorState {
    /// The hosts whose daemons would serve a client. The kernel of another may have the address.
    serving: BTreeSet<usize>,
    longest_outage: Duration,
    /// The time since which there has been no fault, and no new assignment.
    calm_since: Option<Instant>,
    /// The epoch of the last assignment.
    epoch: Option<u64>,
    /// True if several hosts had the address at the last look.
    is_shared: bool,
    /// Hosts that had the address together, although they had time to give way.
    rivals: Option<Vec<usize>>,
}

impl VisitorState {
    fn follow(&mut self, world: &World) {
        let site = &world.site;
        self.serving = site.hosts().filter(|at| site.is_up(*at) && !world.is_frozen(*at)).collect();
        if world.has_fault() || self.serving.len() < site.hosts().len() {
            self.calm_since = None;
            return;
        }

        // A drain hands the address over without a fault. The next holder takes it first. An
        // assignment that changes meanwhile gains no time.
        let holders = site.outside.lan.list_holders(FLOATING_ADDRESS);
        let was_shared = std::mem::replace(&mut self.is_shared, holders.len() > 1);
        let epoch = site.state().edge().assignment.map(|assignment| assignment.epoch);
        if std::mem::replace(&mut self.epoch, epoch) != epoch && !was_shared {
            self.calm_since = None;
        }

        let calm_time = self.calm_since.get_or_insert_with(Instant::now).elapsed();
        if self.is_shared && calm_time >= YIELD_TIME {
            self.rivals = Some(holders);
        }
    }
}

impl Visitor {
    pub(super) fn start(world: &mut World) -> Self {
        let state = Arc::<Mutex<VisitorState>>::default();
        let followed = Arc::clone(&state);
        world.add_player(move |world| followed.lock_anyway().follow(world));

        let lan = world.site.outside.lan.clone();
        let shared = Arc::downgrade(&state);
        tokio::spawn(async move {
            let mut served_at = Instant::now();
            loop {
                sleep(VISIT_INTERVAL).await;
                let Some(state) = shared.upgrade() else { return };
                let mut state = state.lock_anyway();
                if lan.find_receiver(FLOATING_ADDRESS).is_some_and(|at| state.serving.contains(&at))
                {
                    served_at = Instant::now();
                }
                state.longest_outage = state.longest_outage.max(served_at.elapsed());
            }
        });
        Self(state)
    }

    /// Returns the longest outage since the last call.
    pub(super) fn take_longest_outage(&self) -> Duration {
        std::mem::take(&mut self.0.lock_anyway().longest_outage)
    }

    pub(super) fn take_rivals(&self) -> Option<Vec<usize>> {
        self.0.lock_anyway().rivals.take()
    }
}
