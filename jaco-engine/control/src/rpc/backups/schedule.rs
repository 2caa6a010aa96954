//! `jaco.v1.BackupSchedule`: the status of scheduled backups.
//!
//! Every node knows the last backup and the next time. Only the leader, which takes the backups, knows why one has failed.

use std::{sync::Arc, time::Duration};

use jaco_model::{
    error::ApiError,
    model::Node,
    pb::{self, backup_schedule_server, relay_client::RelayClient},
    sync::LockExt as _,
};
use tonic::{Request, Response, Status};

use crate::{
    backup::schedule::{ScheduleProgress, last_backup},
    rpc::{Api, Membership, relay::relayed},
};

/// Time limit for the answer of the leader.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(2);

/// Shows the status of scheduled backups.
pub(crate) struct BackupScheduleService(pub(crate) Arc<Api>);

#[tonic::async_trait]
impl backup_schedule_server::BackupSchedule for BackupScheduleService {
    async fn status(
        &self,
        _: Request<pb::BackupStatusRequest>,
    ) -> Result<Response<pb::BackupStatusResponse>, Status> {
        let (membership, state) = self.0.state()?;
        let mut status = of_this_node(&self.0, &membership);
        let leader = membership.raft.status().borrow().leader;
        if status.next.is_some() && leader != Some(membership.id) {
            status.failure = match leader.and_then(|id| state.node(id)) {
                Some(leader) => ask(&self.0, leader).await.unwrap_or_else(|e| Some(e.message)),
                None => Some("there is no leader, which takes the backups".to_owned()),
            };
        }
        Ok(Response::new(status))
    }
}

/// Returns what this node knows.
pub(in crate::rpc) fn of_this_node(api: &Api, membership: &Membership) -> pb::BackupStatusResponse {
    let state = membership.state.newest();
    let progress = ScheduleProgress::of(&state);
    let next = progress.next_backup(state.backup_settings(), api.clock.now());
    let error = membership.board.backups().and_then(|task| task.error);
    pb::BackupStatusResponse {
        last: last_backup(&state),
        failure: error
            .map(|error| error.message)
            .or_else(|| next.and(membership.board.retention_failure.lock_anyway().clone())),
        next: next.map(|time| time.0),
    }
}

/// Asks the leader why the last attempt has failed, if it has.
async fn ask(api: &Api, leader: &Node) -> Result<Option<String>, ApiError> {
    let mut client = RelayClient::new(api.peers.channel(leader)?);
    let asked = client.backup_schedule(pb::BackupStatusRequest {});
    let answer = tokio::time::timeout(ANSWER_TIMEOUT, asked).await;
    let answer = answer.unwrap_or_else(|_| Err(Status::deadline_exceeded("no answer in time")));
    answer.map(|answer| answer.into_inner().failure).map_err(|status| relayed(&leader.name, status))
}
