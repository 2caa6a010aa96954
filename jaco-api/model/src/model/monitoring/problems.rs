//! What is wrong, and why things are as they are.

use std::{collections::BTreeSet, fmt, time::Duration};

use serde::{Deserialize, Serialize};

use crate::model::{DeploymentName, ProblemSubject, Remedy, Timestamp, container::is_default};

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
        /// Clients of a route or a published port mostly get errors or no response, or the check of
        /// a route fails.
        RequestsFailing = "requests_failing",
        /// A schedule starts no runs.
        ScheduleStalled = "schedule_stalled",
        /// A node's clock has jumped, or differs from the other clocks.
        Clock = "clock",
        /// A deployment has been in maintenance mode for a long time.
        Maintenance = "maintenance",
        /// A drain does not finish, or services wait for a drained node.
        Drain = "drain",
        /// Routes from Traefik labels were translated with a `traefik_config` that has changed.
        RoutesOutdated = "routes_outdated",
        /// No node holds the floating address, another machine uses it, or it could not move.
        FloatingAddress = "floating_address",
        /// The DNS records do not follow the nodes, or would not after a failure.
        DnsRecords = "dns_records",
        /// A Git repository cannot be read, or one of its commits is not deployed.
        Repository = "repository",
        /// Newer images are not installed, or their registry cannot be asked.
        ImagesOutdated = "images_outdated",
        /// A node has computed another cluster state from the log than other nodes.
        StateDiffers = "state_differs",
        /// A node does not delete a volume or a copy that was removed.
        DeletionStuck = "deletion_stuck",
        /// A node is too old for the others, so the cluster accepts no changes.
        NodeOutdated = "node_outdated",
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
    /// The command to run next: the command of the first remedy.
    pub command: String,

    // Nodes of 0.1.2 must compute the same state, so the following fields are stored only if they
    // are set.
    /// The actions that the cluster would accept from the caller now, in the order to try them.
    #[serde(default, skip_serializing_if = "is_default")]
    pub remedies: Vec<Remedy>,
    /// The ids of all problems that follow from it.
    #[serde(default, skip_serializing_if = "is_default")]
    pub effect_ids: BTreeSet<String>,
    /// True if it affects only previews.
    #[serde(default, rename = "preview", skip_serializing_if = "is_default")]
    pub is_preview: bool,
    /// The time since which its subject is healthy. It stays open for a while, in case it returns.
    #[serde(default, skip_serializing_if = "is_default")]
    pub recovered_at: Option<Timestamp>,
    /// The time at which it was closed. It has ended without a recovery if its subject was stopped
    /// or removed.
    #[serde(default, skip_serializing_if = "is_default")]
    pub ended_at: Option<Timestamp>,
    /// The time until which it sends no messages.
    #[serde(default, skip_serializing_if = "is_default")]
    pub silenced_until: Option<Timestamp>,
}

impl ClusterProblem {
    /// Returns the time from its beginning to its recovery, to its end, or else to `now`.
    #[must_use]
    pub fn measure_duration(&self, now: Timestamp) -> Duration {
        self.recovered_at.or(self.ended_at).unwrap_or(now).since(self.since)
    }

    /// Returns whether the problem or one of its effects is about a subject.
    #[must_use]
    pub fn concerns(&self, subject: &ProblemSubject) -> bool {
        let id = subject.to_string();
        self.id == id || self.effect_ids.contains(&id)
    }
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
