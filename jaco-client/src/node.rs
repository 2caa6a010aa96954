//! Nodes of the cluster.

use std::{collections::BTreeMap, time::Duration};

use futures::TryStreamExt as _;
use jaco_model::{
    error::{ApiError, ErrorCode},
    model::{
        Availability, Listener, MeshKeyRotation, MeshStatus, Node, NodeName, RaftRole, Span,
        Timestamp,
    },
    pb::{self, nodes_client::NodesClient},
};
use serde::Serialize;
use tonic::transport::Channel;

use crate::{Client, Error, call::MAX_MESSAGE_BYTES, retry::Idempotent};

/// Load of a node, in thousandths.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize)]
pub struct NodeLoad {
    /// Load of its processors.
    pub cpu_permille: u32,
    /// Used part of its memory.
    pub memory_permille: u32,
    /// Share of the last ten seconds in which work waited for a resource. Absent when the kernel does not report it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub stalled_permille: Option<u32>,
}

/// A node as in `jaco node list`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct NodeSummary {
    /// The node.
    #[serde(flatten)]
    pub node: Node,
    /// Its raft role.
    pub role: RaftRole,
    /// Number of its replicas.
    pub replicas: u32,
    /// Milliseconds since the leader last heard from the node. Absent when the leader did not answer.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub heard_ms: Option<u64>,
    /// Load of the node. Absent when the leader did not answer.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub load: Option<NodeLoad>,
}

/// Everything for which a drain waits.
pub(crate) struct NodeRemains {
    pub(crate) detail: NodeDetail,
    /// The reason why clients may still come to the node.
    pub(crate) traffic: Option<String>,
}

impl TryFrom<pb::NodeSummary> for NodeSummary {
    type Error = Error;
    fn try_from(n: pb::NodeSummary) -> Result<Self, Error> {
        let load = n.load.as_ref().map(|load| NodeLoad {
            cpu_permille: load.cpu,
            memory_permille: load.memory,
            stalled_permille: load.stalled,
        });
        let role = n.role().try_into().map_err(Error::answer)?;
        let node = n.node.ok_or_else(|| Error::answer("no node in the response"))?;
        let node = node.try_into().map_err(Error::answer)?;
        Ok(Self { role, replicas: n.replicas, heard_ms: n.heard_ms, load, node })
    }
}

/// State of a background task of the leader.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct TaskState {
    /// Name of the task.
    pub name: String,
    /// Number of passes since the node became leader.
    pub passes: u64,
    /// Start of the last pass.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub last_pass: Option<Timestamp>,
    /// Error of the last pass, if it failed.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub error: Option<String>,
    /// Number of passes that failed in a row.
    pub failures: u32,
}

/// A node as in `jaco node inspect`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct NodeDetail {
    /// The fields of `jaco node list`.
    #[serde(flatten)]
    pub summary: NodeSummary,
    /// Number of log entries that the node is behind the leader.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub lag: Option<u64>,
    /// Ids of its replicas.
    pub replica_ids: Vec<String>,
    /// The reasons why replicas cannot move to other nodes, one per line.
    pub obstacles: Vec<String>,
    /// Background tasks of the leader. Empty unless this node is the leader and answered the call.
    pub tasks: Vec<TaskState>,
    /// Present state of the node's mesh interface. Absent when it has none, or does not answer.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub mesh_now: Option<MeshStatus>,
    /// The reason why a node with a mesh did not report its state.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub mesh_unknown: Option<String>,
    /// The ports on which the node serves clients, with their errors. Absent when the node did not report them.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub listeners: Option<Vec<Listener>>,
    /// The reason why the node did not report its listeners.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub listeners_unknown: Option<String>,
}

/// The result of [`Client::issue_join_token`].
#[derive(Clone, PartialEq, Eq, Serialize)]
pub struct JoinToken {
    /// The token. It is shown once and cannot be read again.
    pub token: String,
    /// Time at which the token expires.
    pub expires_at: Timestamp,
    /// `host:port` of the node that issued the token. A new node may join through any other node as well.
    pub peer: String,
    /// `sha256:<hex>` of the CA certificate.
    pub ca_fingerprint: String,
    /// The CA certificate.
    pub ca_pem: String,
}

impl std::fmt::Debug for JoinToken {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("JoinToken").field("peer", &self.peer).finish_non_exhaustive()
    }
}

fn service(channel: Channel) -> NodesClient<Channel> {
    NodesClient::new(channel).max_decoding_message_size(MAX_MESSAGE_BYTES)
}

/// # Nodes
impl Client {
    /// Lists all nodes, sorted by name.
    ///
    /// # Errors
    /// When no node answers.
    pub async fn nodes(&self) -> Result<Vec<NodeSummary>, Error> {
        let stream = self
            .call(Idempotent::Yes, &pb::ListNodesRequest {}, |c, r| async move {
                service(c).list(r).await
            })
            .await?;
        let mut nodes: Vec<NodeSummary> =
            stream.map_err(Error::from).and_then(|n| async { n.try_into() }).try_collect().await?;
        nodes.sort_by(|a, b| a.node.name.cmp(&b.node.name));
        Ok(nodes)
    }

    /// Returns the details of a node.
    ///
    /// # Errors
    /// `unknown_node` when no node has this name.
    pub async fn node(&self, name: &NodeName) -> Result<NodeDetail, Error> {
        detail(self.inspect_node(name).await?)
    }

