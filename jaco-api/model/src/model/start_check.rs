//! The check that a new container accepts connections during a rollout.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use super::ContainerSpec;

/// The label under which the check travels in an assignment. Containers do not get it.
const LABEL: &str = "jaco.start_check";

/// Decides when a new container gets clients.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct StartCheck {
    /// The TCP ports of which one must accept connections; empty if none is known.
    pub ports: BTreeSet<u16>,
    /// True if routes or changed published ports lead to the ports. Other ports may be unused, so they are awaited only for a
    /// limited time, and only without a health check.
    pub is_routed: bool,
    /// True if the container need not run for a minimum time.
    pub is_immediate: bool,
}

impl StartCheck {
    /// Stores the check in the container specification of an assignment. The default check removes it.
    pub fn attach(&self, spec: &mut ContainerSpec) {
        spec.labels.remove(LABEL);
        if *self != Self::default() {
            let json = serde_json::to_string(self).expect("a check has only numbers and flags");
            spec.labels.insert(LABEL.to_owned(), json);
        }
    }

    /// Returns the check of a container specification.
    #[must_use]
    pub fn read(spec: &ContainerSpec) -> Self {
        spec.labels.get(LABEL).and_then(|json| serde_json::from_str(json).ok()).unwrap_or_default()
    }
}
