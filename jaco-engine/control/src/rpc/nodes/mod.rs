//! `jaco.v1.Nodes`.

pub(super) mod ask;
pub(super) mod join;
pub(super) mod overview;

use std::{sync::Arc, time::Duration};

use jaco_model::{
    convert::parse,
    error::{ApiError, ErrorCode},
    model::{Availability, JoinToken, Node, NodeName, RaftRole, ReplicaId, Timestamp},
    pb::{self, nodes_server},
};
use jaco_raft::{
    pki::{self, CaPin, JoinSecret},
    raft::RaftStatus,
};
use jaco_state::{
    command::{Command, IssueJoinToken, UpdateEdge},
    edge::explain_remaining_traffic,
    state::State,
    summary,
};
use tonic::{Request, Response, Status};

use super::{
    Api, Membership,
    networks::{diagnose, mesh},
    routes::serving,
    status::outdated,
    transport::{
        gate::caller,
        stream::{Answers, answers},
    },
    volumes::backups::refuse_departure,
};
use crate::admission::{self, VisibleDeployments};

/// Default lifetime of a join token.
const JOIN_TOKEN_LIFE: Duration = Duration::from_secs(24 * 60 * 60);

/// Shows and changes the nodes of the cluster.
pub(crate) struct NodeService(pub(crate) Arc<Api>);

#[tonic::async_trait]
impl nodes_server::Nodes for NodeService {
    type ListStream = Answers<pb::NodeSummary>;
    type DiagnoseStream = Answers<pb::DoctorReport>;

    async fn list(
        &self,
        _: Request<pb::ListNodesRequest>,
    ) -> Result<Response<Self::ListStream>, Status> {
        let (membership, state) = self.0.state()?;
        let views = NodeViews::fetch(&self.0, &membership).await;
        Ok(answers(&self.0, move |reader| {
            Box::pin(async move {
                for node in state.nodes() {
                    reader.send(views.summarize(&state, node)).await?;
                }
                Ok(())
            })
        }))
    }

    async fn inspect(
        &self,
        request: Request<pb::InspectNodeRequest>,
    ) -> Result<Response<pb::NodeDetail>, Status> {
        let visible = VisibleDeployments::of(&caller(&request)?);
        let (membership, state) = self.0.state()?;
        let node = named(&state, &request.into_inner().node)?;
        let views = NodeViews::fetch(&self.0, &membership).await;
        let lag = views.known.get(&node.id).and_then(|v| v.lag);
        let is_visible = |id: &&ReplicaId| visible.includes(&id.deployment);
        let replicas = state.replicas_on(node.id).map(|r| &r.id).filter(is_visible);
        let replicas: Vec<String> = replicas.map(ToString::to_string).collect();
        let ended = summary::ended_replicas(&state, node.id).filter(is_visible);
        let ended: Vec<String> = ended.map(ToString::to_string).collect();
        let here = node.id == membership.id;
        let tasks = if here { membership.board.tasks() } else { Vec::new() };
        let mesh = async {
            match node.facts.mesh {
                None => (None, None),
                Some(_) => split_answer(mesh::status(&self.0, &membership, &node).await),
            }
        };
        let serving = serving::of_node(&self.0, &membership, &node, None);
        let ((mesh, mesh_unknown), serving) = tokio::join!(mesh, serving);
        let (serving, listeners_unknown) = split_answer(serving.map(pb::ServedDomain::from));
        let mut listeners = serving.map(|serving| serving.listeners).unwrap_or_default();
        listeners.retain(|listener| visible.includes_listener(&state, &listener.name));
        Ok(Response::new(pb::NodeDetail {
            summary: Some(views.summarize(&state, &node)),
            lag: lag.or_else(|| views.raft.members.get(&node.id)?.lag),
            replicas,
            obstacles: admission::visible_obstacles(&state, &node, &visible),
            tasks: tasks.into_iter().map(task).collect(),
            mesh,
            mesh_unknown,
            listeners,
            listeners_unknown,
            ended,
            remaining_traffic: explain_remaining_traffic(&state, &node).map(str::to_owned),
        }))
    }

