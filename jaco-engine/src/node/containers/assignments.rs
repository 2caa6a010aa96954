//! Updates this node's assignment from the newest state, within the limits of the node's lease.

use std::sync::Arc;

use jaco_control::{contents::ContentStore, rpc::Membership};
use jaco_model::model::Assignment;
use jaco_state::{
    assignment::{
        DrainRequest, DrainingReplicas, fence, fence_jobs, has_clients, hold_writers, project,
    },
    scheduler::standby::Departure,
    state::State,
    version_gate::postpone_volume_removals,
};
use tokio::{sync::watch, task::JoinSet};

use super::{
    documents::OpenedDocuments, draining::DrainProbe, fencing::Fencing, leftovers::LeftoverStatus,
    writer_fence::WriterPermission,
};
use crate::node::watchdog::LoopProbe;

/// The states that the current assignment was made from and is still valid for.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct AppliedAssignment {
    /// Index of the state that the assignment was made from.
    created_from: u64,
    /// Index of the newest state that leads to the same assignment.
    valid_until: u64,
}

impl AppliedAssignment {
    /// Returns the raft index up to which the networks match their assignment. `tidied` is the index of the
    /// assignment for which the runtime agent has finished them.
    pub(crate) fn confirmed_index(self, tidied: Option<u64>) -> Option<u64> {
        tidied.map(|tidied| if tidied == self.created_from { self.valid_until } else { tidied })
    }
}

/// Tells how far the runtime agent may follow an assignment.
pub(crate) struct AgentPermission {
    /// True when this node has applied everything that was committed at its start.
    pub(crate) caught_up: watch::Receiver<bool>,
    /// The progress of removing everything that another incarnation of the cluster has left on this host.
    pub(crate) leftovers: watch::Receiver<LeftoverStatus>,
    /// The limits on the replicas that fail over.
    pub(crate) writers: watch::Receiver<WriterPermission>,
    /// Present once the daemon is ending.
    pub(crate) departure: watch::Receiver<Option<Departure>>,
    /// Shows the watchdog that assignments are still made.
    pub(crate) probe: LoopProbe,
}

impl AgentPermission {
    /// Returns the present values and marks them as seen.
    fn update(&mut self) -> (bool, LeftoverStatus) {
        (*self.caught_up.borrow_and_update(), *self.leftovers.borrow_and_update())
    }

    /// Waits for another value.
    async fn changed(&mut self) {
        let change = async {
            tokio::select! {
                Ok(()) = self.caught_up.changed() => {}
                Ok(()) = self.leftovers.changed() => {}
                Ok(()) = self.writers.changed() => {}
                Ok(()) = self.departure.changed() => {}
                else => std::future::pending().await,
            }
        };
        self.probe.respond_during(change).await;
    }
}

