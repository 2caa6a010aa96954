//! Checks the invariants of a plan, independently of the planner.
//!
//! In: a state and a plan made from it. Out: one sentence per violation. Runs in tests and, in debug builds, on
//! every plan. This module must not change plans.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use jaco_model::model::{
    Deployment, DeploymentPhase, Intent, NodeId, NodeName, NodeStatus, Replica, ReplicaId,
    ServiceName, StorageName, Timestamp,
};

use super::{Plan, restart::serves, sidecar::must_place_volumes};
use crate::{
    command::{Action, Reconcile, RolloutEnd},
    state::{State, is_cut_off},
};

/// Lists the violated invariants of a plan. The list is empty if the plan is valid.
#[must_use]
pub fn violations(state: &State, plan: &Plan) -> Vec<String> {
    let mut found = Vec::new();
    let mut seen = BTreeSet::new();
    for batch in &plan.batches {
        if !seen.insert(&batch.deployment) {
            found.push(format!("{}: two batches", batch.deployment));
        }
        match state.deployment(&batch.deployment) {
            None => found.push(format!("{}: no such deployment", batch.deployment)),
            Some(deployment) => {
                let mut batch = Batch::new(state, deployment, batch, &mut found);
                batch.check_actions();
                batch.check_other_sidecars();
                batch.check_floors();
            }
        }
    }
    found
}

/// One batch that is being checked.
struct Batch<'a> {
    state: &'a State,
    deployment: &'a Deployment,
    batch: &'a Reconcile,
    found: &'a mut Vec<String>,
    acted_on: BTreeSet<&'a ReplicaId>,
    /// Serving replicas that this batch stops, by service.
    stopped: BTreeMap<&'a ServiceName, Vec<&'a Replica>>,
    slots: BTreeSet<(&'a ServiceName, &'a NodeName)>,
}

impl<'a> Batch<'a> {
    fn new(
        state: &'a State,
        deployment: &'a Deployment,
        batch: &'a Reconcile,
        found: &'a mut Vec<String>,
    ) -> Self {
        let (acted_on, stopped, slots) = Default::default();
        Self { state, deployment, batch, found, acted_on, stopped, slots }
    }

    fn report(&mut self, what: impl std::fmt::Display) {
        self.found.push(format!("{}: {what}", self.deployment.name));
    }

    fn check_actions(&mut self) {
        let batch = self.batch;
        if batch.actions.is_empty() {
            self.report("an empty batch");
        }
        if batch.version != self.deployment.version {
            self.report("planned from another version");
        }
        let last = batch.actions.len().saturating_sub(1);
        for (at, action) in batch.actions.iter().enumerate() {
            match action {
                Action::Create { service, node, slot } => {
                    self.check_create(service, *node, slot.as_ref());
                }
                Action::Address { service } => self.check_addresses(service),
                Action::Accompany { service, lead } => self.check_new_sidecar(service, lead),
                Action::Prepare { replica } | Action::Advance { replica } => {
                    self.check_replacement(replica, matches!(action, Action::Advance { .. }));
                }
                Action::Remove { replica } | Action::Evict { replica, .. } => {
                    if let Some(row) = self.owned(replica)
                        && self.serves(row)
                        && row.tick.is_none()
                    {
                        self.stopped.entry(&row.id.service).or_default().push(row);
                    }
                }
                Action::Move { replica, to, .. } => {
                    self.owned(replica);
                    self.check_create(&replica.service, *to, None);
                }
                Action::Unplaced { service, reason } => {
                    if self.deployment.unplaced.get(service) == reason.as_ref() {
                        self.report(format!("{service}: the reason is stored already"));
                    }
                }
                Action::CountFailure { .. } => {
                    if self.deployment.rollout.is_none() {
                        self.report("a failure is counted without a rollout");
                    }
                }
                Action::SafetyPoint(_) => {
                    if !self.state.is_using_safety_point(&self.deployment.name) {
                        self.report("a step is planned without a safety point");
                    }
                }
                Action::EndRollout(end) => self.check_end(end, at == last),
                Action::StartRun { service, tick, node } => {
                    self.check_create(service, *node, None);
                    self.check_run(service, *tick, true);
                }
                Action::CancelRun { service, tick, .. } => self.check_run(service, *tick, true),
                Action::DropRun { service, tick } => self.check_run(service, *tick, false),
            }
        }
    }

