//! Removes and forgets volumes, and removes copies.

use jaco_model::{
    error::{ApiError, ErrorCode, ErrorSubcode},
    model::{CopyId, NodeName, VolumeDetails, VolumeId},
    pb,
};

use super::{ForgetVolumeOptions, RemoveVolumeOptions, VolumeHandle, decode_all, resources};
use crate::{Client, Error, call::request_id, retry::Idempotent};

/// Returns the engine name of the only volume of an older node for which this client derives `id`.
fn find_by_derived_id(
    mut volumes: Vec<pb::VolumeSummary>,
    id: &VolumeId,
) -> Result<Option<String>, Error> {
    volumes.retain(|volume| volume.id.is_empty());
    let derived: Vec<VolumeDetails> = decode_all(volumes)?;

    let matching = derived.into_iter().filter(|volume| volume.id == id.as_str());
    let mut names: Vec<_> = matching.map(|volume| volume.summary.name).collect();
    names.dedup();
    if names.len() > 1 {
        return Ok(None);
    }
    Ok(names.pop())
}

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
    /// `conflict` with the reason why it is needed. `version_mismatch` if the options select a
    /// node, and the nodes are older than 0.1.2.
    pub async fn remove(&self, options: &RemoveVolumeOptions) -> Result<(), Error> {
        let client = &self.client;

        // An older node ignores `node` and would delete the volume everywhere. Only its list
        // reveals its version.
        if options.node.is_some() {
            let volumes = client.list_volumes(false).await?;
            if volumes.iter().any(|volume| volume.id.is_empty()) {
                let message =
                    "this node cannot remove a volume from only one node; nothing was removed";
                return Err(ApiError::new(ErrorCode::VersionMismatch, message).into());
            }
        }

        let Err(error) = client.send_removal(self.id.as_str(), options).await else {
            return Ok(());
        };

        // Nodes before 0.1.2 do not know the ids that `volume_details` derives for their volumes.
        if error.code() == Some(ErrorCode::VolumeNotFound)
            && options.node.is_none()
            && self.id.as_str().contains('/')
            && let Some(name) = find_by_derived_id(client.list_volumes(false).await?, &self.id)?
        {
            return client.send_removal(&name, options).await;
        }
        Err(error)
    }

    /// Removes the record of the volume, and deletes no data. A service that waits for the volume
    /// starts with an empty volume.
    ///
    /// # Errors
    /// `version_mismatch` for nodes before 0.1.2.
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
