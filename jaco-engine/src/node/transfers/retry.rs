//! Decides whether a step that has failed is repeated. Pure.
//!
//! The error says whether another attempt can help. The kind and the phase of the transfer say
//! whether it is worth one, or even indispensable.

use std::time::Duration;

use jaco_model::model::TransferPhase;
use jaco_state::state::{Transfer, TransferOperation};

use super::error::TransferError;

/// The time for which a step is retried without progress. It covers a reboot.
const RETRY_TIMEOUT: Duration = Duration::from_mins(10);

/// The attempts that a step gets.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum RetryPolicy {
    /// One.
    Never,
    /// Any number within [`RETRY_TIMEOUT`], unless the error is final.
    ForAWhile,
    /// Any number, unless the error is final.
    WithoutLimit,
    /// Any number, whatever the error is.
    Always,
}

fn choose_policy(transfer: &Transfer) -> RetryPolicy {
    // After the switch, the services run on the target, and only cleaning up is left.
    if !transfer.is_undecided() {
        return RetryPolicy::Always;
    }

    match (&transfer.operation, transfer.phase) {
        // The lost node has been told not to start the services again.
        (TransferOperation::Failover(_), TransferPhase::Installing) => RetryPolicy::Always,
        // Only a move is worth interrupting the services again.
        (TransferOperation::Move, _) => RetryPolicy::ForAWhile,
        // These steps interrupt nothing until they succeed.
        (_, TransferPhase::Queued | TransferPhase::Ready) => RetryPolicy::ForAWhile,
        // A half-finished exchange of a volume's data must be finished.
        (_, TransferPhase::Installing) => RetryPolicy::WithoutLimit,
        _ => RetryPolicy::Never,
    }
}

/// Returns whether an error ends a transfer that has made no progress for the time `stalled`.
pub(super) fn gives_up(transfer: &Transfer, error: &TransferError, stalled: Duration) -> bool {
    match (choose_policy(transfer), error) {
        (RetryPolicy::Always, _) => false,
        (RetryPolicy::Never, _) | (_, TransferError::Fail(_)) => true,
        (RetryPolicy::ForAWhile, TransferError::Retry(_)) => stalled > RETRY_TIMEOUT,
        (RetryPolicy::WithoutLimit, TransferError::Retry(_)) => false,
    }
}

/// The point that a transfer has reached.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct TransferPosition {
    step: u32,
    /// Every attempt sends a few bytes, which are not progress.
    sent_mebibytes: u64,
}

impl TransferPosition {
    pub(super) fn new(step: u32, sent_bytes: u64) -> Self {
        Self { step, sent_mebibytes: sent_bytes >> 20 }
    }
}

/// Measures for how long a value has stayed the same.
#[derive(Debug)]
pub(super) struct UnchangedTimer<T> {
    value: Option<T>,
    since: Duration,
}

impl<T: PartialEq> UnchangedTimer<T> {
    pub(super) fn new() -> Self {
        Self { value: None, since: Duration::ZERO }
    }

    /// Records the value at the time `now`, and returns the time since it last changed.
    pub(super) fn observe(&mut self, value: T, now: Duration) -> Duration {
        if self.value.as_ref() != Some(&value) {
            self.value = Some(value);
            self.since = now;
        }
        now.saturating_sub(self.since)
    }
}

#[cfg(test)]
mod tests {
    use jaco_model::{
        error::ErrorCode,
        model::{
            TransferKind::{self, *},
            TransferPhase::*,
        },
    };

    use super::{RetryPolicy::*, *};
    use crate::node::transfers::test_rows::row;

    /// Finds the policy that the decisions about a transfer amount to.
    fn observe_policy(kind: TransferKind, phase: TransferPhase) -> RetryPolicy {
        let mut row = row(kind);
        row.phase = phase;
        let passing = TransferError::retry(ErrorCode::NodeUnreachable, "b is restarting");

        let at_limit = gives_up(&row, &passing, RETRY_TIMEOUT);
        let after_limit = gives_up(&row, &passing, 2 * RETRY_TIMEOUT);
        let when_final = gives_up(&row, &TransferError::fail("damaged"), Duration::ZERO);
        match (at_limit, after_limit, when_final) {
            (true, true, true) => Never,
            (false, true, true) => ForAWhile,
            (false, false, true) => WithoutLimit,
            (false, false, false) => Always,
            other => panic!("{kind} in {phase} has no policy: {other:?}"),
        }
    }

    #[test]
    fn each_kind_and_phase_has_its_policy() {
        let others = [Copy, Export, Clone, Import, Backup, Dump, Restore];
        let table: &[(&[TransferKind], &[TransferPhase], RetryPolicy)] = &[
            (&[Move], &[Queued, Copying, Stopped, Installing], ForAWhile),
            (&[Failover], &[Queued], ForAWhile),
            (&[Failover], &[Installing], Always),
            (&[Move, Restore, Failover], &[Retiring], Always),
            (&others, &[Queued, Ready], ForAWhile),
            (&others, &[Copying, Stopped, Archiving], Never),
            (&others, &[Installing], WithoutLimit),
        ];

        for &(kinds, phases, expected) in table {
            for &kind in kinds {
                for &phase in phases {
                    assert_eq!(observe_policy(kind, phase), expected, "{kind} in {phase}");
                }
            }
        }
    }

    #[test]
    fn only_a_step_or_a_mebibyte_counts_as_progress() {
        let mut timer = UnchangedTimer::new();
        let mut measure_stall = |step, sent_bytes, second| {
            let position = TransferPosition::new(step, sent_bytes);
            timer.observe(position, Duration::from_secs(second)).as_secs()
        };

        assert_eq!(measure_stall(1, 0, 10), 0);
        assert_eq!(measure_stall(1, 900, 25), 15);
        assert_eq!(measure_stall(1, 1 << 20, 30), 0);
        assert_eq!(measure_stall(2, 1 << 20, 40), 0);
    }
}
