//! Keeps the last state and output of failed replicas when their containers are removed.

use std::{collections::BTreeMap, sync::Arc};

use jaco_model::model::{DeploymentName, Intent, Observation, Reason, Replica, ReplicaState};

use super::Transaction;
use crate::state::Rules;

/// Maximum number of failed containers to keep of each deployment.
const MAX_FAILED_REPLICAS: usize = 10;

impl Transaction<'_> {
    /// Keeps the last state of a replica if its container has failed and is now replaced or removed. `new` is the
    /// replica after the change.
    pub(super) fn keep_failure(&mut self, old: &Replica, new: Option<&Replica>) {
        let is_same = |new: &Replica| new.generation == old.generation && new.intent == Intent::Run;
        // A scheduled run that has failed keeps its replica, and the client of a task has seen its output.
        let is_run = self.state.task(&old.id).map_or(old.tick.is_some(), |task| task.is_attached);
        if old.intent == Intent::Remove || is_run || new.is_some_and(is_same) {
            return;
        }
        if !has_failed(old) || old.log_tail.is_none() || !self.state.follows(Rules::V0_1_1) {
            return;
        }
        let why = || Reason { code: None, message: "removed before it was healthy".to_owned() };
        let observed = Observation {
            state: ReplicaState::Failed,
            reason: Some(old.observed.reason.clone().unwrap_or_else(why)),
            container: None,
            addresses: BTreeMap::new(),
            ..old.observed.clone()
        };
        let row = Replica { observed, preparation: None, ..old.clone() };
        let key = (row.id.clone(), row.generation);
        self.state.failed_replicas.put(key, Arc::new(row));
        self.trim_failures(&old.id.deployment, MAX_FAILED_REPLICAS);
    }

    /// Forgets the failed containers of a deployment, because a later revision works or the deployment is deleted.
    pub(crate) fn forget_failures(&mut self, deployment: &DeploymentName) {
        self.trim_failures(deployment, 0);
    }

    fn trim_failures(&mut self, deployment: &DeploymentName, kept: usize) {
        let all = self.state.failed_replicas_of(deployment);
        let mut all: Vec<_> =
            all.map(|row| (row.observed_at, (row.id.clone(), row.generation))).collect();
        all.sort();
        let excess = all.len().saturating_sub(kept);
        for (_, key) in all.into_iter().take(excess) {
            self.state.failed_replicas.remove(&key);
        }
    }
}

/// Returns whether the present container of a replica has failed, or was started again after a failure and never ran.
fn has_failed(replica: &Replica) -> bool {
    match replica.observed.state {
        ReplicaState::Failed | ReplicaState::Degraded => true,
        ReplicaState::Starting => replica.running_since.is_none(),
        _ => false,
    }
}
