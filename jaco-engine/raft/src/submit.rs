//! The only writer: proposes commands here or through the leader, also across elections.
//!
//! In: a command and its actor. Out: its outcome. Callers on every node use this path and need not know the leader. A
//! command that is proposed twice, because an answer was lost, takes effect once: it has a request id, or changes
//! nothing the second time.

use std::{fmt, sync::Arc, time::Duration};

use async_trait::async_trait;
use jaco_model::{error::ApiError, model::Actor};
use jaco_state::command::{Command, Envelope, Outcome};
use prometheus_client::metrics::histogram::{Histogram, exponential_buckets};
use tokio::time::{Instant, timeout_at};

use crate::{clock::Clock, retry::Backoff, watch::StateWatch};

/// Time limit for a command. After that, the caller gets the reason for the delay.
const SUBMIT_TIMEOUT: Duration = Duration::from_secs(10);
/// Time without an answer from a majority after which a command is given up.
const QUORUM_TIMEOUT: Duration = Duration::from_millis(1_200);
/// Interval between checks for a majority. Most commands finish before the first one.
const POLL_INTERVAL: Duration = Duration::from_millis(200);
const FIRST_RETRY_DELAY: Duration = Duration::from_millis(10);
const MAX_RETRY_DELAY: Duration = Duration::from_millis(250);

/// Turns commands into log entries.
#[async_trait]
pub trait LogWriter: Send + Sync + 'static {
    /// Makes one attempt to commit and apply a command, here or at the leader.
    async fn propose(&self, envelope: Envelope) -> Result<Applied, Failed>;
    /// Returns the present reason for failures: `no_leader`, `quorum_lost` or a fault of this node.
    fn obstacle(&self) -> ApiError;
    /// Returns the time since which too few voters answer to accept a write; `None` while enough of them answer.
    fn minority_since(&self) -> Option<Instant>;
    /// Calls the voters that have not answered recently. Only calls reveal which voters are silent, and a node that is
    /// not the leader may not have made any for seconds.
    async fn look_around(&self);
}

/// A command that was committed and applied.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Applied {
    /// Its index in the log.
    pub index: u64,
    /// Its outcome.
    pub outcome: Outcome,
}

/// The error of an attempt. Its command may have been applied nevertheless.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Failed {
    /// Another attempt may succeed.
    #[error("not accepted yet")]
    Again,
    /// No attempt can succeed.
    #[error(transparent)]
    ForGood(#[from] ApiError),
}

/// Writes commands. Clones write to the same log.
#[derive(Clone)]
pub struct Submitter {
    log: Arc<dyn LogWriter>,
    clock: Arc<dyn Clock>,
    state: StateWatch,
    commits: Histogram,
}

/// Creates the histogram of the duration of commands, in seconds, up to their time limit.
#[must_use]
pub fn commit_times() -> Histogram {
    Histogram::new(exponential_buckets(0.001, 2.0, 14))
}

impl fmt::Debug for Submitter {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Submitter")
    }
}

impl Submitter {
    /// Creates a submitter that writes to `log`. `state` is the newest state on this node.
    #[must_use]
    pub fn new(log: Arc<dyn LogWriter>, clock: Arc<dyn Clock>, state: StateWatch) -> Self {
        Self { log, clock, state, commits: commit_times() }
    }

    /// Returns the histogram of the duration of successful commands, until this node's state contained them.
    #[must_use]
    pub fn commits(&self) -> Histogram {
        self.commits.clone()
    }

