//! The trash and the backups of the fake cluster.

use jaco_model::{
    error::{ApiError, ErrorSubcode},
    model::BackupChange,
    pb::{
        self, deploy_server::Deploy, resources_server::Resources,
        volume_recovery_server::VolumeRecovery, volume_transfers_server::VolumeTransfers,
    },
};
use tonic::{Request, Response};

use super::{FakeCluster, services::Answer};

#[tonic::async_trait]
impl VolumeRecovery for FakeCluster {
    async fn start(
        &self,
        r: Request<pb::StartTransfersRequest>,
    ) -> Answer<pb::StartTransfersResponse> {
        VolumeTransfers::start(self, r).await
    }

    /// Other commands only add a remark with it, so it is not recorded as a call.
    async fn list_trash(&self, _: Request<pb::ListTrashRequest>) -> Answer<pb::ListTrashResponse> {
        if let Some(refusal) = self.edit_transfers(|tables| tables.trash_refusal.clone()) {
            return Err(refusal.into());
        }
        let copies = self.edit_transfers(|tables| tables.trash.clone());
        Ok(Response::new(pb::ListTrashResponse { copies }))
    }

    async fn purge_deployment(&self, r: Request<pb::DeleteRequest>) -> Answer<pb::DeleteResponse> {
        let name = r.get_ref().deployment.clone();
        self.answer(&r, format!("purge {name}"), |_| Ok(()))?;

        let is_own = |copy: &pb::VolumeCopy| copy.volumes.iter().all(|v| v.deployment == name);
        self.edit_transfers(|tables| tables.trash.retain(|copy| !is_own(copy)));
        Deploy::delete(self, r).await
    }

    async fn purge_volume(
        &self,
        r: Request<pb::RemoveVolumeRequest>,
    ) -> Answer<pb::RemoveVolumeResponse> {
        let name = r.get_ref().name.clone();
        self.answer(&r, format!("purge volume {name}"), |_| Ok(()))?;

        let is_named = |copy: &mut pb::VolumeCopy| {
            copy.id == name || copy.volumes.iter().all(|v| v.id == name)
        };
        let purged = self.edit_transfers(|tables| tables.trash.extract_if(.., is_named).count());
        if purged > 0 {
            return Ok(Response::new(pb::RemoveVolumeResponse {}));
        }
        Resources::remove_volume(self, r).await
    }

    async fn change_backup(&self, r: Request<pb::ChangeBackupRequest>) -> Answer<pb::VolumeBackup> {
        let pb::ChangeBackupRequest { volume, backup, change } = r.get_ref();
        let prefix = backup.as_deref().unwrap_or_default();

        self.answer(&r, format!("{change} backup of {volume} {prefix}"), |_| {
            self.edit_transfers(|tables| {
                let found = tables.backups.iter().rposition(|backup| backup.id.starts_with(prefix));
                let at = found.ok_or_else(|| {
                    let message = format!("{volume} has no backup {prefix:?}");
                    ApiError::from_subcode(ErrorSubcode::BackupNotFound, message)
                })?;

                if change == BackupChange::Remove.as_str() {
                    return Ok(tables.backups.remove(at));
                }
                tables.backups[at].kept = change == BackupChange::Keep.as_str();
                Ok(tables.backups[at].clone())
            })
        })
    }
}
