//! The options of `jaco.yaml` for copies of a volume.
//!
//! The policy is a label of the volume's services. Hooks may contain secrets, so they are labels of the encrypted container.

use std::{collections::BTreeMap, fmt};

use serde::{Deserialize, Serialize};

use crate::model::{Hook, ServiceSchedule, Span};

const POLICY_LABEL: &str = "jaco.io/copy.";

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
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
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
}

impl CopyPolicy {
    /// The default of `max_pause`.
    pub const DEFAULT_MAX_PAUSE: Span = Span::secs(5);

    /// Returns the stricter value of each option.
    #[must_use]
    pub fn combine(self, other: Self) -> Self {
        let shorter = |a: Option<Span>, b: Option<Span>| a.into_iter().chain(b).min();
        Self {
            interval: shorter(self.interval, other.interval),
            consistency: self.consistency.max(other.consistency),
            max_pause: shorter(self.max_pause, other.max_pause),
        }
    }
}

impl ServiceSchedule {
    /// Records the policy for one of the service's volumes.
    pub fn set_copy_policy(&mut self, volume: &str, policy: CopyPolicy) {
        self.service_labels
            .insert(format!("{POLICY_LABEL}{volume}"), serde_json::json!(policy).to_string());
    }

    /// Lists the volumes that have a policy.
    pub fn copy_policies(&self) -> impl Iterator<Item = (&str, CopyPolicy)> {
        self.labels_below(POLICY_LABEL)
            .filter_map(|(volume, json)| Some((volume, serde_json::from_str(json).ok()?)))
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

impl CopyHookPoint {
    fn label(self) -> String {
        format!("jaco.{self}_copy")
    }

    /// Returns the hooks in the labels of a container. They are never privileged.
    #[must_use]
    pub fn read(self, labels: &BTreeMap<String, String>) -> Vec<Hook> {
        let hooks: Option<Vec<Hook>> =
            labels.get(&self.label()).and_then(|json| serde_json::from_str(json).ok());
        hooks.into_iter().flatten().map(|hook| Hook { privileged: false, ..hook }).collect()
    }

    /// Adds a hook to the labels of a container.
    pub fn add(self, hook: Hook, labels: &mut BTreeMap<String, String>) {
        let mut hooks = self.read(labels);
        hooks.push(hook);
        hooks.dedup();
        labels.insert(self.label(), serde_json::json!(hooks).to_string());
    }
}
