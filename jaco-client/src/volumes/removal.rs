//! Removes and forgets volumes, and removes copies.

use jaco_model::{
    error::{ApiError, ErrorSubcode},
    model::{CopyId, NodeName},
    pb,
};

use super::{ForgetVolumeOptions, RemoveVolumeOptions, VolumeHandle, resources};
use crate::{Client, Error, call::request_id, retry::Idempotent};

pub(super) fn build_removal(name: &str, options: &RemoveVolumeOptions) -> pb::RemoveVolumeRequest {
    pb::RemoveVolumeRequest {
        name: name.to_owned(),
        force: options.force,
        request_id: request_id(),
        node: options.node.as_ref().map(NodeName::to_string).unwrap_or_default(),
    }
}

/// # Remove
impl VolumeHandle {
    /// Removes the volume if no service uses it, and moves its data to the [trash](Client::trash).
    /// Nodes that are down remove it later.
    ///
    /// # Errors
    /// `conflict` with the reason why it is needed, or `version_mismatch` if the cluster has no
    /// trash.
    pub async fn remove(&self, options: &RemoveVolumeOptions) -> Result<(), Error> {
        self.client.require_trash().await?;
        self.client.send_removal(self.id.as_str(), options).await
    }

    /// Removes the record of the volume, and deletes no data. A service that waits for the volume
    /// starts with an empty volume.
    ///
    /// # Errors
    /// `volume_not_found`.
    pub async fn forget(&self, options: &ForgetVolumeOptions) -> Result<(), Error> {
        let request = pb::ForgetVolumeRequest {
            name: self.id.to_string(),
            node: options.node.as_ref().map(NodeName::to_string).unwrap_or_default(),
            request_id: request_id(),
        };
        self.client
            .call(
                Idempotent::Yes,
                &request,
                |c, r| async move { resources(c).forget_volume(r).await },
            )
            .await?;
        Ok(())
    }
}

/// # Copies of volumes
impl Client {
    /// Removes a copy. One that may be the last of its data goes to the [trash](Self::trash).
    ///
    /// # Errors
    /// The subcode `copy_not_found`, or `conflict` while a transfer uses the copy.
    pub async fn remove_copy(&self, id: impl Into<CopyId>) -> Result<(), Error> {
        let id = id.into();

        // Volumes are removed by the same request, so the name of a volume must not reach it.
        let copies = self.volume_copies().await?;
        if !copies.iter().any(|copy| copy.id == id.as_str()) {
            let message = format!("there is no copy {id}");
            return Err(ApiError::from_subcode(ErrorSubcode::CopyNotFound, message).into());
        }

        self.require_trash().await?;
        self.send_removal(id.as_str(), &RemoveVolumeOptions::new()).await
    }

    async fn send_removal(&self, name: &str, options: &RemoveVolumeOptions) -> Result<(), Error> {
        let request = build_removal(name, options);
        self.call(
            Idempotent::Yes,
            &request,
            |c, r| async move { resources(c).remove_volume(r).await },
        )
        .await?;
        Ok(())
    }
}
