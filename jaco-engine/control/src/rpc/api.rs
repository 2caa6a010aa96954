//! The dependencies of every service.

use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex},
};

use async_trait::async_trait;
use futures::FutureExt as _;
use jaco_model::{
    error::{ApiError, ErrorCode},
    model::{Actor, ClusterId, Identity, NodeId, NodeName, Principal, Timestamp},
    sync::LockExt as _,
};
use jaco_raft::{
    clock::Clock,
    pki::JoinSecret,
    raft::{Member, Raft},
    submit::Submitter,
    watch::StateWatch,
};
use jaco_state::{
    command::{Command, Envelope, Outcome},
    seal::Keyring,
    state::State,
};
use tokio::sync::watch;
use tokio_util::{sync::CancellationToken, task::TaskTracker};
use zeroize::Zeroizing;

use super::{Containers, Doctor, LogSource, OwnImages, OwnMesh, OwnServing, OwnUpgrade, Peers};
use crate::{
    admission::{self, Attempts},
    contents::ContentStore,
    control::{LeaderTaskStatuses, Lease},
};

/// The parts of a node that exist once it belongs to a cluster.
pub struct Membership {
    /// The cluster.
    pub cluster: ClusterId,
    /// This node's id.
    pub id: NodeId,
    /// This node's name.
    pub name: NodeName,
    /// The other members when this node was admitted.
    pub others: BTreeMap<NodeId, Member>,
    /// The newest state.
    pub state: StateWatch,
    /// Writes commands.
    pub submitter: Submitter,
    /// The raft group.
    pub raft: Raft,
    /// Seals and opens documents.
    pub keyring: Keyring,
    /// The status of the leader's tasks on this node.
    pub board: LeaderTaskStatuses,
    /// The latest lease from the leader.
    pub lease: Arc<watch::Sender<Lease>>,
    /// What this node sees of its containers after a start without a quorum.
    pub unreported: Arc<watch::Sender<super::UnreportedObservations>>,
}

impl std::fmt::Debug for Membership {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "Membership({}, {} in {})", self.name, self.id, self.cluster)
    }
}

impl Membership {
    /// Proposes a command on behalf of a caller, if the caller may use all that it puts into effect.
    pub(crate) async fn submit(
        &self,
        who: &Principal,
        request_id: &str,
        command: Command,
    ) -> Result<Outcome, ApiError> {
        self.submit_reviewed(Some((who, request_id)), command, None).await
    }

    /// Proposes a command for a caller with its request id, or else for the cluster. A command that
    /// creates a revision needs its review.
    pub(super) async fn submit_reviewed(
        &self,
        caller: Option<(&Principal, &str)>,
        command: Command,
        review: Option<&admission::Review>,
    ) -> Result<Outcome, ApiError> {
        admission::require_review(&command, review)?;
        let Some((who, request_id)) = caller else {
            return self
                .submitter
                .submit(Actor::system(Some(self.name.clone())), None, command)
                .boxed()
                .await;
        };

        let request_id = scope_request_id(who, request_id)?;
        let state = self.state.newest();
        // A repeated request gets its first outcome, and changes nothing.
        if request_id.as_deref().and_then(|id| state.remembered(id)).is_none() {
            admission::permit_command(&state, who, &self.keyring, &command)?;
        }
        drop(state);
        // Boxed, because the compiler would examine this future again in every service.
        self.submitter.submit(self.actor(who), request_id, command).boxed().await
    }

    /// Runs a task whenever this node is the leader, until raft stops or the task returns.
    pub(crate) async fn run_while_leading<F: Future<Output = ()>>(&self, task: impl Fn() -> F) {
        let mut status = self.raft.status();
        while status.wait_for(|status| status.is_leader).await.is_ok() {
            tokio::select! {
                biased;
                deposed = status.wait_for(|status| !status.is_leader) => {
                    // If raft has stopped, its last status names this node as leader for good.
                    if deposed.is_err() {
                        return;
                    }
                }
                () = task() => return,
            }
        }
    }

    /// Proposes a command on behalf of the cluster.
    pub(crate) async fn submit_as_system(&self, command: Command) -> Result<Outcome, ApiError> {
        self.submit_reviewed(None, command, None).await
    }

    /// Returns the outcome of a request that a caller repeats.
    pub(crate) fn recall(
        &self,
        who: &Principal,
        request_id: &str,
    ) -> Result<Option<Outcome>, ApiError> {
        let request_id = scope_request_id(who, request_id)?;
        Ok(request_id.and_then(|id| self.state.newest().remembered(&id).cloned()))
    }

    /// Returns whether a caller repeats a request that has been applied.
    pub(crate) fn has_applied(&self, who: &Principal, request_id: &str) -> Result<bool, ApiError> {
        Ok(self.recall(who, request_id)?.is_some())
    }

    /// Fails as [`Self::submit`] would fail now, and changes nothing.
    pub(crate) fn rehearse(
        &self,
        who: &Principal,
        command: Command,
        at: Timestamp,
    ) -> Result<(), ApiError> {
        let state = self.state.newest();
        admission::permit_command(&state, who, &self.keyring, &command)?;

        let envelope = Envelope { at, actor: self.actor(who), request_id: None, command };
        match state.apply(state.index() + 1, &envelope).1 {
            Outcome::Rejected(error) => Err(error),
            _ => Ok(()),
        }
    }

    /// Returns the caller in the form in which the state records it.
    pub(crate) fn actor(&self, who: &Principal) -> Actor {
        Actor { identity: who.identity.clone(), uid: who.uid, node: Some(self.name.clone()) }
    }
}

/// Maximum length of a request id, which the state keeps for a while.
const MAX_REQUEST_ID_BYTES: usize = 64;