    async fn issue_join_token(
        &self,
        request: Request<pb::IssueJoinTokenRequest>,
    ) -> Result<Response<pb::IssueJoinTokenResponse>, Status> {
        let who = caller(&request)?;
        // A member gets the keys to all secrets.
        admission::permit_unlimited(&who)?;
        let (membership, state) = self.0.state()?;
        let pb::IssueJoinTokenRequest { ttl, witness } = request.into_inner();
        let ttl = match ttl {
            0 => JOIN_TOKEN_LIFE,
            ms => Duration::from_millis(ms),
        };
        let (secret, hash) = pki::new_token();
        let now = self.0.clock.now();
        let token =
            JoinToken { hash, issued_at: now, expires_at: now.after(ttl), consumed_by: None };
        let expires_at = token.expires_at.0;
        membership.submit(&who, "", Command::IssueJoinToken(IssueJoinToken { token })).await?;
        if witness {
            membership.submit(&who, "", UpdateEdge::InviteWitness(hash).into()).await?;
        }
        let unusable = |e: pki::PkiError| ApiError::new(ErrorCode::Internal, e.to_string());
        let ca_pem = state.cluster().map(|c| c.ca_pem.clone()).unwrap_or_default();
        let pin = CaPin::of(&ca_pem).map_err(unusable)?;
        let peer = state.node(membership.id).map(|n| n.facts.api_addr.to_string());
        Ok(Response::new(pb::IssueJoinTokenResponse {
            token: JoinSecret::compose(&secret, &pin).to_string(),
            expires_at,
            peer: peer.unwrap_or_default(),
            ca_fingerprint: pki::fingerprint(&ca_pem).map_err(unusable)?,
            ca_pem,
            witness,
        }))
    }

    async fn set_availability(
        &self,
        request: Request<pb::SetAvailabilityRequest>,
    ) -> Result<Response<pb::NodeSummary>, Status> {
        let who = caller(&request)?;
        let (membership, state) = self.0.state()?;
        let message = request.into_inner();
        let wanted: Availability = message.availability().try_into().map_err(ApiError::from)?;
        let node = named(&state, &message.node)?;
        let command = admission::make_available(&state, &who, &node, wanted, message.force)?;
        if wanted == Availability::Leaving && !message.force {
            refuse_departure(&self.0, &state, &node).await?;
        }
        membership.submit(&who, "", command).await?;
        Ok(Response::new(self.summarize_node(&membership, &message.node).await?))
    }

    async fn remove(
        &self,
        request: Request<pb::RemoveNodeRequest>,
    ) -> Result<Response<pb::RemoveNodeResponse>, Status> {
        let who = caller(&request)?;
        let (membership, state) = self.0.state()?;
        let message = request.into_inner();
        let node = named(&state, &message.node)?;
        if state.members().all(|member| member.id == node.id) {
            admission::permit_unlimited(&who)?;
            self.dissolve(&node, message.force).await?;
            return Ok(Response::new(pb::RemoveNodeResponse {}));
        }
        let leaving = Availability::Leaving;
        let command = admission::make_available(&state, &who, &node, leaving, message.force)?;
        if !message.force {
            refuse_departure(&self.0, &state, &node).await?;
        }
        membership.submit(&who, "", command).await?;
        Ok(Response::new(pb::RemoveNodeResponse {}))
    }

    async fn label(
        &self,
        request: Request<pb::LabelNodeRequest>,
    ) -> Result<Response<pb::NodeSummary>, Status> {
        let who = caller(&request)?;
        let (membership, state) = self.0.state()?;
        let message = request.into_inner();
        let node = named(&state, &message.node)?;
        let command = admission::label(&who, &node, message.set, message.remove)?;
        membership.submit(&who, "", command).await?;
        Ok(Response::new(self.summarize_node(&membership, &message.node).await?))
    }

