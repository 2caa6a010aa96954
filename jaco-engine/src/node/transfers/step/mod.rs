//! Decides the next step of one node in one transfer. Pure.
//!
//! Inputs: the transfer's row, the node's role, and a few facts. Output: one step, which contains
//! everything that depends on the kind of the transfer. The driver carries it out and looks again,
//! so a step never relies on the success of an earlier one.

#[cfg(test)]
mod tests;

use std::time::Duration;

use jaco_model::model::{
    CopyConsistency, CopyRole, FILE_VOLUME_PREFIX, NodeName, TransferPhase, VolumeCopy, VolumeRef,
    transferred_volume_name,
};
use jaco_state::{
    command::TransferEvent,
    scheduler::failover::{MeasureOutage, find_takeover_obstacle},
    state::{CopyOrigin, State, Transfer, TransferOperation},
};

use super::{error::TransferError, restore_plan::RestorePlan};

/// The time for which stopped services wait for the target of a move to install their data.
const INSTALL_TIMEOUT: Duration = Duration::from_secs(30);
/// The time for which an import waits for its archive.
const UPLOAD_TIMEOUT: Duration = Duration::from_secs(10);
/// The number of times that a transfer stops its services.
const MAX_STOPS: u32 = 3;

/// The part of a node in a transfer.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum TransferRole {
    Source,
    Target,
    Both,
}

impl TransferRole {
    /// Returns the role of a node, if it has one.
    pub(super) fn find(transfer: &Transfer, node: &NodeName) -> Option<Self> {
        match (transfer.from == *node, transfer.to == *node) {
            (true, true) => Some(Self::Both),
            (true, false) => Some(Self::Source),
            (false, true) => Some(Self::Target),
            (false, false) => None,
        }
    }

    fn is_source(self) -> bool {
        self != Self::Target
    }

    fn is_target(self) -> bool {
        self != Self::Source
    }

    /// Returns the other node, or the node itself if it has both roles.
    fn peer(self, transfer: &Transfer) -> &NodeName {
        if self.is_source() { &transfer.to } else { &transfer.from }
    }
}

/// Everything besides the row that the next step depends on.
#[derive(Debug, Clone, Default)]
pub(super) struct TransferFacts {
    /// The reason why the transfer cannot leave the queue, or cannot stop its services yet.
    pub(super) obstacle: Option<String>,
    pub(super) is_peer_down: bool,
    /// True while a stream fills the transfer's copy on this node.
    pub(super) is_receiving: bool,
    /// The time since this node first saw the transfer in its current phase.
    pub(super) time_in_phase: Duration,
}

impl TransferFacts {
    /// Returns the facts that follow from the state. The others have their defaults.
    pub(super) fn from_state(
        state: &State,
        transfer: &Transfer,
        role: TransferRole,
        measure: MeasureOutage<'_>,
    ) -> Self {
        let is_peer_down = state.is_down(role.peer(transfer));
        let await_old_writers = || {
            let shares_volume = |copy: &&VolumeCopy| {
                transfer.volumes.iter().any(|volume| copy.find_volume(&volume.name).is_some())
            };
            // An incomplete successor of a copy knows nothing about the writers.
            let copies = state.copies().filter(|copy| copy.role == CopyRole::Standing);
            let newest = copies.filter(shares_volume).max_by_key(|copy| copy.taken_at)?;
            find_takeover_obstacle(state, newest, measure)
        };

        let obstacle = match transfer.phase {
            TransferPhase::Queued => match state.find_earlier_transfer(transfer) {
                Some(earlier) => Some(format!("waiting for {} {}", earlier.kind(), earlier.id)),
                None if transfer.operation.is_failover() => await_old_writers(),
                None => None,
            },
            TransferPhase::Ready => state.find_stop_obstacle(transfer),
            TransferPhase::Stopped if is_peer_down => await_old_writers(),
            _ => None,
        };
        Self { obstacle, is_peer_down, ..Self::default() }
    }
}

/// One step of a node. A step that does work ends with the report of that work.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum TransferStep {
    /// Wait for a change of the state, at most for this time.
    Wait(Option<Duration>),
    /// Wait for a change of the state or for a moment, and show clients this reason.
    WaitFor(String),
    /// Report an event that needs no work.
    Report(TransferEvent),
    /// Check that an existing copy can be installed, and report `Begin`.
    CheckCopy,
    /// Check that a new copy fits on this node, and report `Begin`.
    CheckSpace,
    /// Check that this node's disk accepts an installation, and report `Stop`.
    CheckDisk,
    /// Fill the copy on the target, and report `Copied`.
    Send(SendPlan),
    /// Fill a standing copy whose writers have stopped, and report `Copied`.
    SendFinal,
    /// Fill the copy from backups, and report `Extracted`.
    Extract(RestorePlan),
    /// Write a backup, and report `Archived`.
    Archive(BackupContent),
    /// Wait until the services have stopped, and report `Halted`.
    AwaitStop,
    /// Turn the copy into volumes, and report `Installed`.
    Install(InstallPlan),
    /// Set the outdated volumes aside, and report `Retired` or `Diverged`.
    Retire,
}

