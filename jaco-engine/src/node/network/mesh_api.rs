//! Reports the status of this node's mesh interface and rotates its key.
//!
//! In: the device, the key and the newest state. Out: the status by node names, or a new key in use. This
//! module only waits for the change; [`MeshKeys`](super::mesh_key::MeshKeys) decides which key the device uses.

use std::{sync::Arc, time::Duration};

use async_trait::async_trait;
use jaco_control::rpc::{Membership, OwnMesh};
use jaco_model::{
    error::{ApiError, ErrorCode},
    model::{Actor, MeshKey, MeshKeyRotation, MeshStatus, NodeName, NodeNetworkConfig},
};
use jaco_state::state::State;
use tokio::{
    sync::{Mutex, watch},
    time::timeout,
};

use super::{mesh::Mesh, mesh_key::MeshKeyStore, mesh_status::build_mesh_status};

/// Maximum time until the replicated state contains a new key.
const KEY_ANNOUNCEMENT_TIMEOUT: Duration = Duration::from_secs(10);
/// Maximum time until the device uses the new key after that.
const KEY_ACTIVATION_TIMEOUT: Duration = Duration::from_secs(5);

/// Controls this node's mesh interface while the node is a member.
pub(crate) struct MeshController {
    pub(crate) mesh: Mesh,
    pub(crate) key: Arc<MeshKeyStore>,
    pub(crate) membership: Arc<Membership>,
    pub(crate) network_config: watch::Receiver<Option<Arc<NodeNetworkConfig>>>,
    /// The key that the device uses.
    pub(crate) device_key: watch::Receiver<Option<MeshKey>>,
    /// Allows one rotation at a time.
    pub(crate) rotation_lock: Mutex<()>,
}

/// Receives the controller from the member's tasks. `None` while the node is not a member.
pub(crate) type MeshControllerWatch = watch::Receiver<Option<Arc<MeshController>>>;

impl MeshController {
    /// Returns the current status.
    ///
    /// # Errors
    /// `internal` if the device does not answer.
    pub(crate) async fn status(&self) -> Result<MeshStatus, ApiError> {
        let peers = self.mesh.device.peers().await.map_err(|error| {
            let cause = std::error::Error::source(&error).map(ToString::to_string);
            let failed = ApiError::new(ErrorCode::Internal, error.to_string());
            cause.iter().fold(failed, |failed, cause| failed.with("cause", cause))
        })?;
        let network_config = self.network_config.borrow().clone();
        let own = self.device_key.borrow().unwrap_or_else(|| self.key.public());
        Ok(build_mesh_status(network_config.as_deref(), &self.mesh, own, &peers))
    }

    /// Creates a new key and waits until the device uses it. If an earlier rotation was interrupted before the
    /// cluster knew its key, this one continues with that key.
    async fn rotate(&self, by: Actor) -> Result<MeshKeyRotation, ApiError> {
        let _guard = self.rotation_lock.lock().await;
        let name = &self.membership.name;
        let mut state = self.membership.state.subscribe();
        // A node that has just joined may not have reported its key yet.
        let first_report =
            state.wait_until(|state| announced_key(state, &self.membership).is_some());
        let _ = timeout(KEY_ANNOUNCEMENT_TIMEOUT, first_report).await;
        let former = announced_key(&self.membership.state.newest(), &self.membership);
        let former = former.ok_or_else(|| {
            let message = format!("the cluster does not know the mesh key of {name} yet");
            ApiError::new(ErrorCode::Conflict, message)
        })?;
        if former == self.key.public() {
            self.key.rotate(by).await.map_err(|error| {
                let cause = std::error::Error::source(&error).map(ToString::to_string);
                let failed = ApiError::new(ErrorCode::Internal, error.to_string());
                cause.iter().fold(failed, |failed, cause| failed.with("cause", cause))
            })?;
        }
        let public_key = self.key.public();
        let announced =
            state.wait_until(|state| announced_key(state, &self.membership) == Some(public_key));
        if !matches!(timeout(KEY_ANNOUNCEMENT_TIMEOUT, announced).await, Ok(Ok(_))) {
            let message = format!(
                "{name} has a new mesh key, but the cluster did not confirm it within {} s",
                KEY_ANNOUNCEMENT_TIMEOUT.as_secs()
            );
            let hint = "the old key stays in use until then; no further command is needed";
            return Err(ApiError::new(ErrorCode::NoLeader, message).with("hint", hint));
        }
        let mut device_key = self.device_key.clone();
        let activated = device_key.wait_for(|device_key| *device_key == Some(public_key));
        if !matches!(timeout(KEY_ACTIVATION_TIMEOUT, activated).await, Ok(Ok(_))) {
            let message = format!("the mesh interface of {name} does not use its new key yet");
            let hint =
                format!("jacod retries automatically; `jaco doctor {name}` shows the status");
            return Err(ApiError::new(ErrorCode::Internal, message).with("hint", hint));
        }
        self.key.discard_former();
        Ok(MeshKeyRotation { node: name.clone(), former, public_key })
    }
}

/// Returns the key of this node in the replicated state.
fn announced_key(state: &State, membership: &Membership) -> Option<MeshKey> {
    Some(state.node(membership.id)?.facts.mesh.as_ref()?.public_key)
}

/// Answers the API's questions about this node's mesh.
pub(crate) struct NodeMesh {
    pub(crate) node: NodeName,
    /// False if the node has no mesh interface.
    pub(crate) meshed: bool,
    pub(crate) controller: MeshControllerWatch,
}

impl NodeMesh {
    fn controller(&self) -> Result<Arc<MeshController>, ApiError> {
        let hint = "`mesh: off` is in its jacod.yaml";
        if !self.meshed {
            let message = format!("node {} has no mesh", self.node);
            return Err(ApiError::new(ErrorCode::ValidationFailed, message).with("hint", hint));
        }
        self.controller.borrow().clone().ok_or_else(|| {
            let message = format!("the mesh of {} is not running at the moment", self.node);
            ApiError::new(ErrorCode::Conflict, message)
        })
    }
}

#[async_trait]
impl OwnMesh for NodeMesh {
    async fn status(&self) -> Result<MeshStatus, ApiError> {
        self.controller()?.status().await
    }
    async fn rotate_key(&self, by: Actor) -> Result<MeshKeyRotation, ApiError> {
        let controller = self.controller()?;
        // The rotation runs to its end, even if the caller disconnects.
        let rotation = tokio::spawn(async move { controller.rotate(by).await });
        rotation.await.unwrap_or_else(|error| {
            let message = "the key rotation was aborted";
            Err(ApiError::new(ErrorCode::Internal, message).with("cause", error))
        })
    }
}
