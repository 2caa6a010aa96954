//! The driver of the leader's tasks: wakes, debounce, timer, back-off and status.
//!
//! In: a [`Task`] and the newest state. Out: passes of the task, never two at a time. A wake carries no data. A burst
//! of changes leads to one pass, after 20 ms of quiet and after 100 ms at the latest.
//!
//! While a member is outdated, the version gate would refuse what most tasks propose, so they pause.

use std::{sync::Arc, time::Duration};

use async_trait::async_trait;
use jaco_model::{error::ApiError, model::Timestamp};
use jaco_raft::{
    clock::Clock,
    retry::Backoff,
    watch::{Closed, StateWatch},
};
use jaco_state::{state::State, version_gate::OutdatedMembers};
use tokio::{
    sync::watch,
    time::{Instant, timeout_at},
};

/// Quiet that ends a burst of changes.
const DEBOUNCE_DELAY: Duration = Duration::from_millis(20);
/// Maximum time by which a burst delays a pass.
const MAX_BURST_DELAY: Duration = Duration::from_millis(100);
const FIRST_RETRY_DELAY: Duration = Duration::from_millis(50);
const MAX_RETRY_DELAY: Duration = Duration::from_secs(5);

/// One task of the leader.
#[async_trait]
pub(super) trait Task: Send + 'static {
    /// Returns its name in `jaco node inspect`.
    fn name(&self) -> &'static str;
    /// Returns whether it keeps running while a member is outdated.
    fn runs_with_outdated_members(&self) -> bool {
        false
    }
    /// Does everything that is due in this state. Returns the time at which the next pass is due without a change.
    ///
    /// # Errors
    /// The reason for the failure. The driver calls it again after a delay, with the newest state.
    async fn pass(&mut self, state: Arc<State>) -> Result<Option<Timestamp>, ApiError>;
}

/// The status of a task.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct TaskStatus {
    /// Its name.
    pub name: &'static str,
    /// Number of passes since this node began to lead.
    pub passes: u64,
    /// Start of the last pass.
    pub last_pass: Option<Timestamp>,
    /// The error of the last pass if it failed, or the reason why the task is paused.
    pub error: Option<ApiError>,
    /// Number of failed passes in a row.
    pub failures: u32,
    /// Time of the next pass if nothing changes before.
    pub due: Option<Timestamp>,
}

/// Runs a task until the state machine stops.
pub(super) async fn drive(
    mut task: impl Task,
    state: StateWatch,
    clock: Arc<dyn Clock>,
    status: watch::Sender<TaskStatus>,
) {
    let mut state = state.subscribe();
    let mut backoff = Backoff::new(FIRST_RETRY_DELAY, MAX_RETRY_DELAY);
    let mut due = None;
    let mut first = true;
    loop {
        if !std::mem::take(&mut first) && wait_for_wake(&mut state, &*clock, due).await.is_err() {
            return;
        }
        let newest = state.newest();
        if !task.runs_with_outdated_members()
            && let Some(members) = OutdatedMembers::find(&newest)
        {
            due = None;
            status.send_modify(|status| {
                status.error = Some(members.into());
                status.due = None;
            });
            continue;
        }

        status.send_modify(|s| {
            s.passes += 1;
            s.last_pass = Some(clock.now());
        });
        let result = task.pass(newest).await;
        status.send_modify(|s| record_result(s, &result));
        match result {
            Ok(next) => {
                due = next;
                backoff.reset();
            }
            Err(error) => {
                tracing::warn!(task = task.name(), %error, "a task failed and is retried");
                tokio::time::sleep(backoff.pause()).await;
                // The next pass is due without a change of the state.
                due = Some(Timestamp(0));
            }
        }
    }
}

fn record_result(status: &mut TaskStatus, result: &Result<Option<Timestamp>, ApiError>) {
    match result {
        Ok(due) => {
            *status = TaskStatus { error: None, failures: 0, due: *due, ..status.clone() };
        }
        Err(error) => {
            status.error = Some(error.clone());
            status.failures += 1;
        }
    }
}

/// Waits for a change of the state and the end of its burst, or for the time at which a pass is due.
async fn wait_for_wake(
    state: &mut StateWatch,
    clock: &dyn Clock,
    due: Option<Timestamp>,
) -> Result<(), Closed> {
    let timer = async {
        match due {
            Some(at) => clock.sleep(at.since(clock.now())).await,
            None => std::future::pending().await,
        }
    };
    tokio::select! {
        changed = state.changed() => { changed?; }
        () = timer => return Ok(()),
    }
    let end = Instant::now() + MAX_BURST_DELAY;
    loop {
        let quiet = (Instant::now() + DEBOUNCE_DELAY).min(end);
        match timeout_at(quiet, state.changed()).await {
            Ok(changed) if Instant::now() < end => {
                changed?;
            }
            Ok(changed) => return changed.map(|_| ()),
            Err(_) => return Ok(()),
        }
    }
}
