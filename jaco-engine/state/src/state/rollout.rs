//! Defines which revisions and replicas a rollout must keep. The scheduler, which plans, and the
//! state machine, which refuses, must give the same answer.

use std::{collections::BTreeSet, sync::Arc};

use jaco_model::model::{
    Deployment, DeploymentName, Intent, Mode, Protocol, Replica, ReplicaId, ReplicaState,
    RevisionOrigin, Rollout, RolloutPhase, ServiceName, Slot,
};

use super::{Rules, State, StoredRevision, StoredService};

/// Maximum number of ports that are compared between two versions. A service may publish thousands.
const MAX_KNOWN_PORTS: usize = 32;

/// Returns the revision in force and those that a rollout needs. These are both revisions of a
/// rollout that is running or has failed: the rollout after a failed one returns to the same
/// revision.
pub fn needed_revisions(deployment: &Deployment) -> BTreeSet<u64> {
    let mut needed = BTreeSet::from([deployment.revision]);
    let open = |r: &&Rollout| r.ended_at.is_none() || r.phase == RolloutPhase::Failed;
    if let Some(rollout) = deployment.rollout.as_ref().filter(open) {
        needed.extend([rollout.from, rollout.to]);
    }
    needed
}

/// Returns whether a revision failed and was rolled back. An automatic rollback restores the last
/// revision that ran, so those in between did not.
pub fn was_rolled_back(state: &State, deployment: &DeploymentName, number: u64) -> bool {
    state.stored_revisions(deployment).any(|revision| match revision.origin {
        RevisionOrigin::AutoRollback(restored) => (restored + 1..revision.number).contains(&number),
        _ => false,
    })
}

/// Returns the TCP ports to which the routes and published ports of a revision lead.
fn list_ports(revision: &StoredRevision, service: &ServiceName) -> BTreeSet<u16> {
    let routes =
        revision.routes.iter().filter(|r| r.service == *service && r.options.redirect_to.is_none());
    let published = revision.services.get(service).into_iter().flat_map(|s| &s.schedule.ports);
    let published = published.filter(|port| port.protocol == Protocol::Tcp).map(|port| port.target);
    routes.map(|route| route.port).chain(published).take(MAX_KNOWN_PORTS).collect()
}

/// Returns whether `depends_on` leads from one service to another, in any number of steps.
fn depends_on(revision: &StoredRevision, client: &ServiceName, server: &ServiceName) -> bool {
    let mut reached = BTreeSet::new();
    let mut pending = vec![client];
    while let Some(service) = pending.pop() {
        let needed = revision.services.get(service).into_iter();
        for next in needed.flat_map(|planned| planned.schedule.depends_on.keys()) {
            if reached.insert(next) {
                pending.push(next);
            }
        }
    }
    reached.contains(server)
}

impl State {
    /// Returns whether a replica counts towards the minimum of its rollout: it runs, or has done
    /// its work.
    pub(crate) fn upholds_floor(&self, replica: &Replica) -> bool {
        let may_complete = || {
            let planned = self.active_service(&replica.id.deployment, &replica.id.service);
            planned.is_some_and(|planned| planned.schedule.may_complete())
                && self.follows(Rules::V0_1_3)
        };
        replica.is_running() || (replica.is_completed() && may_complete())
    }

    /// Returns the TCP ports on which a replica is known to listen.
    #[must_use]
    pub fn known_ports(&self, replica: &Replica) -> BTreeSet<u16> {
        self.defining_revision(replica)
            .map(|revision| list_ports(revision, &replica.id.service))
            .unwrap_or_default()
    }

    /// Returns whether a replica has a port or a network that the active version of its service
    /// lacks.
    pub(crate) fn has_dropped_endpoint(&self, replica: &Replica) -> bool {
        let deployment = &replica.id.deployment;
        let service = &replica.id.service;
        let versions =
            self.service_of_replica(replica).zip(self.active_service(deployment, service));
        let ports = self.active_revision(deployment).map(|active| list_ports(active, service));
        versions.is_some_and(|(current, next)| {
            !current.schedule.networks.is_subset(&next.schedule.networks)
        }) || ports.is_some_and(|next| !self.known_ports(replica).is_subset(&next))
    }

    /// Returns the revision that the unfinished rollout of a deployment replaces.
    pub(crate) fn outgoing_revision(&self, deployment: &DeploymentName) -> Option<&StoredRevision> {
        let rollout = self.deployment(deployment)?.rollout.as_ref()?;
        if rollout.ended_at.is_some() {
            return None;
        }
        self.stored_revision(deployment, rollout.from).map(|r| &**r)
    }

    /// Returns whether the unfinished rollout of a deployment adds a service.
    pub(crate) fn is_being_added(
        &self,
        deployment: &DeploymentName,
        service: &ServiceName,
    ) -> bool {
        self.outgoing_revision(deployment).is_some_and(|r| !r.services.contains_key(service))
    }

    /// Returns the newest revision that has the container of a replica. It defines how clients
    /// reach the replica.
    pub(crate) fn defining_revision(&self, replica: &Replica) -> Option<&StoredRevision> {
        let has_container = |revision: &&StoredRevision| {
            revision
                .services
                .get(&replica.id.service)
                .is_some_and(|s| s.container == replica.container)
        };
        self.stored_revisions(&replica.id.deployment).rev().map(|r| &**r).find(has_container)
    }

