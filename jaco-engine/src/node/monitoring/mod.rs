//! Records the node's usage and the logs of its removed containers, and sends notifications. See `docs/design/monitoring.md`.

mod archiver;
mod notifier;
mod recorder;

use std::{
    collections::BTreeMap,
    path::PathBuf,
    sync::{Arc, Mutex},
};

use async_trait::async_trait;
use futures::{
    StreamExt as _,
    stream::{self, BoxStream},
};
use jaco_api::{
    error::{ApiError, ErrorCode},
    model::{Notification, NotificationChannel, UsageHistory, UsagePoint},
    pb,
    sync::LockExt as _,
};
use jaco_monitoring::{logs::LogArchive, notifications, usage::UsageRings};
use jaco_runtime::ContainerRuntime;
pub(super) use notifier::send_notifications;

use self::archiver::ArchivingEngine;
use crate::rpc::OwnMonitoring;

/// The last measurements, for the metrics.
#[derive(Debug, Clone, Default)]
pub(super) struct LatestUsage {
    /// By `deployment/service`; the node has the empty name.
    pub(super) points: BTreeMap<String, UsagePoint>,
    /// The used share of each disk.
    pub(super) disks: Vec<(&'static str, f32)>,
}

pub(crate) struct NodeMonitoring {
    directory: PathBuf,
    rings: Mutex<UsageRings>,
    archive: Arc<LogArchive>,
    pub(super) latest: Mutex<LatestUsage>,
}

impl NodeMonitoring {
    pub(super) fn new(directory: PathBuf, archive_bytes: u64) -> Self {
        Self {
            archive: Arc::new(LogArchive::new(directory.join("logs"), archive_bytes)),
            directory,
            rings: Mutex::default(),
            latest: Mutex::default(),
        }
    }

    /// Returns an engine that archives the output of a container before it removes it.
    pub(super) fn archive_logs_of(
        &self,
        inner: Arc<dyn ContainerRuntime>,
    ) -> Arc<dyn ContainerRuntime> {
        if self.archive.max_bytes == 0 {
            inner
        } else {
            Arc::new(ArchivingEngine { inner, archive: Arc::clone(&self.archive) })
        }
    }
}

#[async_trait]
impl OwnMonitoring for NodeMonitoring {
    fn read_history(&self, request: &pb::UsageHistoryRequest) -> UsageHistory {
        self.rings.lock_anyway().read(request)
    }

    fn read_archive(&self, request: pb::LogsRequest) -> BoxStream<'static, pb::RelayLines> {
        let messages = std::iter::once((Arc::clone(&self.archive), request))
            .flat_map(|(archive, request)| archive.read(request));
        stream::unfold(messages, |mut rest| async {
            tokio::task::spawn_blocking(|| Some((rest.next()?, rest))).await.ok()?
        })
        .boxed()
    }

    fn check_channel(&self, channel: &NotificationChannel) -> Result<String, ApiError> {
        notifications::check(channel).map_err(|error| {
            ApiError::new(ErrorCode::ValidationFailed, error.to_string())
                .with("hint", "`jaco notify add --help` has examples")
        })
    }

    async fn notify(
        &self,
        channel: &NotificationChannel,
        message: &Notification,
    ) -> Result<(), ApiError> {
        notifications::send(channel, Some(message), message.at).await.map_err(|error| {
            ApiError::new(ErrorCode::PeerUnreachable, format!("cannot notify the target: {error}"))
                .with("hint", "check its address; `jaco notify add` with the same name replaces it")
        })
    }
}
