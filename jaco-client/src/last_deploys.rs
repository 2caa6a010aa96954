//! Reads who has deployed what, and extends the lifetime of previews.

use std::time::Duration;

use jaco_model::{
    error::{ApiError, ErrorCode},
    model::{DeploymentName, Span, Timestamp},
    pb::{
        self, deployment_modes_client::DeploymentModesClient,
        troubleshooting_client::TroubleshootingClient,
    },
};

use crate::{Client, Error, call::request_id, retry::Idempotent};

/// The apply, update or rollback that has created the version which a deployment runs.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct LastDeploy {
    /// The deployment.
    pub deployment: DeploymentName,
    /// The identity that has deployed it.
    pub author: String,
    /// Its time.
    pub at: Timestamp,
    /// The abbreviated id of its commit, if it came from a repository.
    pub commit: Option<String>,
    /// The deployment of which this one is a preview.
    pub preview_of: Option<DeploymentName>,
    /// The time at which a preview is deleted.
    pub expires_at: Option<Timestamp>,
}

fn decode_deploy(message: pb::LastDeploy) -> Result<LastDeploy, Error> {
    Ok(LastDeploy {
        deployment: message.deployment.parse()?,
        author: message.author,
        at: Timestamp(message.at),
        commit: message.commit,
        preview_of: message.preview_of.map(|name| name.parse()).transpose()?,
        expires_at: message.expires_at.map(Timestamp),
    })
}

impl Client {
    /// Lists the last deploy of each deployment.
    ///
    /// # Errors
    /// When no node responds.
    pub async fn last_deploys(&self) -> Result<Vec<LastDeploy>, Error> {
        let response = self.call(Idempotent::Yes, &pb::ListDeploysRequest {}, |c, r| async move {
            TroubleshootingClient::new(c).list_deploys(r).await
        });
        response.await?.deploys.into_iter().map(decode_deploy).collect()
    }

    /// Lets a preview expire after `lifetime` from now, without applying it again.
    ///
    /// # Errors
    /// `validation_failed` if it is not a preview, or if the lifetime exceeds 90 days.
    pub async fn renew_preview(
        &self,
        preview: &DeploymentName,
        lifetime: Duration,
    ) -> Result<(), Error> {
        let refuse =
            || ApiError::new(ErrorCode::ValidationFailed, format!("{preview} is not a preview"));
        let deploy =
            self.last_deploys().await?.into_iter().find(|deploy| deploy.deployment == *preview);
        let of = deploy.and_then(|deploy| deploy.preview_of).ok_or_else(refuse)?;
        let name = preview.as_str().strip_prefix(&format!("{of}-")).ok_or_else(refuse)?;

        let request = pb::ReservePreviewRequest {
            of: of.to_string(),
            name: name.to_owned(),
            ttl_ms: Span::from(lifetime).0,
            request_id: request_id(),
        };
        let response = self.call(Idempotent::Yes, &request, |c, r| async move {
            DeploymentModesClient::new(c).reserve_preview(r).await
        });
        response.await.map(drop)
    }
}
