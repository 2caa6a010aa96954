//! `jaco.v1.Updates`.

use std::{sync::Arc, time::Duration};

use futures::FutureExt as _;
use jaco_model::{
    convert::parse,
    error::{ApiError, ErrorCode},
    model::{DeploymentName, Principal},
    pb::{self, updates_server},
};
use jaco_state::{
    command::{Command, Outcome, RollbackDeployment},
    state::State,
    summary::updates::describe_updates,
    updates::UpdateSelection,
};
use tonic::{Request, Response, Status};

use super::{
    Api,
    deployments::{self, apply::AllowedHazards, revisions::ReviewedCommand},
    transport::gate::caller,
    volumes::transfers::TransferService,
};
use crate::{
    admission::{
        self, TransferPlanner, VisibleDeployments,
        updates::{DataRollbackPlan, admit_update, permit_update, plan_data_rollback},
    },
    updates::ImageCheck,
};

/// The time for which viewers get the last result, so that they cannot use up a rate limit.
const VIEWER_CACHE_TIME: Duration = Duration::from_mins(1);

/// Checks and updates images, and restores safety points.
pub(crate) struct UpdateService(pub(crate) Arc<Api>);

#[tonic::async_trait]
impl updates_server::Updates for UpdateService {
    async fn list(
        &self,
        request: Request<pb::ListUpdatesRequest>,
    ) -> Result<Response<pb::ListUpdatesResponse>, Status> {
        let who = caller(&request)?;
        Ok(Response::new(list(&self.0, &who, request.into_inner()).boxed().await?))
    }

    async fn start(
        &self,
        request: Request<pb::StartUpdateRequest>,
    ) -> Result<Response<pb::StartUpdateResponse>, Status> {
        let who = caller(&request)?;
        Ok(Response::new(start(&self.0, &who, request.into_inner()).boxed().await?))
    }

    async fn roll_back(
        &self,
        request: Request<pb::DataRollbackRequest>,
    ) -> Result<Response<pb::DataRollbackResponse>, Status> {
        let who = caller(&request)?;
        Ok(Response::new(roll_back(&self.0, &who, request.into_inner()).boxed().await?))
    }
}

async fn list(
    api: &Api,
    who: &Principal,
    request: pb::ListUpdatesRequest,
) -> Result<pb::ListUpdatesResponse, ApiError> {
    let (membership, mut state) = api.state()?;
    let mut names = match &request.deployment {
        Some(name) => {
            let name: DeploymentName = parse("deployment", name)?;
            admission::permit_read(who, &name)?;
            state.deployment(&name).ok_or_else(|| deployments::missing(&name))?;
            vec![name]
        }
        None => {
            let visible = VisibleDeployments::of(who);
            let all = state.deployments().map(|row| row.name.clone());
            all.filter(|name| visible.includes(name) && state.preview(name).is_none()).collect()
        }
    };

    if request.refresh {
        let mut check = ImageCheck::new(api, &membership)?;
        for name in &names {
            let age = state.updates(name).checked_at.map(|at| api.clock.now().since(at));
            let is_recent = age.is_some_and(|age| age < VIEWER_CACHE_TIME);
            if is_recent && admission::permit_change(who, name).is_err() {
                continue;
            }
            state = match check.run(name).await {
                Err(error) if error.code == ErrorCode::DeploymentNotFound => {
                    membership.state.newest()
                }
                result => result?,
            };
        }
    }

    names.retain(|name| state.deployment(name).is_some());
    let describe = |name| describe_updates(&state, name, api.clock.now()).into();
    Ok(pb::ListUpdatesResponse { deployments: names.iter().map(describe).collect() })
}