/// The way in which a source fills a copy.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct SendPlan {
    pub(super) origin: CopyOrigin,
    pub(super) last_pass: LastPass,
    /// True if the copy is for a backup, for which no service may be paused in vain.
    pub(super) needs_recovery_key: bool,
    /// True if the last pass waits until a new version is about to start.
    pub(super) awaits_rollout: bool,
}

/// The treatment of the writers during the last pass.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum LastPass {
    /// The origin is a copy, which has no writers.
    WithoutWriters,
    /// They keep writing.
    Live,
    /// They are frozen while the changes are captured.
    Paused,
    /// They are stopped while the changes are captured.
    Stopped,
    /// They are stopped, and start again on the target.
    StoppedUntilSwitch,
}

/// The content of a backup.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum BackupContent {
    /// The files in the transfer's copy.
    Files,
    /// The output of the dump command on the source.
    Dump,
}

/// The way in which a target turns a copy into volumes.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct InstallPlan {
    pub(super) volumes: Vec<InstalledVolume>,
    /// The disposable volumes, which are only created.
    pub(super) created: Vec<VolumeRef>,
    /// True if containers on the target may still use the data that is replaced.
    pub(super) awaits_stop: bool,
}

/// A volume that gets new data.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct InstalledVolume {
    /// The name of the new data's directory in the copy.
    pub(super) root: String,
    pub(super) volume: VolumeRef,
    /// True if the volume may have data, which goes into a copy with the id of the transfer.
    pub(super) keeps_previous: bool,
}

/// Returns the next step.
///
/// # Errors
/// The transfer cannot succeed, because its row is malformed or it has used up its attempts.
pub(super) fn next(
    transfer: &Transfer,
    role: TransferRole,
    facts: &TransferFacts,
) -> Result<TransferStep, TransferError> {
    let operation = &transfer.operation;
    let leads = if operation.is_recovery() { role.is_target() } else { role.is_source() };

    Ok(match transfer.phase {
        TransferPhase::Queued if leads => begin(transfer, facts)?,
        TransferPhase::Copying if leads => fill_copy(transfer, facts)?,
        TransferPhase::Queued | TransferPhase::Copying => watch_peer(transfer, role, facts),

        TransferPhase::Stopped => finish_stop(transfer, role, facts),

        TransferPhase::Archiving if role.is_target() => archive(operation),
        TransferPhase::Ready if role.is_target() => {
            wait_for_obstacle(facts, TransferStep::CheckDisk)
        }
        TransferPhase::Archiving | TransferPhase::Ready => watch_peer(transfer, role, facts),

        TransferPhase::Installing if role.is_target() => {
            TransferStep::Install(plan_install(transfer))
        }
        TransferPhase::Installing => watch_install(transfer, facts),

        TransferPhase::Retiring if role.is_source() => TransferStep::Retire,
        _ => TransferStep::Wait(None),
    })
}

fn report_failure(reason: String) -> TransferStep {
    TransferStep::Report(TransferEvent::Fail(reason))
}

fn wait_for_obstacle(facts: &TransferFacts, afterwards: TransferStep) -> TransferStep {
    match &facts.obstacle {
        Some(obstacle) => TransferStep::WaitFor(obstacle.clone()),
        None => afterwards,
    }
}

fn begin(transfer: &Transfer, facts: &TransferFacts) -> Result<TransferStep, TransferError> {
    let step = match &transfer.operation {
        // A failover cannot be undone once it has begun, and no service should stop in vain.
        TransferOperation::Failover(_) | TransferOperation::Reinstate { .. } => {
            TransferStep::CheckCopy
        }
        // No request has checked it, because the scheduler starts it.
        TransferOperation::SafetyPoint => TransferStep::CheckSpace,
        TransferOperation::Restore(restore) => {
            // A malformed restore must not make its target create a copy.
            RestorePlan::new(restore, &transfer.volumes)?;
            TransferStep::Report(TransferEvent::Begin)
        }
        _ => TransferStep::Report(TransferEvent::Begin),
    };
    Ok(wait_for_obstacle(facts, step))
}

