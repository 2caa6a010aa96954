//! Routes of a domain: as stored in the cluster and as served by each node.

use futures::TryStreamExt as _;
use jaco_model::{
    model::{DeploymentName, NodeRoutes, RouteDetail, StoredRoutes},
    pb::{self, deployment_modes_client::DeploymentModesClient, route_report::Message},
};

use crate::{
    Client, Error,
    call::{MAX_MESSAGE_BYTES, request_id},
    retry::Idempotent,
};

/// # Routes
impl Client {
    /// Returns the stored routes of a domain and those that each node serves, sorted by node. The empty domain selects
    /// the routes for every name. A node that does not answer within two seconds has a row that says so.
    ///
    /// # Errors
    /// `route_not_found` when no route has the domain.
    pub async fn route(&self, domain: &str) -> Result<RouteDetail, Error> {
        let request = pb::InspectRouteRequest { domain: domain.to_owned() };
        let reports = self
            .call(Idempotent::Yes, &request, |c, r| async move {
                pb::routes_client::RoutesClient::new(c)
                    .max_decoding_message_size(MAX_MESSAGE_BYTES)
                    .inspect(r)
                    .await
            })
            .await?;
        let reports: Vec<pb::RouteReport> = reports.try_collect().await?;
        let mut stored = None;
        let mut nodes = Vec::new();
        for report in reports {
            match report.message {
                Some(Message::Stored(row)) => {
                    stored = Some(StoredRoutes::try_from(row).map_err(Error::answer)?);
                }
                Some(Message::Node(row)) => {
                    nodes.push(NodeRoutes::try_from(row).map_err(Error::answer)?);
                }
                None => {}
            }
        }
        nodes.sort_by(|a, b| a.node.cmp(&b.node));
        let stored = stored.ok_or_else(|| Error::answer("no stored routes in the response"))?;
        Ok(RouteDetail { stored, nodes })
    }

    /// Makes the routes of a deployment respond with status 503 and its maintenance page, except to the clients in `allow`:
    /// addresses or CIDR ranges. Its services keep running, and its published ports stay open.
    ///
    /// # Errors
    /// `deployment_not_found`, `validation_failed`.
    pub async fn begin_maintenance(
        &self,
        deployment: &DeploymentName,
        allow: &[String],
    ) -> Result<(), Error> {
        self.set_maintenance(deployment, true, allow).await
    }

    /// Lets the routes of a deployment serve all clients again.
    ///
    /// # Errors
    /// `deployment_not_found`.
    pub async fn end_maintenance(&self, deployment: &DeploymentName) -> Result<(), Error> {
        self.set_maintenance(deployment, false, &[]).await
    }

    async fn set_maintenance(
        &self,
        deployment: &DeploymentName,
        on: bool,
        allow: &[String],
    ) -> Result<(), Error> {
        let request = pb::SetMaintenanceRequest {
            deployment: deployment.to_string(),
            on,
            allow: allow.to_vec(),
            request_id: request_id(),
        };
        self.call(Idempotent::Yes, &request, |c, r| async move {
            DeploymentModesClient::new(c).set_maintenance(r).await
        })
        .await?;
        Ok(())
    }
}
