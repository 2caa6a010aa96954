//! Changes and removes the nodes of the cluster.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use jaco_model::{
    convert::InvalidMessage,
    error::ErrorCode,
    model::{
        AuditKind, AuditType, Availability, Intent, Node, NodeCondition, NodeFacts, NodeId,
        Observation, Reason, Replica, ReplicaState,
    },
    pb,
};

use super::{Outcome, delete, rejection::Rejection, volumes::data_loss};
use crate::state::{ClosedListeners, Cluster, Transaction, payload, row::Row};

/// Updates the facts that a node reports or the condition that the leader sees.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct UpdateNode {
    /// The node.
    pub node: NodeId,
    /// New facts, if any.
    pub facts: Option<NodeFacts>,
    /// New condition with its reason, if any.
    pub condition: Option<(NodeCondition, Option<String>)>,
    /// The listeners that it cannot open, if they have changed. Members before 0.1.1 cannot read them.
    pub closed_listeners: Option<ClosedListeners>,
}

/// Changes the availability of a node.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SetAvailability {
    /// The node.
    pub node: NodeId,
    /// The desired availability.
    pub availability: Availability,
    /// Gives up replicas that cannot move.
    pub forced: bool,
}

/// Sets and removes labels of a node.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LabelNode {
    /// The node.
    pub node: NodeId,
    /// Labels to set, with their values.
    pub set: BTreeMap<String, String>,
    /// Labels to remove.
    pub remove: BTreeSet<String>,
}

/// Removes a node from the cluster. The leader proposes this once the node has left the raft group.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RemoveNode {
    /// The node.
    pub node: NodeId,
}

fn find_node(tx: &Transaction<'_>, id: NodeId) -> Result<Node, Rejection> {
    tx.view()
        .node(id)
        .map(|n| Node::clone(n))
        .ok_or_else(|| Rejection::new(ErrorCode::UnknownNode, format!("there is no node {id}")))
}

impl UpdateNode {
    pub(super) fn apply(&self, tx: &mut Transaction<'_>) -> Result<Outcome, Rejection> {
        let old = find_node(tx, self.node)?;
        if let Some(closed) = &self.closed_listeners {
            tx.put_closed_listeners(self.node, closed.clone());
        }
        let mut new = old.clone();
        if let Some(facts) = &self.facts {
            new.facts = facts.clone();
        }
        if let Some((condition, reason)) = &self.condition {
            if *condition != old.condition {
                new.condition_since = tx.at();
            }
            new.condition = *condition;
            new.reason = reason.clone();
        }
        if new == old {
            return Ok(Outcome::Done);
        }
        if new.mesh_address.is_none() {
            // The node joined before nodes had mesh addresses.
            new.mesh_address = tx.view().next_mesh_address();
        }
        if let Some(kind) = condition_event(old.condition, new.condition) {
            let mut facts = payload([("node", new.name.to_string())]);
            facts.extend(new.reason.clone().map(|reason| ("reason".to_owned(), reason)));
            tx.audit(kind, facts);
        }
        if let Some(facts) = mesh_key_change(&old, &new) {
            tx.audit(AuditKind::MeshKeyRotated, facts);
        }
        let held = old.condition.holds_replicas();
        let holds = new.condition.holds_replicas();
        let lost = held && !holds;
        let why = lost.then(|| why_lost(&new));
        let could_keep_volumes = delete::can_remove_left_volumes(tx.view());
        tx.put_node(new);
        if !could_keep_volumes && delete::can_remove_left_volumes(tx.view()) {
            // Members of an earlier version have marked volumes for removal that other deployments use.
            delete::finish_all(tx);
        }
        if let Some(why) = why {
            lose_replicas(tx, self.node, &why);
        } else if held != holds {
            // Plans that treat these replicas as lost are outdated.
            let there: BTreeSet<_> =
                tx.view().replicas_on(self.node).map(|r| r.id.deployment.clone()).collect();
            tx.outdate_plans(there);
        }
        Ok(Outcome::Done)
    }
}

