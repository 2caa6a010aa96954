//! The handle of a volume, with its calls to move and clone it.

use jaco_model::{
    error::{ApiError, ErrorCode},
    model::{CopyId, NodeName, TransferKind, VolumeDetails, VolumeId, VolumeTransfer},
    pb,
};

use super::{
    CloneOptions, MoveOptions, StartedTransfer,
    transfers::{name_hazards, new_request},
};
use crate::{Client, Error};

/// A volume of a cluster by its id, from [`Client::volume`].
///
/// - **A call that replaces data replaces the handle's volume.** The source of a clone or a restore
///   is an argument.
/// - `start_…` starts a transfer, which runs in the cluster and continues without the client.
/// - `plan_…` is the dry run: it checks and measures the same transfer, and changes nothing.
///
/// Calls fail with `volume_not_found` if the volume does not exist, unless they can create it. A
/// transfer that cannot work is refused with `disk_full` or `transfer_failed`, and
/// [`Error::subcode`] identifies the obstacle.
///
/// ```no_run
/// # async fn example(client: jaco_client::Client) -> Result<(), jaco_client::Error> {
/// use jaco_client::{MoveOptions, model::NodeName};
///
/// let data = client.volume("shop/data");
/// let options = MoveOptions::new().with_target_node(NodeName::new("node3")?);
/// println!("expected downtime: {}", data.plan_move(&options).await?.expected_downtime);
/// data.start_move(&options).await?.wait().await?;
/// # Ok(())
/// # }
/// ```
#[derive(Debug, Clone)]
pub struct VolumeHandle {
    pub(super) client: Client,
    pub(super) id: VolumeId,
}

/// # Handles of volumes
impl Client {
    /// Returns a handle with the calls for one volume. Makes no call.
    #[must_use]
    pub fn volume(&self, id: impl Into<VolumeId>) -> VolumeHandle {
        VolumeHandle { client: self.clone(), id: id.into() }
    }
}

/// # Read
impl VolumeHandle {
    /// Returns the volume's id.
    #[must_use]
    pub const fn id(&self) -> &VolumeId {
        &self.id
    }

    /// Returns the volume's state, size and users on each node that has it.
    ///
    /// # Errors
    /// `volume_not_found`.
    pub async fn details(&self) -> Result<Vec<VolumeDetails>, Error> {
        let id = self.id.as_str();
        let mut volumes = self.client.volume_details(true).await?;
        volumes.retain(|volume| volume.id == id || volume.summary.name == id);

        if volumes.is_empty() {
            let message = format!("there is no volume {id}");
            return Err(ApiError::new(ErrorCode::VolumeNotFound, message).into());
        }
        Ok(volumes)
    }
}

/// # Move and clone
impl VolumeHandle {
    /// Starts to move the volume to another node, with its services and their other volumes. If
    /// this move is already running, returns that transfer.
    ///
    /// # Errors
    /// The subcode `target_unsuitable` if no node can take the volume.
    pub async fn start_move(&self, options: &MoveOptions) -> Result<StartedTransfer, Error> {
        self.client.start_transfer(self.build_move(options)).await
    }

    /// Returns what [`start_move`](Self::start_move) would do.
    ///
    /// # Errors
    /// The same as the real call.
    pub async fn plan_move(&self, options: &MoveOptions) -> Result<VolumeTransfer, Error> {
        self.client.plan_transfer(self.build_move(options)).await
    }

    /// Starts to **replace this volume** with a point-in-time copy of `source`, or to create it.
    /// This volume's services restart, and its previous data stays for a week. If both have the
    /// same key, the other volumes to which the source's container writes are cloned with it.
    ///
    /// ```no_run
    /// # async fn example(client: jaco_client::Client) -> Result<(), jaco_client::Error> {
    /// let staging = client.volume("staging/data");
    /// staging.start_clone_from("shop/data", &Default::default()).await?.wait().await?;
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// The subcode `copy_not_found` if the options select a copy that does not contain `source`.
    pub async fn start_clone_from(
        &self,
        source: impl Into<VolumeId>,
        options: &CloneOptions,
    ) -> Result<StartedTransfer, Error> {
        let request = self.prepare_clone(source.into(), options).await?;
        self.client.start_transfer(request).await
    }

    /// Returns what [`start_clone_from`](Self::start_clone_from) would do.
    ///
    /// # Errors
    /// The same as the real call.
    pub async fn plan_clone_from(
        &self,
        source: impl Into<VolumeId>,
        options: &CloneOptions,
    ) -> Result<VolumeTransfer, Error> {
        let request = self.prepare_clone(source.into(), options).await?;
        self.client.plan_transfer(request).await
    }

    /// Cancels the newest running transfer of the volume.
    ///
    /// # Errors
    /// The same as [`TransferHandle::cancel`](crate::TransferHandle::cancel).
    pub async fn cancel_transfer(&self) -> Result<(), Error> {
        self.client.send_cancellation(self.id.as_str()).await
    }

    fn build_move(&self, options: &MoveOptions) -> pb::StartTransfersRequest {
        let MoveOptions { source_node, target_node } = options;
        pb::StartTransfersRequest {
            from: source_node.as_ref().map(NodeName::to_string),
            to: target_node.as_ref().map(NodeName::to_string),
            ..new_request(TransferKind::Move, Some(&self.id))
        }
    }

    async fn prepare_clone(
        &self,
        source: VolumeId,
        options: &CloneOptions,
    ) -> Result<pb::StartTransfersRequest, Error> {
        let CloneOptions { source_node, target_node, copy, only, allowed } = options;
        if let (Some(copy), Some(node)) = (copy, source_node) {
            self.check_node_of_copy(copy, node).await?;
        }

        Ok(pb::StartTransfersRequest {
            from: source_node.as_ref().map(NodeName::to_string),
            to: target_node.as_ref().map(NodeName::to_string),
            destination: Some(self.id.to_string()),
            copy: copy.as_ref().map(CopyId::to_string),
            only: *only,
            allow: name_hazards(allowed),
            ..new_request(TransferKind::Clone, Some(&source))
        })
    }

    /// Refuses a source node that does not have the selected copy. The request for a download
    /// has no source node, so the cluster cannot check that.
    pub(super) async fn check_node_of_copy(
        &self,
        id: &CopyId,
        from: &NodeName,
    ) -> Result<(), Error> {
        let copies = self.client.volume_copies().await?;

        // The request that follows reports an unknown copy.
        if let Some(copy) = copies.iter().find(|copy| copy.id == id.as_str())
            && copy.node != *from
        {
            let message =
                format!("the option `from` names {from}, but the copy {id} is on {}", copy.node);
            return Err(ApiError::new(ErrorCode::ValidationFailed, message).into());
        }
        Ok(())
    }
}