fn fill_copy(transfer: &Transfer, facts: &TransferFacts) -> Result<TransferStep, TransferError> {
    let operation = &transfer.operation;
    if operation.is_final_update() {
        return Ok(TransferStep::SendFinal);
    }
    if let Some(origin) = transfer.origin() {
        // Each interruption takes two steps: to `stopped`, and back to `copying`.
        if transfer.step > 2 * MAX_STOPS {
            return Err(TransferError::fail(format!(
                "the last pass was interrupted {MAX_STOPS} times; check the network and the \
                 daemons' logs"
            )));
        }
        return Ok(TransferStep::Send(plan_send(operation, origin)));
    }

    Ok(match operation {
        TransferOperation::Import { .. } => watch_upload(facts),
        TransferOperation::Restore(restore) => {
            TransferStep::Extract(RestorePlan::new(restore, &transfer.volumes)?)
        }
        // The state machine takes the other kinds past this phase.
        _ => TransferStep::Wait(None),
    })
}

fn plan_send(operation: &TransferOperation, origin: CopyOrigin) -> SendPlan {
    let last_pass = match origin {
        CopyOrigin::Copy(_) => LastPass::WithoutWriters,
        CopyOrigin::Volumes(_) if operation.is_move() => LastPass::StoppedUntilSwitch,
        CopyOrigin::Volumes(CopyConsistency::Stop) => LastPass::Stopped,
        CopyOrigin::Volumes(CopyConsistency::Live) => LastPass::Live,
        CopyOrigin::Volumes(_) => LastPass::Paused,
    };
    let awaits_rollout = operation.is_safety_point();
    SendPlan { origin, last_pass, needs_recovery_key: operation.writes_backup(), awaits_rollout }
}

/// Ends an import whose client has gone. The upload itself fills the copy and reports it.
fn watch_upload(facts: &TransferFacts) -> TransferStep {
    if facts.time_in_phase < UPLOAD_TIMEOUT {
        TransferStep::Wait(Some(UPLOAD_TIMEOUT - facts.time_in_phase))
    } else if facts.is_receiving {
        // The state does not change when an upload breaks.
        TransferStep::Wait(Some(UPLOAD_TIMEOUT))
    } else {
        report_failure("the upload was interrupted".to_owned())
    }
}

fn finish_stop(transfer: &Transfer, role: TransferRole, facts: &TransferFacts) -> TransferStep {
    match (transfer.operation.is_recovery(), role.is_source()) {
        (true, true) => TransferStep::AwaitStop,
        // A source that is down cannot report, and a recovery waits only for its fence.
        (true, false) if facts.is_peer_down => {
            wait_for_obstacle(facts, TransferStep::Report(TransferEvent::Halted))
        }
        // `Send` passes through this phase without returning. The driver therefore sees it only
        // if the last pass has failed or the daemon has restarted.
        (false, true) => TransferStep::Report(TransferEvent::Resume),
        (_, false) => watch_peer(transfer, role, facts),
    }
}

fn archive(operation: &TransferOperation) -> TransferStep {
    match operation {
        TransferOperation::Backup(_) => TransferStep::Archive(BackupContent::Files),
        TransferOperation::Dump(_) => TransferStep::Archive(BackupContent::Dump),
        // The state machine takes no other kind into this phase.
        _ => TransferStep::Wait(None),
    }
}

fn plan_install(transfer: &Transfer) -> InstallPlan {
    // The target of a move runs none of the services, and has at most their sent files.
    let replaces_data = !transfer.operation.is_move();

    let installed = transfer.installed_volumes();
    let volumes = transfer.volumes.iter().zip(installed).map(|(copied, volume)| InstalledVolume {
        root: transferred_volume_name(&copied.name),
        volume: volume.clone(),
        keeps_previous: replaces_data || volume.name.starts_with(FILE_VOLUME_PREFIX),
    });
    // A restore has the volumes that start empty in its copy, because they replace data.
    let created = match &transfer.operation {
        TransferOperation::Failover(failover) => failover.emptied.clone(),
        _ => Vec::new(),
    };
    let volumes = volumes.filter(|installed| !created.contains(&installed.volume)).collect();
    InstallPlan { volumes, created, awaits_stop: replaces_data }
}

/// Waits for the target to install the data. Only a move can be taken back meanwhile, because its
/// source still has the data. Other targets may have begun to exchange the only data there is.
fn watch_install(transfer: &Transfer, facts: &TransferFacts) -> TransferStep {
    if !transfer.operation.is_move() {
        TransferStep::Wait(None)
    } else if facts.time_in_phase < INSTALL_TIMEOUT {
        TransferStep::Wait(Some(INSTALL_TIMEOUT - facts.time_in_phase))
    } else {
        report_failure(format!("{} has not taken over in time", transfer.to))
    }
}

/// Waits for the other node's step. The deployment's other transfers must not queue behind a lost
/// node, so only a move waits for it to return.
fn watch_peer(transfer: &Transfer, role: TransferRole, facts: &TransferFacts) -> TransferStep {
    if facts.is_peer_down && !transfer.operation.is_move() {
        report_failure(format!("{} is down", role.peer(transfer)))
    } else {
        TransferStep::Wait(None)
    }
}
