//! Follows the cluster's problems, and keeps their records while this node is the leader.

use std::{sync::Arc, time::Duration};

use jaco_control::{
    control::Sessions,
    rpc::{Api, Membership, check_remedies_for_message, list_symptoms, silent_for},
};
use jaco_state::{
    command::{ProblemChange, UpdateMonitoring},
    summary::problems::ProblemTracker,
    version_gate::has_outdated_member,
};
use tokio::time::{Instant, sleep, timeout};

use super::notifier::{is_leader, submit};

/// The time between two checks if the state does not change.
const CHECK_INTERVAL: Duration = Duration::from_secs(5);
/// The same while nothing is wrong. Problems that only time brings about are not urgent.
const IDLE_INTERVAL: Duration = Duration::from_secs(30);
/// The shortest pause of the leader. A crash shows in the state for only about this long.
const MIN_PAUSE: Duration = Duration::from_secs(1);
/// A pause is at least this many times as long as the check before it, also in a large cluster.
const PAUSE_FACTOR: u32 = 100;

/// The time for which this node has had a leader. Without one the state stands still, so that a
/// symptom only seems to last, and a recovery only seems to hold.
struct WatchedTime {
    total: Duration,
    last_look: Instant,
}

impl WatchedTime {
    fn start() -> Self {
        Self { total: Duration::ZERO, last_look: Instant::now() }
    }

    /// Adds the time since the last look, except for the `silence` of the leader, and returns the sum.
    fn advance(&mut self, silence: Duration) -> Duration {
        let last_look = std::mem::replace(&mut self.last_look, Instant::now());
        self.total += last_look.elapsed().saturating_sub(silence);
        self.total
    }
}

/// Follows the problems. Followers do so too, so that a new leader already knows how long each
/// problem has lasted.
pub(in crate::node) async fn track_problems(
    api: Arc<Api>,
    membership: Arc<Membership>,
    sessions: Sessions,
) {
    let mut states = membership.state.subscribe();
    let mut tracker = ProblemTracker::default();
    let mut watched = WatchedTime::start();
    let mut last_check = None;

    loop {
        let state = states.newest();
        let is_leader = is_leader(&membership);
        let now = api.clock.now();
        let started = Instant::now();
        let elapsed = watched.advance(silent_for(&membership).unwrap_or_default());

        let mut changes = Vec::new();
        let is_unchanged = last_check.is_some_and(|(index, at): (u64, Instant)| {
            index == state.index() && at.elapsed() < IDLE_INTERVAL
        });
        if !is_unchanged || !tracker.is_idle() {
            let symptoms = list_symptoms(&membership, &state, now);
            changes = tracker.update(&state, symptoms, now, elapsed);
            last_check = Some((state.index(), started));
        }
        let pause = (started.elapsed() * PAUSE_FACTOR).min(CHECK_INTERVAL);

        if is_leader && !has_outdated_member(&state) {
            changes.extend(sessions.observations().judge(&state, now));
            for change in &mut changes {
                if let ProblemChange::Announce(problem) | ProblemChange::Correct(problem) = change {
                    check_remedies_for_message(&api, problem).await;
                }
            }
            // The next check finds the changes again that were not applied.
            if !changes.is_empty()
                && submit(&membership, UpdateMonitoring::Track(changes.clone())).await
            {
                log_changes(&changes);
            }
        }
        drop(state);

        let pause = if is_leader { pause.max(MIN_PAUSE) } else { CHECK_INTERVAL };
        sleep(pause).await;
        if let Ok(Err(_closed)) = timeout(CHECK_INTERVAL - pause, states.changed()).await {
            return;
        }
    }
}

fn log_changes(changes: &[ProblemChange]) {
    for change in changes {
        match change {
            ProblemChange::Record(record) => {
                let problem = &record.problem;
                let is_over = problem.recovered_at.or(problem.ended_at).is_some();
                tracing::info!(
                    id = problem.id,
                    title = problem.title,
                    is_over,
                    "recorded a problem"
                );
            }
            ProblemChange::Announce(problem) => {
                tracing::info!(id = problem.id, "announced a problem")
            }
            ProblemChange::Correct(problem) => {
                tracing::info!(id = problem.id, "announced a correction of a problem")
            }
            ProblemChange::Close(id) => tracing::info!(id, "closed a problem"),
            ProblemChange::ExpireSilence(id, _) => tracing::info!(id, "a silence has expired"),
            ProblemChange::SetStateDifference(node, Some(difference)) => {
                tracing::error!(%node, ?difference, "the state of a node differs from the others");
            }
            _ => {}
        }
    }
}
