//! Drills, which prove that an application starts on its backups.

use std::fmt;

use serde::{Deserialize, Serialize};

use crate::model::{DeploymentName, Timestamp};

/// The drill of an application that is running, and the result of the last one.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Drill {
    /// The application.
    pub deployment: DeploymentName,
    /// The stage of its newest drill.
    pub stage: DrillStage,
    /// The time at which that was requested.
    pub requested_at: Timestamp,
    /// The result of the last drill that has ended.
    pub result: Option<DrillResult>,
}

impl Drill {
    /// The deployment in which drills run, one at a time.
    #[doc(hidden)]
    pub const DEPLOYMENT: &str = "jaco-drill";
    /// The label with which a service stays out of drills, if its value is `false`.
    #[doc(hidden)]
    pub const LABEL: &str = "jaco.io/drill";

    /// Describes a drill that waits for its turn.
    #[must_use]
    pub const fn new(deployment: DeploymentName, requested_at: Timestamp) -> Self {
        Self { deployment, stage: DrillStage::Queued, requested_at, result: None }
    }
}

/// The result of a drill.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct DrillResult {
    /// The time at which it has ended.
    pub ended_at: Timestamp,
    /// The reason why it has failed.
    pub error: Option<String>,
    /// The instant of the oldest backup that it has restored.
    pub backed_up_at: Option<Timestamp>,
    /// The services that it has not started, such as those with access to their host.
    pub left_out: Vec<String>,
}

named_enum! {
    /// The stage of a drill.
    DrillStage {
        /// It waits for another drill.
        #[default]
        Queued = "queued",
        /// The backups are restored.
        Restoring = "restoring",
        /// It waits until the services are healthy.
        Starting = "starting",
        /// Its containers and volumes are removed.
        Removing = "removing",
        /// It has ended.
        Ended = "ended",
    }
}
