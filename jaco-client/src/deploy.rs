//! Calls that change deployments or read their revisions.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use jaco_manifest::Diagnostic;
use jaco_model::{
    convert::InvalidMessage,
    error::ErrorCode,
    model::{
        Actor, DeploymentDefinition, DeploymentName, DeploymentStatus, Difference, Hazard,
        ServiceName, Timestamp,
    },
    pb,
};
use serde::Serialize;
use tonic::transport::Channel;

use crate::{
    Client, Error, Notice,
    call::{MAX_MESSAGE_BYTES, request_id},
    retry::Idempotent,
};

/// The time between two notices while an apply waits for images.
const FETCH_NOTICE_INTERVAL: Duration = Duration::from_secs(10);

/// A manifest to apply: two documents, with variables and env files already resolved.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct Apply {
    /// Text of jaco.yaml.
    pub jaco: String,
    /// The resolved compose document.
    pub compose: String,
    /// The name of jaco.yaml in diagnostics.
    pub jaco_name: String,
    /// The name of the compose document in diagnostics.
    pub compose_name: String,
    /// Returns the differences without changing anything.
    pub dry_run: bool,
    /// Shows secret values in the differences.
    pub show_secrets: bool,
    /// The hazards that the caller accepts.
    pub allow: Vec<Hazard>,
}

/// The replica counts for [`Client::scale_with_warnings`], which also takes a plain map.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Scale {
    replicas: BTreeMap<ServiceName, u32>,
    allowed: Vec<Hazard>,
}

impl Scale {
    /// Sets the hazards that the caller accepts.
    #[must_use]
    pub fn with_allowed(self, hazards: impl IntoIterator<Item = Hazard>) -> Self {
        Self { allowed: hazards.into_iter().collect(), ..self }
    }
}

impl From<&BTreeMap<ServiceName, u32>> for Scale {
    fn from(replicas: &BTreeMap<ServiceName, u32>) -> Self {
        Self { replicas: replicas.clone(), allowed: Vec::new() }
    }
}

/// The facts beside its documents from which the cluster decides whether an apply may harm data.
#[derive(Debug, Clone, Default)]
pub(crate) struct ApplyContext {
    /// The project's name in Docker Compose; empty if it is unknown.
    pub(crate) compose_project: String,
    /// True if the deployment's name comes only from a directory.
    pub(crate) is_named_after_directory: bool,
    /// Whether to take a safety point; absent if the manifest and the backups decide.
    pub(crate) safety_point: Option<bool>,
}

/// The result of [`Client::apply`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Applied {
    /// The deployment.
    pub deployment: DeploymentName,
    /// The revision in force. For a dry run, the present one, or 0 without one.
    pub revision: u64,
    /// False when the content equals the revision in force.
    pub changed: bool,
    /// The differences to the revision that was in force before.
    pub differences: Vec<Difference>,
    /// Warnings about the manifest. [`Client::deploy`] and [`Client::diff`] add those that this machine finds, for example
    /// about unset variables.
    pub warnings: Vec<Diagnostic>,
}

impl Applied {
    /// Returns the hazards that [`Self::warnings`] describe, each once. After a dry run, the apply needs permission for
    /// these hazards; after an apply, the caller had allowed them.
    #[must_use]
    pub fn hazards(&self) -> Vec<Hazard> {
        let hazards: BTreeSet<_> = self.warnings.iter().filter_map(Hazard::from_warning).collect();
        hazards.into_iter().collect()
    }
}

/// The result of [`Client::rollback`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
pub struct RolledBack {
    /// The revision whose content was restored.
    pub restored: u64,
    /// The new revision with that content.
    pub revision: u64,
}

/// The result of [`Client::delete`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Deleted {
    /// The volumes that are kept, or removed if the caller asked for that.
    pub volumes: Vec<String>,
}

/// The result of [`Client::scale`], [`Client::restart`], [`Client::stop`] and [`Client::start`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
pub struct Changed {
    /// The revision in force after the change.
    pub revision: u64,
    /// False when there was nothing to change.
    pub changed: bool,
}

