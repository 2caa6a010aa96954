//! Connects the stores and senders of `jaco-monitoring` with the container engine, the ingress and
//! the cluster's state. See `docs/design/monitoring.md`.

mod archive;
mod disks;
mod notifier;
mod recorder;
mod sampler;

use std::{
    collections::BTreeMap,
    path::PathBuf,
    sync::{Arc, Mutex},
};

use async_trait::async_trait;
use futures::stream::BoxStream;
use jaco_api::{
    error::{ApiError, ErrorCode},
    model::{Notification, NotificationChannel, UsageHistory, UsagePoint},
    pb,
};
use jaco_monitoring::{notifications as senders, usage::UsageStore};
use jaco_runtime::ContainerRuntime;

use self::archive::NodeLogArchive;
pub(super) use self::notifier::send_notifications;
use crate::rpc::OwnMonitoring;

/// The last measurements, for the metrics.
#[derive(Debug, Clone, Default)]
pub(super) struct LatestUsage {
    /// By `deployment/service`; the node has the empty name.
    pub(super) points: BTreeMap<String, UsagePoint>,
    /// The used share of each disk.
    pub(super) disks: Vec<(&'static str, f32)>,
}

/// What a node has recorded about itself.
pub(crate) struct NodeMonitoring {
    /// A directory directly in the data directory, which need not exist yet.
    directory: PathBuf,
    history: UsageStore,
    archive: NodeLogArchive,
    pub(super) latest: Mutex<LatestUsage>,
}

impl NodeMonitoring {
    pub(super) fn new(directory: PathBuf, archive_bytes: u64) -> Self {
        Self {
            history: UsageStore::new(&directory),
            archive: NodeLogArchive::new(directory.join("logs"), archive_bytes),
            directory,
            latest: Mutex::default(),
        }
    }

    /// Returns an engine that archives the output of a container before it removes it.
    pub(super) fn archive_logs_of(
        &self,
        engine: Arc<dyn ContainerRuntime>,
    ) -> Arc<dyn ContainerRuntime> {
        self.archive.wrap_engine(engine)
    }
}

#[async_trait]
impl OwnMonitoring for NodeMonitoring {
    fn read_history(&self, request: &pb::UsageHistoryRequest) -> UsageHistory {
        self.history.read(request)
    }

    fn read_archive(&self, request: pb::LogsRequest) -> BoxStream<'static, pb::RelayLines> {
        self.archive.read(request)
    }

    fn check_channel(&self, channel: &NotificationChannel) -> Result<String, ApiError> {
        senders::check(channel).map_err(|error| {
            ApiError::new(ErrorCode::ValidationFailed, error.to_string())
                .with("hint", "`jaco notify add --help` has examples")
        })
    }

    async fn notify(
        &self,
        channel: &NotificationChannel,
        message: &Notification,
    ) -> Result<(), ApiError> {
        senders::send(channel, Some(message), message.at).await.map_err(|error| {
            ApiError::new(ErrorCode::PeerUnreachable, format!("cannot notify the target: {error}"))
                .with("hint", "check its address; `jaco notify add` with the same name replaces it")
        })
    }
}
