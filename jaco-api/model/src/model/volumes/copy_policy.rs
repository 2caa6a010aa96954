//! The options of `jaco.yaml` for copies of a volume.
//!
//! The policy is part of the schedules of the volume's services. Hooks may contain secrets, so they are part of the encrypted container.

use std::fmt;

use serde::{Deserialize, Serialize};

use crate::model::{BackupRetention, CronSchedule, Span};
use std::collections::BTreeMap;

named_enum! {
    /// The treatment of a volume's writers during the last pass of a copy, from the weakest to the strongest.
    #[derive(PartialOrd, Ord)]
    CopyConsistency {
        /// They keep writing, so the copy is not of one instant.
        Live = "live",
        /// They are frozen. The copy is what a crash would leave.
        #[default]
        Pause = "pause",
        /// They are stopped and started again.
        Stop = "stop",
    }
}

/// The rules for copies of a volume.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct CopyPolicy {
    /// The time between two updates of the standing copy; absent if there is none.
    #[serde(rename = "copy", skip_serializing_if = "Option::is_none")]
    pub interval: Option<Span>,
    /// The treatment of the writers.
    pub consistency: CopyConsistency,
    /// The longest pause; absent means [`Self::DEFAULT_MAX_PAUSE`].
    #[serde(skip_serializing_if = "Option::is_none")]
    pub max_pause: Option<Span>,
    /// The rules for its backups; absent if it follows the cluster's settings.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub backup: Option<BackupPolicy>,
    /// Present if its services start on the standing copy when their node is lost.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub failover: Option<FailoverPolicy>,
    /// True if the volume is a cache, whose services start empty on another node when theirs is lost.
    #[serde(rename = "disposable", default, skip_serializing_if = "std::ops::Not::not")]
    pub is_disposable: bool,
    /// True if safety points leave the volume out.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub skips_safety_points: bool,
}

/// The rules for the anonymous volumes of a service. They have no names until a container exists.
#[doc(hidden)]
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct AnonymousPolicies {
    /// The rules by path in the container.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub by_path: BTreeMap<String, CopyPolicy>,
    /// The rules for all other paths.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub default: Option<CopyPolicy>,
}

impl AnonymousPolicies {
    /// Returns the rules for the volume at a path.
    #[must_use]
    pub fn find(&self, path: &str) -> Option<&CopyPolicy> {
        self.by_path.get(path.trim_end_matches('/')).or(self.default.as_ref())
    }
}

/// The rules for backups of a volume.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct BackupPolicy {
    /// True if the volume is left out of all backups.
    #[serde(rename = "off")]
    pub is_off: bool,
    /// A cron expression; absent means the setting `volume_backup_schedule`.
    pub schedule: Option<String>,
    /// The time zone of the schedule; absent means UTC.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub timezone: Option<String>,
    /// The backups to keep; absent means [`BackupRetention::DEFAULT`].
    pub keep: Option<BackupRetention>,
    /// True if the output of a command is backed up instead of the files.
    #[serde(rename = "dump")]
    pub is_dump: bool,
}

impl BackupPolicy {
    /// Returns the schedule with its time zone, if there is one.
    #[doc(hidden)]
    #[must_use]
    pub fn to_cron_schedule(&self) -> Option<CronSchedule> {
        let mut schedule = CronSchedule::new(self.schedule.clone()?);
        if let Some(timezone) = &self.timezone {
            schedule.timezone.clone_from(timezone);
        }
        Some(schedule)
    }
}

/// The conditions of an automatic failover.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct FailoverPolicy {
    /// The time for which the node must have been down.
    pub after: Span,
    /// The longest time between the standing copy and the loss of the node.
    pub max_loss: Span,
}

impl FailoverPolicy {
    /// A smaller cluster cannot tell which side of a partition may continue.
    pub const MIN_NODES: usize = 3;
    /// The shortest time for which a node that is cut off lets the writers run.
    #[doc(hidden)]
    pub const MIN_FENCE_DELAY: Span = Span::secs(3);
}

impl Default for FailoverPolicy {
    fn default() -> Self {
        Self { after: Span::secs(120), max_loss: Span::secs(900) }
    }
}

impl CopyPolicy {
    /// The default of `max_pause`.
    pub const DEFAULT_MAX_PAUSE: Span = Span::secs(5);

    /// Returns the time for which a node that is cut off lets the writers run, if they fail over.
    #[doc(hidden)]
    #[must_use]
    pub fn fence_delay(&self) -> Option<Span> {
        let FailoverPolicy { after, max_loss } = self.failover?;

        // The last tenth is the margin for clocks that run at different rates.
        let before_takeover = Span(after.0 / 10 * 9);
        // What is written meanwhile is lost too, and must fit into `max_loss` beside the copy's age.
        let spare_loss = max_loss.0.saturating_sub(self.interval.unwrap_or_default().0);
        let within_loss = Span(spare_loss / 2).max(FailoverPolicy::MIN_FENCE_DELAY);

        Some(before_takeover.min(within_loss))
    }

    /// Returns the stricter value of each option. The rules for backups belong to single volumes, and are left out.
    #[must_use]
    pub fn combine(self, other: Self) -> Self {
        let shorter = |a: Option<Span>, b: Option<Span>| a.into_iter().chain(b).min();
        Self {
            interval: shorter(self.interval, other.interval),
            consistency: self.consistency.max(other.consistency),
            max_pause: shorter(self.max_pause, other.max_pause),
            backup: None,
            is_disposable: false,
            skips_safety_points: false,
            failover: self.failover.into_iter().chain(other.failover).reduce(|a, b| {
                FailoverPolicy { after: a.after.max(b.after), max_loss: a.max_loss.min(b.max_loss) }
            }),
        }
    }
}

named_enum! {
    /// The time at which a hook of a copy runs.
    CopyHookPoint {
        /// Before the last pass.
        #[default]
        Before = "before",
        /// After the last pass, even if the copy has failed.
        After = "after",
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_fence_closes_before_a_takeover_and_within_the_allowed_loss() {
        for (after, max_loss, interval, expected_ms) in [
            (120, 900, 300, 108_000),
            (5, 60, 10, 4_500),
            (120, 60, 20, 20_000),
            (120, 11, 10, 3_000),
        ] {
            let failover =
                FailoverPolicy { after: Span::secs(after), max_loss: Span::secs(max_loss) };
            let policy = CopyPolicy {
                interval: Some(Span::secs(interval)),
                failover: Some(failover),
                ..CopyPolicy::default()
            };
            assert_eq!(policy.fence_delay(), Some(Span(expected_ms)), "{policy:?}");
        }
        assert_eq!(CopyPolicy::default().fence_delay(), None);
    }
}
