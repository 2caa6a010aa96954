//! Writes the course of this node's transfers to the daemon's log.
//!
//! The lines follow from the rows in the state, so the source and the target both log every change
//! that they see, whoever has caused it.

use std::time::Duration;

use jaco_model::model::{TransferPhase, VolumeRef};
use jaco_state::state::{State, Transfer};

use super::error::TransferError;

/// The time between two warnings about a step that keeps failing.
const WARNING_INTERVAL: Duration = Duration::from_secs(60);

/// The meaning of a change of phase.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum PhaseOutcome {
    /// The transfer continues, or has finished cleaning up after its success.
    Advanced,
    Succeeded,
    FailedOver,
    /// The source of a failover has returned, and has corrected the announced loss.
    LostMore,
    Failed,
}

fn judge_change(before: &Transfer, after: &Transfer) -> PhaseOutcome {
    if after.phase == TransferPhase::Failed {
        PhaseOutcome::Failed
    } else if before.has_succeeded() && after.operation.assumed_loss().is_some() {
        // A source that confirms the assumed loss removes it.
        PhaseOutcome::LostMore
    } else if before.has_succeeded() || !after.has_succeeded() {
        PhaseOutcome::Advanced
    } else if after.operation.is_failover() {
        PhaseOutcome::FailedOver
    } else {
        PhaseOutcome::Succeeded
    }
}

/// Logs a line with the fields that identify a transfer.
macro_rules! log_transfer {
    ($level:ident, $transfer:expr, $($rest:tt)*) => {
        tracing::$level!(
            transfer = $transfer.id,
            kind = %$transfer.kind(),
            volumes = VolumeRef::join(&$transfer.volumes),
            destination = $transfer.filled_volumes().first().map(|volume| volume.id.as_str()),
            from = %$transfer.from,
            to = %$transfer.to,
            phase = %$transfer.phase,
            $($rest)*
        )
    };
}

/// Logs the normal course of a transfer. Standing copies are updated too often for `info`.
macro_rules! log_course {
    ($transfer:expr, $($rest:tt)*) => {
        if $transfer.operation.is_standing_copy() {
            log_transfer!(debug, $transfer, $($rest)*)
        } else {
            log_transfer!(info, $transfer, $($rest)*)
        }
    };
}

/// Logs the phases of one transfer.
pub(super) struct PhaseLog {
    /// The row when it was last logged.
    logged: Transfer,
}

impl PhaseLog {
    /// Logs a transfer that is new, or that a restarted daemon continues.
    pub(super) fn begin(transfer: &Transfer) -> Self {
        log_course!(transfer, "taking part in a transfer");
        Self { logged: transfer.clone() }
    }

    /// Logs the change of the transfer's phase, if there is one.
    pub(super) fn follow(&mut self, state: &State) {
        let current = match state.transfer(&self.logged.id) {
            Some(row) if row.step == self.logged.step => return,
            Some(row) => row.clone(),
            None if self.logged.operation.is_safety_point() => {
                reconstruct_safety_point(&self.logged, state)
            }
            None => reconstruct_end(&self.logged, state),
        };
        log_change(&self.logged, &current);
        self.logged = current;
    }
}

/// Returns the last row of the update of a standing copy. The state keeps its result in the copy.
fn reconstruct_end(before: &Transfer, state: &State) -> Transfer {
    let mut ended = before.clone();
    ended.phase = TransferPhase::Failed;

    let copy = state
        .standing_copies(&before.volumes)
        .find(|copy| copy.node == before.to && copy.attempted_at >= before.started_at);
    if let Some(copy) = copy {
        ended.changed_at = copy.attempted_at;
        ended.reason = copy.error.clone();
        if copy.error.is_none() {
            ended.phase = TransferPhase::Done;
        }
    }
    ended
}

/// Returns the last row of the transfer for a safety point, which leaves only its copy.
fn reconstruct_safety_point(before: &Transfer, state: &State) -> Transfer {
    let mut ended = before.clone();
    if let Some(taken_at) = state.copy(&before.copy).and_then(|copy| copy.taken_at) {
        ended.phase = TransferPhase::Done;
        ended.changed_at = taken_at;
    } else {
        let failure =
            state.find_pending_safety_point(before).and_then(|pending| pending.failure.clone());
        ended.phase = TransferPhase::Failed;
        ended.reason = failure.or_else(|| Some("the safety point was given up".to_owned()));
    }
    ended
}

