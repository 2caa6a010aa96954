//! Gives each state of the model its label and its colour.

use jaco_client::model::{
    AuditType, CertificatePhase, Change, DeploymentState, NodeStatus, ReplicaState, RunState,
    TransferPhase, VolumeState,
};
use maud::{Html, html};

use crate::visit::Visit;

/// The colour of a state.
#[derive(Clone, Copy, PartialEq)]
pub(crate) enum Tone {
    Good,
    Busy,
    Warning,
    Bad,
    Idle,
}

impl Tone {
    /// Returns its class in `style.css`.
    pub(crate) fn class(self) -> &'static str {
        match self {
            Self::Good => "good",
            Self::Busy => "busy",
            Self::Warning => "warn",
            Self::Bad => "bad",
            Self::Idle => "idle",
        }
    }

    /// Shows a label in this colour.
    pub(crate) fn badge(self, label: &str) -> Html {
        html! { span.state.(self.class()) { (label) } }
    }
}

/// A state that pages show as a badge.
pub(crate) trait BadgeState {
    /// Returns its name in `snake_case`.
    fn name(&self) -> String;

    fn tone(&self) -> Tone;
}

pub(crate) fn badge(state: &impl BadgeState) -> Html {
    state.tone().badge(&state.name().replace('_', " "))
}

/// Shows a state that changes by itself, which a node without a leader cannot know.
pub(crate) fn current_badge(visit: &Visit, state: &impl BadgeState) -> Html {
    if visit.is_outdated() { Tone::Idle.badge("unknown") } else { badge(state) }
}

impl BadgeState for DeploymentState {
    fn name(&self) -> String {
        self.to_string()
    }

    fn tone(&self) -> Tone {
        match self {
            Self::Active => Tone::Good,
            Self::Pending | Self::Updating => Tone::Busy,
            Self::Degraded => Tone::Warning,
            Self::Failed => Tone::Bad,
            Self::Stopped | Self::Deleting | Self::Scheduled => Tone::Idle,
        }
    }
}

impl BadgeState for ReplicaState {
    fn name(&self) -> String {
        self.to_string()
    }

    fn tone(&self) -> Tone {
        match self {
            Self::Running => Tone::Good,
            Self::Pending | Self::Pulling | Self::Starting | Self::Updating | Self::Stopping => {
                Tone::Busy
            }
            Self::Degraded => Tone::Warning,
            Self::Failed | Self::Lost => Tone::Bad,
            Self::Stopped | Self::Completed => Tone::Idle,
        }
    }
}

impl BadgeState for RunState {
    fn name(&self) -> String {
        let name = match self {
            Self::Pending => "pending",
            Self::Running => "running",
            Self::Completed => "completed",
            Self::Failed => "failed",
            Self::Lost => "lost",
            Self::Skipped => "skipped",
            Self::Missed => "missed",
            Self::Cancelled => "cancelled",
        };
        name.to_owned()
    }

    fn tone(&self) -> Tone {
        match self {
            Self::Running => Tone::Good,
            Self::Pending => Tone::Busy,
            Self::Missed => Tone::Warning,
            Self::Failed | Self::Lost => Tone::Bad,
            Self::Completed | Self::Skipped | Self::Cancelled => Tone::Idle,
        }
    }
}

impl BadgeState for NodeStatus {
    fn name(&self) -> String {
        self.to_string()
    }

    fn tone(&self) -> Tone {
        match self {
            Self::Ready => Tone::Good,
            Self::Joining | Self::Draining => Tone::Busy,
            Self::Degraded => Tone::Warning,
            Self::IsolationUnavailable | Self::Down => Tone::Bad,
            Self::Cordoned | Self::Leaving => Tone::Idle,
        }
    }
}

impl BadgeState for CertificatePhase {
    fn name(&self) -> String {
        self.to_string()
    }

    fn tone(&self) -> Tone {
        match self {
            Self::Issued | Self::Imported => Tone::Good,
            Self::Pending | Self::Renewing => Tone::Busy,
            Self::Failed | Self::Missing => Tone::Bad,
            Self::Staging | Self::Promoting => Tone::Idle,
        }
    }
}

impl BadgeState for VolumeState {
    fn name(&self) -> String {
        self.to_string()
    }

    fn tone(&self) -> Tone {
        match self {
            Self::InUse => Tone::Good,
            Self::Missing => Tone::Bad,
            _ => Tone::Idle,
        }
    }
}

impl BadgeState for TransferPhase {
    fn name(&self) -> String {
        self.to_string()
    }

    fn tone(&self) -> Tone {
        match self {
            Self::Ready | Self::Done => Tone::Good,
            Self::Copying | Self::Archiving | Self::Installing => Tone::Busy,
            Self::Failed => Tone::Bad,
            _ => Tone::Idle,
        }
    }
}

impl BadgeState for Change {
    fn name(&self) -> String {
        let name = match self {
            Self::Added => "added",
            Self::Changed => "changed",
            Self::Removed => "removed",
        };
        name.to_owned()
    }

    fn tone(&self) -> Tone {
        Tone::Idle
    }
}

impl BadgeState for AuditType {
    fn name(&self) -> String {
        self.to_string()
    }

    fn tone(&self) -> Tone {
        match self {
            Self::NodeDown
            | Self::IsolationUnavailable
            | Self::RolloutFailed
            | Self::CertificateFailed => Tone::Bad,
            _ => Tone::Idle,
        }
    }
}
