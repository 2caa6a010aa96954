//! Decides which replicas of one service are created, replaced and removed now.
//!
//! In: a service with its replicas, their progress, and the state of its rollout. Out: actions. Start-first creates
//! a new replica and removes an old one when the new one has settled. Stop-first and global services fetch the
//! image and then start the next generation in place. No step leaves fewer running replicas than the minimum of the
//! service. Sidecars follow their main service.

mod global;
mod in_place;
mod sidecar;
mod start_first;

use std::collections::BTreeSet;

use jaco_model::model::{
    DeploymentPhase, Intent, NodeId, Replica, ReplicaId, ReplicaState, Slot, Timestamp,
};

use self::sidecar::ChangedMainReplicas;
use super::{
    addresses::AddressCheck,
    input::{OutgoingReplica, ServiceInput, active_rollout},
    lost,
    pass::Pass,
    place::CandidateNodes,
    restart::is_reachable,
    rollout::{ReplacementCounters, RolloutProgress},
};
use crate::{command::Action, state::State};

/// Builds the actions for one service.
struct Steps<'s, 'a> {
    service: &'s ServiceInput<'a>,
    counters: &'s ReplacementCounters<'a>,
    actions: Vec<Action>,
    /// The replicas that these actions remove.
    removed: BTreeSet<ReplicaId>,
    desired: u32,
    /// The reason why a replica could not be placed.
    unplaced: Option<String>,
    /// The reason why the service cannot get its virtual addresses.
    unaddressed: Option<String>,
    /// The candidate nodes, after the first search.
    nodes: Option<CandidateNodes<'a>>,
    /// The node that was found for a replica which may not stop yet. The next one that must move
    /// takes it: otherwise, successors that are not created would fill the nodes.
    unused_node: Option<NodeId>,
    /// True if a node was searched for.
    searched: bool,
    /// True if something will change without an action of this call.
    waiting: bool,
    /// Number of replicas that still must be replaced after this call.
    left: u32,
    /// Main replicas that this call removes or replaces, together with their sidecars.
    changed_mains: ChangedMainReplicas,
}

/// Returns the actions for one service and its progress after them. `former` contains the actions on its main
/// service, if it has one.
pub(super) fn steps<'a>(
    pass: &mut Pass<'a>,
    service: &ServiceInput<'a>,
    counters: &ReplacementCounters<'a>,
    former: &[Action],
) -> (Vec<Action>, RolloutProgress) {
    debug_assert!(service.deployment.phase == DeploymentPhase::Running);
    let mut steps = Steps {
        service,
        counters,
        actions: Vec::new(),
        removed: BTreeSet::new(),
        desired: service.desired(pass.state),
        unplaced: None,
        unaddressed: None,
        nodes: None,
        unused_node: None,
        searched: false,
        waiting: false,
        left: u32::try_from(service.outgoing.len()).unwrap_or(u32::MAX),
        changed_mains: ChangedMainReplicas::default(),
    };
    for replica in &service.given_up {
        steps.remove(&replica.id);
    }
    if !steps.request_addresses(pass) {
        // The service has no replicas yet and waits for its addresses.
        steps.searched = true;
    } else if let Some(main) = &service.planned.schedule.beside {
        steps.changed_mains = ChangedMainReplicas::of(former);
        steps.plan_sidecars(pass, main);
    } else if service.planned.schedule.is_global() {
        steps.cover_nodes(pass);
        steps.replace_in_place(pass);
    } else if service.replaces_in_place() {
        steps.drop_surplus_in_place(pass);
        steps.create_missing(pass);
        steps.replace_in_place(pass);
    } else {
        steps.drop_surplus_current(pass);
        steps.replace_by_new(pass);
    }
    steps.remove_lost(pass);
    steps.note_unplaced();
    if (service.rolled || !service.outgoing.is_empty())
        && let Some(next) = counters.next
    {
        pass.wake(next);
    }
    let progress = steps.progress();
    (steps.actions, progress)
}

