//! Plans sidecars: one for each replica of the main service, replaced in place.
//!
//! The command that creates, replaces or removes a main replica does the same to its sidecars. This module plans
//! the rest: missing sidecars of replicas that stay, sidecars with old content whose main container stays, and
//! sidecars that have lost their main replica.

use std::{collections::BTreeSet, sync::Arc};

use jaco_model::model::{Intent, Preparation, Replica, ReplicaId, ServiceName};

use super::{Steps, count};
use crate::{
    command::Action,
    scheduler::{may_replace_outdated, pass::Pass},
};

/// The main replicas that a batch changes together with their sidecars.
#[derive(Default)]
pub(super) struct ChangedMainReplicas {
    removed: BTreeSet<ReplicaId>,
    advanced: BTreeSet<ReplicaId>,
    prepared: BTreeSet<ReplicaId>,
}

impl ChangedMainReplicas {
    /// Collects the main replicas that these actions change.
    pub(super) fn of(actions: &[Action]) -> Self {
        let mut changed_mains = Self::default();
        for action in actions {
            match action {
                Action::Remove { replica } => changed_mains.removed.insert(replica.clone()),
                Action::Advance { replica } => changed_mains.advanced.insert(replica.clone()),
                Action::Prepare { replica } => changed_mains.prepared.insert(replica.clone()),
                _ => false,
            };
        }
        changed_mains
    }

    fn contains(&self, main: &ReplicaId) -> bool {
        self.removed.contains(main) || self.advanced.contains(main)
    }

    /// Returns whether a sidecar is removed together with its main replica.
    pub(super) fn removes(&self, replica: &Replica) -> bool {
        replica.beside.as_ref().is_some_and(|b| self.removed.contains(&b.replica))
    }
}

impl<'a> Steps<'_, 'a> {
    pub(super) fn plan_sidecars(&mut self, pass: &mut Pass<'a>, main: &ServiceName) {
        self.remove_orphans();
        self.create_missing_sidecars(pass, main);
        self.recreate_detached(pass);
        self.replace_in_place(pass);
        // Sidecars never search for a node themselves.
        self.searched = true;
    }

    /// Removes sidecars that have lost their main replica. Replicas from before the service became
    /// a sidecar are removed only while enough others run.
    fn remove_orphans(&mut self) {
        let service = self.service;
        let running = service.present().chain(service.orphans.iter().copied());
        let running = count(running.filter(|r| r.is_running() && !self.follows(r)).count());
        let mut spare = running.saturating_sub(service.floor(self.desired));
        for replica in &service.orphans {
            if replica.is_running() && replica.beside.is_none() {
                if spare == 0 {
                    self.waiting = true;
                    continue;
                }
                spare -= 1;
            }
            self.remove(&replica.id);
        }
    }

    /// Creates the missing sidecars of main replicas that do not change.
    fn create_missing_sidecars(&mut self, pass: &Pass<'a>, main: &ServiceName) {
        let service = self.service;
        let stays = |r: &&Arc<Replica>| {
            r.intent == Intent::Run
                && r.tick.is_none()
                && !self.changed_mains.contains(&r.id)
                && pass.state.node(r.node).is_some()
                && pass.state.is_current(r)
        };
        let name = &service.deployment.name;
        let mains: Vec<_> = pass.state.replicas_of_service(name, main).filter(stays).collect();
        for replica in mains {
            let id = ReplicaId { service: service.name.clone(), ..replica.id.clone() };
            match pass.state.replica(&id) {
                None => self.actions.push(Action::Accompany {
                    service: service.name.clone(),
                    lead: replica.id.clone(),
                }),
                // A former replica with the same ID must be gone first.
                Some(other) => {
                    self.waiting |= other.beside.is_none() || other.intent == Intent::Remove
                }
            }
        }
    }

    /// Recreates the sidecars whose main container was replaced, or whose volumes must be placed.
    fn recreate_detached(&mut self, pass: &mut Pass<'_>) {
        for replica in &self.service.detached {
            if !self.follows(replica) {
                pass.note_advanced(self.service.planned, replica.node);
                self.actions.push(Action::Advance { replica: replica.id.clone() });
            }
        }
    }

    /// Returns whether this batch changes a sidecar together with its main replica.
    pub(super) fn follows(&self, replica: &Replica) -> bool {
        replica.beside.as_ref().is_some_and(|b| self.changed_mains.contains(&b.replica))
    }

    /// Returns whether the main replica will be replaced, so that the sidecar is replaced with it. That includes jobs.
    pub(super) fn is_replaced_with_main(&self, pass: &Pass<'_>, replica: &Replica) -> bool {
        let state = pass.state;
        let deployment = self.service.deployment;
        let Some(main) = state.main_replica_of(replica) else { return false };
        let planned = state.active_service(&deployment.name, &main.id.service);
        let schedule = &planned.unwrap_or(self.service.planned).schedule;
        !state.is_current(main) && may_replace_outdated(deployment, schedule)
    }

    /// Fetches the image for a sidecar whose main replica is about to be replaced in place.
    pub(super) fn prepare_with_main(&mut self, pass: &Pass<'_>, replica: &Replica) {
        let fails = |r: &Replica| r.preparation.as_ref().is_some_and(is_failed);
        let begins = |l: &Arc<Replica>| {
            (l.preparation.is_some() && !fails(l)) || self.changed_mains.prepared.contains(&l.id)
        };
        if !pass.state.main_replica_of(replica).is_some_and(begins) || !replica.is_running() {
            return;
        }
        let desired = self.service.planned.container;
        let begun = replica.preparation.as_ref().filter(|p| p.container == desired);
        if begun.is_none() {
            self.actions.push(Action::Prepare { replica: replica.id.clone() });
        }
        self.waiting |= !begun.is_some_and(is_failed);
    }
}

fn is_failed(preparation: &Preparation) -> bool {
    matches!(preparation.result, Some(Err(_)))
}
