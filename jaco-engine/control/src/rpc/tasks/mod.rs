//! `jaco.v1.Tasks`: creates and stops one-off tasks.

pub(super) mod attach;

use std::sync::Arc;

use futures::FutureExt as _;
use jaco_manifest::{Diagnostic, Source};
use jaco_model::{
    convert::parse,
    error::{ApiError, ErrorCode},
    model::{ExecCommand, Principal, ReplicaId},
    pb::{self, tasks_server},
};
use jaco_state::{
    command::{Command, CreateTask, Outcome, StopTask},
    seal,
    state::payload,
};
use prost::Message as _;
use tonic::{Request, Response, Status};

use super::{
    Api, Membership,
    deployments::{
        apply::{AllowedHazards, collect_facts},
        host_paths,
    },
    exec::facts,
    files::contents,
    transport::gate::caller,
};
use crate::admission::{
    self, RequestedManifest, StorageFacts, TagMeanings, TaskRequest, TaskSource,
};

/// Creates and stops one-off tasks.
pub(crate) struct TaskService(pub(crate) Arc<Api>);

#[tonic::async_trait]
impl tasks_server::Tasks for TaskService {
    async fn create(
        &self,
        request: Request<pb::CreateTaskRequest>,
    ) -> Result<Response<pb::CreateTaskResponse>, Status> {
        let who = caller(&request)?;
        Ok(Response::new(create(&self.0, &who, request.into_inner()).boxed().await?))
    }

    async fn stop(
        &self,
        request: Request<pb::StopTaskRequest>,
    ) -> Result<Response<pb::StopTaskResponse>, Status> {
        let who = caller(&request)?;
        let pb::StopTaskRequest { replica, request_id } = request.into_inner();
        let replica: ReplicaId = parse("replica", &replica).map_err(ApiError::from)?;
        admission::permit_change(&who, &replica.deployment)?;
        let membership = self.0.membership()?;
        membership.submit(&who, &request_id, Command::StopTask(StopTask { replica })).await?;
        Ok(Response::new(pb::StopTaskResponse {}))
    }
}

/// Returns the command that creates a task, and its warnings.
pub(super) async fn admit(
    api: &Api,
    who: &Principal,
    message: pb::CreateTaskRequest,
) -> Result<(CreateTask, Vec<Diagnostic>), ApiError> {
    let allowed = AllowedHazards::parse(&message.allow)?;
    let request = TaskRequest {
        deployment: parse("deployment", &message.deployment)?,
        service: parse("service", &message.service)?,
        command: parse_command(message.command.unwrap_or_default())?,
        entrypoint: message.entrypoint.map(|entrypoint| entrypoint.words),
        is_attached: !message.detach,
    };
    let (membership, state) = api.state()?;
    request.permit(&state, who)?;
    let source = match message
        .manifest
        .map_or_else(|| open_inactive(&membership, &request), |sent| Ok(Some(sent)))?
    {
        Some(manifest) => {
            admit_manifest(api, &membership, who, &request, manifest, &allowed).await?
        }
        None => request.admit_active(&state, who, &membership.keyring)?,
    };
    let state = membership.state.newest();
    let (mut command, warnings) = request.to_command(&state, &membership.keyring, &source)?;
    allowed.check(&warnings)?;
    command.facts = payload(facts(&request.command));
    Ok((command, warnings))
}

async fn create(
    api: &Api,
    who: &Principal,
    message: pb::CreateTaskRequest,
) -> Result<pb::CreateTaskResponse, ApiError> {
    let request_id = message.request_id.clone();
    let (command, warnings) = admit(api, who, message).await?;

    let (membership, state) = api.state()?;
    let needed = command.task.planned.schedule.contents().collect();
    contents::require(api, &membership, needed).await?;
    let outcome =
        membership.submit(who, &request_id, Command::CreateTask(Box::new(command))).await?;
    let Outcome::TaskCreated { replica, node } = outcome else {
        return Err(ApiError::new(ErrorCode::Conflict, "another kind of request had the same id"));
    };
    let place =
        pb::ReplicaPlace { replica: replica.to_string(), node: state.node_name(node).to_string() };
    Ok(pb::CreateTaskResponse {
        place: Some(place),
        warnings: warnings.into_iter().map(Into::into).collect(),
    })
}

/// Validates a command like `exec` does, except that it may be empty.
fn parse_command(mut message: pb::ExecCommand) -> Result<ExecCommand, ApiError> {
    let command = message.command.clone();
    message.command.insert(0, "entrypoint".to_owned());
    Ok(ExecCommand { command, ..message.try_into()? })
}

/// Returns the last applied manifest if the requested service is in one of its inactive profiles.
fn open_inactive(
    membership: &Membership,
    request: &TaskRequest,
) -> Result<Option<pb::ApplyRequest>, ApiError> {
    let TaskRequest { deployment, service, .. } = request;
    let state = membership.state.newest();
    let inactive = state.inactive_services(deployment).filter(|row| row.services.contains(service));
    let Some(inactive) = inactive else {
        return Ok(None);
    };
    if state.active_service(deployment, service).is_some() {
        return Ok(None);
    }
    let plain = membership.keyring.open(seal::MANIFEST, &inactive.manifest).ok();
    let manifest = plain.and_then(|plain| pb::ApplyRequest::decode(plain.as_slice()).ok());
    manifest.map(Some).ok_or_else(|| {
        ApiError::new(ErrorCode::Internal, format!("the manifest of {deployment} cannot be opened"))
            .with("hint", "apply it again")
    })
}

/// Admits a manifest with the task's service enabled, as if the caller applied it.
async fn admit_manifest(
    api: &Api,
    membership: &Membership,
    who: &Principal,
    request: &TaskRequest,
    message: pb::ApplyRequest,
    allowed: &AllowedHazards,
) -> Result<TaskSource, ApiError> {
    let state = membership.state.newest();
    let keyring = &membership.keyring;
    let jaco = Source { name: message.jaco_name, text: message.jaco };
    let compose = Source { name: message.compose_name, text: message.compose };
    let compose = jaco_manifest::enable_for_task(&compose, request.service.as_str());
    let requested = RequestedManifest::read(&state, who, keyring, &jaco, &compose)?;
    let facts = StorageFacts {
        compose_project: message.compose_project,
        named_after_directory: message.named_after_directory,
        ..collect_facts(api, membership, who, &requested).await
    };
    let mut admitted = requested.admit(&state, who, keyring, &facts)?;
    let review = admitted.compare(&state, keyring, who, &facts, admission::RevisionCause::Task);
    admitted.warnings.extend_from_slice(review.findings());
    allowed.check(&admitted.warnings)?;
    // No tag is looked up, so a task gets the same build as the deployed services.
    let active = state.active_revision(&request.deployment);
    let active = active.and_then(|revision| {
        admission::open_definition(&state, keyring, &request.deployment, revision).ok()
    });
    admitted.pin_images(&state, keyring, active.as_ref(), &TagMeanings::new());
    let paths = admitted.host_paths();
    if !paths.is_empty() {
        admitted.follow_paths(&state, &host_paths::ask_nodes(api, membership, &paths).await)?;
    }
    Ok(admitted.into())
}