/// Returns the payload of the audit event for a changed mesh key. The first key is not a change.
fn mesh_key_change(old: &Node, new: &Node) -> Option<BTreeMap<String, String>> {
    let former = old.facts.mesh.as_ref()?;
    let present = new.facts.mesh.as_ref()?;
    (former.public_key != present.public_key).then(|| {
        payload([
            ("node", new.name.to_string()),
            ("former", former.public_key.to_string()),
            ("public_key", present.public_key.to_string()),
        ])
    })
}

/// Returns the audit event for a change of condition, if there is one.
fn condition_event(old: NodeCondition, new: NodeCondition) -> Option<AuditKind> {
    match (old, new) {
        (old, new) if old == new => None,
        (_, NodeCondition::Down) => Some(AuditKind::NodeDown),
        (NodeCondition::Down, _) => Some(AuditKind::NodeUp),
        (_, NodeCondition::IsolationUnavailable) => Some(AuditKind::IsolationUnavailable),
        _ => None,
    }
}

fn why_lost(node: &Node) -> String {
    match node.condition {
        NodeCondition::Down => format!("{} is down", node.name),
        _ => format!("the container engine of {} does not answer", node.name),
    }
}

/// Marks the replicas of a node as lost. When the node is back, it reports them again because its observations
/// differ from this state.
fn lose_replicas(tx: &mut Transaction<'_>, node: NodeId, why: &str) {
    let there: Vec<_> = tx.view().replicas_on(node).cloned().collect();
    for row in there {
        if row.has_ended() {
            continue;
        }
        let observed = Observation {
            generation: row.generation,
            state: ReplicaState::Lost,
            reason: Some(Reason { code: None, message: why.to_owned() }),
            ..row.observed.clone()
        };
        let lost = Replica { observed, observed_at: tx.at(), ..Replica::clone(&row) };
        tx.replica_event(&lost);
        tx.put_replica(lost);
    }
}

impl SetAvailability {
    pub(super) fn apply(&self, tx: &mut Transaction<'_>) -> Result<Outcome, Rejection> {
        let old = find_node(tx, self.node)?;
        if old.availability == Availability::Leaving
            && tx.view().members().all(|n| n.availability == Availability::Leaving)
        {
            return Err(Rejection::conflict(format!(
                "{} is the last node of the cluster",
                old.name
            )));
        }
        let others = tx.view().members().filter(|n| n.id != self.node);
        let stays = others.filter(|n| n.availability != Availability::Leaving).count();
        if self.availability == Availability::Leaving && stays == 0 {
            return Err(Rejection::conflict(format!(
                "cannot remove {}: it is the last node of the cluster",
                old.name
            )));
        }
        let new = Node { availability: self.availability, forced: self.forced, ..old.clone() };
        if new == old {
            return Ok(Outcome::Done);
        }
        let facts = payload([
            ("node", new.name.to_string()),
            ("availability", format!("{:?}", self.availability).to_lowercase()),
            ("forced", self.forced.to_string()),
        ]);
        tx.audit(AuditKind::NodeDrain, facts);
        tx.put_node(new);
        Ok(Outcome::Done)
    }
}

impl LabelNode {
    pub(super) fn apply(&self, tx: &mut Transaction<'_>) -> Result<Outcome, Rejection> {
        let old = find_node(tx, self.node)?;
        let mut labels = old.labels.clone();
        labels.retain(|key, _| !self.remove.contains(key));
        labels.extend(self.set.clone());
        if labels == old.labels {
            return Ok(Outcome::Done);
        }
        let shown = labels.iter().map(|(k, v)| format!("{k}={v}")).collect::<Vec<_>>().join(",");
        let facts = payload([("node", old.name.to_string()), ("new", shown)]);
        tx.audit(AuditType::NodeLabel, facts);
        tx.put_node(Node { labels, ..old });
        Ok(Outcome::Done)
    }
}

