//! The check that a new container accepts connections during a rollout.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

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
