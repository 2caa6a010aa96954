//! Sends the message that there is no quorum. No leader can queue it, so a node sends it directly.
//!
//! A node cannot tell whether the others have lost their quorum, or it has lost them. The message is
//! true in both cases.

use std::{collections::BTreeSet, sync::Arc, time::Duration};

use futures::future::join_all;
use jaco_api::model::{ClusterProblem, Notification, NotificationKind, QueuedMessage, Timestamp};
use tokio::time::{Instant, sleep};

use super::{NodeMonitoring, senders};
use crate::{
    clock::Clock,
    rpc::{Membership, find_missing_leader, open_channel},
    state::State,
};

const CHECK_INTERVAL: Duration = Duration::from_secs(5);
/// The time for which the leader must be missing before the message, and be back before its
/// resolution, as with other problems.
const HOLD_TIME: Duration = Duration::from_secs(60);
/// The time after which a resolution that a target does not accept is given up.
const RESOLUTION_TIMEOUT: Duration = Duration::from_mins(10);

/// A period without a leader that this node has begun to announce.
struct Outage {
    message: Notification,
    /// The targets that have accepted the message, and not its resolution.
    told: BTreeSet<String>,
    /// The time since which there is a leader again.
    recovered: Option<Instant>,
}

/// Tells the targets when this node reaches no leader.
pub(in crate::node) struct QuorumWatch {
    pub(in crate::node) monitoring: Arc<NodeMonitoring>,
    pub(in crate::node) membership: Arc<Membership>,
    pub(in crate::node) clock: Arc<dyn Clock>,
}

impl QuorumWatch {
    pub(in crate::node) async fn run(self) {
        let mut states = self.membership.state.subscribe();
        let mut outage = None;
        loop {
            // A cluster without targets does no periodic work.
            if !states.newest().monitoring().targets.is_empty() {
                sleep(CHECK_INTERVAL).await;
                outage = Box::pin(self.follow(outage)).await;
            } else if states.changed().await.is_err() {
                return;
            }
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
            Some(outage) => outage,
            None if missing.is_speaker && problem.measure_duration(now) >= HOLD_TIME => {
                tracing::warn!(
                    cause = problem.cause,
                    "announcing that this node reaches no leader"
                );
                let message = Notification { at: now, is_resolved: false, problem };
                Outage { message, told: BTreeSet::new(), recovered: None }
            }
            None => return None,
        };
        outage.recovered = None;
        outage.message.problem.recovered_at = None;

        let state = self.membership.state.newest();
        let mut waiting = list_interested(&state, &outage.message.problem, now);
        waiting.retain(|name| !outage.told.contains(name));
        outage.told.extend(self.send(&waiting, &outage.message).await);
        Some(outage)
    }

    async fn resolve(&self, mut outage: Outage, now: Timestamp) -> Option<Outage> {
        let recovered = *outage.recovered.get_or_insert_with(Instant::now);
        let problem = &mut outage.message.problem;
        let recovered_at = *problem.recovered_at.get_or_insert(now);

        if recovered.elapsed() >= HOLD_TIME {
            let at = recovered_at.after(HOLD_TIME);
            let resolution = Notification { at, is_resolved: true, problem: problem.clone() };
            let reached = self.send(&outage.told, &resolution).await;
            outage.told.retain(|name| !reached.contains(name));
        }
        (!outage.told.is_empty() && recovered.elapsed() < RESOLUTION_TIMEOUT).then_some(outage)
    }

    /// Sends a message to some targets, and returns the ones that have accepted it.
    async fn send(&self, names: &BTreeSet<String>, message: &Notification) -> BTreeSet<String> {
        let state = self.membership.state.newest();
        let origin = self.monitoring.describe_origin(&state);
        let message = QueuedMessage::from(message.clone());

        let send_to = async |name: &String| {
            let target = state.monitoring().targets.get(name)?;
            let channel = open_channel(&self.membership, target).ok()?;
            let result = senders::send(&channel, Some(&message), &origin, self.clock.now()).await;
            result
                .inspect_err(|error| tracing::debug!(name, %error, "cannot notify a target"))
                .ok()?;
            tracing::info!(name, "notified a target without the leader");
            Some(name.clone())
        };
        let attempts: Vec<_> = names.iter().map(send_to).collect();
        join_all(attempts).await.into_iter().flatten().collect()
    }
}

fn list_interested(state: &State, problem: &ClusterProblem, now: Timestamp) -> BTreeSet<String> {
    let monitoring = state.monitoring();
    let is_silenced = monitoring.silences.get(&problem.id).is_some_and(|until| now < *until);

    let mut names = BTreeSet::new();
    for (name, target) in &monitoring.targets {
        if target.kind != NotificationKind::Heartbeat && target.accepts(problem) && !is_silenced {
            names.insert(name.clone());
        }
    }
    names
}
