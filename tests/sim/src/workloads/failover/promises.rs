//! Says what a fault may cost a database that fails over. Pure.

use jaco_model::model::{DiskFault, DiskFaultKind};

use crate::fault::FaultKind::{self, *};

/// Returns whether the database's host may have no chance to send its last writes.
pub(super) fn may_lose_writes(kind: FaultKind, hits_database: bool) -> bool {
    match kind {
        // These strike several hosts, or the links between them.
        AllDaemonsKilled
        | PowerLossOfOthers
        | PowerFailure
        | Partition(_)
        | Split
        | OneWay(_)
        | UnreliableNetwork(..) => true,
        KilledDaemon | SilentHost | CrashLoop | FrozenDaemon | PowerLoss | Isolation
        | Unplugged | CrashInIsolation(_) | HangInIsolation | SlowLinks(_) | SlowDisk(_)
        | FullDisk | BrokenDisk => hits_database,
        _ => false,
    }
}

/// Returns whether the database's host may be left without anything that stops the database.
pub(super) fn may_break_fence(kind: FaultKind, has_watchdog: bool) -> bool {
    match kind {
        FrozenDaemon => !has_watchdog,
        // No service manager runs the fence after these.
        KilledDaemon | SilentHost | AllDaemonsKilled | BrokenDisk | Reinstall => true,
        _ => false,
    }
}

/// Returns whether another node must take over if a fault of the database's host lasts.
pub(super) fn must_fail_over(kind: FaultKind) -> bool {
    // A watchdog ends the freeze of a daemon.
    matches!(
        kind,
        BadEngineDisk(DiskFault { kind: DiskFaultKind::Failed, .. })
            | PowerLoss
            | Isolation
            | Unplugged
            | CrashInIsolation(_)
            | HangInIsolation
            | CrashLoop
            | KilledEngine
            | HungEngine
            | StoppedEngine
            | Shutdown
    )
}

/// Returns whether the database's container must outlive a fault of its host, given whether some
/// of its fence delay is left at the end.
pub(super) fn must_leave_running(kind: FaultKind, has_time_left: bool) -> bool {
    match kind {
        StoppedDaemon | RestartedDaemon | FailingForge(_) | RivalDns => true,
        Isolation | Unplugged | FrozenDaemon | KilledEngine => has_time_left,
        _ => false,
    }
}
