//! The mesh status and the mesh key of a node, on this node and on other members.
//!
//! [`OwnMesh`] is a trait for the part of the node that has the device and the key. The caller was authorized before.

use std::time::Duration;

use async_trait::async_trait;
use jaco_model::{
    error::ApiError,
    model::{Actor, MeshKeyRotation, MeshStatus, Node},
    pb::{self, relay_client::RelayClient},
};
use tonic::Response;

use crate::rpc::{Api, Membership, nodes::ask::with_time_limit, relay::relayed};

/// Time limit for a node to report the status of its tunnels.
const STATUS_TIMEOUT: Duration = Duration::from_secs(2);
/// Time limit for a node to replace its key.
const ROTATION_TIMEOUT: Duration = Duration::from_secs(18);

/// This node's end of the mesh.
#[async_trait]
pub trait OwnMesh: Send + Sync {
    /// Returns its present status.
    ///
    /// # Errors
    /// `validation_failed` when this node has no mesh, or the error of the device.
    async fn status(&self) -> Result<MeshStatus, ApiError>;
    /// Replaces its private key on behalf of `by`, and waits until the tunnels use the new one.
    ///
    /// # Errors
    /// `validation_failed` when this node has no mesh. `no_leader` when the cluster does not accept the new key: the
    /// former one stays in use until it does.
    async fn rotate_key(&self, by: Actor) -> Result<MeshKeyRotation, ApiError>;
}

/// Returns the mesh status of a node: this one or another member.
pub(in crate::rpc) async fn status(
    api: &Api,
    membership: &Membership,
    node: &Node,
) -> Result<pb::MeshStatus, ApiError> {
    let asked = async {
        if node.id == membership.id {
            return api.mesh.status().await.map(Into::into);
        }
        let mut client = RelayClient::new(api.peers.channel(node)?);
        let answer = client.mesh(pb::RelayMesh {}).await;
        answer.map(Response::into_inner).map_err(|status| relayed(&node.name, status))
    };
    with_time_limit(STATUS_TIMEOUT, node, asked).await
}

/// Replaces the mesh key of a node: this one or another member.
pub(in crate::rpc) async fn rotate_key(
    api: &Api,
    membership: &Membership,
    node: &Node,
    by: Actor,
) -> Result<pb::MeshKeyRotation, ApiError> {
    let asked = async {
        if node.id == membership.id {
            return api.mesh.rotate_key(by).await.map(Into::into);
        }
        let mut client = RelayClient::new(api.peers.channel(node)?);
        let answer =
            client.rotate_mesh_key(pb::RelayRotateMeshKey { actor: Some(by.into()) }).await;
        answer.map(Response::into_inner).map_err(|status| relayed(&node.name, status))
    };
    with_time_limit(ROTATION_TIMEOUT, node, asked).await
}
