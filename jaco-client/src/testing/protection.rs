//! The exposure of the fake cluster.

use jaco_model::{
    model::Exposure,
    pb::{self, protection_server::Protection},
};
use tonic::{Request, Response};

use super::{FakeCluster, services::Answer};

#[tonic::async_trait]
impl Protection for FakeCluster {
    /// Other commands only add a remark with it, so it is not recorded as a call.
    async fn assess(&self, _: Request<pb::AssessRequest>) -> Answer<pb::Exposure> {
        let exposure = self.edit_transfers(|tables| tables.exposure.clone());
        Ok(Response::new(exposure.unwrap_or_else(|| Exposure::default().into())))
    }

    async fn start_drills(
        &self,
        r: Request<pb::StartDrillsRequest>,
    ) -> Answer<pb::StartDrillsResponse> {
        let exposure = self.edit_transfers(|tables| tables.exposure.clone());
        let drills = exposure.unwrap_or_default().drills;
        let call = format!("start drills {}", r.get_ref().deployments.join(" "));
        self.answer(&r, call, |_| Ok(pb::StartDrillsResponse { drills }))
    }

    async fn try_target(&self, r: Request<pb::TryTargetRequest>) -> Answer<pb::TryTargetResponse> {
        let call = format!("try target {}", r.get_ref().target);
        self.answer(&r, call, |_| Ok(pb::TryTargetResponse {}))
    }

    async fn back_up_cluster(
        &self,
        r: Request<pb::BackUpClusterRequest>,
    ) -> Answer<pb::ScheduledBackup> {
        self.answer(&r, "back up cluster".to_owned(), |tables| {
            Ok(tables.backup_schedule.last.clone().unwrap_or_default())
        })
    }
}
