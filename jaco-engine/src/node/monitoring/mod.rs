//! Connects the stores and senders of `jaco-monitoring` with the container engine, the ingress and
//! the cluster's state. See `docs/design/monitoring.md`.

#[cfg(feature = "log-archive")]
mod archive;
mod checks;
mod disks;
mod left_out;
mod notifier;
mod quorum;
mod recorder;
mod sampler;
mod tracking;
pub(crate) mod traffic;

use std::{
    collections::BTreeMap,
    path::PathBuf,
    sync::{Arc, Mutex},
};

use async_trait::async_trait;
use futures::stream::BoxStream;
use jaco_control::rpc::OwnMonitoring;
use jaco_model::{
    error::{ApiError, ErrorCode},
    model::{MessageOrigin, Notification, NotificationChannel, UsageHistory, UsagePoint},
    pb,
    sync::LockExt,
};
#[cfg(feature = "notifications")]
use jaco_monitoring::notifications as senders;
#[cfg(feature = "usage-history")]
use jaco_monitoring::usage;
use jaco_runtime::ContainerRuntime;
use jaco_state::state::State;

#[cfg(not(feature = "log-archive"))]
use self::left_out::archive;
#[cfg(not(feature = "notifications"))]
use self::left_out::senders;
#[cfg(not(feature = "usage-history"))]
use self::left_out::usage;
pub(super) use self::{quorum::QuorumWatch, tracking::track_problems};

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
    history: usage::UsageStore,
    /// The requests by domain. Version 0.1.2 would take them for services if they shared its file.
    sites: usage::UsageStore,
    archive: archive::NodeLogArchive,
    pub(super) latest: Mutex<LatestUsage>,
    checks: Mutex<checks::CheckResults>,
    /// The URL at which this node serves the dashboard, if it does.
    pub(super) dashboard_url: Arc<Mutex<Option<String>>>,
}

impl NodeMonitoring {
    pub(super) fn new(directory: PathBuf, archive_bytes: u64) -> Self {
        Self {
            history: usage::UsageStore::new(&directory, "usage"),
            sites: usage::UsageStore::new(&directory, "sites"),
            archive: archive::NodeLogArchive::new(directory.join("logs"), archive_bytes),
            directory,
            latest: Mutex::default(),
            checks: Mutex::default(),
            dashboard_url: Arc::default(),
        }
    }

    fn describe_origin(&self, state: &State) -> MessageOrigin {
        let configured = &state.monitoring().settings.dashboard_url;
        let dashboard_url = if configured.is_empty() {
            self.dashboard_url.lock_anyway().clone()
        } else {
            Some(configured.clone())
        };
        MessageOrigin { cluster: state.cluster_name(), dashboard_url }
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
    #[cfg(feature = "usage-history")]
    fn read_history(&self, request: &pb::UsageHistoryRequest) -> Result<UsageHistory, ApiError> {
        if !request.by_site {
            return Ok(self.history.read(request));
        }

        let mut history = self.sites.read(request);
        history.sites = std::mem::take(&mut history.services);
        let latest = self.latest.lock_anyway();
        let fullest = latest.disks.iter().map(|(_, share)| *share).reduce(f32::max);
        history.disks.extend(fullest.map(|share| (String::new(), share)));
        Ok(history)
    }

    #[cfg(not(feature = "usage-history"))]
    fn read_history(&self, _: &pb::UsageHistoryRequest) -> Result<UsageHistory, ApiError> {
        let part = super::optional::OptionalPart::USAGE_HISTORY;
        Err(ApiError::new(ErrorCode::Internal, part.to_string()))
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
        state: &State,
        channel: &NotificationChannel,
        message: &Notification,
    ) -> Result<(), ApiError> {
        let origin = self.describe_origin(state);
        senders::send(channel, Some(&message.clone().into()), &origin, message.at).await.map_err(
            |error| {
                ApiError::new(
                    ErrorCode::PeerUnreachable,
                    format!("cannot notify the target: {error}"),
                )
                .with("hint", "check its address; `jaco notify add` with the same name replaces it")
            },
        )
    }
}