fn log_change(before: &Transfer, after: &Transfer) {
    let previous = before.phase.as_str();
    let previous_took = after.changed_at.since(before.changed_at);
    let took = after.changed_at.since(after.started_at);
    let reason = after.reason.as_deref();

    match judge_change(before, after) {
        PhaseOutcome::Advanced => {
            log_course!(after, previous, ?previous_took, "a transfer has entered its next phase");
        }
        PhaseOutcome::Succeeded => {
            log_course!(after, previous, ?previous_took, ?took, reason, "a transfer has succeeded");
        }
        // This is a warning because writes were lost. The reason says how many.
        PhaseOutcome::FailedOver => {
            log_transfer!(warn, after, ?took, reason, "services have failed over to their copy");
        }
        PhaseOutcome::LostMore => {
            log_transfer!(warn, after, reason, "a failover may have lost more than it announced");
        }
        PhaseOutcome::Failed => {
            log_transfer!(warn, after, previous, ?took, reason, "a transfer has failed");
        }
    }
}

/// Logs the failed attempts of one transfer without flooding the log.
#[derive(Debug, Default)]
pub(super) struct RetryLog {
    /// The step number of the attempts that are counted.
    step: u32,
    attempts: u32,
    warned_at: Option<Duration>,
}

impl RetryLog {
    /// Logs a failure at the time `now`, after which the step is repeated.
    pub(super) fn log(&mut self, transfer: &Transfer, error: &TransferError, now: Duration) {
        if self.count_failure(transfer.step, now) {
            let attempts = self.attempts;
            log_transfer!(warn, transfer, attempts, %error, "retrying a step of a transfer");
        } else {
            tracing::debug!(transfer = transfer.id, %error, "retrying a step of a transfer");
        }
    }

    /// Counts a failure, and returns whether a warning is due.
    fn count_failure(&mut self, step: u32, now: Duration) -> bool {
        if step != self.step {
            *self = Self { step, ..Self::default() };
        }
        self.attempts += 1;

        let is_due = self.warned_at.is_none_or(|at| now >= at + WARNING_INTERVAL);
        if is_due {
            self.warned_at = Some(now);
        }
        is_due
    }
}

#[cfg(test)]
mod tests {
    use jaco_model::model::{Timestamp, TransferKind::*, TransferPhase::*};
    use jaco_state::state::{FailoverOperation, TransferOperation};

    use super::*;
    use crate::node::transfers::test_rows::row;

    #[test]
    fn a_success_is_logged_once_and_a_recovery_does_not_wait_for_its_source() {
        let cases = [
            (Move, Queued, Copying, PhaseOutcome::Advanced),
            (Move, Installing, Retiring, PhaseOutcome::Advanced),
            (Move, Retiring, Done, PhaseOutcome::Succeeded),
            (Move, Stopped, Failed, PhaseOutcome::Failed),
            (Restore, Installing, Retiring, PhaseOutcome::Succeeded),
            (Restore, Retiring, Done, PhaseOutcome::Advanced),
            (Failover, Installing, Retiring, PhaseOutcome::FailedOver),
            (Failover, Installing, Done, PhaseOutcome::FailedOver),
            (Failover, Retiring, Done, PhaseOutcome::Advanced),
        ];

        for (kind, from, to, expected) in cases {
            let mut before = row(kind);
            before.phase = from;
            let mut after = row(kind);
            after.phase = to;
            assert_eq!(judge_change(&before, &after), expected, "{kind} from {from} to {to}");
        }
    }

    #[test]
    fn a_corrected_loss_is_news() {
        let assumed_loss = Some(Timestamp(1)..Timestamp(9));
        let failover = FailoverOperation { assumed_loss, ..Default::default() };
        let mut before = row(Failover);
        before.operation = TransferOperation::Failover(failover);
        before.phase = Retiring;
        let mut after = before.clone();
        after.phase = Done;

        assert_eq!(judge_change(&before, &after), PhaseOutcome::LostMore);
    }

    #[test]
    fn a_step_that_keeps_failing_warns_once_a_minute() {
        let mut log = RetryLog::default();
        let mut warns = |step, second| log.count_failure(step, Duration::from_secs(second));

        let warned: Vec<_> = (0..150).step_by(5).filter(|second| warns(1, *second)).collect();
        assert_eq!(warned, [0, 60, 120]);
        assert!(warns(2, 150), "the first failure of another step is news");
    }
}