/// Derives the assignment from every newest state until the state machine stops. An unchanged assignment causes
/// no notification. Replicas that serve clients keep running until all nodes have stopped sending requests to
/// them.
pub(crate) async fn sync_assignment(
    membership: Arc<Membership>,
    contents: Arc<ContentStore>,
    drain_probe: DrainProbe,
    mut permission: AgentPermission,
    mut fencing: Fencing,
    assignments: Arc<watch::Sender<Option<Arc<Assignment>>>>,
    applied: watch::Sender<AppliedAssignment>,
) {
    let mut state = membership.state.subscribe();
    let mut added = contents.added();
    let mut documents = OpenedDocuments::new(membership.keyring.clone()).with_contents(contents);
    let mut delayed = DelayedRemovals {
        drain_probe,
        draining: DrainingReplicas::default(),
        waits: JoinSet::new(),
        last_requested: 0,
    };
    loop {
        let newest = state.newest();
        let (caught_up, leftovers) = permission.update();
        // The agent must not take the writers that a departing daemon stops for failed or completed.
        let departure = *permission.departure.borrow_and_update();
        let is_leaving = matches!(departure, Some(Departure::Stop | Departure::Shutdown));
        let ready = caught_up && leftovers == LeftoverStatus::Removed && !is_leaving;
        fencing.update(&newest, membership.id);
        let mut next =
            documents.project_with(&newest, |d| project(&newest, membership.id, d, ready));
        // The agent starts from what the state shows of the replicas, which the removal of leftovers can change.
        if leftovers == LeftoverStatus::Unknown
            && !fencing.is_fenced()
            && assignments.borrow().is_none()
        {
            next = None;
        }
        let writers = permission.writers.borrow_and_update().clone();
        if let Some(assignment) = next.as_mut() {
            postpone_volume_removals(&newest, assignment);
            writers.apply(&newest, membership.id, assignment);
            hold_writers(&newest, membership.id, !fencing.is_fenced(), assignment);
            if fencing.is_fenced() {
                delayed.stop_waiting();
                fence(&newest, assignment);
                if fencing.includes_jobs() {
                    fence_jobs(assignment);
                }
            } else {
                delayed.put_back(&membership, &newest, assignments.borrow().as_deref(), assignment);
            }
        }
        let last_requested = next.as_ref().map_or(newest.index(), |assignment| assignment.index);
        assignments.send_if_modified(|present| {
            let differs = !is_same_assignment(present.as_deref(), next.as_ref());
            if differs {
                *present = next.map(Arc::new);
            }
            differs
        });
        let created_from = assignments.borrow().as_ref().map_or(0, |a| a.index);
        applied.send_replace(AppliedAssignment { created_from, valid_until: last_requested });
        delayed.last_requested = last_requested;
        tokio::select! {
            changed = state.changed() => if changed.is_err() { return },
            () = permission.changed() => {}
            Ok(()) = added.changed() => {}
            () = fencing.changed() => {}
            Some(ended) = delayed.waits.join_next() => {
                if let Ok(request) = ended {
                    delayed.draining.end(&request);
                }
            }
        }
    }
}

/// Replicas that keep running until they are drained, and the tasks that wait for it.
struct DelayedRemovals {
    drain_probe: DrainProbe,
    draining: DrainingReplicas,
    waits: JoinSet<DrainRequest>,
    /// Index of the last state that led to the current assignment.
    last_requested: u64,
}

impl DelayedRemovals {
    fn put_back(
        &mut self,
        membership: &Arc<Membership>,
        newest: &State,
        present: Option<&Assignment>,
        next: &mut Assignment,
    ) {
        let is_used = |replica: &_| has_clients(newest, replica);
        for request in self.draining.put_back(present, next, self.last_requested, is_used) {
            let drain_probe = self.drain_probe.clone();
            let membership = Arc::clone(membership);
            let index = newest.index();
            self.waits.spawn(async move {
                drain_probe.wait_until_drained(&membership, index, request).await
            });
        }
    }

    /// Stops waiting. A node that other nodes may consider down must not delay removals.
    fn stop_waiting(&mut self) {
        self.draining.clear();
        self.waits.abort_all();
    }
}

/// Compares two assignments without the index of their state.
fn is_same_assignment(a: Option<&Assignment>, b: Option<&Assignment>) -> bool {
    match (a, b) {
        (None, None) => true,
        (Some(a), Some(b)) => {
            (&a.cluster, &a.node, a.caught_up, &a.replicas, &a.networks, &a.remove_volumes)
                == (&b.cluster, &b.node, b.caught_up, &b.replicas, &b.networks, &b.remove_volumes)
        }
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_holds_by_the_assignment_in_force_holds_until_the_newest_state() {
        let applied = AppliedAssignment { created_from: 10, valid_until: 25 };
        assert_eq!(applied.confirmed_index(None), None);
        assert_eq!(applied.confirmed_index(Some(7)), Some(7), "from an earlier assignment");
        assert_eq!(applied.confirmed_index(Some(10)), Some(25));
    }
}
