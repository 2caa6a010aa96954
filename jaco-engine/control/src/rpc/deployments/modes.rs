//! `jaco.v1.DeploymentModes`.

use std::{net::IpAddr, sync::Arc};

use ipnet::IpNet;
use jaco_model::{
    convert::{InvalidMessage, parse},
    error::ApiError,
    model::{DeploymentName, PreviewSpec, Principal, Span},
    pb::{self, deployment_modes_server::DeploymentModes},
};
use jaco_state::command::UpdateMode;
use tonic::{Request, Response, Status};

use super::port_reports::wait_for_port_reports;
use crate::{
    admission,
    rpc::{Api, transport::gate::caller},
};

const MAX_ALLOWED_RANGES: usize = 1000;

pub(crate) struct ModeService(pub(crate) Arc<Api>);

impl ModeService {
    async fn submit(
        &self,
        who: &Principal,
        deployment: &DeploymentName,
        request_id: &str,
        change: UpdateMode,
    ) -> Result<Response<pb::SetModeResponse>, Status> {
        admission::permit_change(who, deployment)?;
        let membership = self.0.membership()?;

        membership.submit(who, request_id, change.into()).await?;
        // A script may start a migration next, so every node must already show the page.
        wait_for_port_reports(&self.0, &membership, deployment.as_str()).await;
        Ok(Response::new(pb::SetModeResponse {}))
    }
}

/// Parses the addresses and CIDR ranges that still reach an application during its maintenance.
fn parse_allowed(entries: &[String]) -> Result<Vec<IpNet>, ApiError> {
    let invalid = || {
        let problem = format!(
            "must be up to {MAX_ALLOWED_RANGES} addresses or CIDR ranges, such as 10.0.0.0/8"
        );
        ApiError::from(InvalidMessage::new("allow", problem))
    };
    if entries.len() > MAX_ALLOWED_RANGES {
        return Err(invalid());
    }

    let parse_entry = |entry: &String| match entry.parse::<IpAddr>() {
        Ok(address) => Ok(address.to_canonical().into()),
        Err(_) => entry.parse().map_err(|_| invalid()),
    };
    entries.iter().map(parse_entry).collect()
}

#[tonic::async_trait]
impl DeploymentModes for ModeService {
    async fn set_maintenance(
        &self,
        request: Request<pb::SetMaintenanceRequest>,
    ) -> Result<Response<pb::SetModeResponse>, Status> {
        let who = caller(&request)?;
        let message = request.into_inner();
        let name: DeploymentName =
            parse("deployment", &message.deployment).map_err(ApiError::from)?;
        let allowed = parse_allowed(&message.allow)?;

        let change = UpdateMode::Maintain(name.clone(), message.on.then_some(allowed));
        self.submit(&who, &name, &message.request_id, change).await
    }

    async fn reserve_preview(
        &self,
        request: Request<pb::ReservePreviewRequest>,
    ) -> Result<Response<pb::SetModeResponse>, Status> {
        let who = caller(&request)?;
        let message = request.into_inner();
        let of = parse("of", &message.of).map_err(ApiError::from)?;
        let preview = PreviewSpec::new(of, &message.name, Span(message.ttl_ms))?;

        let change = UpdateMode::Reserve(preview.clone());
        self.submit(&who, &preview.deployment, &message.request_id, change).await
    }
}
