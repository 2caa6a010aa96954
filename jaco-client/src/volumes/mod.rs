//! The calls for volumes, their copies, their backups and their transfers.
//!
//! `Client` has the calls for the whole cluster, [`VolumeHandle`] those for one volume, and
//! [`TransferHandle`] those for one transfer.

mod applications;
mod archives;
mod backups;
mod handle;
mod options;
mod removal;
mod transfer_handle;
mod transfer_updates;
mod transfers;
mod trash;

use jaco_model::{
    model::{NodeName, VolumeCopy, VolumeDetails},
    pb::{self, resources_client::ResourcesClient},
};
use tonic::transport::Channel;

pub use self::{
    applications::DeploymentRestoreOptions,
    archives::VolumeExport,
    handle::VolumeHandle,
    options::{
        CloneOptions, DumpOptions, EvacuateOptions, ExportOptions, ForgetVolumeOptions,
        ImportOptions, MoveOptions, PromoteOptions, RemoveVolumeOptions, RestoreOptions,
        UndeleteOptions, VolumeBackupOptions,
    },
    transfer_handle::{StartedTransfer, TransferHandle},
};
use crate::{
    Client, Error,
    call::{MAX_MESSAGE_BYTES, request_id},
    retry::Idempotent,
};

pub(crate) fn resources(channel: Channel) -> ResourcesClient<Channel> {
    ResourcesClient::new(channel).max_decoding_message_size(MAX_MESSAGE_BYTES)
}

/// Converts the messages of a response to the model.
fn decode_all<M, T>(messages: Vec<M>) -> Result<Vec<T>, Error>
where
    T: TryFrom<M, Error: std::error::Error + Send + Sync + 'static>,
{
    messages.into_iter().map(|message| T::try_from(message).map_err(Error::answer)).collect()
}

/// # Volumes
///
/// [`volume`](Self::volume) returns a handle with the calls for one volume.
impl Client {
    /// Lists every volume on every node with the name that people know, its kind, state and users.
    /// With `measure`, the nodes are asked for the sizes and whether the volumes still exist, which
    /// takes longer.
    ///
    /// # Errors
    /// When no node responds.
    pub async fn volume_details(&self, measure: bool) -> Result<Vec<VolumeDetails>, Error> {
        let request = pb::ListVolumesRequest { measure };
        let response = self
            .call(Idempotent::Yes, &request, |c, r| async move { resources(c).volumes(r).await })
            .await?;
        decode_all(response.volumes)
    }

    /// Lists the copies of volumes.
    ///
    /// # Errors
    /// When no node responds.
    pub async fn volume_copies(&self) -> Result<Vec<VolumeCopy>, Error> {
        decode_all(self.list_transfers(false).await?.copies)
    }

    /// Records that volumes are on a node; each name is an [id](VolumeDetails::id) or a name in the
    /// container engine. The cluster checks that the node has the volumes, moves their services
    /// there, and keeps the previous copies as spares. No data is copied.
    ///
    /// # Errors
    /// `volume_not_found`, `unknown_node`.
    pub async fn adopt_volumes(
        &self,
        names: &[impl AsRef<str>],
        node: &NodeName,
    ) -> Result<(), Error> {
        let request = pb::AdoptVolumesRequest {
            names: names.iter().map(|name| name.as_ref().to_owned()).collect(),
            node: node.to_string(),
            request_id: request_id(),
        };
        self.call(
            Idempotent::Yes,
            &request,
            |c, r| async move { resources(c).adopt_volumes(r).await },
        )
        .await?;
        Ok(())
    }
}
