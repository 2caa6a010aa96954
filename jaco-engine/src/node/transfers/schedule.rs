//! Starts the standing copies, backups and failovers that are due, and deletes the copies that are
//! no longer wanted.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};

use jaco_api::model::{Node, NodeId, Timestamp};
use tokio::time::{Instant, sleep, timeout};

use super::{NodeTransfers, store::list_needed};
use crate::{
    command::{Command, RemoveCopy, StartTransfer},
    scheduler::transfers::plan_upkeep,
    state::State,
};

const CHECK_INTERVAL: Duration = Duration::from_millis(500);
/// The longest wait for a scheduled backup, so that a change of the clock is noticed.
const MAX_SLEEP_TIME: Duration = Duration::from_secs(30);

/// Measures for how long this node has seen others down. The clocks of other nodes must not shorten
/// the wait for a failover.
#[derive(Default)]
struct OutageTimers {
    /// The first sight of each outage, by its node and its start in the state.
    first_seen: BTreeMap<(NodeId, Timestamp), Instant>,
}

impl OutageTimers {
    fn measure(&mut self, node: &Node) -> Duration {
        let outage = (node.id, node.condition_since);
        self.first_seen.entry(outage).or_insert_with(Instant::now).elapsed()
    }

    fn forget_ended(&mut self, state: &State) {
        self.first_seen.retain(|(id, since), _| {
            state.node(*id).is_some_and(|node| node.condition_since == *since)
        });
    }
}

/// The parts of a state whose change calls for another sweep of the store.
#[derive(PartialEq)]
struct SweepTrigger {
    needed: BTreeSet<String>,
    /// A transfer may have come and gone between two states with the same needs.
    last_transfer_change: Option<Timestamp>,
}

impl SweepTrigger {
    fn from_state(state: &State, own: &Node) -> Self {
        Self {
            needed: list_needed(state, &own.name),
            last_transfer_change: state.transfers().map(|transfer| transfer.changed_at).max(),
        }
    }
}

impl NodeTransfers {
    /// Runs until the state machine stops, or this node is no longer a member.
    pub(super) async fn keep_copies(self: Arc<Self>) {
        let mut states = self.membership.state.subscribe();
        let mut outages = OutageTimers::default();
        let mut swept = None;
        loop {
            let state = states.newest();
            let now = self.api.clock.now();
            let Some(own) = state.node(self.membership.id) else { return };

            outages.forget_ended(&state);
            let upkeep = plan_upkeep(&state, own, now, |node| outages.measure(node));
            if let Some(id) = upkeep.unwanted_copy {
                self.propose(Command::RemoveCopy(RemoveCopy { id })).await;
            }
            for transfer in upkeep.due_transfers {
                self.propose(Command::StartTransfer(Box::new(StartTransfer(transfer)))).await;
            }

            let trigger = SweepTrigger::from_state(&state, own);
            let is_swept = swept.as_ref() == Some(&trigger) || self.try_sweep(now).await;
            if is_swept {
                swept = Some(trigger);
            }

            sleep(CHECK_INTERVAL).await;
            if upkeep.has_timers || !is_swept {
                continue;
            }

            // An idle node sleeps until the state changes or a backup is due.
            let limit = match upkeep.next_backup_at {
                Some(at) => at.since(now).min(MAX_SLEEP_TIME),
                None => Duration::MAX,
            };
            if let Ok(Err(_closed)) = timeout(limit, states.changed()).await {
                return;
            }
        }
    }

    /// Submits a command. The next check repeats it if it is still due.
    async fn propose(&self, command: Command) {
        if let Err(error) = self.submit(command).await {
            tracing::debug!(%error, "cannot start a transfer or remove a copy");
        }
    }

    /// Sweeps the store, and returns whether nothing is left to delete.
    async fn try_sweep(&self, now: Timestamp) -> bool {
        self.sweep(now).await.unwrap_or_else(|error| {
            tracing::debug!(%error, "cannot delete the copies that are no longer needed");
            false
        })
    }
}