    /// Lists the running jobs of removed services for which an added job waits: it may be one of
    /// them under a new name.
    pub(crate) fn removed_jobs_before<'a>(
        &'a self,
        job: &'a Replica,
    ) -> impl Iterator<Item = &'a Arc<Replica>> {
        use ReplicaState::{Running, Starting, Stopping};
        let is_job = |r: &Replica| {
            r.tick.is_none()
                && self
                    .service_of_replica(r)
                    .is_some_and(|planned| planned.schedule.mode == Mode::Job)
        };
        let others = is_job(job).then(|| self.replicas_of(&job.id.deployment));
        others.into_iter().flatten().filter(move |other| {
            self.active_service(&other.id.deployment, &other.id.service).is_none()
                && is_job(other)
                && self
                    .defining_revision(other)
                    .is_some_and(|old| !old.services.contains_key(&job.id.service))
                && matches!(other.observed.state, Starting | Running | Stopping)
                && self.may_still_run(other)
        })
    }

    /// Returns whether a replica is a running job that an apply has changed or removed. It runs to
    /// its end.
    pub fn is_awaited_job(&self, replica: &Replica) -> bool {
        let deployment = &replica.id.deployment;
        let is_changed_job = |planned: &StoredService| {
            planned.schedule.mode == Mode::Job && planned.container != replica.container
        };
        self.active_service(deployment, &replica.id.service).is_none_or(is_changed_job)
            && self.is_protected_job(replica)
    }

    /// Returns a running job that depends on a service, directly or through others. The rollout
    /// replaces or removes the service only after that job has ended.
    fn find_dependent_job<'a>(
        &'a self,
        deployment: &'a DeploymentName,
        service: &ServiceName,
    ) -> Option<&'a Replica> {
        let applied_at = self.active_revision(deployment)?.at;
        let is_dependent = |job: &&Replica| {
            // A later job has waited for the new versions of its dependencies.
            job.created_at < applied_at
                && self.is_protected_job(job)
                && self.node(job.node).is_some_and(|node| node.condition.holds_replicas())
                && self
                    .defining_revision(job)
                    .is_some_and(|revision| depends_on(revision, &job.id.service, service))
        };
        let job = self.replicas_of(deployment).map(|replica| &**replica).find(is_dependent);
        job.filter(|_| self.follows(Rules::V0_1_3))
    }

    /// Lists the jobs that keep a running replica from being replaced or removed, each with that
    /// replica.
    pub fn list_blocking_jobs<'a>(
        &'a self,
        deployment: &'a DeploymentName,
    ) -> impl Iterator<Item = (&'a Replica, &'a Replica)> {
        self.replicas_of(deployment)
            .filter_map(|held| Some((self.find_blocking_job(held)?, &**held)))
    }

    /// Returns the job for whose sake a replica of an earlier revision keeps running.
    pub fn find_blocking_job<'a>(&'a self, held: &'a Replica) -> Option<&'a Replica> {
        let ReplicaId { deployment, service, .. } = &held.id;
        // A restart changes only the epoch, and is not held up: an operator wants it now.
        let is_outdated = self
            .active_service(deployment, service)
            .is_none_or(|planned| planned.container != held.container);
        if !held.is_running() || !is_outdated || held.tick.is_some() {
            return None;
        }
        self.find_dependent_job(deployment, service)
    }

    /// Returns whether a replica is a job that may have begun its work, and that the last change of
    /// its deployment must not cut off. A rollback may.
    fn is_protected_job(&self, replica: &Replica) -> bool {
        let deployment = &replica.id.deployment;
        let is_applied = |active: &Arc<StoredRevision>| {
            self.revision_before_scaling(deployment, active.number)
                .is_some_and(|r| r.origin == RevisionOrigin::Apply)
        };

        // A node reports a container only after it has started it.
        let seen = &replica.observed;
        let may_be_starting = match seen.state {
            ReplicaState::Pending => seen.reason.is_none(),
            ReplicaState::Pulling => seen.pull_failures == 0,
            _ => false,
        };
        let may_have_begun = matches!(seen.state, ReplicaState::Starting | ReplicaState::Running)
            || (may_be_starting && self.follows(Rules::V0_1_3));

        self.service_of_replica(replica).is_some_and(|planned| planned.schedule.mode == Mode::Job)
            && (replica.intent, replica.tick) == (Intent::Run, None)
            && may_have_begun
            && self.active_revision(deployment).is_some_and(is_applied)
            && self.follows(Rules::V0_1_2)
    }
}

/// The healthy replicas of a service and the minimum that its rollout must leave running.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct RolloutFloor {
    /// Number of healthy replicas on nodes of the cluster, with any content.
    pub running: u32,
    /// Minimum number of healthy replicas.
    pub floor: u32,
}

/// Calculates how many replicas of a service its rollout must leave running. Returns `None` if the
/// revision in force does not have the service.
///
/// For a global service, only replicas on available nodes count, since those on lost nodes cannot
/// be kept. A sidecar needs as many replicas as its main service.
#[must_use]
pub fn rollout_floor(
    state: &State,
    deployment: &DeploymentName,
    service: &ServiceName,
) -> Option<RolloutFloor> {
    let schedule = &state.active_service(deployment, service)?.schedule;
    let origin = state.active_revision(deployment)?.origin;
    let mut covered = 0;
    let mut running = 0;
    for replica in state.replicas_of_service(deployment, service).filter(|r| r.tick.is_none()) {
        let on_node = matches!(replica.id.slot, Slot::Node(_));
        let there = state.node(replica.node).is_some_and(|n| n.condition.holds_replicas());
        covered += u32::from(on_node && there && replica.intent == Intent::Run);
        running += u32::from(state.upholds_floor(replica) && state.node(replica.node).is_some());
    }
    let main = schedule.beside.as_ref().and_then(|main| state.active_service(deployment, main));
    let counted = main.map_or(schedule, |main| &main.schedule);
    let desired = if counted.is_global() { covered } else { counted.replicas };
    Some(RolloutFloor { running, floor: schedule.floor(desired, origin) })
}
