//! Finds the node that executes a call: this one, or the one that runs the replica.

use std::{collections::BTreeMap, sync::Arc};

use jaco_model::{
    error::{ApiError, ErrorCode},
    model::{AuditKind, Identity, NodeName, Principal, ReplicaId},
    pb::{self, relay_client::RelayClient},
};
use jaco_state::command::{Command, RecordAudit};
use tonic::transport::Channel;

use super::target::{ReplicaContainer, ReplicaSelector};
use crate::{
    admission,
    rpc::{Api, Membership, relay, tasks::attach::find_task},
};

/// A container and the node that runs it.
pub(super) struct ExecTarget {
    pub(super) found: ReplicaContainer,
    pub(super) node: NodeName,
    pub(super) location: Location,
}

/// The location of a container.
pub(super) enum Location {
    /// This node runs it.
    Here,
    /// Another node runs it.
    There(Box<RemoteNode>),
}

/// A connection to another node, and the header that names the operator.
pub(super) struct RemoteNode {
    pub(super) client: RelayClient<Channel>,
    pub(super) header: Option<pb::RelayHeader>,
}

/// A call of an operator who may make it.
pub(super) struct AuthorizedExec {
    membership: Arc<Membership>,
    who: Principal,
    /// The containers that can execute it, the best one first; never empty.
    candidates: Vec<ReplicaContainer>,
}

impl AuthorizedExec {
    /// Checks the permission of the operator, then finds the containers.
    pub(super) fn admit(
        api: &Api,
        who: Principal,
        selector: &ReplicaSelector,
    ) -> Result<Self, ApiError> {
        admission::permit_change(&who, selector.deployment())?;
        let (membership, state) = api.state()?;
        let candidates = selector.find(&state, membership.id)?;
        Ok(Self { membership, who, candidates })
    }

    /// Checks the permission of the operator, then finds a task, which need not have a container yet.
    pub(super) async fn admit_task(
        api: &Api,
        who: Principal,
        id: &ReplicaId,
    ) -> Result<Self, ApiError> {
        admission::permit_change(&who, &id.deployment)?;
        let membership = api.membership()?;
        let task = ReplicaContainer {
            replica: find_task(&membership, id).await?,
            container: String::new(),
        };
        Ok(Self { membership, who, candidates: vec![task] })
    }

    /// Returns the containers in turn.
    pub(super) fn targets<'a>(
        &'a self,
        api: &'a Api,
    ) -> impl Iterator<Item = Result<ExecTarget, ApiError>> + Send + 'a {
        self.candidates.iter().map(|found| self.target(api, found.clone()))
    }

    /// Returns the best container.
    pub(super) fn best(&self, api: &Api) -> Result<ExecTarget, ApiError> {
        self.targets(api).next().unwrap_or_else(|| {
            Err(ApiError::new(ErrorCode::Internal, "a target without a replica was admitted"))
        })
    }

    fn target(&self, api: &Api, found: ReplicaContainer) -> Result<ExecTarget, ApiError> {
        let state = self.membership.state.newest();
        let at = found.replica.node;
        let node = state.node(at).ok_or_else(|| {
            let name = state.node_name_of(&found.replica.id, at);
            let message =
                format!("node {name} of replica {} has left the cluster", found.replica.id);
            ApiError::new(ErrorCode::NodeUnreachable, message)
        })?;
        let name = node.name.clone();
        let location = if at == self.membership.id {
            Location::Here
        } else {
            let client = RelayClient::new(api.peers.channel(node)?);
            let header = relay::header(
                &self.membership.actor(&self.who),
                &found.replica.id,
                &found.container,
            );
            Location::There(Box::new(RemoteNode { client, header: Some(header) }))
        };
        Ok(ExecTarget { found, node: name, location })
    }

    /// Writes the call to the audit log before it is executed. If that fails, nothing is executed. The arguments of a
    /// command must not be included: they may be secret.
    ///
    /// Without a leader, only callers on this host may act on its containers. They can do so without JACO, too. Their
    /// call is written to the audit log as soon as there is a leader again.
    pub(super) async fn note(
        &self,
        api: &Api,
        target: &ExecTarget,
        facts: impl IntoIterator<Item = (&'static str, String)>,
    ) -> Result<(), ApiError> {
        let mut payload: BTreeMap<String, String> =
            facts.into_iter().map(|(key, value)| (key.to_owned(), value)).collect();
        payload.insert("replica".to_owned(), target.found.replica.id.to_string());
        payload.insert("on".to_owned(), target.node.to_string());
        let record = RecordAudit { kind: AuditKind::Exec, payload };
        let command = Command::RecordAudit(record.clone());
        // The first attempt may still succeed after its error.
        let id = uuid::Uuid::new_v4().to_string();
        let Err(error) = self.membership.submit(&self.who, &id, command).await else {
            return Ok(());
        };
        let has_leader = !matches!(
            error.code,
            ErrorCode::NoLeader | ErrorCode::QuorumLost | ErrorCode::ClusterRestored
        );
        let is_local =
            self.who.identity == Identity::local() && matches!(target.location, Location::Here);
        if has_leader || !is_local {
            return Err(error);
        }
        self.note_later(api, id, record);
        Ok(())
    }

    /// Writes a call to the audit log when the state changes next, because the cluster has a leader then.
    fn note_later(&self, api: &Api, id: String, mut record: RecordAudit) {
        tracing::warn!(
            payload = ?record.payload,
            "executing a call that is not in the audit log yet"
        );
        record.payload.insert("called_at".to_owned(), api.clock.now().to_string());
        let membership = Arc::clone(&self.membership);
        let who = self.who.clone();
        let stopping = api.stopping.clone();
        api.streams.spawn(async move {
            let mut state = membership.state.subscribe();
            let recording = async {
                while state.changed().await.is_ok() {
                    let command = Command::RecordAudit(record.clone());
                    if membership.submit(&who, &id, command).await.is_ok() {
                        return;
                    }
                }
            };
            stopping.run_until_cancelled(recording).await;
        });
    }
}
