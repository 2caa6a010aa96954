//! Defines what an upgrade needs from the host besides files. Tests replace it.

use std::time::Duration;

use jaco_model::model::NodeVersion;

use super::error::UpgradeError;

/// The daemon that answers on the local socket.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct RunningDaemon {
    /// Its process ID; 0 if it does not answer.
    pub(crate) pid: i32,
    /// The version that it runs.
    pub(crate) version: NodeVersion,
    /// True if its node belongs to a cluster.
    pub(crate) is_member: bool,
    /// The reason why it cannot do its work now. `None` if it can.
    pub(crate) not_ready: Option<String>,
}

/// The daemon and its service manager.
pub(crate) trait UpgradedHost {
    /// Returns the daemon that answers now, or the reason why none does.
    async fn daemon(&self) -> Result<RunningDaemon, String>;

    /// Has the daemon end and the installed program start. Waits for neither. Returns the process that has to end, if there
    /// is one; it may hang.
    async fn restart(&self) -> Result<Option<i32>, UpgradeError>;

    /// Returns whether a process exists and has not ended.
    fn is_running(&self, pid: i32) -> bool;

    /// Returns how often the service manager has started the daemon again by itself since the last restart.
    async fn crashes(&self) -> u32;

    /// Called after each stage, with everything that it has changed on the disk.
    async fn reached(&self, step: UpgradeStage);
}

/// The stages of an upgrade that are reported.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum UpgradeStage {
    /// The signature and the checksum of the release are right.
    Verified,
    /// The new programs have passed all checks. Nothing is changed yet.
    Checked,
    /// The installation is one step closer to programs that change together.
    Converted,
    /// The new version is on the disk beside the present one.
    Added,
    /// The record says that an upgrade runs.
    Recorded,
    /// The node will report the version before.
    Held,
    /// The new version is the installed one.
    Selected,
    /// The daemon of the new version is ready.
    Ready,
    /// The former version is the installed one again.
    Returned,
    /// The record says how the upgrade has ended.
    Finished,
}

impl UpgradeStage {
    /// Returns the message for an operator who waits.
    pub(super) fn notice(self) -> Option<&'static str> {
        match self {
            Self::Verified => Some("The release has a valid signature."),
            Self::Checked => Some("The other version can read the configuration and the data."),
            Self::Selected => Some("Restarting jacod, and waiting until it is ready ..."),
            Self::Returned => {
                Some("The daemon is not ready. Rolling back to the previous version ...")
            }
            _ => None,
        }
    }
}

/// Time limits of an upgrade.
#[derive(Debug, Clone, Copy)]
pub(crate) struct TimeLimits {
    /// For an answer of a program.
    pub(crate) answer: Duration,
    /// For the end of the former daemon. It first waits for a load balancer, and finishes its requests.
    pub(crate) stop: Duration,
    /// For the new daemon, from the end of the former one until it is ready.
    pub(crate) ready: Duration,
    /// Between two checks of the daemon.
    pub(crate) poll: Duration,
}

impl TimeLimits {
    /// Returns the limits for a host whose daemon gets this time to become ready.
    pub(crate) fn new(ready: Duration) -> Self {
        Self {
            // Slow disks need some time for the data of a large cluster.
            answer: Duration::from_secs(60),
            stop: Duration::from_secs(210),
            ready,
            poll: Duration::from_millis(200),
        }
    }
}
