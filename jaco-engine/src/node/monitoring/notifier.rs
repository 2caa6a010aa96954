//! Delivers the queued messages while this node is the leader.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use jaco_control::rpc::{Membership, open_channel};
use jaco_model::model::{Actor, NotificationKind, Sealed};
use jaco_raft::{clock::Clock, retry::Backoff};
use jaco_state::{
    command::UpdateMonitoring,
    state::{State, StoredTarget},
    version_gate::has_outdated_member,
};
use tokio::time::{Instant, sleep, sleep_until};
use tokio_util::task::AbortOnDropHandle;

use super::{
    NodeMonitoring,
    senders::{self, ChannelError},
};

/// The time after which a new leader, or a new target, gets its deliveries.
const CHECK_INTERVAL: Duration = Duration::from_secs(5);
/// Chat services accept about one message per second.
const MESSAGE_INTERVAL: Duration = Duration::from_secs(1);
/// Services that expect a request each minute allow no delay, for example by an election.
const HEARTBEAT_INTERVAL: Duration = Duration::from_secs(30);
const FIRST_RETRY_DELAY: Duration = Duration::from_secs(5);
const MAX_RETRY_DELAY: Duration = Duration::from_secs(60);
/// Servers ban an address after a few refused logins, and with it the applications of the node.
pub(super) const REFUSAL_DELAY: Duration = Duration::from_hours(1);

impl NodeMonitoring {
    /// Runs a delivery for each target while this node leads, so that a slow target delays no other.
    pub(in crate::node) async fn send_notifications(
        self: Arc<Self>,
        membership: Arc<Membership>,
        clock: Arc<dyn Clock>,
    ) {
        let mut states = membership.state.subscribe();
        let mut deliveries = BTreeMap::new();

        loop {
            let targets = Vec::from_iter(states.newest().monitoring().targets.keys().cloned());
            // A delivery that cannot be recorded would be repeated forever.
            let may_send = is_leader(&membership) && !has_outdated_member(&states.newest());

            deliveries.retain(|name, _| may_send && targets.contains(name));
            for name in targets.iter().filter(|_| may_send) {
                deliveries.entry(name.clone()).or_insert_with(|| {
                    let delivery = TargetDelivery {
                        monitoring: Arc::clone(&self),
                        membership: Arc::clone(&membership),
                        clock: Arc::clone(&clock),
                        name: name.clone(),
                        last_sent: None,
                        pause: None,
                    };
                    AbortOnDropHandle::new(tokio::spawn(delivery.run()))
                });
            }

            // A cluster without targets does no periodic work.
            if !targets.is_empty() {
                sleep(CHECK_INTERVAL).await;
            } else if states.changed().await.is_err() {
                return;
            }
        }
    }
}

/// Sends the messages of one target in order. A message stays queued until the target has accepted
/// it, so it may arrive twice.
struct TargetDelivery {
    monitoring: Arc<NodeMonitoring>,
    membership: Arc<Membership>,
    clock: Arc<dyn Clock>,
    name: String,
    /// The id of the last message that the target has accepted.
    last_sent: Option<String>,
    /// Present if the last attempt was refused.
    pause: Option<RefusalPause>,
}

/// The time after a refusal in which a target gets no attempt. A new leader makes one attempt of
/// its own, because the refusal may concern only this node's address.
struct RefusalPause {
    until: Instant,
    channel: Sealed,
    /// True if the state has the failure.
    is_recorded: bool,
}

impl RefusalPause {
    /// Returns false once the time is over, the target was replaced, or a test has reached it.
    fn applies_to(&self, target: &StoredTarget) -> bool {
        let has_passed_test = self.is_recorded && target.failure.is_none();
        Instant::now() < self.until && target.channel == self.channel && !has_passed_test
    }
}

/// The result of one round of a delivery.
enum DeliveryOutcome {
    Idle,
    SentMessage,
    SentHeartbeat,
    MissedHeartbeat,
    Failed,
}