/// The result of [`Client::deployment`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Fetched {
    /// Status of the deployment.
    pub status: DeploymentStatus,
    /// The revision of `document`.
    pub revision: u64,
    /// The resolved manifest. Secret values are masked unless the caller asked for them.
    pub document: DeploymentDefinition,
}

/// A revision that the cluster has kept.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct RevisionSummary {
    /// Number of the revision.
    pub number: u64,
    /// The kind of change that created it.
    pub origin: String,
    /// The identity that created it.
    #[serde(flatten)]
    pub actor: Actor,
    /// Time of its creation.
    pub at: Timestamp,
    /// Image of each service.
    pub images: BTreeMap<String, String>,
    /// True for the revision in force.
    pub in_force: bool,
}

impl TryFrom<pb::ApplyResponse> for Applied {
    type Error = InvalidMessage;
    fn try_from(a: pb::ApplyResponse) -> Result<Self, InvalidMessage> {
        Ok(Self {
            deployment: jaco_model::convert::parse("deployment", &a.deployment)?,
            revision: a.revision,
            changed: a.changed,
            differences: a
                .differences
                .into_iter()
                .map(TryInto::try_into)
                .collect::<Result<_, _>>()?,
            warnings: decode_warnings(a.warnings)?,
        })
    }
}

/// Decodes the cluster's warnings. Hazards get their error code here, because older clients cannot decode that code.
pub(crate) fn decode_warnings(
    warnings: Vec<pb::Diagnostic>,
) -> Result<Vec<Diagnostic>, InvalidMessage> {
    let decode = |warning: pb::Diagnostic| {
        let mut warning = Diagnostic::try_from(warning)?;
        if Hazard::from_warning(&warning).is_some() {
            warning.code = ErrorCode::ConfirmationRequired;
        }
        Ok(warning)
    };
    warnings.into_iter().map(decode).collect()
}

pub(crate) fn encode_apply(apply: Apply, context: ApplyContext) -> pb::ApplyRequest {
    pb::ApplyRequest {
        jaco: apply.jaco,
        compose: apply.compose,
        jaco_name: apply.jaco_name,
        compose_name: apply.compose_name,
        dry_run: apply.dry_run,
        show_secrets: apply.show_secrets,
        request_id: request_id(),
        allow: apply.allow.iter().map(ToString::to_string).collect(),
        compose_project: context.compose_project,
        named_after_directory: context.is_named_after_directory,
        announce_fetches: false,
        safety_point: context.safety_point,
    }
}

impl TryFrom<pb::RevisionSummary> for RevisionSummary {
    type Error = InvalidMessage;
    fn try_from(r: pb::RevisionSummary) -> Result<Self, InvalidMessage> {
        Ok(Self {
            number: r.number,
            origin: r.origin,
            actor: r.actor.ok_or_else(|| InvalidMessage::new("actor", "is missing"))?.try_into()?,
            at: Timestamp(r.at),
            images: r.images,
            in_force: r.in_force,
        })
    }
}

impl From<pb::ChangeResponse> for Changed {
    fn from(c: pb::ChangeResponse) -> Self {
        Self { revision: c.revision, changed: c.changed }
    }
}

fn service(channel: Channel) -> pb::deploy_client::DeployClient<Channel> {
    pb::deploy_client::DeployClient::new(channel)
        .max_decoding_message_size(MAX_MESSAGE_BYTES)
        .max_encoding_message_size(MAX_MESSAGE_BYTES)
}

/// # Deployments by name
impl Client {
    /// Applies a manifest. Returns when the change is committed, before it is carried out: see [`Client::wait`].
    ///
    /// # Errors
    /// The diagnostics of the error list every problem of the manifest. `confirmation_required` if the apply would harm
    /// data in a way that [`Apply::allow`] does not accept: see [`Error::hazards`].
    pub async fn apply(&self, apply: Apply) -> Result<Applied, Error> {
        self.send_apply(apply, ApplyContext::default()).await
    }

