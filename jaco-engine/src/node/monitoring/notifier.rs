//! Announces problems and delivers the queued messages while this node is the leader.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use jaco_api::model::{Actor, NotificationKind};
use jaco_monitoring::notifications::{self, ChannelError};
use tokio::time::{Instant, sleep};
use tokio_util::task::AbortOnDropHandle;

use crate::{
    clock::Clock,
    command::UpdateMonitoring,
    retry::Backoff,
    rpc::{Membership, list_symptoms, open_channel},
    summary::problems::ProblemHold,
};

const CHECK_INTERVAL: Duration = Duration::from_secs(5);
/// Chat services accept about one message per second.
const MESSAGE_INTERVAL: Duration = Duration::from_secs(1);
const HEARTBEAT_INTERVAL: Duration = Duration::from_secs(60);
const MAX_RETRY_DELAY: Duration = Duration::from_secs(60);

async fn submit(membership: &Membership, change: UpdateMonitoring) -> bool {
    membership
        .submitter
        .submit(Actor::system(Some(membership.name.clone())), None, change.into())
        .await
        .is_ok()
}

pub(in crate::node) async fn send_notifications(
    membership: Arc<Membership>,
    clock: Arc<dyn Clock>,
) {
    let mut states = membership.state.subscribe();
    let began = Instant::now();
    let mut hold = ProblemHold::default();
    let mut couriers = BTreeMap::new();
    loop {
        let state = states.newest();
        let leads = membership.raft.status().borrow().is_leader;
        let targets = &state.monitoring().targets;
        couriers.retain(|name, _| leads && targets.contains_key(name));
        if targets.is_empty() {
            hold = ProblemHold::default();
            drop(state);
            let Ok(_) = states.changed().await else { return };
            continue;
        }
        for name in targets.keys().filter(|_| leads) {
            couriers.entry(name.clone()).or_insert_with(|| {
                AbortOnDropHandle::new(tokio::spawn(deliver(
                    Arc::clone(&membership),
                    Arc::clone(&clock),
                    name.clone(),
                )))
            });
        }
        for change in hold.update(
            state.monitoring(),
            list_symptoms(&membership, &state, clock.now()),
            began.elapsed(),
        ) {
            if !leads || !submit(&membership, change).await {
                break;
            }
        }
        sleep(CHECK_INTERVAL).await;
    }
}

/// Sends the messages of one target in order. A message stays queued until it was accepted, so it may arrive twice.
async fn deliver(membership: Arc<Membership>, clock: Arc<dyn Clock>, name: String) {
    let mut retries = None;
    loop {
        sleep(MESSAGE_INTERVAL).await;
        let has_work = membership
            .state
            .newest()
            .monitoring()
            .targets
            .get(&name)
            .is_some_and(|t| t.kind == NotificationKind::Heartbeat || !t.outbox.is_empty());
        // Only a leader with a quorum knows what has been sent, and may claim that the cluster is alive.
        if has_work
            && let Ok(state) = membership.raft.present().await
            && membership.raft.status().borrow().is_leader
            && let Some(target) = state.monitoring().targets.get(&name)
            && let Ok(channel) = open_channel(&membership, target)
        {
            let message = target.outbox.front();
            let failure = notifications::send(&channel, message, clock.now()).await.err();
            let done = message
                .filter(|_| failure.as_ref().is_none_or(ChannelError::is_about_message))
                .map(|message| message.id());
            if done.is_some() || failure.is_some() != target.failure.is_some() {
                submit(
                    &membership,
                    UpdateMonitoring::Attempt {
                        target: name.clone(),
                        done,
                        error: failure.as_ref().map(ToString::to_string),
                    },
                )
                .await;
            }
            match failure {
                Some(_) => {
                    sleep(
                        retries
                            .get_or_insert_with(|| Backoff::new(CHECK_INTERVAL, MAX_RETRY_DELAY))
                            .pause(),
                    )
                    .await
                }
                None if target.kind == NotificationKind::Heartbeat => {
                    sleep(HEARTBEAT_INTERVAL - MESSAGE_INTERVAL).await
                }
                None => retries = None,
            }
        }
    }
}
