//! Lists the parts that an embedder can leave out with cargo features.
//!
//! The cluster's settings apply to all nodes, so a node may be asked for a part that it lacks. It
//! must then fail with the part as its error, and never skip the work in silence.

/// A part of the node. As an error, it says that this build lacks the part.
#[derive(Debug, Clone, Copy, thiserror::Error)]
#[error("the node cannot {task}: it was built without the feature `{feature}` of jaco-engine")]
pub(crate) struct OptionalPart {
    feature: &'static str,
    task: &'static str,
    is_built: bool,
}

impl OptionalPart {
    pub(crate) const LOG_ARCHIVE: Self = Self {
        feature: "log-archive",
        task: "archive logs",
        is_built: cfg!(feature = "log-archive"),
    };
    pub(crate) const MAIL: Self =
        Self { feature: "mail", task: "send e-mail", is_built: cfg!(feature = "mail") };
    pub(crate) const NOTIFICATIONS: Self = Self {
        feature: "notifications",
        task: "send notifications",
        is_built: cfg!(feature = "notifications"),
    };
    pub(crate) const REGISTRY: Self =
        Self { feature: "registry", task: "call registries", is_built: cfg!(feature = "registry") };
    pub(crate) const S3: Self =
        Self { feature: "s3", task: "use S3 stores", is_built: cfg!(feature = "s3") };
    pub(crate) const USAGE_HISTORY: Self = Self {
        feature: "usage-history",
        task: "record its usage",
        is_built: cfg!(feature = "usage-history"),
    };

    const ALL: [Self; 6] = [
        Self::LOG_ARCHIVE,
        Self::MAIL,
        Self::NOTIFICATIONS,
        Self::REGISTRY,
        Self::S3,
        Self::USAGE_HISTORY,
    ];

    /// Logs which parts this build lacks.
    pub(crate) fn log_missing() {
        let missing = Self::ALL.iter().filter(|part| !part.is_built);
        let features: Vec<&str> = missing.map(|part| part.feature).collect();
        if !features.is_empty() {
            tracing::info!(?features, "this node was built without some features of jaco-engine");
        }
    }
}
