//! `jaco.v1.Troubleshooting`.

use jaco_model::{
    error::{ApiError, ErrorCode},
    model::{Principal, Span},
    pb::{self, troubleshooting_server::Troubleshooting},
};
use jaco_state::{command::UpdateMonitoring, summary::problems::consult_records};
use tonic::{Request, Response, Status};

use super::{
    MonitoringService,
    dry_run::{DryRun, DryRunDepth, require_leader},
    problems::list_symptoms,
};
use crate::{
    admission::{self, VisibleDeployments},
    rpc::transport::gate::caller,
};

/// A longer silence would be forgotten.
const MAX_SILENCE: Span = Span::secs(30 * 86_400);

impl MonitoringService {
    /// Checks that a problem exists, and that the caller may change everything that it is about.
    pub(super) fn permit_silence(&self, who: &Principal, id: &str) -> Result<(), ApiError> {
        let (membership, state) = self.0.state()?;
        let now = self.0.clock.now();
        let symptoms = consult_records(&state, list_symptoms(&membership, &state, now), now);

        let visible = VisibleDeployments::of(who);
        let listed =
            symptoms.iter().map(|symptom| &symptom.problem).find(|problem| problem.id == id);
        let problem = listed.or_else(|| state.monitoring().find_open(id));
        let problem = problem.filter(|problem| {
            problem.deployments.is_empty()
                || problem.deployments.iter().any(|name| visible.includes(name))
        });

        match problem {
            Some(problem) if !problem.deployments.is_empty() => {
                problem.deployments.iter().try_for_each(|name| admission::permit_change(who, name))
            }
            Some(_) => admission::permit_unlimited(who),
            // A silence outlasts its problem, in case that returns.
            None if state.monitoring().silences.contains_key(id) && who.deployments.is_empty() => {
                Ok(())
            }
            None => {
                let message = format!("there is no problem with the id {id:.200}");
                let hint = "`jaco problems` shows the ids, such as node/node2 or service/shop/web";
                Err(ApiError::new(ErrorCode::ValidationFailed, message).with("hint", hint))
            }
        }
    }
}

#[tonic::async_trait]
impl Troubleshooting for MonitoringService {
    async fn dry_run(
        &self,
        request: Request<pb::DryRunRequest>,
    ) -> Result<Response<pb::DryRunResponse>, Status> {
        let who = caller(&request)?;
        let action = request.into_inner().action.unwrap_or_default();
        let action = action.try_into().map_err(ApiError::from)?;

        let warnings = DryRun::new(&self.0, &who, DryRunDepth::Full)?.run(&action).await?;
        let warnings = warnings.into_iter().map(Into::into).collect();
        Ok(Response::new(pb::DryRunResponse { warnings }))
    }

    async fn list_deploys(
        &self,
        request: Request<pb::ListDeploysRequest>,
    ) -> Result<Response<pb::ListDeploysResponse>, Status> {
        let visible = VisibleDeployments::of(&caller(&request)?);
        let (_, state) = self.0.state()?;

        let mut deploys = Vec::new();
        for row in state.deployments().filter(|row| visible.includes(&row.name)) {
            let Some(revision) = state.revision_before_scaling(&row.name, row.revision) else {
                continue;
            };
            let commit = revision.commit.as_ref();
            let lease = state.preview(&row.name);
            deploys.push(pb::LastDeploy {
                deployment: row.name.to_string(),
                author: revision.actor.identity.to_string(),
                at: revision.at.0,
                commit: commit.map(|commit| commit.short_id().to_owned()),
                preview_of: lease.map(|lease| lease.of.to_string()),
                expires_at: lease.map(|lease| lease.expires_at.0),
            });
        }
        Ok(Response::new(pb::ListDeploysResponse { deploys }))
    }

    async fn silence(
        &self,
        request: Request<pb::SilenceRequest>,
    ) -> Result<Response<pb::SilenceResponse>, Status> {
        let who = caller(&request)?;
        let pb::SilenceRequest { problem, duration_ms, request_id } = request.into_inner();
        let membership = self.0.membership()?;
        require_leader(&membership)?;

        let duration = Span(duration_ms);
        if duration > MAX_SILENCE {
            let error =
                ApiError::new(ErrorCode::ValidationFailed, "a silence lasts at most 30 days");
            return Err(error.with("hint", "silence the problem again when it returns").into());
        }
        self.permit_silence(&who, &problem)?;

        let until = (duration_ms > 0).then(|| self.0.clock.now().after(duration.to_std()));
        let change = UpdateMonitoring::Silence(problem, until);
        membership.submit(&who, &request_id, change.into()).await?;
        Ok(Response::new(pb::SilenceResponse { until: until.map(|at| at.0) }))
    }
}