impl<'a> Steps<'_, 'a> {
    fn progress(&self) -> RolloutProgress {
        let begins = |a: &Action| {
            matches!(
                a,
                Action::Create { .. }
                    | Action::Accompany { .. }
                    | Action::Prepare { .. }
                    | Action::Advance { .. }
            )
        };
        if self.actions.iter().any(begins) || self.waiting || self.under_way() > 0 {
            return RolloutProgress::Working;
        }
        // Replicas on a lost node are checked when the node is back. A global service does not wait
        // for nodes, and replaces these replicas when the nodes are back. A sidecar leaves this to
        // its main service.
        let schedule = &self.service.planned.schedule;
        let lost = self.service.outgoing.iter().filter(|o| o.lost && !self.is_removed(o.replica));
        let left = if schedule.is_global() || schedule.beside.is_some() {
            self.left.saturating_sub(count(lost.count()))
        } else if lost.count() > 0 || self.counters.lost.iter().any(|r| !self.is_removed(r)) {
            return RolloutProgress::Working;
        } else {
            self.left
        };
        match left {
            // A replica without a node is missing, but the rollout does not wait for it.
            0 => RolloutProgress::Done,
            _ if self.unplaced.is_some() => RolloutProgress::Working,
            _ => RolloutProgress::Stuck,
        }
    }

    /// Requests the virtual addresses that the service lacks. Returns `true` if it may have
    /// replicas: the first one waits for the addresses, but existing ones run without them.
    fn request_addresses(&mut self, pass: &mut Pass<'a>) -> bool {
        let state = pass.state;
        let service = self.service;
        let mut there = state.replicas_of_service(&service.deployment.name, service.name);
        let is_first = there.next().is_none();
        let follows = service.planned.schedule.beside.is_some();
        if self.desired == 0 {
            return true;
        }
        match pass.addresses.reserve(state, service, is_first && !follows) {
            AddressCheck::Complete => {}
            AddressCheck::Free if is_first => {}
            AddressCheck::Free => {
                self.actions.push(Action::Address { service: service.name.clone() });
            }
            AddressCheck::Exhausted(why) => {
                self.unaddressed = Some(why);
                // A sidecar follows its main service, even without addresses.
                return follows || !is_first;
            }
        }
        true
    }

    fn remove(&mut self, replica: &ReplicaId) {
        self.actions.push(Action::Remove { replica: replica.clone() });
        self.removed.insert(replica.clone());
    }

    fn is_removed(&self, replica: &Replica) -> bool {
        self.removed.contains(&replica.id) || self.changed_mains.removes(replica)
    }

    /// Returns the maximum number of replicas to replace at the same time.
    fn parallelism(&self) -> u32 {
        match self.service.update().parallelism {
            0 => u32::MAX,
            n => n,
        }
    }

    /// Returns whether the delay between two steps is over, and no job needs the old replicas.
    fn may_take_step(&mut self, pass: &mut Pass<'_>) -> bool {
        let is_held = |old: &OutgoingReplica<'_>| {
            !old.lost && !old.forced && pass.state.find_blocking_job(old.replica).is_some()
        };
        if self.service.outgoing.iter().any(is_held) {
            self.waiting = true;
            return false;
        }

        let last = active_rollout(self.service.deployment)
            .filter(|_| self.service.rolled)
            .and_then(|r| r.last_step.get(self.service.name).copied());
        let next =
            last.map_or(Timestamp(0), |last| last.after(self.service.update().delay.to_std()));
        if next > pass.now {
            pass.wake(next);
            self.waiting = true;
        }
        next <= pass.now
    }

    /// Finds a node for one more replica. The whole call uses the same candidates, so that its
    /// decisions are consistent. Replicas that were removed before the first search do not count.
    fn find_node(&mut self, pass: &mut Pass<'a>) -> Option<NodeId> {
        let mut nodes = self.take_nodes(pass);
        let place = nodes.take(pass, self.service);
        self.searched = true;
        self.nodes = Some(nodes);
        place.map_err(|reason| self.unplaced = Some(reason)).ok()
    }

    fn take_nodes(&mut self, pass: &Pass<'a>) -> CandidateNodes<'a> {
        match self.nodes.take() {
            Some(nodes) => nodes,
            None => CandidateNodes::new(pass, self.service, |r| !self.is_removed(r)),
        }
    }

    /// Creates a replica on this node. Returns `false` if the node cannot take it.
    fn create_on(&mut self, pass: &mut Pass<'a>, node: NodeId) -> bool {
        let mut nodes = self.take_nodes(pass);
        let place = nodes.take_on(pass, self.service, node);
        self.searched = true;
        self.nodes = Some(nodes);
        match place {
            Some(node) => {
                let service = self.service.name.clone();
                self.actions.push(Action::Create { service, node, slot: None });
            }
            None => self.unplaced = Some("the node with its directories takes no more".to_owned()),
        }
        place.is_some()
    }

    /// Creates up to `count` replicas, and stops if one finds no node. Returns the number of
    /// created replicas.
    fn create(&mut self, pass: &mut Pass<'a>, count: u32) -> u32 {
        for created in 0..count {
            let Some(node) = self.find_node(pass) else { return created };
            let service = self.service.name.clone();
            self.actions.push(Action::Create { service, node, slot: None });
        }
        count
    }

    /// Returns the number of replicas that exist, including those that must be gone before their successors
    /// start. Excludes lost replicas, which are replaced at once.
    fn occupied(&self) -> u32 {
        count(self.service.present().count()) + self.service.blocking
    }

    /// Returns whether a missing replica must wait until its predecessor is gone.
    fn waits_for_predecessor(&self) -> bool {
        count(self.service.present().count()) < self.desired && self.occupied() >= self.desired
    }

    /// Removes the lost replicas for which enough others exist or are created now. The rest stays,
    /// in case the node comes back. A replica that may still serve clients stays until enough others
    /// have started. Replicas that operators gave up with their node are always removed.
    fn remove_lost(&mut self, pass: &Pass<'_>) {
        if self.service.lost.is_empty() {
            return;
        }
        let service = self.service;
        let creates = |a: &&Action| matches!(a, Action::Create { .. });
        let present: Vec<_> = service.present().filter(|r| !self.is_removed(r)).collect();
        let created = self.actions.iter().filter(creates).count();
        let started = present.iter().filter(|r| service.serves(r) || is_reachable(r)).count();
        let desired = self.desired as usize;
        let kept = desired.saturating_sub(present.len() + created);
        let kept_serving = desired.saturating_sub(started);
        let node = |r: &Replica| pass.state.node(r.node);
        let given_up = |r: &Replica| node(r).is_some_and(|n| n.gives_up_replicas());
        let may_serve =
            |r: &Replica| !service.is_exclusive() && node(r).is_some_and(|n| lost::may_serve(r, n));
        let (go, mut stay): (Vec<_>, Vec<_>) =
            service.lost.iter().copied().partition(|r| given_up(r));
        stay.sort_by_key(|r| (!may_serve(r), !pass.state.is_current(r), r.id.slot.clone()));
        for replica in go {
            self.remove(&replica.id);
        }
        for (position, replica) in stay.into_iter().enumerate() {
            let kept = if may_serve(replica) { kept_serving } else { kept };
            if position >= kept {
                self.remove(&replica.id);
            }
        }
    }

    /// Returns the number of replicas with the current content that have not settled.
    fn under_way(&self) -> u32 {
        count(self.counters.under_way.iter().filter(|r| !self.is_removed(r)).count())
    }

    /// Returns whether replicas still need a node.
    fn needs_places(&self) -> bool {
        let service = self.service;
        if service.replaces_in_place() {
            let stays = |r: &&Replica| !self.is_removed(r);
            let moves = |o: &OutgoingReplica<'_>| o.moves && !self.is_removed(o.replica);
            count(service.present().filter(stays).count()) < self.desired
                || service.outgoing.iter().any(moves)
        } else {
            self.left > 0 || count(service.current.len()) < self.desired
        }
    }

    /// Stores the reason why replicas cannot be placed, if it has changed.
    fn note_unplaced(&mut self) {
        let service = self.service;
        let reason = self.unplaced.clone().or_else(|| self.unaddressed.clone());
        if service.planned.schedule.beside.is_none() && !self.searched && self.needs_places() {
            // There was no search, so the previous reason is still valid.
            return;
        }
        if service.deployment.unplaced.get(service.name) != reason.as_ref() {
            self.actions.push(Action::Unplaced { service: service.name.clone(), reason });
        }
    }
}

