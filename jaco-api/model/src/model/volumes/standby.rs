//! What the nodes have promised about a standing copy. `docs/design/failover.md` has the rules.

use std::fmt;

use serde::{Deserialize, Serialize};

use crate::model::{Span, Timestamp};

named_enum! {
    /// The reason why the writers of a standing copy's volumes do not run.
    #[doc(hidden)]
    StopCause {
        /// No replica needs to write, for example after a stop or a drain.
        #[default]
        Idle = "idle",
        /// Their host is shutting down in good order.
        Shutdown = "shutdown",
        /// Their container engine does not respond.
        EngineDown = "engine_down",
        /// One of the volumes has vanished.
        DataMissing = "data_missing",
    }
}

/// The state of the writers of a standing copy's volumes, as their node has reported it.
#[doc(hidden)]
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum WriterStatus {
    /// They may run. With `failover`, their node fences them.
    #[default]
    Running,
    /// They may run, and nothing fences them, because their daemon was stopped in good order.
    Unattended,
    /// None may start, but some may still run.
    Stopping(StopCause),
    /// None runs, and none may start.
    Stopped {
        /// The reason.
        cause: StopCause,
        /// The time at which their node reported it.
        at: Timestamp,
        /// True once the copy has all their writes.
        is_copied: bool,
    },
}

impl WriterStatus {
    /// Returns the reason why no writer may start, if there is one.
    #[must_use]
    pub const fn stop_cause(self) -> Option<StopCause> {
        match self {
            Self::Running | Self::Unattended => None,
            Self::Stopping(cause) | Self::Stopped { cause, .. } => Some(cause),
        }
    }

    /// Returns whether no writer runs or starts.
    #[must_use]
    pub const fn is_stopped(self) -> bool {
        matches!(self, Self::Stopped { .. })
    }

    /// Returns whether the copy has all writes.
    #[must_use]
    pub const fn is_copied(self) -> bool {
        matches!(self, Self::Stopped { is_copied: true, .. })
    }
}

/// The facts that decide whether services may start on a standing copy.
#[doc(hidden)]
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct StandbyStatus {
    /// The state of the writers.
    pub writers: WriterStatus,
    /// The time within which the node of the volumes kills their services once it is cut off.
    pub fence_delay: Option<Span>,
    /// True until the node of the volumes is seen again, if it may have left on purpose: after a
    /// drain, or after the copy's own node, when the quorum was gone.
    pub is_suspended: bool,
}
