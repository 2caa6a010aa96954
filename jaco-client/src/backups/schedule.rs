//! Scheduled backups.

use jaco_model::{
    model::Timestamp,
    pb::{self, backup_schedule_client::BackupScheduleClient},
};
use serde::Serialize;

use crate::{Client, Error, retry::Idempotent};

/// The status of scheduled backups.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct BackupScheduleStatus {
    /// The last backup. Absent if the schedule has never written one.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub last: Option<ScheduledBackup>,
    /// The reason why the newest attempt has failed. Absent if it succeeded.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub failure: Option<String>,
    /// The time at which the next backup is due. Absent without a schedule.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub next: Option<Timestamp>,
}

/// A backup that the schedule has written and checked.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct ScheduledBackup {
    /// The time at which it was taken.
    pub taken_at: Timestamp,
    /// The raft index of its state.
    pub index: u64,
    /// Its length.
    pub bytes: u64,
    /// Its URL, or the name of a node and the path there.
    pub location: String,
}

impl From<pb::ScheduledBackup> for ScheduledBackup {
    fn from(message: pb::ScheduledBackup) -> Self {
        let pb::ScheduledBackup { taken_at, index, bytes, location, .. } = message;
        Self { taken_at: Timestamp(taken_at), index, bytes, location }
    }
}

impl From<pb::BackupStatusResponse> for BackupScheduleStatus {
    fn from(message: pb::BackupStatusResponse) -> Self {
        let last = message.last.map(Into::into);
        Self { last, failure: message.failure, next: message.next.map(Timestamp) }
    }
}

/// # Scheduled backups
impl Client {
    /// Returns when the schedule has last written a backup, and why it has failed since.
    ///
    /// # Errors
    /// When no node responds.
    pub async fn backup_schedule(&self) -> Result<BackupScheduleStatus, Error> {
        let request = pb::BackupStatusRequest {};
        let answer = self.call(Idempotent::Yes, &request, |c, r| async move {
            BackupScheduleClient::new(c).status(r).await
        });
        answer.await.map(Into::into)
    }
}
