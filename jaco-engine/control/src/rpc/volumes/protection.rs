//! `jaco.v1.Protection`.

use futures::future::join_all;
use jaco_model::{
    error::{ApiError, ErrorCode},
    model::{BackupTarget, DeploymentName, Exposure, Principal},
    pb::{self, protection_server::Protection},
};
use jaco_state::{
    command::{Command, UpdateMode},
    scheduler::drills::list_drillable,
    state::State,
};
use tonic::{Request, Response, Status};
use zeroize::Zeroizing;

use super::{
    backups::STORE_TIMEOUT,
    data::{ProposedTarget, reach_volume_data},
    transfers::TransferService,
};
use crate::{
    admission::{VisibleDeployments, permit_change, permit_unlimited},
    backup::{exposure::assess_cluster, schedule},
    rpc::{nodes::ask::with_time_limit, transport::gate::caller},
};

#[tonic::async_trait]
impl Protection for TransferService {
    async fn assess(
        &self,
        request: Request<pb::AssessRequest>,
    ) -> Result<Response<pb::Exposure>, Status> {
        let visible = VisibleDeployments::of(&caller(&request)?);
        let (_, state) = self.0.state()?;

        let mut exposure = Exposure::default();
        exposure.cluster = assess_cluster(&state);
        exposure.volumes = state.assess_volumes();
        exposure.volumes.retain(|exposed| visible.includes(&exposed.volume.deployment));
        exposure.volumes.retain(|exposed| !state.is_drill(&exposed.volume.deployment));
        exposure.drills =
            state.drills().filter(|drill| visible.includes(&drill.deployment)).cloned().collect();
        Ok(Response::new(exposure.into()))
    }

    async fn start_drills(
        &self,
        request: Request<pb::StartDrillsRequest>,
    ) -> Result<Response<pb::StartDrillsResponse>, Status> {
        let who = caller(&request)?;
        let (membership, state) = self.0.state()?;

        let names = choose_drilled(&state, &who, &request.get_ref().deployments)?;
        for name in &names {
            membership.submit(&who, "", UpdateMode::RequestDrill(name.clone()).into()).await?;
        }

        let state = membership.state.newest();
        let drills = names.iter().filter_map(|name| state.drill(name)).cloned().map(Into::into);
        Ok(Response::new(pb::StartDrillsResponse { drills: drills.collect() }))
    }

    async fn try_target(
        &self,
        request: Request<pb::TryTargetRequest>,
    ) -> Result<Response<pb::TryTargetResponse>, Status> {
        permit_unlimited(&caller(&request)?)?;
        let (_, state) = self.0.state()?;
        if state.backup_settings().recipients.is_empty() {
            let message = "backups need a recovery key, and the cluster has none";
            return Err(ApiError::new(ErrorCode::RecoveryKeyMissing, message).into());
        }

        let proposed = ProposedTarget::try_from(request.into_inner())?;
        let nodes = state.nodes().filter(|node| !state.is_down(&node.name));
        let attempts = nodes.map(|node| async {
            let data = reach_volume_data(&self.0, &node.name)?;
            with_time_limit(STORE_TIMEOUT, node, data.try_target(&proposed)).await
        });
        for result in join_all(attempts).await {
            result?;
        }
        Ok(Response::new(pb::TryTargetResponse {}))
    }

    async fn back_up_cluster(
        &self,
        request: Request<pb::BackUpClusterRequest>,
    ) -> Result<Response<pb::ScheduledBackup>, Status> {
        let who = caller(&request)?;
        permit_unlimited(&who)?;
        let membership = self.0.membership()?;
        // The caller may have just set the target through another node.
        let state = membership.raft.present().await?;
        let settings = state.backup_settings();

        let own = reach_volume_data(&self.0, &self.0.node)?;
        let writer = own.cluster_backups().ok_or_else(|| {
            ApiError::new(ErrorCode::BackupFailed, "this node cannot write to targets")
        })?;
        let backup = writer.take(settings).await?;
        membership.submit(&who, "", Command::RecordAudit(schedule::record(&backup))).await?;
        tracing::info!(location = backup.location, bytes = backup.bytes, "took a backup");

        if let Err(error) = writer.delete_outdated(settings, &backup).await {
            tracing::warn!(%error, "cannot delete old backups; the next backup tries again");
        }
        writer.store_images(settings).await?;
        Ok(Response::new(backup))
    }
}

/// Returns the deployments that a request names, or else all that the caller may drill.
pub(in crate::rpc) fn choose_drilled(
    state: &State,
    who: &Principal,
    named: &[String],
) -> Result<Vec<DeploymentName>, ApiError> {
    let mut drillable: Vec<_> = list_drillable(state).cloned().collect();
    if named.is_empty() {
        drillable.retain(|name| permit_change(who, name).is_ok());
        return Ok(drillable);
    }

    let check = |name: &String| {
        let name: DeploymentName = name.parse()?;
        permit_change(who, &name)?;
        if state.deployment(&name).is_none() {
            let message = format!("there is no deployment {name}");
            return Err(ApiError::new(ErrorCode::DeploymentNotFound, message));
        }
        if !drillable.contains(&name) {
            let message = format!("{name} has no volume that JACO backs up");
            return Err(ApiError::new(ErrorCode::ValidationFailed, message)
                .with("hint", "`jaco protect` shows the applications with data"));
        }
        Ok(name)
    };
    named.iter().map(check).collect()
}

impl TryFrom<pb::TryTargetRequest> for ProposedTarget {
    type Error = ApiError;
    fn try_from(request: pb::TryTargetRequest) -> Result<Self, ApiError> {
        let target = request.target.parse::<BackupTarget>().map_err(|expected| {
            ApiError::new(ErrorCode::ValidationFailed, format!("the target must be {expected}"))
        })?;
        Ok(Self { target, access_key: request.access_key.map(Zeroizing::new) })
    }
}
