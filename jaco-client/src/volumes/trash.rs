//! Lists the trash, brings volumes back from it, and empties it.

use jaco_model::{
    model::{DeploymentName, TransferKind, VolumeCopy},
    pb::{self, volume_recovery_client::VolumeRecoveryClient},
};

use super::{
    RemoveVolumeOptions, StartedTransfer, UndeleteOptions, VolumeHandle, decode_all,
    removal::build_removal,
    transfers::{name_hazards, new_request},
};
use crate::{Client, Deleted, Error, call::request_id, retry::Idempotent};

/// # The trash
///
/// Deleted volumes stay on their node for a week, or until it runs out of space.
impl Client {
    /// Lists the deleted data that nodes still have, the oldest first.
    ///
    /// # Errors
    /// `version_mismatch` while some nodes are older than 0.1.3.
    pub async fn trash(&self) -> Result<Vec<VolumeCopy>, Error> {
        let response = self
            .call(Idempotent::Yes, &pb::ListTrashRequest {}, |c, r| async move {
                VolumeRecoveryClient::new(c).list_trash(r).await
            })
            .await?;
        decode_all(response.copies)
    }

    /// Fails if data that is meant for the trash would be deleted for good.
    pub(crate) async fn require_trash(&self) -> Result<(), Error> {
        self.refuse_old_cluster("there is no trash, and only a purge (`--purge`) deletes data")
            .await
    }

    /// Deletes a deployment with its volumes **and its trash, for good**. Its backups stay.
    ///
    /// # Errors
    /// `deployment_not_found`, or `permission_denied` unless the caller is an administrator.
    pub async fn purge(&self, deployment: &DeploymentName) -> Result<Deleted, Error> {
        let request = pb::DeleteRequest {
            deployment: deployment.to_string(),
            volumes: true,
            request_id: request_id(),
        };
        let response = self
            .call(Idempotent::Yes, &request, |c, r| async move {
                VolumeRecoveryClient::new(c).purge_deployment(r).await
            })
            .await?;
        Ok(Deleted { volumes: response.volumes })
    }
}

/// # Undelete and purge
impl VolumeHandle {
    /// Starts to bring the volume back from the trash, with the others that were deleted with it on
    /// its node. The next deploy mounts them. A spare or a copy in the trash comes back only if
    /// the options name it.
    ///
    /// # Errors
    /// The subcode `copy_not_found`, or `confirmation_required` if the volume exists again.
    pub async fn start_undelete(
        &self,
        options: &UndeleteOptions,
    ) -> Result<StartedTransfer, Error> {
        let UndeleteOptions { copy, allowed } = options;
        let request = pb::StartTransfersRequest {
            trash: true,
            copy: copy.as_ref().map(ToString::to_string),
            allow: name_hazards(allowed),
            ..new_request(TransferKind::Restore, Some(&self.id))
        };
        self.client.start_transfer(request).await
    }

    /// Removes the volume like [`remove`](Self::remove), and deletes **its data and its trash for
    /// good**. The handle may also name a copy.
    ///
    /// # Errors
    /// Those of `remove`, or `permission_denied` unless the caller is an administrator.
    pub async fn purge(&self, options: &RemoveVolumeOptions) -> Result<(), Error> {
        let request = build_removal(self.id.as_str(), options);
        self.client
            .call(Idempotent::Yes, &request, |c, r| async move {
                VolumeRecoveryClient::new(c).purge_volume(r).await
            })
            .await?;
        Ok(())
    }
}
