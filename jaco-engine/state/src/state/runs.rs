//! Reads the runs of scheduled services, for all code that decides on them or shows them.

use std::sync::Arc;

use jaco_model::model::{Deployment, DeploymentName, Replica, Run, RunFate, ServiceName};

use super::State;

impl State {
    /// Returns the replica of the last attempt of a run, while it exists.
    #[must_use]
    pub fn replica_of_run(&self, run: &Run) -> Option<&Arc<Replica>> {
        self.replica(run.replica.as_ref()?)
    }

    /// Returns whether a run must still complete: it is wanted and its replica has not ended.
    #[must_use]
    pub fn is_open(&self, run: &Run) -> bool {
        run.fate == RunFate::Wanted && self.replica_of_run(run).is_none_or(|r| !r.has_ended())
    }

    /// Returns whether a service of the revision in force is scheduled.
    #[must_use]
    pub fn runs_at_times(&self, deployment: &DeploymentName, service: &ServiceName) -> bool {
        self.active_service(deployment, service).is_some_and(|s| s.schedule.cron.is_some())
    }

    /// Returns whether a replica belongs to a run that is kept.
    #[must_use]
    pub fn is_kept_run(&self, deployment: &Deployment, replica: &Replica) -> bool {
        let service = self.task(&replica.id).map_or(&replica.id.service, |task| &task.service);
        let run = replica.tick.and_then(|time| deployment.ticks.get(service)?.run(time));
        run.is_some_and(|run| {
            run.fate == RunFate::Wanted && run.replica.as_ref() == Some(&replica.id)
        })
    }
}
