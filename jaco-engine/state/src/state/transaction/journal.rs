//! Records audit events, replica events and outcomes, and limits their number.

use std::{collections::BTreeMap, ops::Bound, sync::Arc};

use jaco_model::model::{AuditEvent, AuditType, DeploymentName, Replica, ReplicaEvent, ReplicaId};

use super::{Transaction, drop_oldest};
use crate::{
    command::Outcome,
    state::{Cluster, Remembered, view::lowest_replica_id},
};

/// Maximum number of events to keep of each replica.
const MAX_EVENTS_PER_REPLICA: usize = 20;
/// Maximum number of events to keep of all removed replicas of a deployment.
const MAX_EVENTS_OF_REMOVED: usize = 200;
/// Maximum number of outcomes of client requests to keep.
const MAX_REQUEST_OUTCOMES: usize = 1024;

impl Transaction<'_> {
    /// Returns the problems on record and the notifications for a change.
    pub(crate) fn edit_monitoring(&mut self) -> &mut crate::state::MonitoringState {
        Arc::make_mut(&mut self.state.monitoring)
    }

    /// Adds an audit event. The payload must not contain a secret.
    pub(crate) fn audit(
        &mut self,
        audit_type: impl Into<AuditType>,
        mut payload: BTreeMap<String, String>,
    ) {
        let Some(sequence) = self.next_sequence(|cluster| &mut cluster.last_audit) else { return };

        let kind = audit_type.into().encode(&mut payload);
        let event = AuditEvent { sequence, at: self.at, kind, actor: self.actor.clone(), payload };
        self.state.audit.put(sequence, Arc::new(event));
        self.trim_audit();
    }

    pub(super) fn trim_audit(&mut self) {
        let kept = self.state.settings.audit_retention as usize;
        while self.state.audit.len() > kept {
            let Some(first) = self.state.audit.iter().next().map(|(seq, _)| *seq) else { return };
            self.state.audit.remove(&first);
        }
    }

    /// Adds an event with the current state of a replica.
    pub(crate) fn replica_event(&mut self, replica: &Replica) {
        let Some(sequence) = self.next_sequence(|cluster| &mut cluster.last_event) else { return };
        let event = ReplicaEvent {
            sequence,
            at: self.at,
            replica: replica.id.clone(),
            node: self.state.node_name(replica.node),
            generation: replica.generation,
            state: replica.observed.state,
            reason: replica.observed.reason.clone(),
            exit_code: replica.observed.exit_code,
        };
        self.state.events.put(sequence, Arc::new(event));
        self.state.events_by_replica.insert((replica.id.clone(), sequence));
        let kept: Vec<_> = self.state.events_of(&replica.id).map(|e| e.sequence).collect();
        for old in kept.iter().take(kept.len().saturating_sub(MAX_EVENTS_PER_REPLICA)) {
            self.remove_event(replica.id.clone(), *old);
        }
    }

    fn next_sequence(&mut self, counter: impl Fn(&mut Cluster) -> &mut u64) -> Option<u64> {
        let counter = counter(Arc::make_mut(self.state.cluster.as_mut()?));
        *counter += 1;
        Some(*counter)
    }

    pub(super) fn remove_event(&mut self, replica: ReplicaId, sequence: u64) {
        self.state.events.remove(&sequence);
        self.state.events_by_replica.remove(&(replica, sequence));
    }

    pub(super) fn events_of_deployment(&self, name: &DeploymentName) -> Vec<(ReplicaId, u64)> {
        let first = ReplicaId { deployment: name.clone(), ..lowest_replica_id() };
        self.state
            .events_by_replica
            .range((Bound::Included((first, 0)), Bound::Unbounded))
            .take_while(|(replica, _)| replica.deployment == *name)
            .cloned()
            .collect()
    }

    pub(super) fn prune_events(&mut self, name: &DeploymentName) {
        let mut events = self.events_of_deployment(name);
        events.retain(|(replica, _)| !self.state.replicas.contains(replica));
        events.sort_by_key(|(_, sequence)| *sequence);
        let excess = events.len().saturating_sub(MAX_EVENTS_OF_REMOVED);
        for (replica, sequence) in events.into_iter().take(excess) {
            self.remove_event(replica, sequence);
        }
    }

    /// Stores the outcome of a client request.
    pub(crate) fn remember(&mut self, request: &str, outcome: &Outcome) {
        let row = Remembered { index: self.state.index, outcome: outcome.clone() };
        self.state.requests.put(request.to_owned(), Arc::new(row));
        drop_oldest(&mut self.state.requests, MAX_REQUEST_OUTCOMES, |row| row.index);
    }
}