    async fn diagnose(
        &self,
        request: Request<pb::DiagnoseRequest>,
    ) -> Result<Response<Self::DiagnoseStream>, Status> {
        let who = caller(&request)?;
        let (membership, state) = self.0.state()?;
        let message = request.into_inner();
        admission::diagnose(&who, message.repair)?;
        let nodes = match message.node.as_str() {
            "" => state.nodes().cloned().collect(),
            name => vec![named(&state, name)?],
        };
        Ok(diagnose::of_nodes(
            &self.0,
            membership,
            VisibleDeployments::of(&who),
            nodes,
            message.repair,
        ))
    }

    async fn rotate_mesh_key(
        &self,
        request: Request<pb::RotateMeshKeyRequest>,
    ) -> Result<Response<pb::MeshKeyRotation>, Status> {
        let who = caller(&request)?;
        let (membership, state) = self.0.state()?;
        let node = named(&state, &request.into_inner().node)?;
        let by = membership.actor(&who);
        let rotation = mesh::rotate_key(&self.0, &membership, &node, by).await?;
        Ok(Response::new(rotation))
    }
}

impl NodeService {
    /// Deletes the cluster together with its last node.
    async fn dissolve(&self, node: &Node, force: bool) -> Result<(), ApiError> {
        if force {
            return self.0.founder.dissolve().await;
        }
        let name = &node.name;
        let message = format!("cannot remove {name}: it is the last node of the cluster");
        let hint = format!(
            "`jaco node remove {name} --force` deletes the cluster; its volumes stay on the host"
        );
        Err(ApiError::new(ErrorCode::Conflict, message).with("hint", hint))
    }

    async fn summarize_node(
        &self,
        membership: &Membership,
        node: &str,
    ) -> Result<pb::NodeSummary, ApiError> {
        let state = membership.state.newest();
        let node = named(&state, node)?;
        Ok(NodeViews::fetch(&self.0, membership).await.summarize(&state, &node))
    }
}

/// Splits the answer of a node into its content and the message of its error.
fn split_answer<T>(answer: Result<T, ApiError>) -> (Option<T>, Option<String>) {
    match answer {
        Ok(content) => (Some(content), None),
        Err(error) => (None, Some(error.message)),
    }
}

fn task(status: crate::control::TaskStatus) -> pb::TaskState {
    pb::TaskState {
        name: status.name.to_owned(),
        passes: status.passes,
        last_pass: status.last_pass.map(|t| t.0),
        error: status.error.map(|e| e.to_string()),
        failures: status.failures,
    }
}

pub(super) fn named(state: &State, name: &str) -> Result<Arc<Node>, ApiError> {
    let name: NodeName = parse("node", name)?;
    state.node_named(&name).cloned().ok_or_else(|| {
        ApiError::new(ErrorCode::UnknownNode, format!("the cluster has no node {name}"))
    })
}

/// Facts about the other nodes that are not in the replicated state.
struct NodeViews {
    raft: RaftStatus,
    known: overview::MemberViews,
    /// Time since the last contact with a leader, and the present time. `None` while there is contact.
    outdated: Option<(Duration, Timestamp)>,
}

impl NodeViews {
    async fn fetch(api: &Api, membership: &Membership) -> Self {
        let known = overview::fetch(membership).await;
        let silent_for = outdated::silent_for(membership);
        let raft = membership.raft.status().borrow().clone();
        Self { raft, known, outdated: silent_for.map(|time| (time, api.clock.now())) }
    }

    fn summarize(&self, state: &State, node: &Node) -> pb::NodeSummary {
        let view = self.known.get(&node.id);
        let node = &summary::describe_node(state, node);
        let shown = match self.outdated {
            Some((silent_for, now)) => summary::outdated_node(node, silent_for, now),
            None => node.clone(),
        };
        let role = self.raft.members.get(&node.id).map_or(RaftRole::Learner, |m| m.role);
        pb::NodeSummary {
            node: Some(shown.into()),
            role: pb::RaftRole::from(summary::role(role, self.outdated.is_some())).into(),
            replicas: state.load(node.id),
            heard_ms: view.and_then(|v| v.heard_ms),
            load: view.and_then(|v| v.load.clone()),
        }
    }
}
