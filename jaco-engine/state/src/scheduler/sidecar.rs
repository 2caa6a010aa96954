//! Classifies sidecars and tracks the progress of main replicas with their sidecars.
//!
//! In: the rows of main replicas and sidecars. Out: which sidecars stay, are replaced or have lost their main
//! replica; the progress of a main replica, which includes that of its sidecars.

use jaco_model::model::{Intent, MainContainerRef, Mode, Replica, ReplicaId, ServiceName};

use super::{
    input::{OutgoingReplica, ServiceInput, monitor},
    pass::Pass,
    restart::{ReplicaProgress, progress},
};
use crate::{assignment::depend::has_started, state::State};

/// Returns whether a waiting sidecar lacks volumes that its next generation would get.
pub(super) fn must_place_volumes(state: &State, sidecar: &Replica) -> bool {
    if has_started(sidecar) || state.find_distant_volume(sidecar).is_some() {
        return false;
    }
    state.find_unplaced_volume(sidecar).is_some()
        || state.can_inherit_volumes(&sidecar.id, sidecar.node)
}

impl<'a> ServiceInput<'a> {
    /// Classifies a sidecar. It has no placement of its own, so only its main replica matters.
    pub(super) fn classify_sidecar(
        &mut self,
        state: &State,
        main: &ServiceName,
        replica: &'a Replica,
    ) {
        if replica.intent == Intent::Remove {
            return self.leaving.push(replica);
        }
        let Some(attached_to) = replica.beside.as_ref().filter(|b| b.replica.service == *main)
        else {
            return self.orphans.push(replica);
        };
        match state.main_replica_of(replica) {
            None => self.orphans.push(replica),
            Some(l) if l.generation != attached_to.generation => self.detached.push(replica),
            Some(_) if !self.has_current_content(replica) => {
                let node = state.node(replica.node);
                let lost = node.is_none_or(|n| !n.condition.holds_replicas());
                let moves = false;
                let outdated = true;
                let forced = false;
                self.outgoing.push(OutgoingReplica { replica, moves, outdated, forced, lost });
            }
            Some(_) if must_place_volumes(state, replica) => self.detached.push(replica),
            Some(_) => self.current.push(replica),
        }
    }

    /// Returns the progress of a replica and its sidecars. They are stable when all of them are.
    pub(super) fn progress(&self, pass: &Pass<'_>, replica: &Replica) -> ReplicaProgress {
        let state = pass.state;
        let is_job = self.planned.schedule.mode == Mode::Job;
        let timeout = (!is_job).then_some(state.settings().rollout_step_timeout);
        let of = |replica: &Replica, monitor| progress(pass, replica, monitor, timeout);
        let mut found = of(replica, self.monitor());
        if let Some(watch) = self.watch {
            found = watch.judge(replica, found, pass.now);
        }
        found = self.await_requests(pass, found);
        let services = self.revision.services.iter();
        for (name, planned) in
            services.filter(|(_, s)| s.schedule.beside.as_ref() == Some(self.name))
        {
            if found != ReplicaProgress::Settled {
                break;
            }
            let id = ReplicaId { service: name.clone(), ..replica.id.clone() };
            found = match state.replica(&id) {
                Some(sidecar) => of(sidecar, monitor(planned, self.revision)),
                None => ReplicaProgress::UnderWay(None),
            };
        }
        found
    }

    /// Returns the sidecars that are being removed and whose main replicas are gone already.
    pub(super) fn leaving_orphans(&self, state: &'a State) -> Vec<&'a Replica> {
        let name = &self.deployment.name;
        let services = self.revision.services.iter();
        let sidecars = services.filter(|(_, s)| s.schedule.beside.as_ref() == Some(self.name));
        let left = |r: &&Replica| {
            let gone = |b: &MainContainerRef| state.replica(&b.replica).is_none();
            r.intent == Intent::Remove && r.beside.as_ref().is_some_and(gone)
        };
        sidecars
            .flat_map(|(s, _)| state.replicas_of_service(name, s))
            .map(|r| &**r)
            .filter(left)
            .collect()
    }
}
