//! Reads explanations and the history of usage.

use std::time::Duration;

use jaco_model::{
    error::ErrorCode,
    model::{DeploymentName, Difference, Explanation, Principal, Span, Timestamp, UsageHistory},
    pb::{self, monitoring_client::MonitoringClient},
};
use tonic::transport::Channel;

use crate::{Client, Error, call::MAX_MESSAGE_BYTES, retry::Idempotent};

/// Selects a part of the recorded usage.
#[derive(Debug, Clone)]
#[non_exhaustive]
pub struct UsageQuery {
    /// The time before now, up to a week.
    pub period: Duration,
    /// The largest number of points in a series, up to 240.
    pub points: u32,
    /// Limits the services to one deployment.
    pub deployment: Option<DeploymentName>,
    /// Adds up the services of each deployment.
    pub by_deployment: bool,
    /// Returns the requests to each domain and the disks of the nodes, instead of the services.
    pub by_site: bool,
    /// The end of the period, instead of now. The period must still begin within the last week.
    pub until: Option<Timestamp>,
}

impl UsageQuery {
    /// Selects all nodes and services.
    #[must_use]
    pub fn new(period: Duration, points: u32) -> Self {
        Self { period, points, deployment: None, by_deployment: false, by_site: false, until: None }
    }
}

pub(crate) fn service(channel: Channel) -> MonitoringClient<Channel> {
    MonitoringClient::new(channel).max_decoding_message_size(MAX_MESSAGE_BYTES)
}

/// # Monitoring
impl Client {
    /// Explains a deployment, service, replica, route, volume or node. A name such as `shop/db` may stand for several of them.
    ///
    /// # Errors
    /// `deployment_not_found` if nothing has this name.
    pub async fn explain(&self, name: &str) -> Result<Vec<Explanation>, Error> {
        let request = pb::ExplainRequest { name: name.to_owned() };
        let response =
            self.call(Idempotent::Yes, &request, |c, r| async move { service(c).explain(r).await });
        Ok(response.await?.explanations.into_iter().map(Into::into).collect())
    }

    /// Returns the usage that the nodes have recorded.
    ///
    /// # Errors
    /// `validation_failed` if the period is longer than a week.
    pub async fn usage_history(&self, query: &UsageQuery) -> Result<UsageHistory, Error> {
        let request = pb::UsageHistoryRequest {
            period_ms: Span::from(query.period).0,
            points: query.points,
            start: 0,
            deployment: query.deployment.as_ref().map(ToString::to_string),
            by_deployment: query.by_deployment,
            by_site: query.by_site,
            until: query.until.map(|at| at.0),
        };
        Ok(self
            .call(Idempotent::Yes, &request, |c, r| async move { service(c).history(r).await })
            .await?
            .into())
    }

    /// Returns the identity and the permissions of this client.
    ///
    /// # Errors
    /// `token_invalid`, `token_revoked` or `token_expired`.
    pub async fn identify(&self) -> Result<Principal, Error> {
        let who = self
            .call(Idempotent::Yes, &pb::IdentifyRequest {}, |c, r| async move {
                service(c).identify(r).await
            })
            .await?;
        Ok(Principal {
            identity: who.identity.parse()?,
            role: who.role().try_into().map_err(Error::answer)?,
            deployments: who.deployments,
            allow_privileged: who.allow_privileged,
            uid: None,
        })
    }

    /// Compares two revisions. Secret values are masked, and a viewer does not learn that they have changed.
    ///
    /// # Errors
    /// Fails if the deployment or a revision does not exist.
    pub async fn diff_revisions(
        &self,
        deployment: &DeploymentName,
        from: u64,
        to: u64,
    ) -> Result<Vec<Difference>, Error> {
        let read = |revision| async move {
            match self.deployment(deployment, Some(revision), true).await {
                Err(error) if error.code() == Some(ErrorCode::PermissionDenied) => {
                    self.deployment(deployment, Some(revision), false).await
                }
                other => other,
            }
        };
        Ok(jaco_manifest::diff(Some(&read(from).await?.document), &read(to).await?.document, false))
    }
}