    pub(crate) async fn send_apply(
        &self,
        apply: Apply,
        context: ApplyContext,
    ) -> Result<Applied, Error> {
        if context.safety_point == Some(true) {
            self.refuse_old_cluster("the apply would take no safety point").await?;
        }

        let send = |c, r| async move { service(c).apply(r).await };
        let mut request =
            pb::ApplyRequest { announce_fetches: true, ..encode_apply(apply, context) };
        let mut response = self.call(Idempotent::Yes, &request, send).await?;

        if !response.images_to_fetch.is_empty() {
            // A time limit for requests says nothing about the size of an image.
            request.announce_fetches = false;
            let call = Box::pin(self.call_with_retries(Idempotent::Yes, &request, send));
            response = self.report_fetch(response.images_to_fetch, call).await?;
        }
        response.try_into().map_err(Error::answer)
    }

    /// Waits for a call during which the cluster fetches images, and sends notices meanwhile.
    async fn report_fetch<T>(
        &self,
        images: Vec<String>,
        mut call: impl Future<Output = T> + Unpin,
    ) -> T {
        let mut elapsed = Duration::ZERO;
        loop {
            self.inner.notify(Notice::FetchingImages { images: images.clone(), elapsed });
            if let Ok(result) = tokio::time::timeout(FETCH_NOTICE_INTERVAL, &mut call).await {
                return result;
            }
            elapsed += FETCH_NOTICE_INTERVAL;
        }
    }

    /// Restores the content of an earlier revision as a new revision. `None` means the newest one that ran and differs
    /// from the revision in force.
    ///
    /// # Errors
    /// `no_previous_revision` when that revision is not kept, or when there is none; `confirmation_required` when another
    /// deployment now writes to the data of that revision.
    pub async fn rollback(
        &self,
        deployment: &DeploymentName,
        to: Option<u64>,
    ) -> Result<RolledBack, Error> {
        Ok(self.rollback_with_warnings(deployment, to, &[]).await?.0)
    }

    /// Rolls back like [`Self::rollback`], in spite of the hazards in `allow`. Also returns the cluster's warnings, for
    /// example that an older version will open data which a newer version has written.
    ///
    /// # Errors
    /// As [`Self::rollback`].
    pub async fn rollback_with_warnings(
        &self,
        deployment: &DeploymentName,
        to: Option<u64>,
        allow: &[Hazard],
    ) -> Result<(RolledBack, Vec<Diagnostic>), Error> {
        let request = pb::RollbackRequest {
            deployment: deployment.to_string(),
            to: to.unwrap_or(0),
            request_id: request_id(),
            allow: allow.iter().map(|hazard| hazard.as_str().to_owned()).collect(),
        };
        let answer = self
            .call(Idempotent::Yes, &request, |c, r| async move { service(c).rollback(r).await })
            .await?;
        let rolled_back = RolledBack { restored: answer.restored, revision: answer.revision };
        Ok((rolled_back, decode_warnings(answer.warnings).map_err(Error::answer)?))
    }

    /// Deletes a deployment. Its volumes go to the [trash](Self::trash) if `volumes` is set, and otherwise stay.
    ///
    /// # Errors
    /// `deployment_not_found`, or `version_mismatch` with `volumes` if the cluster has no trash.
    pub async fn delete(
        &self,
        deployment: &DeploymentName,
        volumes: bool,
    ) -> Result<Deleted, Error> {
        if volumes {
            self.require_trash().await?;
        }

        let request = pb::DeleteRequest {
            deployment: deployment.to_string(),
            volumes,
            request_id: request_id(),
        };
        let answer = self
            .call(Idempotent::Yes, &request, |c, r| async move { service(c).delete(r).await })
            .await?;
        Ok(Deleted { volumes: answer.volumes })
    }

    /// Sets the number of replicas of services.
    ///
    /// # Errors
    /// `deployment_not_found`, `service_not_found`, or `confirmation_required` for a second writer on a database's files.
    pub async fn scale(
        &self,
        deployment: &DeploymentName,
        replicas: &BTreeMap<ServiceName, u32>,
    ) -> Result<Changed, Error> {
        Ok(self.scale_with_warnings(deployment, replicas).await?.0)
    }

