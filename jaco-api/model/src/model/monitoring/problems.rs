//! What is wrong, and why things are as they are.

use std::{collections::BTreeSet, fmt};

use serde::{Deserialize, Serialize};

use crate::model::{DeploymentName, Timestamp};

named_enum! {
    /// The kind of a [`ClusterProblem`].
    ProblemKind {
        /// A kind that this version does not know.
        #[default]
        Other = "other",
        /// The responding node has no leader.
        NoLeader = "no_leader",
        /// A node is down, or cannot run containers.
        NodeDown = "node_down",
        /// A node's disk is nearly full.
        DiskFilling = "disk_filling",
        /// A rollout was paused or rolled back.
        RolloutFailed = "rollout_failed",
        /// A service keeps exiting, or is unhealthy.
        CrashLoop = "crash_loop",
        /// Replicas cannot start.
        ServiceBlocked = "service_blocked",
        /// A route has no healthy replica, or a port is closed.
        RouteDown = "route_down",
        /// A job or the last scheduled run has failed.
        RunFailed = "run_failed",
        /// A certificate is missing or about to expire.
        Certificate = "certificate",
        /// A backup or a standing copy has failed or is overdue.
        Backup = "backup",
        /// A volume has failed over, and its diverged data is still there.
        Failover = "failover",
        /// Notifications cannot be delivered.
        Notification = "notification",
    }
}

/// One cause of trouble, with its effects.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct ClusterProblem {
    /// Its subject, such as `node/node2` or `service/shop/web`. It stays the same while the problem
    /// lasts. [`Self::about`] returns it typed.
    pub id: String,
    /// Its kind.
    pub kind: ProblemKind,
    /// True if something is unavailable.
    #[serde(rename = "critical")]
    pub is_critical: bool,
    /// What is wrong, in a few words.
    pub title: String,
    /// The reason.
    pub cause: String,
    /// Its beginning.
    pub since: Timestamp,
    /// The deployments that it affects.
    pub deployments: BTreeSet<DeploymentName>,
    /// The titles of the problems that follow from it.
    pub effects: Vec<String>,
    /// The last lines of a failed container. Notifications leave them out.
    pub last_output: Vec<String>,
    /// The command to run next.
    pub command: String,
}

/// The situation of a deployment, service, replica, route or volume, in sentences for people.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Explanation {
    /// Its kind and its name, such as `service shop/web`. [`Self::about`] returns it typed.
    pub subject: String,
    /// Its state.
    pub state: String,
    /// Where it is, and why.
    pub placement: Vec<String>,
    /// What it waits for.
    pub waits_for: Vec<String>,
    /// What has happened last, the oldest first.
    pub happened: Vec<String>,
    /// What the cluster or the operator does next.
    pub next: Vec<String>,
}

impl Explanation {
    /// Lists the parts that are not empty, with their headings.
    pub fn sections(&self) -> impl Iterator<Item = (&'static str, &[String])> {
        let sections = [
            ("Where", self.placement.as_slice()),
            ("Waiting", self.waits_for.as_slice()),
            ("Recently", self.happened.as_slice()),
            ("Next", self.next.as_slice()),
        ];
        sections.into_iter().filter(|(_, lines)| !lines.is_empty())
    }
}