async fn start(
    api: &Api,
    who: &Principal,
    request: pb::StartUpdateRequest,
) -> Result<pb::StartUpdateResponse, ApiError> {
    let name = &parse("deployment", &request.deployment)?;
    let allowed = AllowedHazards::parse(&request.allow)?;
    let selection = UpdateSelection {
        service: request.service.as_ref().map(|service| parse("service", service)).transpose()?,
        is_forced: request.force,
        skips_unversioned: request.skip_unversioned,
        scheduled_at: None,
    };
    let membership = api.membership()?;
    let state = membership.raft.present().await?;
    permit_update(&state, who, name, &selection)?;

    // A repeated request would find nothing left to update, and its client would not wait.
    if let Some(outcome) = membership.recall(who, &request.request_id)? {
        let (revision, _) = deployments::revision(&outcome)?;
        return Ok(pb::StartUpdateResponse { revision: Some(revision), ..Default::default() });
    }

    let state = ImageCheck::new(api, &membership)?.run(name).await?;
    let mut response = describe_selection(&state, name, &selection);
    if let Some((command, mut warnings)) =
        admit_update(&state, &membership.keyring, name, &selection)?
    {
        let reviewed =
            ReviewedCommand::collect(api, &state, Some(who), command, request.force).await?;
        warnings.extend_from_slice(reviewed.findings());
        allowed.check_action("update it", &warnings)?;
        let outcome = reviewed
            .submit(&membership, Some((who, &request.request_id)), (&allowed, "update it"))
            .await?;
        let (revision, _) = deployments::revision(&outcome)?;
        tracing::info!(deployment = %name, revision, "started an update");
        response.revision = Some(revision);
        response.warnings = warnings.into_iter().map(Into::into).collect();
    }
    Ok(response)
}

fn describe_selection(
    state: &State,
    name: &DeploymentName,
    selection: &UpdateSelection,
) -> pb::StartUpdateResponse {
    let builds = selection.choose_builds(state, name);
    let mut response = pb::StartUpdateResponse::default();
    for image in selection.describe(state, name) {
        if builds.contains_key(&image.service) {
            response.updated.push(image.into());
        } else {
            response.unchanged.push(image.into());
        }
    }
    response
}

/// Plans a rollback with data, with the warnings of restoring its revision.
pub(super) fn plan_rollback(
    api: &Api,
    who: &Principal,
    name: &DeploymentName,
    revision: Option<u64>,
) -> Result<DataRollbackPlan, ApiError> {
    let (_, state) = api.state()?;
    let seed = uuid::Uuid::new_v4().to_string();
    let planner = TransferPlanner { state: &state, who, seed: &seed, from: None, to: None };
    let mut plan = plan_data_rollback(&planner, name, revision)?;

    let plain = RollbackDeployment { deployment: name.clone(), to: Some(plan.point.revision) };
    let plain = Command::RollbackDeployment(plain);
    plan.warnings.extend(admission::warn_about_restored_routes(&state, &plain));
    plan.warnings.extend(admission::warn_about_outdated_routes(&state, &plain));
    Ok(plan)
}

async fn roll_back(
    api: &Arc<Api>,
    who: &Principal,
    request: pb::DataRollbackRequest,
) -> Result<pb::DataRollbackResponse, ApiError> {
    let name = &parse("deployment", &request.deployment)?;
    let allowed = AllowedHazards::parse(&request.allow)?;
    let membership = api.membership()?;
    membership.raft.present().await?;

    // The first attempt of a repeated request may have used up the safety point.
    if let Some(Outcome::RolledBack { restored, number }) =
        membership.recall(who, &request.request_id)?
    {
        let safety_point = Some(pb::SafetyPoint { revision: restored, ..Default::default() });
        return Ok(pb::DataRollbackResponse {
            revision: number,
            safety_point,
            ..Default::default()
        });
    }

    let mut plan = plan_rollback(api, who, name, request.to)?;
    membership.rehearse(who, plan.to_command(name), api.clock.now())?;
    for transfer in &mut plan.transfers {
        *transfer = TransferService(Arc::clone(api)).check_nodes(vec![transfer.clone()]).await?;
    }

    let state = membership.state.newest();
    let reviewed =
        ReviewedCommand::collect(api, &state, Some(who), plan.to_command(name), false).await?;
    plan.warnings.extend_from_slice(reviewed.findings());
    let action = "roll it back";
    allowed.check_action(action, &plan.warnings)?;
    let revision = match reviewed
        .submit(&membership, Some((who, &request.request_id)), (&allowed, action))
        .await?
    {
        Outcome::RolledBack { number, .. } => number,
        other => return Err(deployments::unexpected(&other)),
    };
    tracing::info!(deployment = %name, plan.point.revision, "restoring a safety point");
    Ok(pb::DataRollbackResponse {
        revision,
        safety_point: Some(plan.point.into()),
        set_aside: plan.set_aside,
        warnings: plan.warnings.into_iter().map(Into::into).collect(),
    })
}