impl TargetDelivery {
    async fn run(mut self) {
        let mut retries = Backoff::new(FIRST_RETRY_DELAY, MAX_RETRY_DELAY);
        loop {
            sleep(MESSAGE_INTERVAL).await;

            // The period of heartbeats includes the time that their requests take.
            let next_heartbeat = Instant::now() + HEARTBEAT_INTERVAL - MESSAGE_INTERVAL;
            match self.send_next().await {
                DeliveryOutcome::Idle => {}
                DeliveryOutcome::SentMessage => retries.reset(),
                DeliveryOutcome::SentHeartbeat => {
                    retries.reset();
                    sleep_until(next_heartbeat).await;
                }
                DeliveryOutcome::MissedHeartbeat => {
                    sleep_until(next_heartbeat.min(Instant::now() + retries.pause())).await;
                }
                DeliveryOutcome::Failed => sleep(retries.pause()).await,
            }
        }
    }

    async fn send_next(&mut self) -> DeliveryOutcome {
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

        // A message stays queued if the log cannot be written, as on a full disk.
        let message = target.outbox.front();
        let id = message.map(|message| message.id());
        let result = if id.is_some() && id == self.last_sent {
            Ok(())
        } else {
            let origin = self.monitoring.describe_origin(&state);
            senders::send(&channel, message, &origin, self.clock.now()).await
        };
        if result.is_ok() {
            self.last_sent = id;
        }
        let is_recorded = self.record_attempt(target, result.as_ref().err()).await;

        self.pause = None;
        let is_heartbeat = target.kind == NotificationKind::Heartbeat;
        match result {
            Ok(()) if is_heartbeat => DeliveryOutcome::SentHeartbeat,
            Ok(()) => DeliveryOutcome::SentMessage,
            Err(error) if error.is_refusal(target.kind) => {
                let until = Instant::now() + REFUSAL_DELAY;
                let channel = target.channel.clone();
                self.pause = Some(RefusalPause { until, channel, is_recorded });
                DeliveryOutcome::Idle
            }
            Err(_) if is_heartbeat => DeliveryOutcome::MissedHeartbeat,
            Err(_) => DeliveryOutcome::Failed,
        }
    }

    fn has_work(&self, state: &State) -> bool {
        let Some(target) = state.monitoring().targets.get(&self.name) else { return false };
        let is_paused = self.pause.as_ref().is_some_and(|pause| pause.applies_to(target));
        !is_paused && (target.kind == NotificationKind::Heartbeat || !target.outbox.is_empty())
    }

    /// Dequeues a message that needs no further attempt, and records when a target begins or ceases
    /// to fail or to refuse. Other repeated failures write nothing to the raft log. Returns false
    /// if the log could not be written.
    async fn record_attempt(&self, target: &StoredTarget, failure: Option<&ChannelError>) -> bool {
        let is_final = failure.is_none_or(ChannelError::is_about_message);
        let done = target.outbox.front().filter(|_| is_final).map(|message| message.id());
        let is_refusal = failure.is_some_and(|error| error.is_refusal(target.kind));
        let is_unchanged = failure.is_some() == target.failure.is_some();
        if done.is_none() && is_unchanged && !is_refusal && self.pause.is_none() {
            return true;
        }

        let name = self.name.clone();
        let mut error = failure.map(ToString::to_string);
        if is_refusal && let Some(error) = &mut error {
            *error += &format!("; retrying hourly, or once `jaco notify test {name}` succeeds");
        }
        match &error {
            Some(error) => tracing::warn!(name, %error, "cannot notify a target"),
            None => tracing::info!(name, "notified a target"),
        }
        submit(&self.membership, UpdateMonitoring::Attempt { target: name, done, error }).await
    }
}

pub(super) fn is_leader(membership: &Membership) -> bool {
    membership.raft.status().borrow().is_leader
}

/// Proposes a change, and returns whether it was applied.
pub(super) async fn submit(membership: &Membership, change: UpdateMonitoring) -> bool {
    let actor = Actor::system(Some(membership.name.clone()));
    let result = membership.submitter.submit(actor, None, change.into()).await;
    if let Err(error) = &result {
        tracing::debug!(%error, "cannot update the problems or the notifications");
    }
    result.is_ok()
}