fn has_node_slot(replica: &Replica) -> bool {
    matches!(replica.id.slot, Slot::Node(_))
}

/// Returns whether a replica of a global service belongs to an available node.
fn covers(state: &State, replica: &Replica) -> bool {
    has_node_slot(replica) && state.node(replica.node).is_some_and(|n| n.condition.holds_replicas())
}

/// Returns whether a node that was lost is back and has not reported all of these replicas yet. Until then it is unknown
/// which of them still run.
fn awaits_reports<'a>(state: &State, mut replicas: impl Iterator<Item = &'a Replica>) -> bool {
    let is_back = |r: &Replica| state.node(r.node).is_some_and(|n| n.condition.holds_replicas());
    replicas.any(|r| r.observed.state == ReplicaState::Lost && is_back(r))
}

fn count(n: usize) -> u32 {
    u32::try_from(n).unwrap_or(u32::MAX)
}

/// Removes those of these replicas that must run.
pub(super) fn remove_all<'a>(
    state: &State,
    replicas: impl Iterator<Item = &'a Replica>,
) -> Vec<Action> {
    // Tasks do not depend on revisions, and have their own steps.
    let replicas: Vec<_> =
        replicas.filter(|r| r.intent == Intent::Run && state.task(&r.id).is_none()).collect();
    let ids: BTreeSet<&ReplicaId> = replicas.iter().map(|r| &r.id).collect();
    // Sidecars are removed together with their main replicas.
    let follows = |r: &Replica| state.main_replica_id(r).is_some_and(|main| ids.contains(main));
    replicas
        .iter()
        .filter(|r| !follows(r))
        .map(|r| Action::Remove { replica: r.id.clone() })
        .collect()
}
