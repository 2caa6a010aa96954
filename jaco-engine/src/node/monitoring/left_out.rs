//! Stands in for the parts of monitoring that a build lacks. Each reports its absence to those who
//! ask for its results.

#[cfg(not(feature = "log-archive"))]
pub(super) mod archive {
    use std::{path::PathBuf, sync::Arc};

    use futures::{
        StreamExt as _,
        stream::{self, BoxStream},
    };
    use jaco_model::pb;
    use jaco_runtime::ContainerRuntime;

    use crate::node::optional::OptionalPart;

    /// Keeps no logs, and reports them as a gap.
    pub(crate) struct NodeLogArchive {
        /// False if the configuration turns the archive off, so that nobody misses it.
        is_expected: bool,
    }

    impl NodeLogArchive {
        pub(crate) fn new(_directory: PathBuf, max_bytes: u64) -> Self {
            Self { is_expected: max_bytes > 0 }
        }

        pub(crate) fn wrap_engine(
            &self,
            engine: Arc<dyn ContainerRuntime>,
        ) -> Arc<dyn ContainerRuntime> {
            engine
        }

        pub(crate) fn retain(&self, _exists: impl Fn(&str) -> bool) {}

        pub(crate) fn read(&self, _request: pb::LogsRequest) -> BoxStream<'static, pb::RelayLines> {
            if !self.is_expected {
                return stream::empty().boxed();
            }
            let gap = Some(OptionalPart::LOG_ARCHIVE.to_string());
            stream::iter([pb::RelayLines { lines: Vec::new(), gap }]).boxed()
        }
    }
}

#[cfg(not(feature = "usage-history"))]
pub(super) mod usage {
    use std::{collections::BTreeMap, path::Path};

    use jaco_model::model::{Timestamp, UsagePoint};

    /// Discards the samples, which the metrics still need. It cannot be read.
    pub(crate) struct UsageStore;

    impl UsageStore {
        pub(crate) fn new(_directory: &Path, _name: &str) -> Self {
            Self
        }

        pub(crate) fn load(&self) {}

        pub(crate) fn save(&self) {}

        pub(crate) fn record(&self, _: Timestamp, _: UsagePoint, _: &BTreeMap<String, UsagePoint>) {
        }

        pub(crate) fn retain(&self, _exists: impl Fn(&str) -> bool) {}
    }
}

#[cfg(not(feature = "notifications"))]
pub(super) mod senders {
    use jaco_model::model::{
        MessageOrigin, NotificationChannel, NotificationKind, QueuedMessage, Timestamp,
    };

    use crate::node::optional::OptionalPart;

    /// Fails every delivery, which the cluster then lists as a problem.
    #[derive(Debug, thiserror::Error)]
    #[error("{}", OptionalPart::NOTIFICATIONS)]
    pub(crate) struct ChannelError;

    impl ChannelError {
        /// Returns false, so that the message stays queued for a leader that can send it.
        pub(crate) fn is_about_message(&self) -> bool {
            false
        }

        /// Returns false, because no target was asked.
        pub(crate) fn is_refusal(&self, _kind: NotificationKind) -> bool {
            false
        }
    }

    pub(crate) fn check(_channel: &NotificationChannel) -> Result<String, ChannelError> {
        Err(ChannelError)
    }

    pub(crate) async fn send(
        _channel: &NotificationChannel,
        _message: Option<&QueuedMessage>,
        _origin: &MessageOrigin,
        _now: Timestamp,
    ) -> Result<(), ChannelError> {
        Err(ChannelError)
    }
}