    /// Commits a command and waits until this node's state contains it.
    ///
    /// # Errors
    /// The rejection, when the state machine refused the command. `no_leader` when it was not committed within ten
    /// seconds. `quorum_lost` when too few voters answer, `disk_full`. An error with the detail `outcome` is about a
    /// command that may still be applied later.
    pub async fn submit(
        &self,
        actor: Actor,
        request_id: Option<String>,
        command: Command,
    ) -> Result<Outcome, ApiError> {
        let request_id = request_id
            .or_else(|| (!is_idempotent(&command)).then(|| uuid::Uuid::new_v4().to_string()));
        let envelope = Envelope { at: self.clock.now(), actor, request_id, command };
        let began = Instant::now();
        let deadline = began + SUBMIT_TIMEOUT;
        if self.has_lost_quorum() {
            self.log.look_around().await;
            if self.has_lost_quorum() {
                return Err(self.log.obstacle());
            }
        }
        let applied = tokio::select! {
            applied = self.propose_until(envelope, deadline) => applied?,
            error = self.wait_for_quorum_loss() => return Err(with_unknown_outcome(error)),
        };
        // The command is committed. A node that was cut off from the leader just now applies it
        // when it is back.
        let mut state = self.state.clone();
        let _ = timeout_at(deadline, state.wait_for_index(applied.index)).await;
        self.commits.observe(began.elapsed().as_secs_f64());
        match applied.outcome {
            Outcome::Rejected(error) => Err(error),
            outcome => Ok(outcome),
        }
    }

    async fn propose_until(
        &self,
        mut envelope: Envelope,
        deadline: Instant,
    ) -> Result<Applied, ApiError> {
        let mut backoff = Backoff::new(FIRST_RETRY_DELAY, MAX_RETRY_DELAY);
        let mut was_tried = false;
        loop {
            match timeout_at(deadline, self.log.propose(envelope.clone())).await {
                Ok(Ok(applied)) => return Ok(applied),
                Ok(Err(Failed::ForGood(error))) if !was_tried => return Err(error),
                Ok(Err(Failed::ForGood(error))) => return Err(with_unknown_outcome(error)),
                Ok(Err(Failed::Again)) => was_tried = true,
                Err(_) => return Err(with_unknown_outcome(self.log.obstacle())),
            }
            let pause = backoff.pause();
            if Instant::now() + pause >= deadline {
                return Err(with_unknown_outcome(self.log.obstacle()));
            }
            tokio::time::sleep(pause).await;
            envelope.at = self.clock.now();
        }
    }

    /// Waits until too few voters have answered for a while, and returns the error for the caller.
    async fn wait_for_quorum_loss(&self) -> ApiError {
        loop {
            tokio::time::sleep(POLL_INTERVAL).await;
            let given_up = self.log.minority_since().map(|since| since + QUORUM_TIMEOUT);
            let look = self.log.look_around();
            match given_up {
                Some(given_up) => drop(timeout_at(given_up, look).await),
                None => look.await,
            }
            if self.has_lost_quorum() {
                return self.log.obstacle();
            }
        }
    }

    fn has_lost_quorum(&self) -> bool {
        let since = self.log.minority_since();
        since.is_some_and(|since| since.elapsed() >= QUORUM_TIMEOUT)
    }
}

/// Marks the error of a command that may be in a log, and so may still be committed.
fn with_unknown_outcome(error: ApiError) -> ApiError {
    error.with(
        "outcome",
        "unknown: the change may still take effect, so check the state before you repeat it",
    )
}

/// Returns true if a command can be applied twice without a request id: it reports a present state, or names the
/// version that it was planned from.
fn is_idempotent(command: &Command) -> bool {
    matches!(command, Command::Report(_) | Command::Reconcile(_) | Command::UpdateNode(_))
}

#[cfg(test)]
mod tests {
    use std::sync::{
        Mutex,
        atomic::{AtomicUsize, Ordering},
    };

    use jaco_model::{error::ErrorCode, model::AuditKind};
    use jaco_state::command::RecordAudit;

    use super::*;
    use crate::{
        testing::{ManualClock, builders::empty_state_at},
        watch,
    };

    /// Refuses a number of attempts, then accepts.
    struct FailingLog {
        refusals: AtomicUsize,
        obstacle: ErrorCode,
        publisher: watch::StatePublisher,
        seen: Mutex<Vec<Envelope>>,
        /// Time of the first call to the other voters, which do not answer.
        called_since: Mutex<Option<Instant>>,
    }

