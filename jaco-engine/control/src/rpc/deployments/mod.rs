//! `jaco.v1.Deploy`.

pub(super) mod apply;
mod closed_ports;
pub(super) mod host_paths;
mod jobs;
pub(super) mod modes;
pub(super) mod port_reports;
pub(super) mod revisions;

use std::sync::Arc;

use apply::AllowedHazards;
use jaco_model::{
    convert::{convert_all, parse},
    error::{ApiError, ErrorCode},
    model::{DeploymentName, Hazard, Principal},
    pb::{self, deploy_server},
};
use jaco_state::{
    command::{Command, Outcome},
    state::{State, StoredRevision},
    summary,
};
use revisions::ReviewedCommand;
use tonic::{Request, Response, Status};

use super::{
    Api, routes::headers::HeaderView, transport::gate::caller, volumes::inventories::require_trash,
};
use crate::admission;

/// Changes and shows deployments.
pub(crate) struct DeployService(pub(crate) Arc<Api>);

#[tonic::async_trait]
impl deploy_server::Deploy for DeployService {
    async fn apply(
        &self,
        request: Request<pb::ApplyRequest>,
    ) -> Result<Response<pb::ApplyResponse>, Status> {
        let who = caller(&request)?;
        let commit = super::transport::gate::find_commit(&request);
        let answer = apply::apply(&self.0, &who, request.into_inner(), commit.as_ref()).await?;
        Ok(Response::new(answer))
    }

    async fn rollback(
        &self,
        request: Request<pb::RollbackRequest>,
    ) -> Result<Response<pb::RollbackResponse>, Status> {
        let who = caller(&request)?;
        let (membership, state) = self.0.state()?;
        let message = request.into_inner();
        let to = (message.to > 0).then_some(message.to);
        let command = admission::rollback(&state, &who, name(&message.deployment)?, to)?;
        let allowed = AllowedHazards::parse(&message.allow)?;
        let mut warnings = admission::data_warnings(&state, &command);
        warnings.extend(admission::warn_about_restored_routes(&state, &command));
        warnings.extend(admission::warn_about_outdated_routes(&state, &command));

        let reviewed =
            ReviewedCommand::collect(&self.0, &state, Some(&who), command, false).await?;
        warnings.extend_from_slice(reviewed.findings());
        let warnings = convert_all(warnings);
        match reviewed
            .submit(&membership, Some((&who, &message.request_id)), (&allowed, "apply it"))
            .await?
        {
            Outcome::RolledBack { restored, number } => {
                Ok(Response::new(pb::RollbackResponse { restored, revision: number, warnings }))
            }
            other => Err(unexpected(&other).into()),
        }
    }

    async fn delete(
        &self,
        request: Request<pb::DeleteRequest>,
    ) -> Result<Response<pb::DeleteResponse>, Status> {
        let who = caller(&request)?;
        let (membership, state) = self.0.state()?;
        let message = request.into_inner();
        let command = admission::delete(&state, &who, name(&message.deployment)?, message.volumes)?;
        let own =
            state.volume_records().filter(|record| record.volume.deployment == *message.deployment);
        let deleted =
            own.filter(|record| message.volumes && !record.volume.external && !record.adopted);
        require_trash(&self.0, &state, deleted.map(|record| &**record).collect()).await?;

        match membership.submit(&who, &message.request_id, command).await? {
            Outcome::Deleted { volumes } => {
                Ok(Response::new(pb::DeleteResponse { volumes: convert_all(volumes) }))
            }
            other => Err(unexpected(&other).into()),
        }
    }

    async fn scale(
        &self,
        request: Request<pb::ScaleRequest>,
    ) -> Result<Response<pb::ChangeResponse>, Status> {
        let who = caller(&request)?;
        let message = request.into_inner();
        let deployment = name(&message.deployment)?;
        let (membership, state) = self.0.state()?;
        let command = admission::scale(&state, &who, deployment, &message.replicas)?;
        let allowed = AllowedHazards::parse(&message.allow)?;

        let reviewed =
            ReviewedCommand::collect(&self.0, &state, Some(&who), command, false).await?;
        let warnings =
            reviewed.findings().iter().filter(|found| Hazard::from_warning(found).is_none());
        let warnings = warnings.cloned().map(Into::into).collect();
        let outcome = reviewed
            .submit(&membership, Some((&who, &message.request_id)), (&allowed, "scale it"))
            .await?;
        let (revision, changed) = revision(&outcome)?;
        Ok(Response::new(pb::ChangeResponse { revision, changed, warnings }))
    }

    async fn restart(
        &self,
        request: Request<pb::RestartRequest>,
    ) -> Result<Response<pb::ChangeResponse>, Status> {
        let who = caller(&request)?;
        let message = request.into_inner();
        let deployment = name(&message.deployment)?;
        let (_, state) = self.0.state()?;
        let command = admission::restart(&state, &who, deployment.clone(), &message.services)?;
        self.change(&who, &message.request_id, &deployment, command).await
    }

    async fn stop(
        &self,
        request: Request<pb::StopRequest>,
    ) -> Result<Response<pb::ChangeResponse>, Status> {
        let who = caller(&request)?;
        let message = request.into_inner();
        self.set_stopped(&who, &message.request_id, &message.deployment, true).await
    }

    async fn start(
        &self,
        request: Request<pb::StartRequest>,
    ) -> Result<Response<pb::ChangeResponse>, Status> {
        let who = caller(&request)?;
        let message = request.into_inner();
        self.set_stopped(&who, &message.request_id, &message.deployment, false).await
    }

