//! Traits for raft's membership and the data keys, so that tests need neither.

use std::time::Duration;

use async_trait::async_trait;
use jaco_model::{
    error::{ApiError, ErrorCode},
    model::{BackupSettings, DeploymentName, NodeId, VolumeBackupList},
    pb,
};
use jaco_raft::raft::{Peer, PeerQuery, Raft, RaftStatus, voters::Change};
use tokio::time::Instant;

/// Maximum time for a node of the former cluster to answer.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(1);

/// Changes the members of the raft group, as its leader.
#[async_trait]
pub trait Group: Send + Sync + 'static {
    /// Returns the leader's view of the group.
    fn status(&self) -> RaftStatus;
    /// Returns the member that last called this node as the leader, and the time of that call.
    fn former_leader(&self) -> Option<(NodeId, Instant)>;
    /// Returns the time since a member last responded to this node. By default, that is unknown.
    fn last_contact(&self, _node: NodeId) -> Option<Duration> {
        None
    }
    /// Makes one change. Ignores [`Change::Remove`], which does not concern the group.
    ///
    /// # Errors
    /// The reason why it cannot be made now.
    async fn change(&self, change: Change) -> Result<(), ApiError>;
    /// Finishes a change of the voters that was interrupted, for example by an election. By default, there is none.
    ///
    /// # Errors
    /// The reason why it cannot be finished now.
    async fn finish_voter_change(&self) -> Result<(), ApiError> {
        Ok(())
    }
    /// Calls a node that need not belong to the group. Returns true if it answers in time, even if it refuses the call.
    /// By default, no node answers.
    async fn answers(&self, _peer: &Peer, _heartbeat: pb::HeartbeatRequest) -> bool {
        false
    }
}

#[async_trait]
impl Group for Raft {
    fn status(&self) -> RaftStatus {
        Raft::status(self).borrow().clone()
    }

    fn former_leader(&self) -> Option<(NodeId, Instant)> {
        Raft::former_leader(self)
    }

    fn last_contact(&self, node: NodeId) -> Option<Duration> {
        Raft::last_contact(self, node)
    }

    async fn change(&self, change: Change) -> Result<(), ApiError> {
        match change {
            Change::Follow(peer) => self.add_learner(peer).await?,
            Change::Relocate(peer) => self.update_member(peer).await?,
            Change::Vote(voters) => self.set_voters(voters).await?,
            Change::Drop(id) => self.remove_learner(id).await?,
            Change::HandOver(to) => self.transfer_leader(to).await?,
            Change::Remove(_) => {}
        }
        Ok(())
    }

    async fn finish_voter_change(&self) -> Result<(), ApiError> {
        Raft::finish_voter_change(self).await?;
        Ok(())
    }

    async fn answers(&self, peer: &Peer, heartbeat: pb::HeartbeatRequest) -> bool {
        let answer = self.ask(peer, PeerQuery::Heartbeat(heartbeat), ANSWER_TIMEOUT).await;
        !matches!(answer, Err(error) if error.code == ErrorCode::PeerUnreachable)
    }
}

/// Rotates the data key of the cluster.
#[async_trait]
pub trait Rekey: Send + Sync + 'static {
    /// Creates a new data key, sends it to the members and puts it in force.
    ///
    /// # Errors
    /// When too few members store the key, or the cluster accepts no writes.
    async fn rotate(&self) -> Result<u32, ApiError>;
}

/// Writes the backups of the schedule to the target in the settings of the cluster.
#[async_trait]
pub trait TakeBackup: Send + Sync + 'static {
    /// Writes a backup of the present state, and checks it at the target.
    ///
    /// # Errors
    /// The reason why there is no good backup at the target.
    async fn take(&self, settings: &BackupSettings) -> Result<pb::ScheduledBackup, ApiError>;
    /// Deletes the backups of this cluster that are no longer kept, but never `newest`.
    ///
    /// # Errors
    /// When the target cannot be read or changed.
    async fn delete_outdated(
        &self,
        settings: &BackupSettings,
        newest: &pb::ScheduledBackup,
    ) -> Result<(), ApiError>;
    /// Stores the images of the deployments that no registry has beside the backups. By default, there are none.
    ///
    /// # Errors
    /// The reason why the target lacks one of them.
    async fn store_images(&self, _: &BackupSettings) -> Result<(), ApiError> {
        Ok(())
    }
    /// Carries out the drill of a deployment from its beginning, and records the result. By default, that is not supported.
    ///
    /// # Errors
    /// When the result cannot be recorded.
    async fn drill(&self, _: &DeploymentName) -> Result<(), ApiError> {
        Err(ApiError::new(ErrorCode::Internal, "this node cannot run drills"))
    }
    /// Lists the backups of all volumes, except on nodes that are down. By default, there are none.
    async fn list_volume_backups(&self) -> VolumeBackupList {
        VolumeBackupList::default()
    }
}
