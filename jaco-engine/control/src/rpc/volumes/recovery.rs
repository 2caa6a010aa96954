//! `jaco.v1.VolumeRecovery`.

use jaco_api::pb::{
    self, volume_recovery_server::VolumeRecovery, volume_transfers_server::VolumeTransfers,
};
use tonic::{Request, Response, Status};

use super::transfers::TransferService;

#[tonic::async_trait]
impl VolumeRecovery for TransferService {
    async fn start(
        &self,
        request: Request<pb::StartTransfersRequest>,
    ) -> Result<Response<pb::StartTransfersResponse>, Status> {
        VolumeTransfers::start(self, request).await
    }
}