/// Prefixes a request id with the caller, so that the ids of different callers never collide.
fn scope_request_id(who: &Principal, request_id: &str) -> Result<Option<String>, ApiError> {
    if request_id.len() > MAX_REQUEST_ID_BYTES {
        return Err(ApiError::new(
            ErrorCode::ValidationFailed,
            format!("a request id has at most {MAX_REQUEST_ID_BYTES} bytes"),
        ));
    }
    Ok((!request_id.is_empty()).then(|| format!("{}/{request_id}", who.identity)))
}

/// A cluster that was just created.
pub struct CreatedCluster {
    /// The cluster.
    pub cluster: ClusterId,
    /// The first operator token. It is not stored anywhere.
    pub token: Zeroizing<String>,
    /// CA certificate, PEM.
    pub ca_pem: String,
    /// Fingerprint of the CA certificate, `sha256:<hex>`.
    pub ca_fingerprint: String,
    /// `host:port` of the operator API.
    pub api_addr: String,
}

/// A node that has just become a member.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Joined {
    /// The cluster.
    pub cluster: ClusterId,
    /// The node.
    pub node: NodeName,
    /// Its id.
    pub id: NodeId,
}

/// Creates a cluster on this node, or makes it a member of one.
#[async_trait]
pub trait ClusterInit: Send + Sync {
    /// Creates the cluster; its first operator token belongs to `token_name`.
    ///
    /// # Errors
    /// `cluster_already_initialized`. After any other error it can be tried again.
    async fn found(
        &self,
        who: &Principal,
        token_name: Identity,
    ) -> Result<CreatedCluster, ApiError>;
    /// Joins the cluster that `peer` (`host:port`) is a member of.
    ///
    /// # Errors
    /// `ca_mismatch`, `peer_unreachable`, or the cluster's refusal. After each of them it can be tried again.
    async fn join(&self, peer: String, token: JoinSecret) -> Result<Joined, ApiError>;
    /// Deletes the cluster of this node, which is its last one. Returns before that is complete.
    ///
    /// # Errors
    /// When the node is shutting down.
    async fn dissolve(&self) -> Result<(), ApiError> {
        Err(ApiError::new(ErrorCode::Internal, "this node cannot delete its cluster"))
    }
    /// Returns the error of all requests if this host was refused, because another one runs as this node.
    fn refusal(&self) -> Option<ApiError> {
        None
    }
    /// Returns the part of this node that upgrades it, if there is one.
    fn upgrades(&self) -> Option<Arc<dyn OwnUpgrade>> {
        None
    }
}

/// The dependencies of every service. One per node, shared by all listeners.
pub struct Api {
    /// This node's name.
    pub node: NodeName,
    /// The version of JACO.
    pub version: &'static str,
    /// The cluster, once the node belongs to one.
    pub membership: watch::Receiver<Option<Arc<Membership>>>,
    /// Creates a cluster or joins one.
    pub founder: Arc<dyn ClusterInit>,
    /// Output of this node's containers.
    pub logs: Arc<dyn LogSource>,
    /// Commands in this node's containers, their files and ports.
    pub containers: Arc<dyn Containers>,
    /// Checks this node's data plane.
    pub doctor: Arc<dyn Doctor>,
    /// This node's end of the mesh.
    pub mesh: Arc<dyn OwnMesh>,
    /// Reports what this node serves to clients.
    pub serving: Arc<dyn OwnServing>,
    /// Connections to other members.
    pub peers: Arc<dyn Peers>,
    /// The clock.
    pub clock: Arc<dyn Clock>,
    /// Ends every stream.
    pub stopping: CancellationToken,
    /// The tasks behind streams.
    pub streams: TaskTracker,
    /// Counts failed authentications.
    pub attempts: Mutex<Attempts>,
}

impl Api {
    pub(crate) fn monitoring(&self) -> Result<Arc<dyn super::OwnMonitoring>, ApiError> {
        self.containers.monitoring().ok_or_else(|| {
            ApiError::new(ErrorCode::Internal, format!("node {} has no monitoring", self.node))
        })
    }

    pub(crate) fn repos(&self) -> Result<Arc<crate::repos::NodeRepos>, ApiError> {
        self.containers.repos().ok_or_else(|| {
            ApiError::new(ErrorCode::NodeUnreachable, format!("node {} is starting", self.node))
        })
    }

    /// Returns the store of manifest files on this node.
    pub(crate) fn contents(&self) -> Result<Arc<ContentStore>, ApiError> {
        self.containers.contents().ok_or_else(|| {
            let message = format!("node {} does not store manifest files", self.node);
            ApiError::new(ErrorCode::Internal, message)
        })
    }

    /// Returns the images of this node.
    pub(crate) fn images(&self) -> Result<Arc<dyn OwnImages>, ApiError> {
        self.containers.own_images().ok_or_else(|| {
            let message = format!("node {} has no access to its images", self.node);
            ApiError::new(ErrorCode::Internal, message)
        })
    }

    /// Returns the cluster that this node belongs to.
    pub(crate) fn membership(&self) -> Result<Arc<Membership>, ApiError> {
        let uninitialized = || {
            ApiError::new(
                ErrorCode::ClusterUninitialized,
                format!("node {} belongs to no cluster yet", self.node),
            )
        };
        let membership = self.membership.borrow().clone();
        membership.ok_or_else(|| self.founder.refusal().unwrap_or_else(uninitialized))
    }

    /// Returns the cluster and its newest state.
    pub(crate) fn state(&self) -> Result<(Arc<Membership>, Arc<State>), ApiError> {
        let membership = self.membership()?;
        let state = membership.state.newest();
        Ok((membership, state))
    }

    pub(crate) fn attempts(&self) -> std::sync::MutexGuard<'_, Attempts> {
        self.attempts.lock_anyway()
    }
}
