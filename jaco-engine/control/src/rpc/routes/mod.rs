//! `jaco.v1.Routes`.

pub(super) mod headers;
pub(super) mod serving;

use std::sync::Arc;

use futures::FutureExt as _;
use jaco_model::{
    error::{ApiError, ErrorCode},
    model::{
        Node, NodeRoutes, Principal, ResourceKind, ResourceName, RouteOptions, StoredRoute,
        StoredRoutes,
    },
    pb::{self, route_report, routes_server},
};
use jaco_state::{state::State, summary};
use tonic::{Request, Response, Status};

use super::{
    Api, Membership,
    transport::{
        gate::caller,
        stream::{Answers, answers},
    },
};
use crate::admission::{VisibleDeployments, permit_read};

/// Routes of domains.
pub(crate) struct RouteService(pub(crate) Arc<Api>);

#[tonic::async_trait]
impl routes_server::Routes for RouteService {
    type InspectStream = Answers<pb::RouteReport>;

    async fn inspect(
        &self,
        request: Request<pb::InspectRouteRequest>,
    ) -> Result<Response<Self::InspectStream>, Status> {
        let who = caller(&request)?;
        let visible = VisibleDeployments::of(&who);
        let (membership, state) = self.0.state()?;
        let domain = request.into_inner().domain.to_ascii_lowercase();
        let mut stored = summary::stored_routes(&state, &domain).ok_or_else(|| {
            ApiError::new(ErrorCode::RouteNotFound, format!("no route has domain {domain}"))
        })?;
        restrict(&state, &membership, &who, &mut stored)?;
        let nodes: Vec<_> = state.nodes().cloned().collect();
        let here = Arc::clone(&self.0);
        Ok(answers(&self.0, move |reader| {
            Box::pin(async move {
                reader.send(report(route_report::Message::Stored(stored.into()))).await?;
                let visible_row = |mut row: NodeRoutes| {
                    if let Some(served) = &mut row.served {
                        served.routes.retain(|r| visible.includes(&r.deployment));
                    }
                    report(route_report::Message::Node(row.into()))
                };
                let rows = nodes.iter().map(|node| of_node(&here, &membership, node, &domain));
                reader.send_when_ready(rows.map(|row| row.map(&visible_row)).collect()).await
            })
        }))
    }
}

/// Reduces the routes of a domain to what a caller may know. The owner of the domain sees the routes of other deployments too,
/// but without their options.
fn restrict(
    state: &State,
    membership: &Membership,
    who: &Principal,
    stored: &mut StoredRoutes,
) -> Result<(), ApiError> {
    let visible = VisibleDeployments::of(who);
    let users =
        state.resource_users().remove(&ResourceName::new(ResourceKind::Domain, &stored.domain));
    if let Some(owner) = users.map(|users| users.owner).filter(|owner| !visible.includes(owner)) {
        stored.routes.retain(|route| visible.includes(&route.deployment));
        if stored.routes.is_empty() {
            permit_read(who, owner)?;
        }
    }
    let headers = headers::HeaderView::new(who, &membership.keyring);
    for StoredRoute { deployment, route } in &mut stored.routes {
        if !visible.includes(deployment) {
            route.options = RouteOptions::default();
        }
        headers.show_route(deployment, route);
    }
    Ok(())
}

fn report(message: route_report::Message) -> pb::RouteReport {
    pb::RouteReport { message: Some(message) }
}

/// Compares what one node serves with what it should serve by the newest state.
async fn of_node(api: &Api, membership: &Membership, node: &Node, domain: &str) -> NodeRoutes {
    match serving::of_node(api, membership, node, Some(domain)).await {
        Ok(served) => {
            let wanted = summary::to_serve(&membership.state.newest(), node, domain);
            summary::compare(node, &wanted, served)
        }
        Err(error) => summary::not_reached(node, error.message),
    }
}
