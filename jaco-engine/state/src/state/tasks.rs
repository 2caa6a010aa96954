//! Defines one-off tasks, and the inactive services from which they can be created.
//!
//! A task is a replica whose service, such as `web.run`, is in no revision. It therefore has no names or routes, and its own
//! row holds its definition. Like a scheduled run, its replica has a `tick`, so that nothing replaces or repeats it.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use jaco_model::model::{
    DeploymentName, Digest, Intent, Mode, NetworkName, NetworkSpec, Replica, ReplicaId, Sealed,
    ServiceName, StorageName, shares_data,
};

use super::{State, StoredService, view::lowest_replica_id};

/// The definition of a one-off task. It exists as long as the task's replica.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TaskDefinition {
    /// The service from which the task was created.
    pub service: ServiceName,
    /// The task's schedule and container.
    pub planned: StoredService,
    /// The task's networks. A revision lacks those that only inactive services use.
    pub networks: BTreeMap<NetworkName, NetworkSpec>,
    /// True if the task runs only while its client is attached.
    pub is_attached: bool,
    /// True if the task runs the command of a job or a scheduled service, and must not overlap with its other runs.
    pub is_manual_run: bool,
    /// The task's volumes and host paths to which no service was writing when it was created. Services wait for them.
    pub exclusive_data: Vec<String>,
}

/// The services of a deployment's last applied manifest whose profiles were not active.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct InactiveServices {
    /// Their names.
    pub services: BTreeSet<ServiceName>,
    /// The manifest. Admission checks a service when a task is created from it.
    pub manifest: Sealed,
    /// The sent files that they mount.
    pub contents: BTreeSet<Digest>,
    /// Their images.
    pub images: BTreeSet<String>,
}

impl State {
    /// Returns the definition of a replica that is a one-off task.
    #[must_use]
    pub fn task(&self, id: &ReplicaId) -> Option<&TaskDefinition> {
        self.tasks.find(id).map(|task| &**task)
    }

    /// Lists the one-off tasks of a deployment. O(result).
    pub fn tasks_of<'a>(
        &'a self,
        deployment: &DeploymentName,
    ) -> impl Iterator<Item = (&'a Arc<Replica>, &'a TaskDefinition)> + use<'a> {
        let deployment = deployment.clone();
        let first = ReplicaId { deployment: deployment.clone(), ..lowest_replica_id() };
        let own = self.tasks.range(first..).take_while(move |(id, _)| id.deployment == deployment);
        own.filter_map(|(id, task)| Some((self.replica(id)?, &**task)))
    }

    /// Returns false for a stopped replica on a lost node, which cannot report its end.
    pub(crate) fn may_still_run(&self, replica: &Replica) -> bool {
        replica.intent == Intent::Run
            || self.node(replica.node).is_some_and(|node| node.condition.holds_replicas())
    }

    /// Lists the tasks that run a job or a scheduled service, and have not ended.
    pub fn open_manual_runs<'a>(
        &'a self,
        deployment: &DeploymentName,
        service: &'a ServiceName,
    ) -> impl Iterator<Item = &'a Arc<Replica>> + use<'a> {
        let runs = self.tasks_of(deployment).filter(move |(replica, task)| {
            task.is_manual_run
                && task.service == *service
                && self.may_still_run(replica)
                && !replica.has_ended()
        });
        runs.map(|(replica, _)| replica)
    }

    /// Lists the volumes, including anonymous ones, and the host paths to which a replica or a task writes.
    pub fn data_written_by<'a>(
        &'a self,
        replica: &'a Replica,
    ) -> impl Iterator<Item = &'a StorageName> {
        let named =
            self.service_of_replica(replica).into_iter().flat_map(|s| s.schedule.written_data());
        named.chain(self.volumes_of_replica(&replica.id).map(|volume| &volume.name))
    }

    /// Finds a service that has started on the exclusive data of a task before the task did. The task would wait for it forever.
    #[must_use]
    pub fn find_writer_ahead_of(&self, task: &Replica) -> Option<&Arc<Replica>> {
        let exclusive = &self.task(&task.id)?.exclusive_data;
        let is_exclusive =
            |data: &StorageName| exclusive.iter().any(|claimed| shares_data(claimed, data));
        self.replicas_on(task.node).find(|r| {
            r.is_running()
                && r.tick.is_none()
                && self.service_of_replica(r).is_some_and(|s| s.schedule.mode != Mode::Job)
                && self.data_written_by(r).any(is_exclusive)
        })
    }

    /// Returns the inactive services of a deployment, if it has any.
    #[must_use]
    pub fn inactive_services(&self, deployment: &DeploymentName) -> Option<&InactiveServices> {
        self.inactive_services.find(deployment).map(|inactive| &**inactive)
    }

    /// Returns the sent files that the revisions, tasks and inactive services of a deployment need.
    #[must_use]
    pub fn contents_of(&self, deployment: &DeploymentName) -> BTreeSet<Digest> {
        let services =
            self.stored_revisions(deployment).flat_map(|revision| revision.services.values());
        let services = services.chain(self.tasks_of(deployment).map(|(_, task)| &task.planned));
        let inactive = self.inactive_services(deployment).into_iter().flat_map(|row| &row.contents);
        services.flat_map(|planned| planned.schedule.contents()).chain(inactive.copied()).collect()
    }
}
