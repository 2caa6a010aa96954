//! Scheduled backups of the fake cluster.

use jaco_model::pb::{BackupStatusRequest, BackupStatusResponse, backup_schedule_server};
use tonic::Request;

use crate::testing::{FakeCluster, services::Answer};

#[tonic::async_trait]
impl backup_schedule_server::BackupSchedule for FakeCluster {
    async fn status(&self, r: Request<BackupStatusRequest>) -> Answer<BackupStatusResponse> {
        self.answer(&r, "backup schedule".to_owned(), |t| Ok(t.backup_schedule.clone()))
    }
}
