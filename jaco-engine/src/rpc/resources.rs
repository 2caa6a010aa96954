//! `jaco.v1.Resources`.

use std::sync::Arc;

use jaco_api::pb::{self, resources_server};
use tonic::{Request, Response, Status};

use super::{Api, gate::caller};
use crate::{
    admission::{self, VisibleDeployments},
    summary,
};

/// Volumes and published ports of deployments.
pub(crate) struct ResourceService(pub(crate) Arc<Api>);

#[tonic::async_trait]
impl resources_server::Resources for ResourceService {
    async fn volumes(
        &self,
        request: Request<pb::ListVolumesRequest>,
    ) -> Result<Response<pb::ListVolumesResponse>, Status> {
        let visible = VisibleDeployments::of(&caller(&request)?);
        let (_, state) = self.0.state()?;
        let mut volumes = summary::volumes(&state);
        volumes.retain(|volume| visible.includes(&volume.deployment));
        let volumes = volumes.into_iter().map(Into::into).collect();
        Ok(Response::new(pb::ListVolumesResponse { volumes }))
    }

    async fn remove_volume(
        &self,
        request: Request<pb::RemoveVolumeRequest>,
    ) -> Result<Response<pb::RemoveVolumeResponse>, Status> {
        let who = caller(&request)?;
        let pb::RemoveVolumeRequest { name, force, request_id } = request.into_inner();
        let (membership, state) = self.0.state()?;
        for (node, command) in admission::remove_volume(&state, &who, &name, force)? {
            // A repeated request repeats the command for each node.
            let id = match request_id.as_str() {
                "" => String::new(),
                id => format!("{id}/{node}"),
            };
            membership.submit(&who, &id, command).await?;
        }
        Ok(Response::new(pb::RemoveVolumeResponse {}))
    }

    async fn ports(
        &self,
        request: Request<pb::ListPortsRequest>,
    ) -> Result<Response<pb::ListPortsResponse>, Status> {
        let visible = VisibleDeployments::of(&caller(&request)?);
        let (_, state) = self.0.state()?;
        let mut ports = summary::ports(&state);
        ports.retain(|port| visible.includes(&port.deployment));
        let ports = ports.into_iter().map(Into::into).collect();
        Ok(Response::new(pb::ListPortsResponse { ports }))
    }
}
