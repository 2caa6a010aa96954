//! Says what a fault may cost the clients of a floating address. Pure.

use std::time::Duration;

use crate::fault::FaultKind::{self, *};

/// Returns the longest time for which no host may serve the address, if there is a limit.
pub(super) fn limit_outage(kind: FaultKind, hits_holder: bool) -> Option<Duration> {
    let seconds = match (kind, hits_holder) {
        (
            Split | Drain | Shutdown | RivalDns | RollingRestart | LeaderTransfer | FailingForge(_),
            _,
        )
        | (PowerLossOfOthers, true)
        | (PowerLoss, false) => 0,
        // A host that is about to give way may have made the last announcement. The holder makes
        // its next one after a second and a probe.
        (Isolation, _) | (Unplugged, false) => 2,
        (PowerLoss | Unplugged | KilledDaemon | FrozenDaemon | RemovedNodeReturns, true) => 6,
        // The quorum is lost with the holder.
        (PowerLossOfOthers, false) => 12,
        _ => return None,
    };
    Some(Duration::from_secs(seconds))
}

/// Returns whether a host must leave the DNS records if its fault lasts.
pub(super) fn must_change_records(kind: FaultKind) -> bool {
    matches!(
        kind,
        PowerLoss
            | Unplugged
            | Isolation
            | KilledDaemon
            | FrozenDaemon
            | RemovedNodeReturns
            | Drain
            | Shutdown
    )
}
