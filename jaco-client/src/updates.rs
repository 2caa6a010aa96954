//! Keeps images up to date, and undoes updates together with their data.

use std::collections::BTreeMap;

use jaco_model::{
    convert::InvalidMessage,
    model::{DeploymentName, DeploymentUpdates, ImageUpdate, SafetyPoint, ServiceName},
    pb::{self, updates_client::UpdatesClient},
};
use serde::Serialize;
use tonic::transport::Channel;

use crate::{
    Client, Diagnostic, Error, Hazard, VolumeId,
    call::{MAX_MESSAGE_BYTES, request_id},
    deploy::decode_warnings,
    retry::Idempotent,
};

/// The options of [`Client::updates`].
#[derive(Debug, Clone, Default)]
#[must_use]
pub struct UpdateQuery(pb::ListUpdatesRequest);

impl UpdateQuery {
    /// Asks for the result of the last check, for all deployments except previews.
    pub fn new() -> Self {
        Self::default()
    }

    /// Limits it to one deployment.
    pub fn with_deployment(mut self, deployment: &DeploymentName) -> Self {
        self.0.deployment = Some(deployment.to_string());
        self
    }

    /// Sets whether the cluster asks the registries first.
    pub fn with_refresh(mut self, refresh: bool) -> Self {
        self.0.refresh = refresh;
        self
    }
}

/// The options of [`Client::update_images`].
#[derive(Debug, Clone, Default)]
#[must_use]
pub struct UpdateOptions(pb::StartUpdateRequest);

impl UpdateOptions {
    /// Updates all services except those that the rules except.
    pub fn new() -> Self {
        Self::default()
    }

    /// Updates only this service and those with the same image, even if they are excepted.
    pub fn with_service(mut self, service: impl Into<Option<ServiceName>>) -> Self {
        self.0.service = service.into().map(String::from);
        self
    }

    /// Sets whether images are installed that were rolled back, or are older than the current ones.
    pub fn with_force(mut self, force: bool) -> Self {
        self.0.force = force;
        self
    }

    /// Sets whether writers are left out if their tags have no major version.
    pub fn with_unversioned_skipped(mut self, skip: bool) -> Self {
        self.0.skip_unversioned = skip;
        self
    }

    /// Accepts hazards.
    pub fn allowing(mut self, hazards: impl IntoIterator<Item = Hazard>) -> Self {
        self.0.allow.extend(hazards.into_iter().map(|hazard| hazard.to_string()));
        self
    }
}

/// The options of [`Client::rollback_with_data`].
#[derive(Debug, Clone, Default)]
#[must_use]
pub struct DataRollbackOptions(pb::DataRollbackRequest);

impl DataRollbackOptions {
    /// Selects the safety point of the last update or apply.
    pub fn new() -> Self {
        Self::default()
    }

    /// Selects the safety point of a revision.
    pub fn with_revision(mut self, revision: impl Into<Option<u64>>) -> Self {
        self.0.to = revision.into();
        self
    }

    /// Accepts hazards.
    pub fn allowing(mut self, hazards: impl IntoIterator<Item = Hazard>) -> Self {
        self.0.allow.extend(hazards.into_iter().map(|hazard| hazard.to_string()));
        self
    }
}

/// The result of [`Client::update_images`]. If the first response was lost, its lists are empty.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct StartedUpdate {
    /// The deployment.
    pub deployment: DeploymentName,
    /// The new revision, unless there was nothing to update.
    pub revision: Option<u64>,
    /// The services that get their available images.
    pub updated: Vec<ImageUpdate>,
    /// The other requested services, including those whose registries could not be asked.
    pub unchanged: Vec<ImageUpdate>,
    /// The cluster's warnings.
    pub warnings: Vec<Diagnostic>,
}

/// The result of [`Client::rollback_with_data`]. If the first response was lost, it has only the
/// numbers of the revisions.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct DataRollback {
    /// The revision that is restored.
    pub restored: u64,
    /// The new revision with that content.
    pub revision: u64,
    /// The safety point. All writes since it was taken are set aside.
    pub safety_point: SafetyPoint,
    /// Describes for each volume where its replaced data stays, until an operator deletes it.
    pub set_aside: BTreeMap<VolumeId, String>,
    /// The cluster's warnings.
    pub warnings: Vec<Diagnostic>,
}

