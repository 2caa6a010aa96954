//! `jaco.v1.Networks`.

pub(super) mod diagnose;
pub(super) mod doctor;
pub(super) mod mesh;

use std::sync::Arc;

use jaco_model::{
    model::{ResourceKind, ResourceName},
    pb::{self, networks_server},
};
use jaco_state::summary;
use tonic::{Request, Response, Status};

use super::{Api, transport::gate::caller};
use crate::admission::VisibleDeployments;

/// Networks of deployments.
pub(crate) struct NetworkService(pub(crate) Arc<Api>);

#[tonic::async_trait]
impl networks_server::Networks for NetworkService {
    async fn list(
        &self,
        request: Request<pb::ListNetworksRequest>,
    ) -> Result<Response<pb::ListNetworksResponse>, Status> {
        let visible = VisibleDeployments::of(&caller(&request)?);
        let (_, state) = self.0.state()?;
        let mut networks = summary::networks(&state);
        networks.retain(|network| network.shared || visible.includes_part(&network.name));
        let users = state.resource_users();
        for network in &mut networks {
            // The owner of a network sees who has joined it.
            let claim = users.get(&ResourceName::new(ResourceKind::Network, &network.name));
            let is_owner = claim.is_some_and(|users| visible.includes(users.owner));
            network.services.retain(|service| is_owner || visible.includes_part(service));
        }
        let networks = networks.into_iter().map(Into::into).collect();
        Ok(Response::new(pb::ListNetworksResponse { networks }))
    }
}
