//! The trash and the backups of the fake cluster.

use jaco_api::pb::{
    self, volume_recovery_server::VolumeRecovery, volume_transfers_server::VolumeTransfers,
};
use tonic::Request;

use super::{FakeCluster, services::Answer};

#[tonic::async_trait]
impl VolumeRecovery for FakeCluster {
    async fn start(
        &self,
        r: Request<pb::StartTransfersRequest>,
    ) -> Answer<pb::StartTransfersResponse> {
        VolumeTransfers::start(self, r).await
    }
}
