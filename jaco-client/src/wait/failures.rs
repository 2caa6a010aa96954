//! Collects the last output of the replicas that fail while a program waits.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use jaco_model::model::{ReplicaId, ReplicaState, ServiceName};
use tokio::time::{Instant, timeout_at};

use super::Wait;
use crate::{Client, StatusView};

/// Maximum number of services whose output is shown.
const MAX_SERVICES: usize = 3;
/// Maximum number of replicas that are asked for their output.
const MAX_REQUESTS: usize = 20;
/// Time limit for all these requests. Without a leader, each of them would be retried for as long as any other call.
const OUTPUT_TIMEOUT: Duration = Duration::from_secs(10);

/// The replicas whose output may tell why a goal was not reached.
#[derive(Debug, Default)]
pub(super) struct FailedReplicas {
    /// The failed replica with the highest revision of each service.
    failed: BTreeMap<ServiceName, (u64, ReplicaId)>,
    /// Replicas of the awaited revision that do not run. A rollback may remove one before a view shows it as failed.
    suspects: BTreeSet<ReplicaId>,
}

impl FailedReplicas {
    /// Records the replicas that have failed in this view. A rollback may remove them later.
    pub(super) fn record(&mut self, wait: &Wait, view: &StatusView) {
        let replicas = view.replicas_of(&wait.deployment, wait.service.as_ref());
        for replica in replicas.filter(|replica| replica.tick.is_none()) {
            let id = &replica.id;
            let has_failed = matches!(replica.state, ReplicaState::Failed | ReplicaState::Degraded);
            let known = self.failed.get(&id.service).map_or(0, |(revision, _)| *revision);
            if has_failed && replica.revision >= known {
                self.failed.insert(id.service.clone(), (replica.revision, id.clone()));
            }
            if wait.revision == Some(replica.revision) {
                match replica.state {
                    ReplicaState::Running | ReplicaState::Completed => self.suspects.remove(id),
                    _ => self.suspects.insert(id.clone()),
                };
            }
        }
    }

    /// Returns the last output of these replicas, one text for each service. Leaves out single lines, because the reason
    /// of the failure contains them.
    pub(super) async fn read_last_output(&self, client: &Client) -> Vec<String> {
        let end = Instant::now() + OUTPUT_TIMEOUT;
        let mut texts = BTreeMap::new();
        let failed = self.failed.values().map(|(_, id)| id);
        for id in failed.chain(&self.suspects).take(MAX_REQUESTS) {
            if texts.len() >= MAX_SERVICES {
                break;
            }
            if texts.contains_key(&id.service) {
                continue;
            }
            // The error is complete without the output.
            let Ok(answer) = timeout_at(end, client.replica(id)).await else { break };
            let Ok(replica) = answer else { continue };
            if replica.log_tail.len() > 1 {
                let text = format!("last output of {id}:\n{}", replica.log_tail.join("\n"));
                texts.insert(&id.service, text);
            }
        }
        texts.into_values().collect()
    }
}
