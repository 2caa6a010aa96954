//! Records requests for maintenance and previews.

use jaco_model::pb::{
    ReservePreviewRequest, SetMaintenanceRequest, SetModeResponse,
    deployment_modes_server::DeploymentModes,
};
use tonic::{Request, Response, Status};

use super::FakeCluster;

#[tonic::async_trait]
impl DeploymentModes for FakeCluster {
    async fn set_maintenance(
        &self,
        r: Request<SetMaintenanceRequest>,
    ) -> Result<Response<SetModeResponse>, Status> {
        let SetMaintenanceRequest { deployment, on, allow, .. } = r.get_ref();
        self.answer(&r, format!("maintenance {deployment} {on} {allow:?}"), |_| {
            Ok(SetModeResponse {})
        })
    }

    async fn reserve_preview(
        &self,
        r: Request<ReservePreviewRequest>,
    ) -> Result<Response<SetModeResponse>, Status> {
        self.answer(&r, format!("reserve preview {}", r.get_ref().name), |_| Ok(SetModeResponse {}))
    }
}
