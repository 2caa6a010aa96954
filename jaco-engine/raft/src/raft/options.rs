//! The options of a member of the raft group, and the timing of the group.

use std::{fmt, sync::Arc, time::Duration};

use jaco_model::model::NodeId;
use openraft::{Config, SnapshotPolicy};

use super::{
    error::RaftError, peer_requests::PeerRequestHandler, storage::RaftStorage,
    transport::PeerTransport,
};
use crate::clock::Clock;

/// The timing of elections, and when the log is compacted.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RaftTiming {
    /// Interval of the leader's heartbeats.
    pub heartbeat: Duration,
    /// Shortest and longest election timeout. It begins at the end of the leader's lease, which lasts as long as the
    /// longest timeout.
    pub election: (Duration, Duration),
    /// Number of entries between two snapshots.
    pub snapshot_every: u64,
    /// Number of entries that stay in the log after a snapshot, for members that are slightly behind.
    pub keep: u64,
}

impl Default for RaftTiming {
    /// Replaces a lost leader within 1.8 to 2.3 seconds.
    fn default() -> Self {
        Self {
            heartbeat: Duration::from_millis(250),
            election: (Duration::from_millis(700), Duration::from_millis(1_100)),
            snapshot_every: 5_000,
            keep: 1_000,
        }
    }
}

impl RaftTiming {
    /// Converts the timing into openraft's settings.
    pub(super) fn config(&self) -> Result<Config, RaftError> {
        let ms = |span: Duration| u64::try_from(span.as_millis()).unwrap_or(u64::MAX);
        Config {
            cluster_name: "jaco".to_owned(),
            heartbeat_interval: ms(self.heartbeat),
            election_timeout_min: ms(self.election.0),
            election_timeout_max: ms(self.election.1),
            snapshot_policy: SnapshotPolicy::LogsSinceLast(self.snapshot_every),
            max_in_snapshot_log_to_keep: self.keep,
            // A member that is further behind gets a snapshot instead of log entries.
            replication_lag_threshold: self.snapshot_every + self.keep,
            max_payload_entries: 64,
            install_snapshot_timeout: 60_000,
            enable_pre_vote: Some(true),
            // The committed index is not flushed with every entry, so only an election confirms it.
            enable_leader_restore: Some(false),
            backoff: Some("50ms 100ms 200ms ...500ms".to_owned()),
            ..Config::default()
        }
        .validate()
        .map_err(RaftError::Settings)
    }
}

/// The dependencies of a member of the raft group.
pub struct RaftOptions {
    /// The id of the node.
    pub id: NodeId,
    /// Stores the log.
    pub storage: Arc<dyn RaftStorage>,
    /// Calls the other members.
    pub transport: Arc<dyn PeerTransport>,
    /// Provides the time.
    pub clock: Arc<dyn Clock>,
    /// The timing of the group.
    pub timing: RaftTiming,
    /// Answers questions of members that are not raft's own messages.
    pub desk: Arc<dyn PeerRequestHandler>,
}

impl fmt::Debug for RaftOptions {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("RaftOptions").field("id", &self.id).field("timing", &self.timing).finish()
    }
}
