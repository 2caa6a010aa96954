//! Announces problems and delivers the queued messages while this node is the leader.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use jaco_api::model::{Actor, NotificationKind};
use tokio::time::{Instant, sleep};
use tokio_util::task::AbortOnDropHandle;

use super::senders::{self, ChannelError};
use crate::{
    clock::Clock,
    command::UpdateMonitoring,
    retry::Backoff,
    rpc::{Membership, list_symptoms, open_channel},
    state::{State, StoredTarget},
    summary::problems::ProblemHold,
};

const CHECK_INTERVAL: Duration = Duration::from_secs(5);
/// Chat services accept about one message per second.
const MESSAGE_INTERVAL: Duration = Duration::from_secs(1);
/// Services that expect a request each minute allow no delay, for example by an election.
const HEARTBEAT_INTERVAL: Duration = Duration::from_secs(30);
const FIRST_RETRY_DELAY: Duration = Duration::from_secs(5);
const MAX_RETRY_DELAY: Duration = Duration::from_secs(60);

/// Watches the cluster's problems. Followers do so too, so that a new leader already knows how long
/// each problem has lasted.
pub(in crate::node) async fn send_notifications(
    membership: Arc<Membership>,
    clock: Arc<dyn Clock>,
) {
    let mut states = membership.state.subscribe();
    let began = Instant::now();
    let mut hold = ProblemHold::default();
    let mut deliveries = BTreeMap::new();
    loop {
        let state = states.newest();
        let targets = &state.monitoring().targets;
        let is_leader = is_leader(&membership);

        // The leader has one task for each target, so that a slow target delays no other.
        deliveries.retain(|name, _| is_leader && targets.contains_key(name));
        if is_leader {
            for name in targets.keys() {
                let start = || TargetDelivery::start(&membership, &clock, name);
                deliveries.entry(name.clone()).or_insert_with(start);
            }
        }

        // A cluster without targets does no periodic work.
        if targets.is_empty() {
            hold = ProblemHold::default();
            drop(state);
            if states.changed().await.is_err() {
                return;
            }
            continue;
        }

        let symptoms = list_symptoms(&membership, &state, clock.now());
        for change in hold.update(state.monitoring(), symptoms, began.elapsed()) {
            // The next check finds the remaining changes again.
            if !is_leader || !submit(&membership, change).await {
                break;
            }
        }
        sleep(CHECK_INTERVAL).await;
    }
}

/// Sends the messages of one target in order. A message stays queued until the target has accepted
/// it, so it may arrive twice.
struct TargetDelivery {
    membership: Arc<Membership>,
    clock: Arc<dyn Clock>,
    name: String,
}

/// The result of one round of a delivery.
enum DeliveryOutcome {
    Idle,
    SentMessage,
    SentHeartbeat,
    Failed,
}

impl TargetDelivery {
    fn start(
        membership: &Arc<Membership>,
        clock: &Arc<dyn Clock>,
        name: &str,
    ) -> AbortOnDropHandle<()> {
        let delivery = Self {
            membership: Arc::clone(membership),
            clock: Arc::clone(clock),
            name: name.to_owned(),
        };
        AbortOnDropHandle::new(tokio::spawn(delivery.run()))
    }

    async fn run(self) {
        let mut retries = Backoff::new(FIRST_RETRY_DELAY, MAX_RETRY_DELAY);
        loop {
            sleep(MESSAGE_INTERVAL).await;
            match self.send_next().await {
                DeliveryOutcome::Idle => {}
                DeliveryOutcome::SentMessage => retries.reset(),
                DeliveryOutcome::SentHeartbeat => {
                    sleep(HEARTBEAT_INTERVAL - MESSAGE_INTERVAL).await
                }
                DeliveryOutcome::Failed => sleep(retries.pause()).await,
            }
        }
    }

    async fn send_next(&self) -> DeliveryOutcome {
        // This spares an idle cluster the round trip below.
        if !self.has_work(&self.membership.state.newest()) {
            return DeliveryOutcome::Idle;
        }

        // Only a leader with a quorum knows what has been sent, and may claim that the cluster is alive.
        let Ok(state) = self.membership.raft.present().await else { return DeliveryOutcome::Idle };
        if !is_leader(&self.membership) {
            return DeliveryOutcome::Idle;
        }
        let Some(target) = state.monitoring().targets.get(&self.name) else {
            return DeliveryOutcome::Idle;
        };
        let channel = match open_channel(&self.membership, target) {
            Ok(channel) => channel,
            Err(error) => {
                tracing::debug!(name = self.name, %error, "waiting for the key of a target");
                return DeliveryOutcome::Idle;
            }
        };

        let result = senders::send(&channel, target.outbox.front(), self.clock.now()).await;
        self.record_attempt(target, result.as_ref().err()).await;
        match result {
            Ok(()) if target.kind == NotificationKind::Heartbeat => DeliveryOutcome::SentHeartbeat,
            Ok(()) => DeliveryOutcome::SentMessage,
            Err(_) => DeliveryOutcome::Failed,
        }
    }

    fn has_work(&self, state: &State) -> bool {
        state.monitoring().targets.get(&self.name).is_some_and(|target| {
            target.kind == NotificationKind::Heartbeat || !target.outbox.is_empty()
        })
    }

    /// Dequeues a message that needs no further attempt, and records when a target begins or ceases
    /// to fail. Repeated failures write nothing to the raft log.
    async fn record_attempt(&self, target: &StoredTarget, failure: Option<&ChannelError>) {
        let is_final = failure.is_none_or(ChannelError::is_about_message);
        let done = target.outbox.front().filter(|_| is_final).map(|message| message.id());
        if done.is_none() && failure.is_some() == target.failure.is_some() {
            return;
        }

        let name = self.name.clone();
        match failure {
            Some(error) => tracing::warn!(name, %error, "cannot notify a target"),
            None => tracing::info!(name, "notified a target"),
        }
        let error = failure.map(ToString::to_string);
        submit(&self.membership, UpdateMonitoring::Attempt { target: name, done, error }).await;
    }
}

fn is_leader(membership: &Membership) -> bool {
    membership.raft.status().borrow().is_leader
}

/// Proposes a change, and returns whether it was applied.
async fn submit(membership: &Membership, change: UpdateMonitoring) -> bool {
    let actor = Actor::system(Some(membership.name.clone()));
    let result = membership.submitter.submit(actor, None, change.into()).await;
    if let Err(error) = &result {
        tracing::debug!(%error, "cannot update the queue of notifications");
    }
    result.is_ok()
}
