//! `jaco.v1.Upgrades`: upgrades of this node and of other members.
//!
//! [`OwnUpgrade`] is a trait for the part of the node that knows the other programs of its host. The caller was authorized
//! before. Which node is upgraded when is decided by `jaco cluster upgrade`.

use std::{sync::Arc, time::Duration};

use async_trait::async_trait;
pub use jaco_model::pb::upgrade_change_request::Change as UpgradeChange;
use jaco_model::{
    error::{ApiError, ErrorCode},
    model::{Actor, AuditType, Node, NodeUpgrade, Principal},
    pb::{self, relay_client::RelayClient, upgrades_server},
};
use jaco_state::{
    command::{Command, RecordAudit},
    state::payload,
};
use tonic::{Request, Response, Status};

use super::{
    Api, Membership, nodes::ask::with_time_limit, nodes::named, relay::relayed,
    transport::gate::caller,
};

/// Time limit for a node to report its status.
const STATUS_TIMEOUT: Duration = Duration::from_secs(2);
/// Time limit for a node to carry out a change. It waits for another program to take its request.
const CHANGE_TIMEOUT: Duration = Duration::from_secs(15);

/// Upgrades this node.
#[async_trait]
pub trait OwnUpgrade: Send + Sync {
    /// Returns the status of this node.
    ///
    /// # Errors
    /// When a file of the node cannot be read.
    fn status(&self) -> Result<NodeUpgrade, ApiError>;
    /// Changes this node. An upgrade has only begun when this returns.
    ///
    /// # Errors
    /// `upgrade_unavailable` when no program of its host upgrades the node; `conflict` while another upgrade is requested;
    /// `validation_failed`; or when a file of the node cannot be written.
    async fn change(&self, change: UpgradeChange) -> Result<(), ApiError>;
}

/// Shows and changes the upgrades of nodes.
pub(crate) struct UpgradeService(pub(crate) Arc<Api>);

#[tonic::async_trait]
impl upgrades_server::Upgrades for UpgradeService {
    async fn status(
        &self,
        request: Request<pb::UpgradeStatusRequest>,
    ) -> Result<Response<pb::NodeUpgrade>, Status> {
        let who = caller(&request)?;
        let (membership, state) = self.0.state()?;
        let node = named(&state, &request.into_inner().node)?;
        let by = membership.actor(&who);
        Ok(Response::new(ask(&self.0, &membership, &node, by, None).await?))
    }

    async fn change(
        &self,
        request: Request<pb::UpgradeChangeRequest>,
    ) -> Result<Response<pb::NodeUpgrade>, Status> {
        let who = caller(&request)?;
        crate::admission::permit_unlimited(&who)?;
        let (membership, state) = self.0.state()?;
        let pb::UpgradeChangeRequest { node, change } = request.into_inner();
        let node = named(&state, &node)?;
        let change = change.ok_or_else(|| {
            let message = "this node does not support the requested change";
            ApiError::new(ErrorCode::VersionMismatch, message)
        })?;
        let finishes = matches!(change, UpgradeChange::Finish(_));
        let by = membership.actor(&who);
        let status = ask(&self.0, &membership, &node, by, Some(change)).await?;
        if finishes {
            record_finish(&membership, &who, &status).await?;
        }
        Ok(Response::new(status))
    }
}

/// Changes a node, if there is a change, and returns its status: this node or another member.
async fn ask(
    api: &Api,
    membership: &Membership,
    node: &Node,
    by: Actor,
    change: Option<UpgradeChange>,
) -> Result<pb::NodeUpgrade, ApiError> {
    let limit = if change.is_some() { CHANGE_TIMEOUT } else { STATUS_TIMEOUT };
    let asked = async {
        if node.id == membership.id {
            return of_this_node(api, change).await;
        }
        let mut client = RelayClient::new(api.peers.channel(node)?);
        let change = pb::UpgradeChangeRequest { node: node.name.to_string(), change };
        let message = pb::RelayUpgrade { actor: Some(by.into()), change: Some(change) };
        let answer = client.upgrade(message).await;
        answer.map(Response::into_inner).map_err(|status| relayed(&node.name, status))
    };
    with_time_limit(limit, node, asked).await
}

/// Changes this node, if there is a change, and returns its status.
pub(super) async fn of_this_node(
    api: &Api,
    change: Option<UpgradeChange>,
) -> Result<pb::NodeUpgrade, ApiError> {
    let upgrades = api.founder.upgrades().ok_or_else(|| {
        let message = format!(
            "node {} is embedded in an application; upgrade that application instead",
            api.node
        );
        ApiError::new(ErrorCode::UpgradeUnavailable, message)
    })?;
    if let Some(change) = change {
        upgrades.change(change).await?;
    }
    upgrades.status().map(Into::into)
}

/// Records that a node cannot return to the version before any more.
async fn record_finish(
    membership: &Membership,
    who: &Principal,
    status: &pb::NodeUpgrade,
) -> Result<(), ApiError> {
    let payload = payload([("node", status.node.clone()), ("version", status.version.clone())]);
    let command = Command::RecordAudit(RecordAudit::new(AuditType::UpgradeFinished, payload));
    membership.submit(who, "", command).await?;
    Ok(())
}