    #[async_trait]
    impl LogWriter for FailingLog {
        async fn propose(&self, envelope: Envelope) -> Result<Applied, Failed> {
            self.seen.lock().unwrap().push(envelope);
            if self.refusals.load(Ordering::SeqCst) > 0 {
                self.refusals.fetch_sub(1, Ordering::SeqCst);
                return Err(Failed::Again);
            }
            self.publisher.publish(Arc::new(empty_state_at(7)));
            Ok(Applied { index: 7, outcome: Outcome::Done })
        }
        fn obstacle(&self) -> ApiError {
            ApiError::new(self.obstacle, "no leader")
        }
        fn minority_since(&self) -> Option<Instant> {
            let since = *self.called_since.lock().unwrap();
            since.filter(|_| self.obstacle == ErrorCode::QuorumLost)
        }
        async fn look_around(&self) {
            self.called_since.lock().unwrap().get_or_insert_with(Instant::now);
        }
    }

    fn submitter(refusals: usize) -> (Arc<FailingLog>, Submitter) {
        submitter_with(refusals, ErrorCode::NoLeader)
    }

    fn submitter_with(refusals: usize, obstacle: ErrorCode) -> (Arc<FailingLog>, Submitter) {
        let (publisher, state) = watch::channel(Arc::default());
        let seen = Mutex::default();
        let refusals = refusals.into();
        let called_since = Mutex::default();
        let log = Arc::new(FailingLog { refusals, obstacle, publisher, seen, called_since });
        let clock = Arc::new(ManualClock::default());
        (log.clone(), Submitter::new(log, clock, state))
    }

    fn audit() -> Command {
        let payload = std::collections::BTreeMap::new();
        Command::RecordAudit(RecordAudit { kind: AuditKind::LeaderElected, payload })
    }

    #[tokio::test(start_paused = true)]
    async fn attempts_go_on_across_an_election_under_one_request_id() {
        let (log, submitter) = submitter(12);
        let outcome = submitter.submit(Actor::system(None), None, audit()).await.unwrap();
        assert_eq!(outcome, Outcome::Done);
        assert_eq!(submitter.state.newest().index(), 7);
        let seen = log.seen.lock().unwrap();
        assert_eq!(seen.len(), 13);
        assert!(seen[0].request_id.is_some());
        assert!(seen.iter().all(|e| e.request_id == seen[0].request_id));
    }

    #[tokio::test(start_paused = true)]
    async fn after_ten_seconds_the_caller_is_told_why() {
        let (_log, submitter) = submitter(usize::MAX);
        let began = Instant::now();
        let error = submitter.submit(Actor::system(None), None, audit()).await.unwrap_err();
        assert_eq!(error.code, ErrorCode::NoLeader);
        assert!(began.elapsed() <= SUBMIT_TIMEOUT && began.elapsed() > SUBMIT_TIMEOUT / 2);
    }

    #[tokio::test(start_paused = true)]
    async fn without_a_quorum_the_caller_is_told_within_two_seconds() {
        let (_log, submitter) = submitter_with(usize::MAX, ErrorCode::QuorumLost);
        let began = Instant::now();
        let error = submitter.submit(Actor::system(None), None, audit()).await.unwrap_err();
        assert_eq!(error.code, ErrorCode::QuorumLost);
        assert!(began.elapsed() < Duration::from_millis(1_700), "{:?}", began.elapsed());
    }

    #[tokio::test(start_paused = true)]
    async fn a_majority_that_was_lost_long_ago_is_told_at_once() {
        let (log, submitter) = submitter_with(usize::MAX, ErrorCode::QuorumLost);
        *log.called_since.lock().unwrap() = Some(Instant::now());
        tokio::time::advance(QUORUM_TIMEOUT).await;
        let began = Instant::now();
        let error = submitter.submit(Actor::system(None), None, audit()).await.unwrap_err();
        assert_eq!(error.code, ErrorCode::QuorumLost);
        assert!(log.seen.lock().unwrap().is_empty(), "nothing is in the log that could come later");
        assert!(began.elapsed() <= POLL_INTERVAL, "{:?}", began.elapsed());
    }
}
