//! Kills the services that fail over, shortly before another node may start them.
//!
//! In: the lease of the node and the newest state. Out: the replicas that must not run, or not
//! start. `docs/design/failover.md` has the timing argument.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};

use jaco_control::{control::Lease, rpc::Membership};
use jaco_model::{
    model::{Assignment, Intent, NodeCondition, NodeId, ReplicaId, Span, WriterStatus},
    sync::replace_if_different,
};
use jaco_raft::clock::Clock;
use jaco_state::state::State;
use tokio::{sync::watch, time::sleep};

use super::{
    engine_memory::RememberingEngine,
    fence_record::{FenceRecord, FenceRecordFile},
};
use crate::node::watchdog::LoopProbe;

/// The time for which a node leaves the killing to its engine.
const ENGINE_KILL_TIMEOUT: Duration = Duration::from_secs(1);
/// The longest sleep before a deadline. Timers stand still while the host is suspended.
const MAX_SLEEP_TIME: Duration = Duration::from_millis(500);

/// The limits on the replicas that fail over.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct WriterPermission {
    /// The replicas that must not run.
    fenced: BTreeSet<ReplicaId>,
    /// True once this daemon knows that no other node has taken over.
    is_confirmed: bool,
}

impl WriterPermission {
    pub(super) fn apply(&self, state: &State, node: NodeId, assignment: &mut Assignment) {
        for id in &self.fenced {
            if let Some(assigned) = assignment.replicas.get_mut(id) {
                assigned.fenced = true;
            }
        }
        if self.is_confirmed {
            return;
        }

        for id in state.list_fence_delays(node).keys() {
            let assigned = assignment.replicas.get_mut(id);
            if let Some(assigned) = assigned.filter(|replica| replica.intent == Intent::Run) {
                assigned.waiting_on.push("a quorum, because it fails over".to_owned());
            }
        }
    }
}

/// The last time at which the cluster certainly had this node as up. Pure.
#[derive(Debug)]
struct Confirmation {
    /// The uptime at which the node sent that heartbeat.
    at: Duration,
    /// False while that is only known from an earlier daemon, or assumed.
    is_own: bool,
    /// The oldest lease whose entries are not applied yet: its commit index, and its uptime.
    pending: Option<(u64, Duration)>,
}

impl Confirmation {
    /// Takes a lease into account. It counts once the node has applied all that was committed then.
    fn update(&mut self, lease: (u64, Duration), applied: u64, is_down: bool) {
        // The lease of a daemon that has just started is an assumption, without a commit index.
        let leases =
            self.pending.take().into_iter().chain([lease]).filter(|(commit, _)| *commit > 0);

        for (commit, granted) in leases {
            if applied < commit {
                self.pending.get_or_insert((commit, granted));
            } else if !is_down {
                self.at = self.at.max(granted);
                self.is_own = true;
            }
        }
    }
}

/// The task that decides about the replicas that fail over.
pub(crate) struct WriterFence {
    membership: Arc<Membership>,
    clock: Arc<dyn Clock>,
    engine: Arc<RememberingEngine>,
    file: FenceRecordFile,
    confirmation: Confirmation,
    /// The last lease, with the uptime at which it was granted.
    lease: (Lease, Duration),
    delays: BTreeMap<ReplicaId, Span>,
    /// The containers of the fenced replicas that may still run.
    survivors: BTreeSet<String>,
    permission: watch::Sender<WriterPermission>,
}

impl WriterFence {
    /// Continues from the record of the previous daemon, whose containers may still run.
    pub(crate) fn new(
        membership: Arc<Membership>,
        clock: Arc<dyn Clock>,
        engine: Arc<RememberingEngine>,
        file: FenceRecordFile,
    ) -> Self {
        let now = clock.uptime();
        let at = match file.read() {
            Ok(record) => record.map_or(now, |record| record.last_confirmation(now)),
            Err(error) => {
                tracing::warn!(%error, "cannot read when to fence, so fencing is due now");
                Duration::ZERO
            }
        };
        let lease = (*membership.lease.borrow(), now);

        let mut fence = Self {
            membership,
            clock,
            engine,
            file,
            confirmation: Confirmation { at, is_own: false, pending: None },
            lease,
            delays: BTreeMap::new(),
            survivors: BTreeSet::new(),
            permission: watch::Sender::default(),
        };
        fence.update(&fence.membership.state.newest());
        fence
    }

    pub(crate) fn permission(&self) -> watch::Receiver<WriterPermission> {
        self.permission.subscribe()
    }

    /// Runs until the state machine stops.
    pub(crate) async fn run(mut self, mut probe: LoopProbe) {
        let mut states = self.membership.state.subscribe();
        let mut leases = self.membership.lease.subscribe();

        loop {
            // A daemon that was frozen acts on the old deadline before it learns anything new.
            self.kill_survivors().await;
            self.update(&states.newest());
            probe.set_deadline(self.delays.values().min().map(|delay| delay.to_std()));

            let has_deadline = !self.delays.is_empty();
            let pause = self.time_to_next_deadline().min(MAX_SLEEP_TIME);
            let change = async {
                tokio::select! {
                    changed = states.changed() => changed.is_ok(),
                    Ok(()) = leases.changed() => true,
                    () = sleep(pause), if has_deadline => true,
                }
            };
            if !probe.respond_during(change).await {
                return;
            }
        }
    }