    /// Scales like [`Self::scale`], and also returns the cluster's warnings, for example that several replicas will write
    /// to one volume. [`Scale::with_allowed`] accepts hazards.
    ///
    /// # Errors
    /// As [`Self::scale`].
    pub async fn scale_with_warnings(
        &self,
        deployment: &DeploymentName,
        scale: impl Into<Scale>,
    ) -> Result<(Changed, Vec<Diagnostic>), Error> {
        let Scale { replicas, allowed } = scale.into();
        let request = pb::ScaleRequest {
            allow: allowed.iter().map(ToString::to_string).collect(),
            deployment: deployment.to_string(),
            replicas: replicas.iter().map(|(s, n)| (s.to_string(), *n)).collect(),
            request_id: request_id(),
        };
        let mut response = self
            .call(Idempotent::Yes, &request, |c, r| async move { service(c).scale(r).await })
            .await?;
        let warnings = decode_warnings(std::mem::take(&mut response.warnings));
        Ok((response.into(), warnings.map_err(Error::answer)?))
    }

    /// Replaces the containers of services, one step at a time. An empty list means every service.
    ///
    /// # Errors
    /// `deployment_not_found`, `service_not_found`.
    pub async fn restart(
        &self,
        deployment: &DeploymentName,
        services: &[ServiceName],
    ) -> Result<Changed, Error> {
        let request = pb::RestartRequest {
            deployment: deployment.to_string(),
            services: services.iter().map(ToString::to_string).collect(),
            request_id: request_id(),
        };
        self.call(Idempotent::Yes, &request, |c, r| async move { service(c).restart(r).await })
            .await
            .map(Changed::from)
    }

    /// Stops every replica. Configuration, volumes and revisions are kept.
    ///
    /// # Errors
    /// `deployment_not_found`.
    pub async fn stop(&self, deployment: &DeploymentName) -> Result<Changed, Error> {
        let request =
            pb::StopRequest { deployment: deployment.to_string(), request_id: request_id() };
        self.call(Idempotent::Yes, &request, |c, r| async move { service(c).stop(r).await })
            .await
            .map(Changed::from)
    }

    /// Starts a deployment that [`Client::stop`] has stopped.
    ///
    /// # Errors
    /// `deployment_not_found`.
    pub async fn start(&self, deployment: &DeploymentName) -> Result<Changed, Error> {
        let request =
            pb::StartRequest { deployment: deployment.to_string(), request_id: request_id() };
        self.call(Idempotent::Yes, &request, |c, r| async move { service(c).start(r).await })
            .await
            .map(Changed::from)
    }

    /// Returns the manifest of a revision and the status of the deployment. `None` means the revision in force.
    ///
    /// # Errors
    /// `deployment_not_found`, `no_previous_revision`.
    pub async fn deployment(
        &self,
        deployment: &DeploymentName,
        revision: Option<u64>,
        show_secrets: bool,
    ) -> Result<Fetched, Error> {
        let request = pb::GetDeploymentRequest {
            deployment: deployment.to_string(),
            revision: revision.unwrap_or(0),
            show_secrets,
        };
        let answer = self
            .call(Idempotent::Yes, &request, |c, r| async move { service(c).get(r).await })
            .await?;
        Ok(Fetched {
            status: answer
                .status
                .ok_or_else(|| Error::answer("no deployment status in the response"))?
                .try_into()
                .map_err(Error::answer)?,
            revision: answer.revision,
            document: serde_json::from_str(&answer.document).map_err(Error::answer)?,
        })
    }

    /// Returns the revisions that the cluster has kept, newest first.
    ///
    /// # Errors
    /// `deployment_not_found`.
    pub async fn history(
        &self,
        deployment: &DeploymentName,
    ) -> Result<Vec<RevisionSummary>, Error> {
        let request = pb::HistoryRequest { deployment: deployment.to_string() };
        self.call(Idempotent::Yes, &request, |c, r| async move { service(c).history(r).await })
            .await?
            .revisions
            .into_iter()
            .map(|r| r.try_into().map_err(Error::answer))
            .collect()
    }
}