    async fn get(
        &self,
        request: Request<pb::GetDeploymentRequest>,
    ) -> Result<Response<pb::GetDeploymentResponse>, Status> {
        let who = caller(&request)?;
        let (membership, state) = self.0.state()?;
        let message = request.into_inner();
        let deployment = name(&message.deployment)?;
        admission::permit_read(&who, &deployment)?;
        if message.show_secrets {
            admission::permit_change(&who, &deployment)?;
        }
        let mut status =
            summary::deployment(&state, &deployment).ok_or_else(|| missing(&deployment))?;
        HeaderView::new(&who, &membership.keyring).show_status(&mut status);
        let revision = stored_revision(&state, &deployment, message.revision)?;
        let mut document =
            admission::open_definition(&state, &membership.keyring, &deployment, &revision)?;
        // Nobody may read the passwords of a service's clients, not even with `show_secrets`.
        document = if message.show_secrets {
            jaco_manifest::mask_passwords(&document)
        } else if admission::permit_change(&who, &deployment).is_ok() {
            jaco_manifest::mask(&document)
        } else {
            jaco_manifest::mask_for_viewers(&document)
        };
        let text = serde_json::to_string(&document)
            .expect("a manifest document has only string keys and finite numbers");
        Ok(Response::new(pb::GetDeploymentResponse {
            status: Some(status.into()),
            revision: revision.number,
            document: text,
        }))
    }

    async fn history(
        &self,
        request: Request<pb::HistoryRequest>,
    ) -> Result<Response<pb::HistoryResponse>, Status> {
        let who = caller(&request)?;
        let (_, state) = self.0.state()?;
        let deployment = name(&request.into_inner().deployment)?;
        admission::permit_read(&who, &deployment)?;
        let row = state.deployment(&deployment).ok_or_else(|| missing(&deployment))?;
        let revisions = state.stored_revisions(&deployment).rev();
        let revisions = revisions.map(|r| summarize(r, r.number == row.revision)).collect();
        let stored = state.stored_revisions(&deployment);
        let commits =
            stored.filter_map(|revision| Some((revision.number, revision.commit.clone()?.into())));
        Ok(Response::new(pb::HistoryResponse { revisions, commits: commits.collect() }))
    }
}

impl DeployService {
    async fn set_stopped(
        &self,
        who: &Principal,
        request_id: &str,
        deployment: &str,
        stopped: bool,
    ) -> Result<Response<pb::ChangeResponse>, Status> {
        let deployment = name(deployment)?;
        let (_, state) = self.0.state()?;
        let command = admission::set_stopped(&state, who, deployment.clone(), stopped)?;
        self.change(who, request_id, &deployment, command).await
    }

    async fn change(
        &self,
        who: &Principal,
        request_id: &str,
        deployment: &DeploymentName,
        command: Command,
    ) -> Result<Response<pb::ChangeResponse>, Status> {
        let membership = self.0.membership()?;
        let outcome = membership.submit(who, request_id, command).await?;
        let (revision, changed) = match outcome {
            Outcome::Done => {
                let state = membership.state.newest();
                (state.deployment(deployment).map_or(0, |d| d.revision), true)
            }
            other => revision(&other)?,
        };
        Ok(Response::new(pb::ChangeResponse { revision, changed, warnings: Vec::new() }))
    }
}

fn name(text: &str) -> Result<DeploymentName, ApiError> {
    parse("deployment", text).map_err(ApiError::from)
}

pub(super) fn missing(deployment: &DeploymentName) -> ApiError {
    ApiError::new(ErrorCode::DeploymentNotFound, format!("there is no deployment {deployment}"))
}

fn stored_revision(
    state: &State,
    deployment: &DeploymentName,
    number: u64,
) -> Result<Arc<StoredRevision>, ApiError> {
    let row = state.deployment(deployment).ok_or_else(|| missing(deployment))?;
    let number = if number == 0 { row.revision } else { number };
    state.stored_revision(deployment, number).cloned().ok_or_else(|| {
        ApiError::new(
            ErrorCode::NoPreviousRevision,
            format!("revision {number} of deployment {deployment} is not kept"),
        )
    })
}

pub(super) fn revision(outcome: &Outcome) -> Result<(u64, bool), ApiError> {
    match outcome {
        Outcome::Revision { number, changed } => Ok((*number, *changed)),
        other => Err(unexpected(other)),
    }
}

pub(super) fn unexpected(outcome: &Outcome) -> ApiError {
    let kind = match outcome {
        Outcome::Done => "done",
        Outcome::Revision { .. } => "revision",
        Outcome::RolledBack { .. } => "rolled back",
        Outcome::Deleted { .. } => "deleted",
        Outcome::Admitted { .. } => "admitted",
        Outcome::KeyReserved { .. } => "key reserved",
        Outcome::TaskCreated { .. } => "task created",
        Outcome::Rejected(error) => return error.clone(),
    };
    ApiError::new(
        ErrorCode::Conflict,
        format!("this request id was used for another change ({kind})"),
    )
}

fn summarize(revision: &StoredRevision, in_force: bool) -> pb::RevisionSummary {
    let images = revision.services.iter();
    pb::RevisionSummary {
        number: revision.number,
        origin: revision
            .update
            .as_ref()
            .map_or(revision.origin.to_string(), |_| "update".to_owned()),
        actor: Some(revision.actor.clone().into()),
        at: revision.at.0,
        images: images.map(|(name, s)| (name.to_string(), s.schedule.image.clone())).collect(),
        in_force,
    }
}