    fn update(&mut self, state: &State) {
        let node = self.membership.id;
        let now = self.clock.uptime();

        let lease = *self.membership.lease.borrow();
        if lease != self.lease.0 {
            self.lease = (lease, now.saturating_sub(lease.granted.elapsed()));
        }
        let is_down = state.node(node).is_none_or(|row| row.condition == NodeCondition::Down);
        self.confirmation.update((lease.commit, self.lease.1), state.index(), is_down);

        self.delays = state.list_fence_delays(node);
        self.save_record(state);

        let fenced = self.list_overdue(Duration::ZERO);
        if fenced != self.permission.borrow().fenced {
            self.survivors =
                self.engine.recall_containers(fenced.iter().filter_map(|id| state.replica(id)));
            log_change(&fenced);
        }
        let next = WriterPermission { fenced, is_confirmed: self.confirmation.is_own };
        self.permission.send_if_modified(|current| replace_if_different(current, next));
    }

    /// Lists the replicas whose deadline has passed by more than `grace`.
    fn list_overdue(&self, grace: Duration) -> BTreeSet<ReplicaId> {
        let silence = self.clock.uptime().saturating_sub(self.confirmation.at);
        let overdue = self.delays.iter().filter(|(_, delay)| silence >= delay.to_std() + grace);
        overdue.map(|(id, _)| id.clone()).collect()
    }

    fn time_to_next_deadline(&self) -> Duration {
        let silence = self.clock.uptime().saturating_sub(self.confirmation.at);
        let remaining =
            self.delays.values().filter_map(|delay| delay.to_std().checked_sub(silence));
        remaining.min().unwrap_or(Duration::MAX).max(Duration::from_millis(1))
    }

    /// Kills the fenced containers that the engine has not ended in time.
    async fn kill_survivors(&mut self) {
        let overdue = self.list_overdue(ENGINE_KILL_TIMEOUT);
        let is_known = overdue.is_subset(&self.permission.borrow().fenced);
        if overdue.is_empty() || (is_known && self.survivors.is_empty()) {
            return;
        }

        let state = self.membership.state.newest();
        let containers =
            self.engine.recall_containers(overdue.iter().filter_map(|id| state.replica(id)));
        if let Err(error) = self.engine.kill(&containers).await {
            tracing::warn!(%error, "cannot kill fenced containers without the engine");
        }
        self.survivors.retain(|id| !containers.contains(id));
    }

    /// Lets the next daemon and the service manager honour the deadline if this daemon fails.
    fn save_record(&mut self, state: &State) {
        let mut copies = state.standing_copies_from(self.membership.id);
        let is_attended = copies.any(|copy| {
            let is_fenced = copy.standby.fence_delay.or(state.wanted_fence_delay(copy)).is_some();
            is_fenced && copy.standby.writers != WriterStatus::Unattended
        });

        let record = is_attended.then(|| FenceRecord {
            cluster: self.membership.cluster,
            confirmed_at: self.confirmation.at.into(),
            delays: self.delays.iter().map(|(id, delay)| (id.to_string(), *delay)).collect(),
        });
        self.file.save(record);
    }
}

fn log_change(fenced: &BTreeSet<ReplicaId>) {
    if fenced.is_empty() {
        return tracing::info!("no replica that fails over is fenced any more");
    }

    let replicas = Vec::from_iter(fenced.iter().map(ToString::to_string)).join(", ");
    tracing::warn!(replicas, "killing replicas, because another node may be about to take over");
}

#[cfg(test)]
mod tests {
    use super::*;

    const fn seconds(count: u64) -> Duration {
        Duration::from_secs(count)
    }

    #[test]
    fn a_lease_counts_once_its_entries_show_the_node_as_up() {
        let mut confirmation = Confirmation { at: seconds(1), is_own: false, pending: None };

        confirmation.update((0, seconds(2)), 5, false);
        assert_eq!((confirmation.at, confirmation.is_own), (seconds(1), false), "it is assumed");

        confirmation.update((9, seconds(3)), 5, false);
        confirmation.update((20, seconds(4)), 8, false);
        assert_eq!(confirmation.at, seconds(1), "it may have lost its volumes");

        confirmation.update((30, seconds(5)), 9, false);
        assert_eq!((confirmation.at, confirmation.is_own), (seconds(3), true));

        confirmation.update((30, seconds(6)), 30, true);
        assert_eq!(confirmation.at, seconds(3), "the others are counting");

        confirmation.update((31, seconds(7)), 31, false);
        assert_eq!(confirmation.at, seconds(7));
    }
}
