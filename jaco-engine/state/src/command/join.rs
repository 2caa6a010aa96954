//! Issues join tokens and admits nodes. A token admits one node, once.
//!
//! One step of the state machine consumes the token, takes the name and assigns the number. If two nodes use the
//! same token or the same name, only one is admitted. A node that joins again after the cluster was restored from a
//! backup gets back everything that it had, under a new number.

use jaco_model::{
    convert::{InvalidMessage, parse},
    error::ErrorCode,
    model::{
        AuditKind, Availability, Digest, JoinToken, Node, NodeCondition, NodeFacts, NodeId,
        NodeName, NodeStatus,
    },
    pb,
};

use super::{Outcome, rejection::Rejection};
use crate::state::{
    Transaction, payload,
    row::{Row, digest, required},
};

/// Adds a join token.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct IssueJoinToken {
    /// The token, with only the hash of its secret.
    pub token: JoinToken,
}

/// Admits a node as a member.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AdmitNode {
    /// Hash of the join token.
    pub token: Digest,
    /// Name of the node.
    pub name: NodeName,
    /// The facts that it reports about itself.
    pub facts: NodeFacts,
}

/// Maximum number of join tokens to keep. The oldest are deleted first.
const MAX_JOIN_TOKENS: usize = 1024;

impl IssueJoinToken {
    pub(super) fn apply(&self, tx: &mut Transaction<'_>) -> Result<Outcome, Rejection> {
        if tx.view().join_token(&self.token.hash).is_some() {
            return Err(Rejection::conflict("a join token with this hash already exists"));
        }
        tx.put_join_token(self.token.clone(), MAX_JOIN_TOKENS);
        let facts = payload([
            ("kind", "join".to_owned()),
            ("token", self.token.hash.short()),
            ("expires_at", self.token.expires_at.to_string()),
        ]);
        tx.audit(AuditKind::TokenIssue, facts);
        Ok(Outcome::Done)
    }
}

fn no_mesh_address(tx: &Transaction<'_>) -> Rejection {
    let pool = tx.view().settings().mesh_pool;
    Rejection::new(
        ErrorCode::SubnetPoolExhausted,
        format!("there is no free address for nodes in {pool}"),
    )
    .hint("enlarge the pool: `jaco cluster set mesh_pool <a larger prefix around it>`")
}

/// Adds a node under a new number. If the state has a node of this name from before a restoration, the new one takes
/// over its labels, its mesh address, its replicas, its volumes and its blocks of addresses.
pub(crate) fn add_member(tx: &mut Transaction<'_>, id: NodeId, name: &NodeName, facts: &NodeFacts) {
    let former = tx.view().node_named(name).cloned();
    if let Some(former) = &former {
        tx.renumber_node(former.id, id);
    }
    let mesh_address = former.as_ref().and_then(|node| node.mesh_address);
    let mesh_address = mesh_address.or_else(|| tx.view().next_mesh_address());
    tx.put_node(Node {
        id,
        name: name.clone(),
        status: NodeStatus::Joining,
        condition: NodeCondition::Joining,
        condition_since: tx.at(),
        reason: None,
        availability: Availability::Active,
        forced: false,
        labels: former.map(|node| node.labels.clone()).unwrap_or_default(),
        facts: facts.clone(),
        joined_at: tx.at(),
        mesh_address,
    });
}

impl AdmitNode {
    pub(super) fn apply(&self, tx: &mut Transaction<'_>) -> Result<Outcome, Rejection> {
        let token = self.usable_token(tx)?;
        let present = tx.view().node_named(&self.name).map(|node| node.id);
        if let Some(member) = present.filter(|id| !tx.view().is_former_member(*id)) {
            return Err(Rejection::new(
                ErrorCode::NodeAlreadyMember,
                format!("the cluster has a node {} already, number {member}", self.name),
            ));
        }
        let Some(id) = tx.next_node() else {
            return Err(Rejection::new(ErrorCode::ClusterUninitialized, "there is no cluster"));
        };
        if tx.edit_edge().witness_tokens.remove(&self.token) {
            // It would inherit the replicas and volumes of a server from before a restore.
            if present.is_some_and(|former| !tx.view().is_witness(former)) {
                let message = format!("{} is a server of this cluster, not a witness", self.name);
                return Err(Rejection::conflict(message).hint("remove the node first"));
            }
            tx.edit_edge().witnesses.insert(self.name.clone());
        }
        add_member(tx, id, &self.name, &self.facts);
        if tx.view().node(id).is_none_or(|node| node.mesh_address.is_none()) {
            return Err(no_mesh_address(tx));
        }
        let consumed = JoinToken { consumed_by: Some(self.name.clone()), ..token };
        tx.put_join_token(consumed, MAX_JOIN_TOKENS);
        tx.audit(AuditKind::NodeJoin, self.audit(id));
        Ok(Outcome::Admitted { node: id })
    }

    fn usable_token(&self, tx: &Transaction<'_>) -> Result<JoinToken, Rejection> {
        let Some(token) = tx.view().join_token(&self.token) else {
            return Err(Rejection::new(ErrorCode::JoinTokenInvalid, "unknown join token"));
        };
        if let Some(by) = &token.consumed_by {
            let message = format!("this join token has admitted node {by} already");
            return Err(Rejection::new(ErrorCode::JoinTokenConsumed, message));
        }
        if token.expires_at <= tx.at() {
            let message = format!("this join token expired at {}", token.expires_at);
            return Err(Rejection::new(ErrorCode::JoinTokenExpired, message));
        }
        Ok(JoinToken::clone(token))
    }

    fn audit(&self, id: NodeId) -> std::collections::BTreeMap<String, String> {
        payload([
            ("node", self.name.to_string()),
            ("number", id.to_string()),
            ("address", self.facts.api_addr.to_string()),
            ("token", self.token.short()),
        ])
    }
}

impl Row for AdmitNode {
    type Message = pb::AdmitNode;
    fn write(&self) -> pb::AdmitNode {
        pb::AdmitNode {
            token: self.token.0.to_vec(),
            name: self.name.to_string(),
            facts: Some(self.facts.clone().into()),
        }
    }
    fn read(m: pb::AdmitNode) -> Result<Self, InvalidMessage> {
        Ok(Self {
            token: digest("token", &m.token)?,
            name: parse("name", &m.name)?,
            facts: required("facts", m.facts)?.try_into()?,
        })
    }
}

impl Row for IssueJoinToken {
    type Message = pb::IssueJoinToken;
    fn write(&self) -> pb::IssueJoinToken {
        pb::IssueJoinToken { token: Some(self.token.write()) }
    }
    fn read(m: pb::IssueJoinToken) -> Result<Self, InvalidMessage> {
        Ok(Self { token: JoinToken::read(required("token", m.token)?)? })
    }
}