    /// Returns the replica that an action changes. Reports a second action on it, and a replica
    /// that must not run.
    fn owned(&mut self, id: &'a ReplicaId) -> Option<&'a Replica> {
        if !self.acted_on.insert(id) {
            self.report(format!("two actions on {id}"));
            return None;
        }
        match self.state.replica(id) {
            Some(row) if row.id.deployment == self.deployment.name && row.intent == Intent::Run => {
                Some(row)
            }
            _ => {
                self.report(format!("{id} is missing or being removed"));
                None
            }
        }
    }

    fn check_create(&mut self, service: &'a ServiceName, node: NodeId, slot: Option<&'a NodeName>) {
        let Some(planned) = self.state.active_service(&self.deployment.name, service) else {
            return self.report(format!("{service} is not a service of the revision in force"));
        };
        if self.deployment.phase != DeploymentPhase::Running {
            self.report(format!("{service} is created in a deployment that does not run"));
        }
        let Some(row) = self.state.node(node) else {
            return self.report(format!("node {node} is not a member"));
        };
        if row.status != NodeStatus::Ready {
            self.report(format!("{} takes no new work", row.name));
        }
        if planned.schedule.beside.is_some() {
            self.report(format!("{service} is created without its main service"));
        }
        if planned.schedule.is_global() != slot.is_some() || slot.is_some_and(|s| *s != row.name) {
            self.report(format!("{service} gets the wrong slot"));
        }
        if slot.is_some_and(|slot| !self.slots.insert((service, slot))) {
            self.report(format!("{service} is created twice on {}", row.name));
        }
        let tied = |v: &StorageName| self.state.volume(v).is_some_and(|v| v.node != node);
        if slot.is_none() && planned.schedule.local_volumes().any(tied) {
            self.report(format!("{service} is created away from its volume"));
        }
        let may_run = |r: &&Arc<Replica>| !is_cut_off(self.state, r.node);
        let mut others = self.state.replicas_of_service(&self.deployment.name, service);
        if planned.schedule.singleton
            && let Some(other) = others.find(may_run)
        {
            self.report(format!("{service} is started while {} may still run", other.id));
        }
    }

    /// Checks that a service that gets addresses has replicas and lacks addresses.
    fn check_addresses(&mut self, service: &ServiceName) {
        let name = &self.deployment.name;
        let Some(planned) = self.state.active_service(name, service) else {
            return self.report(format!("{service} is not a service of the revision in force"));
        };
        if self.state.lacking_addresses(name, service, &planned.schedule).next().is_none() {
            self.report(format!("{service} has its addresses already"));
        }
        if self.state.replicas_of_service(name, service).next().is_none() {
            self.report(format!("{service} gets addresses without having replicas"));
        }
    }

    /// Checks that a sidecar is created for a replica that stays and does not have it yet.
    fn check_new_sidecar(&mut self, service: &ServiceName, main: &ReplicaId) {
        let planned = self.state.active_service(&self.deployment.name, service);
        if planned.and_then(|p| p.schedule.beside.as_ref()) != Some(&main.service) {
            self.report(format!("{service} is not a sidecar of {main}"));
        }
        if self.state.replica(main).is_none_or(|l| l.intent == Intent::Remove) {
            self.report(format!("{main} gets a sidecar and is being removed"));
        }
        let id = ReplicaId { service: service.clone(), ..main.clone() };
        if self.state.replica(&id).is_some() {
            self.report(format!("{id} exists already"));
        }
    }

    /// Checks that no action changes a sidecar together with its main replica: `apply` does that.
    fn check_other_sidecars(&mut self) {
        let state = self.state;
        for action in &self.batch.actions {
            let (Action::Remove { replica }
            | Action::Evict { replica, .. }
            | Action::Advance { replica }) = action
            else {
                continue;
            };
            let removed = !matches!(action, Action::Advance { .. });
            for sidecar in state.sidecars_of(replica) {
                // A container without a service in the revision in force is left as it is.
                let ReplicaId { deployment, service, .. } = &sidecar.id;
                let follows = removed || state.active_service(deployment, service).is_some();
                if follows && self.acted_on.contains(&sidecar.id) {
                    self.report(format!("{} is changed in addition to {replica}", sidecar.id));
                }
            }
        }
    }

    /// Returns whether a replica does the work of its service, by the revision in force.
    fn serves(&self, row: &Replica) -> bool {
        let planned = self.state.active_service(&row.id.deployment, &row.id.service);
        planned.map_or(row.is_running(), |planned| serves(row, &planned.schedule))
    }

    /// Checks that a run that is started or given up has not ended, and that a deleted run has.
    fn check_run(&mut self, service: &ServiceName, scheduled_at: Timestamp, open: bool) {
        let run = self.deployment.ticks.get(service).and_then(|t| t.run(scheduled_at));
        match run {
            None => self.report(format!("{service}: there is no run of {scheduled_at}")),
            Some(run) if self.state.is_open(run) != open => {
                self.report(format!("{service}: the run of {scheduled_at} is in the wrong state"));
            }
            Some(_) => {}
        }
    }

    fn check_replacement(&mut self, id: &'a ReplicaId, advance: bool) {
        let Some(row) = self.owned(id) else { return };
        let main = self.state.main_replica_of(row);
        let detached =
            row.beside.as_ref().is_some_and(|b| main.is_some_and(|l| l.generation != b.generation));
        let lacks_volumes = main.is_some() && must_place_volumes(self.state, row);
        if self.state.is_current(row) && !detached && !lacks_volumes {
            self.report(format!("{id} is replaced although it is current"));
        }
        let Some(planned) = self.state.active_service(&id.deployment, &id.service) else {
            return self.report(format!("{id} has no service in the revision in force"));
        };
        let prepared = row.preparation.as_ref().filter(|p| p.container == planned.container);
        if advance && serves(row, &planned.schedule) && !detached {
            if row.is_running() && prepared.is_none_or(|p| p.result != Some(Ok(()))) {
                self.report(format!("{id} stops before its image is there"));
            }
            self.stopped.entry(&row.id.service).or_default().push(row);
        }
        if !advance && prepared.is_some() {
            self.report(format!("{id} is prepared twice"));
        }
    }

    fn check_end(&mut self, end: &RolloutEnd, last: bool) {
        if self.deployment.rollout.is_none() {
            self.report("a rollout ends but there is none");
        }
        if !last {
            self.report("steps are planned after the end of a rollout");
        }
        if matches!(end, RolloutEnd::RolledBack { .. }) && !self.acted_on.is_empty() {
            self.report("steps are planned with a change of the revision");
        }
    }

    /// Checks that no service goes below its minimum of running or completed replicas.
    ///
    /// Services that are removed or stopped have no minimum. A global service may also leave nodes
    /// on which it may not stay. Replicas that operators give up with a node, or that were removed
    /// with it, are not protected.
    fn check_floors(&mut self) {
        if self.deployment.phase != DeploymentPhase::Running {
            return;
        }
        for (service, stopped) in std::mem::take(&mut self.stopped) {
            let name = &self.deployment.name;
            let (Some(planned), Some(revision)) =
                (self.state.active_service(name, service), self.state.active_revision(name))
            else {
                continue;
            };
            // The minimum of a sidecar depends on its main service. `apply` checks it.
            if planned.schedule.is_global() || planned.schedule.beside.is_some() {
                continue;
            }
            let serving = self
                .state
                .replicas_of_service(&self.deployment.name, service)
                .filter(|r| r.tick.is_none() && serves(r, &planned.schedule))
                .count();
            let given_up =
                |r: &&&Replica| self.state.node(r.node).is_none_or(|n| n.gives_up_replicas());
            // Replacing a replica that has completed stops nothing.
            let held = stopped.iter().filter(|r| r.is_running() && !given_up(r)).count();
            let left = serving - stopped.len().min(serving);
            let floor = planned.schedule.floor(planned.schedule.replicas, revision.origin);
            if left < floor as usize && held > 0 {
                self.report(format!("{service} goes to {left} running, below its {floor}"));
            }
        }
    }
}
