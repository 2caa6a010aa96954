//! Sends the message that there is no quorum, and records the outage afterwards. No leader can queue
//! the message, so a node sends it directly.
//!
//! A node cannot tell whether the others have lost their quorum, or it has lost them. The message is
//! true in both cases.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};

use futures::future::join_all;
use jaco_control::rpc::{Membership, find_missing_leader, open_channel};
use jaco_model::model::{ClusterProblem, Notification, NotificationKind, QueuedMessage, Timestamp};
use jaco_raft::clock::Clock;
use jaco_state::{
    command::{ProblemChange, UpdateMonitoring},
    state::{OpenProblem, State},
    summary::problems::HOLD_TIME,
};
use tokio::time::{Instant, sleep};

use super::{
    NodeMonitoring,
    notifier::{REFUSAL_DELAY, submit},
    senders,
};

const CHECK_INTERVAL: Duration = Duration::from_secs(5);
/// A shorter time without a leader is not recorded.
const MIN_OUTAGE: Duration = Duration::from_secs(15);
/// The time after which a resolution that a target does not accept is given up.
const RESOLUTION_TIMEOUT: Duration = Duration::from_mins(10);

/// A period without a leader for which this node speaks.
struct Outage {
    message: Notification,
    /// The targets that have accepted the message, and not its resolution.
    told: BTreeSet<String>,
    /// The targets that have refused this node, with the time of the next attempt.
    paused: BTreeMap<String, Instant>,
    /// The time since which there is a leader again.
    recovered: Option<Instant>,
    is_recorded: bool,
}

impl Outage {
    const fn begin(problem: ClusterProblem, now: Timestamp) -> Self {
        let message = Notification { at: now, is_resolved: false, problem };
        Self {
            message,
            told: BTreeSet::new(),
            paused: BTreeMap::new(),
            recovered: None,
            is_recorded: false,
        }
    }

    /// Notes that there is still no leader, or none again. Other voters may be missing by now.
    fn continue_with(mut self, problem: ClusterProblem) -> Self {
        self.message.problem.cause = problem.cause;
        self.message.problem.recovered_at = None;
        self.recovered = None;
        self.is_recorded = false;
        self
    }

    fn is_finished(&self) -> bool {
        let is_overdue = self.recovered.is_some_and(|at| at.elapsed() >= RESOLUTION_TIMEOUT);
        (self.told.is_empty() && self.is_recorded) || is_overdue
    }
}

/// Tells the targets when this node reaches no leader.
pub(in crate::node) struct QuorumWatch {
    pub(in crate::node) monitoring: Arc<NodeMonitoring>,
    pub(in crate::node) membership: Arc<Membership>,
    pub(in crate::node) clock: Arc<dyn Clock>,
}

impl QuorumWatch {
    pub(in crate::node) async fn run(self) {
        let mut outage = None;
        loop {
            sleep(CHECK_INTERVAL).await;
            outage = Box::pin(self.follow(outage)).await;
        }
    }

    /// Sends the messages that are due, and returns the outage unless it is over.
    async fn follow(&self, known: Option<Outage>) -> Option<Outage> {
        let now = self.clock.now();
        let Some(missing) = find_missing_leader(&self.membership, now).await else {
            return self.resolve(known?, now).await;
        };

        let problem = missing.symptom.problem;
        let mut outage = match known {
            Some(outage) => outage.continue_with(problem),
            None if missing.is_speaker && problem.measure_duration(now) >= MIN_OUTAGE => {
                tracing::warn!(cause = problem.cause, "this node reaches no leader");
                Outage::begin(problem, now)
            }
            None => return None,
        };
        if outage.message.problem.measure_duration(now) < HOLD_TIME {
            return Some(outage);
        }

        let state = self.membership.state.newest();
        let mut waiting = list_interested(&state, &outage.message.problem, now);
        waiting.retain(|name| !outage.told.contains(name));
        outage.told.extend(self.send(&waiting, &outage.message, &mut outage.paused).await);
        Some(outage)
    }

    async fn resolve(&self, mut outage: Outage, now: Timestamp) -> Option<Outage> {
        let recovered = *outage.recovered.get_or_insert_with(Instant::now);
        let problem = &mut outage.message.problem;
        let recovered_at = *problem.recovered_at.get_or_insert(now);

        if recovered.elapsed() < HOLD_TIME {
            return Some(outage);
        }

        let at = recovered_at.after(HOLD_TIME);
        let resolution = Notification { at, is_resolved: true, problem: problem.clone() };
        if !outage.is_recorded {
            outage.is_recorded = self.record(resolution.problem.clone()).await;
        }
        let reached = self.send(&outage.told, &resolution, &mut outage.paused).await;
        outage.told.retain(|name| !reached.contains(name));
        (!outage.is_finished()).then_some(outage)
    }

    /// Adds an outage to the closed problems, unless a leader has recorded this node as down for it.
    /// Returns false if that must be tried again.
    async fn record(&self, problem: ClusterProblem) -> bool {
        let state = self.membership.state.newest();
        let own = state.node(self.membership.id);
        let was_cut_off = own.is_none_or(|node| node.condition_since >= problem.since);
        if was_cut_off {
            return true;
        }

        let close = ProblemChange::Close(problem.id.clone());
        let open = ProblemChange::Record(OpenProblem { problem, origin: None });
        submit(&self.membership, UpdateMonitoring::Track(vec![open, close])).await
    }

    /// Sends a message to some targets, and returns the ones that have accepted it. Skips the
    /// `paused` targets, and adds those that refuse.
    async fn send(
        &self,
        names: &BTreeSet<String>,
        message: &Notification,
        paused: &mut BTreeMap<String, Instant>,
    ) -> BTreeSet<String> {
        let state = self.membership.state.newest();
        let origin = self.monitoring.describe_origin(&state);
        let message = QueuedMessage::from(message.clone());

        let send_to = async |name: &String| {
            let target = state.monitoring().targets.get(name)?;
            let channel = open_channel(&self.membership, target).ok()?;
            let result = senders::send(&channel, Some(&message), &origin, self.clock.now()).await;
            Some((name.clone(), target.kind, result))
        };
        paused.retain(|_, until| Instant::now() < *until);
        let due = names.iter().filter(|name| !paused.contains_key(*name));
        let attempts: Vec<_> = due.map(send_to).collect();

        let mut reached = BTreeSet::new();
        for (name, kind, result) in join_all(attempts).await.into_iter().flatten() {
            match result {
                Ok(()) => {
                    tracing::info!(name, "notified a target without the leader");
                    reached.insert(name);
                }
                Err(error) if error.is_refusal(kind) => {
                    tracing::warn!(name, %error, "a target refuses this node; retrying hourly");
                    paused.insert(name, Instant::now() + REFUSAL_DELAY);
                }
                Err(error) => tracing::debug!(name, %error, "cannot notify a target"),
            }
        }
        reached
    }
}

fn list_interested(state: &State, problem: &ClusterProblem, now: Timestamp) -> BTreeSet<String> {
    let monitoring = state.monitoring();
    let is_silenced = monitoring.silences.get(&problem.id).is_some_and(|until| now < *until);

    // It affects every deployment, but the message names none.
    let mut problem = problem.clone();
    problem.deployments = state.deployments().map(|row| row.name.clone()).collect();

    let mut names = BTreeSet::new();
    for (name, target) in &monitoring.targets {
        if target.kind != NotificationKind::Heartbeat && target.accepts(&problem) && !is_silenced {
            names.insert(name.clone());
        }
    }
    names
}
