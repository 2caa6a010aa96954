//! Starts, plans, lists and cancels transfers.

use jaco_model::{
    error::ErrorSubcode,
    model::{Hazard, NodeName, TransferKind, VolumeId, VolumeTransfer},
    pb::{
        self, volume_recovery_client::VolumeRecoveryClient,
        volume_transfers_client::VolumeTransfersClient,
    },
};

use super::{EvacuateOptions, StartedTransfer, decode_all};
use crate::{Client, Error, call::request_id, retry::Idempotent};

/// Returns the request for a transfer without options.
pub(super) fn new_request(
    kind: TransferKind,
    volume: Option<&VolumeId>,
) -> pb::StartTransfersRequest {
    pb::StartTransfersRequest {
        kind: kind.to_string(),
        volume: volume.map(VolumeId::to_string),
        request_id: request_id(),
        ..pb::StartTransfersRequest::default()
    }
}

fn build_evacuation(node: &NodeName, options: &EvacuateOptions) -> pb::StartTransfersRequest {
    let EvacuateOptions { target_node } = options;
    pb::StartTransfersRequest {
        from: Some(node.to_string()),
        to: target_node.as_ref().map(NodeName::to_string),
        ..new_request(TransferKind::Move, None)
    }
}

pub(crate) fn name_hazards(hazards: &[Hazard]) -> Vec<String> {
    hazards.iter().map(ToString::to_string).collect()
}

fn take_only(mut transfers: Vec<VolumeTransfer>) -> Result<VolumeTransfer, Error> {
    transfers.pop().ok_or_else(|| Error::answer("it contains no transfer"))
}

/// # Transfers of volumes
///
/// [`transfer`](Self::transfer) returns a handle with the calls for one transfer.
impl Client {
    /// Lists the running and recent transfers, the oldest first.
    ///
    /// # Errors
    /// When no node responds.
    pub async fn transfers(&self) -> Result<Vec<VolumeTransfer>, Error> {
        decode_all(self.list_transfers(true).await?.transfers)
    }

    /// Starts to move all volumes off a node, one group at a time. The node is not cordoned.
    ///
    /// # Errors
    /// The same as [`VolumeHandle::start_move`](crate::VolumeHandle::start_move). Nothing moves
    /// then.
    pub async fn start_evacuation(
        &self,
        node: &NodeName,
        options: &EvacuateOptions,
    ) -> Result<Vec<StartedTransfer>, Error> {
        let moves = self.send_transfers(build_evacuation(node, options)).await?;
        Ok(moves.into_iter().map(|accepted| StartedTransfer::new(self, accepted)).collect())
    }

    /// Returns what [`start_evacuation`](Self::start_evacuation) would do, and changes nothing.
    ///
    /// # Errors
    /// The same as the real call.
    pub async fn plan_evacuation(
        &self,
        node: &NodeName,
        options: &EvacuateOptions,
    ) -> Result<Vec<VolumeTransfer>, Error> {
        self.plan_transfers(build_evacuation(node, options)).await
    }

    pub(super) async fn start_transfer(
        &self,
        request: pb::StartTransfersRequest,
    ) -> Result<StartedTransfer, Error> {
        let accepted = take_only(self.send_transfers(request).await?)?;
        Ok(StartedTransfer::new(self, accepted))
    }

    pub(super) async fn plan_transfer(
        &self,
        request: pb::StartTransfersRequest,
    ) -> Result<VolumeTransfer, Error> {
        take_only(self.plan_transfers(request).await?)
    }

    /// Makes a dry run.
    pub(super) async fn plan_transfers(
        &self,
        request: pb::StartTransfersRequest,
    ) -> Result<Vec<VolumeTransfer>, Error> {
        self.send_transfers(pb::StartTransfersRequest { dry_run: true, ..request }).await
    }

    pub(super) async fn send_transfers(
        &self,
        request: pb::StartTransfersRequest,
    ) -> Result<Vec<VolumeTransfer>, Error> {
        let response = self
            .call(Idempotent::Yes, &request, |c, r| async move {
                VolumeRecoveryClient::new(c).start(r).await
            })
            .await?;
        decode_all(response.transfers)
    }

    /// Cancels the transfer with this id, or the running transfer of the volume with this id.
    pub(super) async fn send_cancellation(&self, id: &str) -> Result<(), Error> {
        let request = pb::CancelTransferRequest { id: id.to_owned(), request_id: request_id() };
        self.call(Idempotent::Yes, &request, |c, r| async move {
            VolumeTransfersClient::new(c).cancel(r).await
        })
        .await
        .map_err(|error| error.or_subcode(ErrorSubcode::TransferNotFound))?;
        Ok(())
    }

    /// Lists transfers and copies, and either the progress of transfers or the protection gaps.
    pub(super) async fn list_transfers(
        &self,
        progress: bool,
    ) -> Result<pb::ListTransfersResponse, Error> {
        self.call(Idempotent::Yes, &pb::ListTransfersRequest { progress }, |c, r| async move {
            VolumeTransfersClient::new(c).list(r).await
        })
        .await
    }
}