fn service(channel: Channel) -> UpdatesClient<Channel> {
    UpdatesClient::new(channel).max_decoding_message_size(MAX_MESSAGE_BYTES)
}

fn decode_all<M, T: TryFrom<M, Error = InvalidMessage>>(messages: Vec<M>) -> Result<Vec<T>, Error> {
    messages.into_iter().map(|message| T::try_from(message).map_err(Error::answer)).collect()
}

/// # Updates of images
impl Client {
    /// Lists the images and the safety points of deployments, like `jaco outdated`.
    ///
    /// # Errors
    /// `deployment_not_found`. A registry's error is the state
    /// of its images.
    pub async fn updates(&self, query: &UpdateQuery) -> Result<Vec<DeploymentUpdates>, Error> {
        let send = |c, r| async move { service(c).list(r).await };
        let response = if query.0.refresh {
            // A time limit for requests says nothing about the number of images.
            Box::pin(self.call_with_retries(Idempotent::Yes, &query.0, send)).await?
        } else {
            Box::pin(self.call(Idempotent::Yes, &query.0, send)).await?
        };
        decode_all(response.deployments)
    }

    /// Gives a deployment the images to which its tags point now, like `jaco update`. It returns
    /// before the safety point is taken: wait for the new revision to learn the result.
    ///
    /// ```no_run
    /// # async fn example(client: jaco_client::Client) -> Result<(), jaco_client::Error> {
    /// use jaco_client::{Goal, UpdateOptions, Wait};
    ///
    /// let deployment = "shop".parse()?;
    /// let revision = client.update_images(&deployment, &UpdateOptions::new()).await?.revision;
    /// let timeout = std::time::Duration::from_secs(600);
    /// let wait = Wait { deployment, service: None, goal: Goal::Running, revision, timeout };
    /// client.wait_for(&wait, |_| {}).await?;
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// `conflict` if the deployment is stopped or being changed, with the subcode
    /// `safety_point_unavailable` if its data is out of reach; `confirmation_required` for
    /// [`Hazard::PartialSafetyPoint`].
    pub async fn update_images(
        &self,
        deployment: &DeploymentName,
        options: &UpdateOptions,
    ) -> Result<StartedUpdate, Error> {
        let request = pb::StartUpdateRequest {
            deployment: deployment.to_string(),
            request_id: request_id(),
            ..options.0.clone()
        };
        let send = |c, r| async move { service(c).start(r).await };
        let response = self.call_with_retries(Idempotent::Yes, &request, send).await?;
        Ok(StartedUpdate {
            deployment: deployment.clone(),
            revision: response.revision,
            updated: decode_all(response.updated)?,
            unchanged: decode_all(response.unchanged)?,
            warnings: decode_warnings(response.warnings).map_err(Error::answer)?,
        })
    }

    /// Restores the revision and the data of a safety point, like `jaco rollback --with-data`. It
    /// returns before the data is back: wait for the new revision.
    ///
    /// # Errors
    /// The subcodes `safety_point_not_found` and `safety_point_unavailable`, and the errors of
    /// [`Self::rollback`].
    pub async fn rollback_with_data(
        &self,
        deployment: &DeploymentName,
        options: &DataRollbackOptions,
    ) -> Result<DataRollback, Error> {
        let request = pb::DataRollbackRequest {
            deployment: deployment.to_string(),
            request_id: request_id(),
            ..options.0.clone()
        };
        let send = |c, r| async move { service(c).roll_back(r).await };
        let response = self.call_with_retries(Idempotent::Yes, &request, send).await?;

        let safety_point = SafetyPoint::from(response.safety_point.unwrap_or_default());
        Ok(DataRollback {
            restored: safety_point.revision,
            revision: response.revision,
            safety_point,
            set_aside: response
                .set_aside
                .into_iter()
                .map(|(id, place)| (id.into(), place))
                .collect(),
            warnings: decode_warnings(response.warnings).map_err(Error::answer)?,
        })
    }
}
