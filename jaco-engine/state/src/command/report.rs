//! Stores what nodes observe of their replicas. This module must not make decisions.

use jaco_model::{
    convert::{InvalidMessage, parse},
    error::ErrorCode,
    model::{
        DeploymentName, Intent, NodeId, Observation, Reason, Replica, ReplicaReport, ReplicaState,
        Report, StorageName, Timestamp,
    },
    pb,
};

use super::{
    Outcome, delete,
    rejection::Rejection,
    volumes::{data_loss, leftovers},
};
use crate::state::{
    Transaction,
    row::{Row, digest, optional},
};

/// Lets [`Report`], which is a type of another crate, be applied like the other commands.
pub(super) trait ApplyReport {
    fn apply(&self, tx: &mut Transaction<'_>) -> Result<Outcome, Rejection>;
}

impl ApplyReport for Report {
    /// Applies the report of a node. Ignores replicas that the node does not own, and older generations. If the node
    /// counts as lost, also ignores its running containers until it is back.
    fn apply(&self, tx: &mut Transaction<'_>) -> Result<Outcome, Rejection> {
        let Some(node) = tx.view().node(self.node) else {
            return Err(Rejection::new(
                ErrorCode::UnknownNode,
                format!("there is no node {}", self.node),
            ));
        };
        let is_available = node.condition.holds_replicas();
        for part in &self.replicas {
            let row = tx.view().replica(&part.id).filter(|r| r.node == self.node);
            let Some(row) = row.map(|r| Replica::clone(r)) else { continue };
            match (&part.observation, row.intent) {
                (None, Intent::Remove) => remove(tx, row),
                _ if is_available => update(tx, row, part),
                _ => {}
            }
        }
        for name in &self.removed_volumes {
            let name = &StorageName::from(name.as_str());
            let row = tx.view().volume_on(name, self.node).filter(|v| v.removing);
            if let Some(deployment) = row.map(|v| v.deployment.clone()) {
                leftovers::remove_volume(tx, name, self.node);
                delete::finish(tx, &deployment);
            }
        }
        Ok(Outcome::Done)
    }
}

/// Removes a replica whose container is gone.
fn remove(tx: &mut Transaction<'_>, mut row: Replica) {
    if row.observed.state != ReplicaState::Stopped {
        row.observed = Observation {
            generation: row.generation,
            state: ReplicaState::Stopped,
            ..Observation::default()
        };
        tx.replica_event(&row);
    }
    let deployment: DeploymentName = row.id.deployment.clone();
    tx.remove_replica(&row.id);
    delete::finish(tx, &deployment);
}

fn update(tx: &mut Transaction<'_>, old: Replica, part: &ReplicaReport) {
    let mut new = old.clone();
    if let Some(seen) = part.observation.as_ref().filter(|o| o.generation == old.generation) {
        observe(&mut new, seen, tx.at());
        if let Some(tail) = &part.log_tail {
            new.log_tail = Some(tail.clone());
        }
    }
    if let (Some((of, result)), Some(preparation)) = (&part.prepared, new.preparation.as_mut())
        && *of == preparation.container
    {
        preparation.result = Some(result.clone());
    }
    if new == old {
        return;
    }
    if (new.observed.state, &new.observed.reason) != (old.observed.state, &old.observed.reason) {
        tx.replica_event(&new);
    }
    if new.observed.container.is_some() && new.observed.container != old.observed.container {
        data_loss::note_start(tx, &new);
    }
    if new.is_completed() && !old.is_completed() {
        super::monitoring::note_completed_task(tx, &new);
    }
    tx.put_replica(new);
}

/// Stores an observation of the current generation.
fn observe(replica: &mut Replica, seen: &Observation, at: Timestamp) {
    use ReplicaState::{Degraded, Running, Starting};
    if replica.observed == *seen {
        return;
    }
    if matches!(seen.state, Starting | Running | Degraded) {
        replica.starting_at.get_or_insert(at);
    }
    if seen.state == Running && replica.observed.state != Running {
        replica.running_since = Some(at);
    }
    replica.observed = seen.clone();
    replica.observed_at = at;
}

impl Row for Report {
    type Message = pb::Report;
    fn write(&self) -> pb::Report {
        pb::Report {
            node: self.node.0,
            replicas: self.replicas.iter().map(Row::write).collect(),
            removed_volumes: self.removed_volumes.clone(),
        }
    }
    fn read(m: pb::Report) -> Result<Self, InvalidMessage> {
        Ok(Self {
            node: NodeId(m.node),
            replicas: m.replicas.into_iter().map(Row::read).collect::<Result<_, _>>()?,
            removed_volumes: m.removed_volumes,
        })
    }
}

impl Row for ReplicaReport {
    type Message = pb::ReplicaReport;
    fn write(&self) -> pb::ReplicaReport {
        pb::ReplicaReport {
            id: self.id.to_string(),
            observation: self.observation.as_ref().map(Row::write),
            prepared: self.prepared.as_ref().map(|(_, result)| result.write()),
            log_tail: self.log_tail.as_ref().map(Row::write),
            prepared_container: self.prepared.as_ref().map(|(of, _)| of.0.to_vec()),
        }
    }
    fn read(m: pb::ReplicaReport) -> Result<Self, InvalidMessage> {
        let result = optional::<Result<(), Reason>>(m.prepared)?;
        let of = m.prepared_container.as_deref();
        let of = of.map(|bytes| digest("prepared_container", bytes)).transpose()?;
        Ok(Self {
            id: parse("id", &m.id)?,
            observation: optional::<Observation>(m.observation)?,
            prepared: of.zip(result),
            log_tail: optional(m.log_tail)?,
        })
    }
}
