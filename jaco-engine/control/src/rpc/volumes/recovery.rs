//! `jaco.v1.VolumeRecovery`.

use jaco_model::{
    convert::{convert_all, parse},
    error::{ApiError, ErrorCode},
    model::{DeletionCause, DeploymentName, Principal, VolumeBackup},
    pb::{self, volume_recovery_server::VolumeRecovery, volume_transfers_server::VolumeTransfers},
};
use jaco_state::{
    command::{Command, Outcome, PurgeVolumes},
    version_gate::OutdatedMembers,
};
use tonic::{Request, Response, Status};

use super::{backups, find_optional, submit_for_nodes, transfers::TransferService};
use crate::{
    admission,
    rpc::{Membership, transport::gate::caller},
};

#[tonic::async_trait]
impl VolumeRecovery for TransferService {
    async fn start(
        &self,
        request: Request<pb::StartTransfersRequest>,
    ) -> Result<Response<pb::StartTransfersResponse>, Status> {
        VolumeTransfers::start(self, request).await
    }

    async fn list_trash(
        &self,
        request: Request<pb::ListTrashRequest>,
    ) -> Result<Response<pb::ListTrashResponse>, Status> {
        let who = caller(&request)?;
        let (_, state) = self.0.state()?;
        // Clients ask this before a deletion, which another node may then carry out without a trash.
        if let Some(members) = OutdatedMembers::find(&state) {
            return Err(ApiError::from(members).into());
        }

        let trash = admission::list_trash(&state, &who).into_iter();
        let copies = trash.map(|copy| copy.clone().into()).collect();
        Ok(Response::new(pb::ListTrashResponse { copies }))
    }

    async fn purge_deployment(
        &self,
        request: Request<pb::DeleteRequest>,
    ) -> Result<Response<pb::DeleteResponse>, Status> {
        let who = caller(&request)?;
        let request = request.into_inner();
        let (membership, state) = self.0.state()?;
        let deployment: DeploymentName =
            parse("deployment", &request.deployment).map_err(ApiError::from)?;
        admission::permit_purge(&who, &deployment)?;

        let purge = PurgeVolumes { deployment: deployment.clone(), volume: None, node: None };
        let has_trash = state.copies().any(|copy| purge.empties(copy));
        let mut volumes = Vec::new();
        match admission::delete(&state, &who, deployment, true) {
            Err(error) if error.code == ErrorCode::DeploymentNotFound && has_trash => {}
            deletion => {
                let outcome = membership.submit(&who, &request.request_id, deletion?).await?;
                if let Outcome::Deleted { volumes: deleted } = outcome {
                    volumes = deleted;
                }
            }
        }

        submit_purge(&membership, &who, purge).await?;
        Ok(Response::new(pb::DeleteResponse { volumes: convert_all(volumes) }))
    }

    async fn purge_volume(
        &self,
        request: Request<pb::RemoveVolumeRequest>,
    ) -> Result<Response<pb::RemoveVolumeResponse>, Status> {
        let who = caller(&request)?;
        let pb::RemoveVolumeRequest { name, force, request_id, node } = request.into_inner();
        let (membership, state) = self.0.state()?;
        let node = find_optional(&state, &node)?;
        let node = node.as_deref();

        let purges = match admission::purge_volume(&state, &who, &name, node) {
            // The name may be a copy's id.
            Err(error) if error.code == ErrorCode::VolumeNotFound => {
                let cause = DeletionCause::Purged;
                let removal = admission::remove_copy(&state, &who, &name, node, cause)?;
                membership.submit(&who, &request_id, removal.ok_or(error)?).await?;
                return Ok(Response::new(pb::RemoveVolumeResponse {}));
            }
            purges => purges?,
        };

        match admission::remove_volume_from(&state, &who, &name, node, force) {
            // It is only in the trash.
            Err(error) if error.code == ErrorCode::VolumeNotFound => {}
            commands => submit_for_nodes(&membership, &who, &request_id, commands?).await?,
        }
        for purge in purges {
            submit_purge(&membership, &who, purge).await?;
        }
        Ok(Response::new(pb::RemoveVolumeResponse {}))
    }

    async fn change_backup(
        &self,
        request: Request<pb::ChangeBackupRequest>,
    ) -> Result<Response<pb::VolumeBackup>, Status> {
        let who = caller(&request)?;
        let (membership, state) = self.0.state()?;

        let record = backups::change(&self.0, &state, &who, request.get_ref()).await?;
        let backup = VolumeBackup::clone(&record.backup);
        membership.submit(&who, "", Command::RecordBackupChange(record)).await?;
        Ok(Response::new(backup.into()))
    }
}

/// Submits a purge after the deletion that it concerns. If it is lost, the data stays in the trash.
async fn submit_purge(
    membership: &Membership,
    who: &Principal,
    purge: PurgeVolumes,
) -> Result<(), ApiError> {
    membership.submit(who, "", Command::PurgeVolumes(purge)).await?;
    Ok(())
}