    /// Returns the details of a node without the replicas that have ended. Nothing waits for them.
    ///
    /// # Errors
    /// As [`Self::node`].
    pub(crate) async fn inspect_remains(&self, name: &NodeName) -> Result<NodeRemains, Error> {
        let mut answer = self.inspect_node(name).await?;
        let ended = std::mem::take(&mut answer.ended);
        answer.replicas.retain(|id| !ended.contains(id));
        Ok(NodeRemains { traffic: answer.remaining_traffic.take(), detail: detail(answer)? })
    }

    async fn inspect_node(&self, name: &NodeName) -> Result<pb::NodeDetail, Error> {
        let request = pb::InspectNodeRequest { node: name.to_string() };
        self.call(Idempotent::Yes, &request, |c, r| async move { service(c).inspect(r).await })
            .await
    }

    /// Issues a token that admits one node. It is valid for a day unless `ttl` is set.
    ///
    /// # Errors
    /// `permission_denied` unless the caller is an administrator.
    pub async fn issue_join_token(&self, ttl: Option<Duration>) -> Result<JoinToken, Error> {
        self.request_join_token(ttl, false).await
    }

    /// Issues a token that admits one witness: a node that votes, but runs no replicas and takes no
    /// traffic.
    ///
    /// # Errors
    /// As [`Self::issue_join_token`], or `version_mismatch` while a node is older than 0.1.3.
    pub async fn issue_witness_token(&self, ttl: Option<Duration>) -> Result<JoinToken, Error> {
        self.request_join_token(ttl, true).await
    }

    async fn request_join_token(
        &self,
        ttl: Option<Duration>,
        witness: bool,
    ) -> Result<JoinToken, Error> {
        let ttl = ttl.map_or(0, |ttl| Span::from(ttl).0);
        let request = pb::IssueJoinTokenRequest { ttl, witness };
        let answer =
            self.call(Idempotent::No, &request, |c, r| async move {
                service(c).issue_join_token(r).await
            })
            .await?;
        // Earlier releases ignore the field, and their token would admit a server.
        if answer.witness != witness {
            let message = "the node runs a version that does not support witnesses";
            return Err(Error::Api(ApiError::new(ErrorCode::VersionMismatch, message)));
        }
        Ok(JoinToken {
            token: answer.token,
            expires_at: Timestamp(answer.expires_at),
            peer: answer.peer,
            ca_fingerprint: answer.ca_fingerprint,
            ca_pem: answer.ca_pem,
        })
    }

    /// Makes a node available, cordons it or drains it.
    ///
    /// # Errors
    /// `unknown_node`, or `drain_blocked` with the replicas that cannot move, unless `force` is set.
    pub async fn set_availability(
        &self,
        node: &NodeName,
        availability: Availability,
        force: bool,
    ) -> Result<NodeSummary, Error> {
        let request = pb::SetAvailabilityRequest {
            node: node.to_string(),
            availability: pb::Availability::from(availability).into(),
            force,
        };
        let answer =
            self.call(Idempotent::Yes, &request, |c, r| async move {
                service(c).set_availability(r).await
            })
            .await?;
        answer.try_into()
    }

    /// Drains a node and removes it from the cluster. The removal is complete when the node is no longer listed.
    ///
    /// # Errors
    /// As [`Self::set_availability`].
    pub async fn remove_node(&self, node: &NodeName, force: bool) -> Result<(), Error> {
        let request = pb::RemoveNodeRequest { node: node.to_string(), force };
        self.call(Idempotent::Yes, &request, |c, r| async move { service(c).remove(r).await })
            .await
            .map(|_| ())
    }

    /// Sets and removes labels of a node.
    ///
    /// # Errors
    /// `unknown_node`, or `validation_failed` when a key or value is invalid.
    pub async fn label_node(
        &self,
        node: &NodeName,
        set: BTreeMap<String, String>,
        remove: Vec<String>,
    ) -> Result<NodeSummary, Error> {
        let request = pb::LabelNodeRequest { node: node.to_string(), set, remove };
        let answer = self
            .call(Idempotent::Yes, &request, |c, r| async move { service(c).label(r).await })
            .await?;
        answer.try_into()
    }

    /// Replaces the private key of a node's mesh interface. Returns when the tunnels to the node use the new key.
    ///
    /// # Errors
    /// `unknown_node`, `validation_failed` when the node has no mesh, `node_unreachable` when it does not answer,
    /// `no_leader` when the cluster does not accept the new key. The former key stays in use until it does.
    pub async fn rotate_mesh_key(&self, node: &NodeName) -> Result<MeshKeyRotation, Error> {
        let request = pb::RotateMeshKeyRequest { node: node.to_string() };
        let answer =
            self.call(Idempotent::No, &request, |c, r| async move {
                service(c).rotate_mesh_key(r).await
            })
            .await?;
        answer.try_into().map_err(Error::answer)
    }
}

fn detail(answer: pb::NodeDetail) -> Result<NodeDetail, Error> {
    let task = |t: pb::TaskState| TaskState {
        name: t.name,
        passes: t.passes,
        last_pass: t.last_pass.map(Timestamp),
        error: t.error,
        failures: t.failures,
    };
    let listeners = answer.listeners.into_iter().map(Into::into).collect();
    Ok(NodeDetail {
        summary: summary(answer.summary)?,
        lag: answer.lag,
        replica_ids: answer.replicas,
        obstacles: answer.obstacles,
        tasks: answer.tasks.into_iter().map(task).collect(),
        mesh_now: answer.mesh.map(TryInto::try_into).transpose().map_err(Error::answer)?,
        mesh_unknown: answer.mesh_unknown,
        listeners: answer.listeners_unknown.is_none().then_some(listeners),
        listeners_unknown: answer.listeners_unknown,
    })
}

fn summary(message: Option<pb::NodeSummary>) -> Result<NodeSummary, Error> {
    message.ok_or_else(|| Error::answer("no node summary in the response"))?.try_into()
}