impl RemoveNode {
    pub(super) fn apply(&self, tx: &mut Transaction<'_>) -> Result<Outcome, Rejection> {
        let Some(row) = tx.view().node(self.node).cloned() else { return Ok(Outcome::Done) };
        if row.availability != Availability::Leaving {
            return Err(Rejection::conflict(format!("{} is not marked for removal", row.name)));
        }
        let there: Vec<_> = tx.view().replicas_on(self.node).cloned().collect();
        // The rows of completed jobs and ended runs outlive the node, so that their results stay
        // known.
        let done = |r: &Replica| r.is_completed() || (r.tick.is_some() && r.has_ended());
        for row in there.iter().filter(|r| r.intent == Intent::Remove || !done(r)) {
            tx.remove_replica(&row.id);
        }
        super::volumes::transfers::forget_node(tx, &row.name);
        let records = tx.view().volume_records().filter(|record| record.volume.node == self.node);
        let records: Vec<_> = records.cloned().collect();
        data_loss::record_loss(tx, &records, &format!("was given up with {}", row.name), None);
        let volumes: Vec<_> = records.iter().map(|record| record.volume.name.clone()).collect();
        for name in &volumes {
            super::volumes::leftovers::remove_volume(tx, name, self.node);
        }
        tx.remove_node(self.node);
        if let Some(cluster) = tx.view().cluster().cloned() {
            tx.put_cluster(Cluster { key_due: true, ..Arc::unwrap_or_clone(cluster) });
        }
        tx.audit(
            AuditKind::NodeRemove,
            payload([
                ("node", row.name.to_string()),
                ("replicas", there.len().to_string()),
                ("volumes", volumes.join(", ")),
            ]),
        );
        delete::finish_all(tx);
        Ok(Outcome::Done)
    }
}

impl Row for UpdateNode {
    type Message = pb::UpdateNode;
    fn write(&self) -> pb::UpdateNode {
        pb::UpdateNode {
            node: self.node.0,
            facts: self.facts.clone().map(Into::into),
            condition: self.condition.as_ref().map(|(condition, reason)| {
                pb::update_node::ConditionChange {
                    condition: pb::NodeCondition::from(*condition).into(),
                    reason: reason.clone(),
                }
            }),
            closed_listeners: self
                .closed_listeners
                .clone()
                .map(|reasons| pb::update_node::ClosedListeners { reasons }),
        }
    }
    fn read(m: pb::UpdateNode) -> Result<Self, InvalidMessage> {
        let condition = match m.condition {
            Some(change) => Some((change.condition().try_into()?, change.reason)),
            None => None,
        };
        Ok(Self {
            node: NodeId(m.node),
            facts: m.facts.map(TryInto::try_into).transpose()?,
            condition,
            closed_listeners: m.closed_listeners.map(|closed| closed.reasons),
        })
    }
}

impl Row for SetAvailability {
    type Message = pb::SetAvailability;
    fn write(&self) -> pb::SetAvailability {
        pb::SetAvailability {
            node: self.node.0,
            availability: pb::Availability::from(self.availability).into(),
            forced: self.forced,
        }
    }
    fn read(m: pb::SetAvailability) -> Result<Self, InvalidMessage> {
        Ok(Self {
            availability: m.availability().try_into()?,
            node: NodeId(m.node),
            forced: m.forced,
        })
    }
}

impl Row for LabelNode {
    type Message = pb::LabelNode;
    fn write(&self) -> pb::LabelNode {
        pb::LabelNode {
            node: self.node.0,
            set: self.set.clone(),
            remove: self.remove.iter().cloned().collect(),
        }
    }
    fn read(m: pb::LabelNode) -> Result<Self, InvalidMessage> {
        Ok(Self { node: NodeId(m.node), set: m.set, remove: m.remove.into_iter().collect() })
    }
}

impl Row for RemoveNode {
    type Message = pb::RemoveNode;
    fn write(&self) -> pb::RemoveNode {
        pb::RemoveNode { node: self.node.0 }
    }
    fn read(m: pb::RemoveNode) -> Result<Self, InvalidMessage> {
        Ok(Self { node: NodeId(m.node) })
    }
}
