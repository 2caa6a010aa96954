//! Decides whether a failed call is retried. Pure.

use std::{error::Error as _, iter::successors, time::Duration};

use jaco_model::{delay::backoff, error::ErrorCode};
use tonic::ConnectError;

use crate::Error;

/// Says whether a request may be sent twice.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Idempotent {
    /// The request only reads, or it has a request id, so the second one has no effect.
    Yes,
    /// The request may take effect twice. It is retried only if it was certainly not carried out.
    No,
}

/// The reaction to a failed call.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum RetryDecision {
    /// Try the next server at once.
    OtherServer,
    /// Wait for an election, then try again.
    Wait,
    /// Return the error.
    GiveUp,
}

pub(crate) fn decide(error: &Error, idempotent: Idempotent) -> RetryDecision {
    match error {
        Error::Api(e) if e.code == ErrorCode::NoLeader => RetryDecision::Wait,
        e if is_unsent(e) => RetryDecision::OtherServer,
        Error::Transport { status } if is_broken_connection(status) => match idempotent {
            Idempotent::Yes => RetryDecision::OtherServer,
            Idempotent::No => RetryDecision::GiveUp,
        },
        _ => RetryDecision::GiveUp,
    }
}

/// Returns whether a call has failed with its connection. One that breaks while a request is being sent has no code of its own.
fn is_broken_connection(status: &tonic::Status) -> bool {
    status.code() == tonic::Code::Unavailable
        || (status.code() == tonic::Code::Unknown && status.source().is_some())
}

/// Returns true when the request was certainly not sent, because there was no connection for it.
pub(crate) fn is_unsent(error: &Error) -> bool {
    match error {
        // The channel has noticed that its connection is gone, and could not open another one.
        Error::Transport { status } => {
            successors(status.source(), |cause| (*cause).source()).any(|e| e.is::<ConnectError>())
        }
        other => other.is_unreachable(),
    }
}

/// Returns true when a stream that ended with this error can be opened again.
pub(crate) fn is_transient(error: &Error) -> bool {
    use tonic::Code::{Aborted, Cancelled, Internal, Unavailable, Unknown};
    match error {
        Error::Transport { status } => {
            matches!(status.code(), Aborted | Cancelled | Internal | Unavailable | Unknown)
        }
        Error::NoServer { .. } => true,
        other => decide(other, Idempotent::Yes) != RetryDecision::GiveUp,
    }
}

/// Returns the delay before attempt `n`, counted from 0: 100 ms, doubled each time, at most 1 s.
pub(crate) fn delay_before(n: u32) -> Duration {
    backoff(Duration::from_millis(100), n, Duration::from_secs(1))
}

#[cfg(test)]
mod tests {
    use jaco_model::error::ApiError;

    use super::*;

    #[test]
    fn only_what_cannot_take_effect_twice_is_sent_again() {
        let lost = || Error::Transport { status: Box::new(tonic::Status::unavailable("gone")) };
        assert_eq!(decide(&lost(), Idempotent::Yes), RetryDecision::OtherServer);
        assert_eq!(decide(&lost(), Idempotent::No), RetryDecision::GiveUp);
        let refused = ConnectError("connection refused".into());
        let unsent = Error::from(tonic::Status::from_error(Box::new(refused)));
        assert!(matches!(unsent, Error::Transport { .. }) && is_unsent(&unsent), "{unsent:?}");
        assert_eq!(decide(&unsent, Idempotent::No), RetryDecision::OtherServer);
        assert!(!is_unsent(&lost()));
        let election = Error::Api(ApiError::new(ErrorCode::NoLeader, "no leader"));
        assert_eq!(decide(&election, Idempotent::No), RetryDecision::Wait);
        let refused = Error::Api(ApiError::new(ErrorCode::Conflict, "changed"));
        assert_eq!(decide(&refused, Idempotent::Yes), RetryDecision::GiveUp);
    }

    #[test]
    fn a_stream_goes_on_after_a_loss_and_not_after_a_refusal() {
        let broken = |status| Error::Transport { status: Box::new(status) };
        assert!(is_transient(&broken(tonic::Status::unknown("connection reset"))));
        assert!(is_transient(&Error::Api(ApiError::new(ErrorCode::NoLeader, "shutting down"))));
        assert!(!is_transient(&broken(tonic::Status::out_of_range("message too large"))));
        assert!(!is_transient(&Error::Api(ApiError::new(ErrorCode::DeploymentNotFound, "gone"))));
    }

    #[test]
    fn pauses_grow_to_one_second() {
        let all: Vec<_> = (0..7).map(|n| delay_before(n).as_millis()).collect();
        assert_eq!(all, [100, 200, 400, 800, 1000, 1000, 1000]);
    }
}
