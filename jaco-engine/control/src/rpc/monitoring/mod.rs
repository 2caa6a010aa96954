//! `jaco.v1.Monitoring`, `jaco.v1.Notifications` and `jaco.v1.Troubleshooting`.

mod dry_run;
mod history;
pub(super) mod notifications;
pub(super) mod problems;
pub(super) mod remedies;
mod troubleshooting;

use std::sync::Arc;

use async_trait::async_trait;
use futures::{future::join_all, stream::BoxStream};
use jaco_model::{
    error::{ApiError, ErrorCode},
    model::{Notification, NotificationChannel, UsageHistory},
    pb::{self, monitoring_server::Monitoring},
};
use jaco_state::{state::State, summary};
use tonic::{Request, Response, Status};

use super::{Api, transport::gate::caller};
use crate::admission::VisibleDeployments;

/// What a node has recorded, and its way to the targets of notifications.
#[async_trait]
pub trait OwnMonitoring: Send + Sync {
    /// Returns the usage of this node and of its share of the services.
    ///
    /// # Errors
    /// Fails if the node keeps no history.
    fn read_history(&self, request: &pb::UsageHistoryRequest) -> Result<UsageHistory, ApiError>;

    /// Returns the lines of removed containers, ordered by time. The last message may have a gap.
    fn read_archive(&self, request: pb::LogsRequest) -> BoxStream<'static, pb::RelayLines>;

    /// Checks a channel without using it, and returns its host.
    ///
    /// # Errors
    /// `validation_failed`.
    fn check_channel(&self, channel: &NotificationChannel) -> Result<String, ApiError>;

    /// Sends a message in the name of the cluster with this state.
    async fn notify(
        &self,
        state: &State,
        channel: &NotificationChannel,
        message: &Notification,
    ) -> Result<(), ApiError>;
}

pub(crate) struct MonitoringService(pub(crate) Arc<Api>);

#[async_trait]
impl Monitoring for MonitoringService {
    async fn problems(
        &self,
        request: Request<pb::ProblemsRequest>,
    ) -> Result<Response<pb::ProblemsResponse>, Status> {
        let who = caller(&request)?;
        Ok(Response::new(problems::respond(&self.0, &who, request.get_ref()).await?))
    }

    async fn explain(
        &self,
        request: Request<pb::ExplainRequest>,
    ) -> Result<Response<pb::ExplainResponse>, Status> {
        let who = caller(&request)?;
        let visible = VisibleDeployments::of(&who);
        let name = &request.get_ref().name;

        let symptoms = problems::list_current(&self.0, &who).await?;
        let mut problems: Vec<_> = symptoms.into_iter().map(|symptom| symptom.problem).collect();
        join_all(
            problems.iter_mut().map(|problem| remedies::check_remedies(&self.0, &who, problem)),
        )
        .await;

        let state = self.0.membership()?.subscribe_to_local_view().newest();
        let now = self.0.clock.now();
        let found = summary::explain(&state, name, &problems, now, |name| visible.includes(name));
        if found.is_empty() {
            let error = ApiError::new(
                ErrorCode::DeploymentNotFound,
                format!(
                    "no deployment, service, replica, route, volume or node is called {name:.200}"
                ),
            );
            let hint = "names look like shop, shop/web, shop.web.1, shop.example.com or shop/data; \
                        `jaco status` lists them";
            return Err(error.with("hint", hint).into());
        }
        Ok(Response::new(pb::ExplainResponse {
            explanations: found.into_iter().map(Into::into).collect(),
        }))
    }

    async fn history(
        &self,
        request: Request<pb::UsageHistoryRequest>,
    ) -> Result<Response<pb::UsageHistory>, Status> {
        let visible = VisibleDeployments::of(&caller(&request)?);
        let history = history::collect(&self.0, request.into_inner(), &visible).await?;
        Ok(Response::new(history.into()))
    }

    async fn identify(
        &self,
        request: Request<pb::IdentifyRequest>,
    ) -> Result<Response<pb::IdentifyResponse>, Status> {
        let who = caller(&request)?;
        Ok(Response::new(pb::IdentifyResponse {
            identity: who.identity.to_string(),
            role: pb::Role::from(who.role).into(),
            deployments: who.deployments,
            allow_privileged: who.allow_privileged,
        }))
    }
}
