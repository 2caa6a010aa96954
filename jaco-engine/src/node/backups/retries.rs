//! Decides for how long a request to a bucket is repeated.

use std::time::Duration;

use jaco_raft::retry::Backoff;
use jaco_s3::StoreError;
use tokio::time::Instant;

const FIRST_RETRY_DELAY: Duration = Duration::from_millis(500);
const MAX_RETRY_DELAY: Duration = Duration::from_secs(8);
const SHORT_RETRY_TIMEOUT: Duration = Duration::from_secs(4);
/// Stores stall and shed load for minutes. Two such waits fit into the lifetime of a repository's
/// lock.
const LONG_RETRY_TIMEOUT: Duration = Duration::from_mins(10);

/// The situation in which a request is sent.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum RequestContext {
    /// A command is waiting for the response.
    Interactive,
    /// It begins a backup or a restore. A store that cannot be called is probably set up wrongly.
    FirstContact,
    /// It belongs to a backup or a restore to which the store has responded before.
    Ongoing,
}

impl RequestContext {
    fn choose_timeout(self, is_unreachable: bool) -> Duration {
        match self {
            Self::Interactive => SHORT_RETRY_TIMEOUT,
            Self::FirstContact if is_unreachable => SHORT_RETRY_TIMEOUT,
            Self::FirstContact | Self::Ongoing => LONG_RETRY_TIMEOUT,
        }
    }
}

/// The attempts of one request.
pub(super) struct RequestRetries {
    context: RequestContext,
    began: Instant,
    delays: Backoff,
    has_warned: bool,
}

impl RequestRetries {
    pub(super) fn new(context: RequestContext) -> Self {
        let delays = Backoff::new(FIRST_RETRY_DELAY, MAX_RETRY_DELAY);
        Self { context, began: Instant::now(), delays, has_warned: false }
    }

    /// Returns the delay before the next attempt, or the error if there is none.
    pub(super) fn choose_delay(&mut self, error: StoreError) -> Result<Duration, StoreError> {
        let elapsed = self.began.elapsed();
        if !error.is_transient() || elapsed > self.context.choose_timeout(error.is_unreachable()) {
            return Err(error);
        }

        // Stores expect clients to repeat a few of their thousands of requests.
        if elapsed > SHORT_RETRY_TIMEOUT && !self.has_warned {
            self.has_warned = true;
            tracing::warn!(%error, "the store keeps failing; trying for up to ten minutes");
        } else {
            tracing::debug!(%error, "repeating a request to the store");
        }
        Ok(self.delays.pause())
    }

    /// Waits until the next attempt is due, or returns the error if there is none.
    pub(super) async fn wait(&mut self, error: StoreError) -> Result<(), StoreError> {
        tokio::time::sleep(self.choose_delay(error)?).await;
        Ok(())
    }
}

/// Sends a request for which a command is waiting, and repeats it for a few seconds.
pub(super) async fn repeat_briefly<T, F>(request: impl Fn() -> F) -> Result<T, StoreError>
where
    F: Future<Output = Result<T, StoreError>>,
{
    let mut retries = RequestRetries::new(RequestContext::Interactive);
    loop {
        match request().await {
            Ok(response) => return Ok(response),
            Err(error) => retries.wait(error).await?,
        }
    }
}

#[cfg(test)]
mod tests {
    use jaco_s3::testing::{FakeStore, Fault};

    use super::{RequestContext::*, *};

    #[test]
    fn only_a_store_that_was_never_reached_or_a_command_ends_the_attempts_early() {
        for (context, is_unreachable, expected) in [
            (Interactive, false, SHORT_RETRY_TIMEOUT),
            (FirstContact, true, SHORT_RETRY_TIMEOUT),
            (FirstContact, false, LONG_RETRY_TIMEOUT),
            (Ongoing, true, LONG_RETRY_TIMEOUT),
        ] {
            assert_eq!(context.choose_timeout(is_unreachable), expected, "{context:?}");
        }
    }

    #[tokio::test]
    async fn a_passing_refusal_is_repeated_for_minutes_and_a_final_one_not_at_all() {
        let (store, client) = FakeStore::start("right").await;
        for (status, minutes, is_repeated) in
            [(503, 9, true), (408, 1, true), (429, 1, true), (503, 11, false), (403, 0, false)]
        {
            *store.fault.lock().unwrap() = Fault::Refuse { status, requests: 1 };
            let error = client.download("file", None).await.unwrap_err();

            let mut retries = RequestRetries::new(Ongoing);
            tokio::time::pause();
            tokio::time::advance(Duration::from_mins(minutes)).await;
            assert_eq!(retries.choose_delay(error).is_ok(), is_repeated, "{status} {minutes}");
            tokio::time::resume();
        }
    }
}
