//! Starts the standing copies, backups and failovers that are due, and deletes the copies that are no longer wanted.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use jaco_api::model::Node;
use tokio::time::{Instant, sleep, timeout};

use super::{NodeTransfers, store::list_needed};
use crate::{
    command::{Command, RemoveCopy, StartTransfer},
    scheduler::{
        backups::{find_next_backup, plan_backup},
        failover::plan_automatic_failover,
        transfers::{is_unwanted, list_copied_volumes, plan_standing_copy},
    },
};

const CHECK_INTERVAL: Duration = Duration::from_millis(500);
/// The longest wait for a scheduled backup, so that a change of the clock is noticed.
const MAX_SLEEP_TIME: Duration = Duration::from_secs(30);

impl NodeTransfers {
    pub(super) async fn keep_copies(self: Arc<Self>) {
        let mut states = self.membership.state.subscribe();
        let mut swept = None;
        let mut outages = BTreeMap::new();
        loop {
            let state = states.newest();
            let now = self.api.clock.now();
            let Some(own) = state.node(self.membership.id) else { return };
            let held: Vec<_> = state.copies().filter(|copy| copy.node == own.name).collect();
            let is_idle = |id: &String| {
                state
                    .transfers()
                    .all(|t| t.has_ended() || (t.copy != *id && t.source_copy.as_ref() != Some(id)))
            };
            let unwanted =
                held.iter().find(|copy| is_unwanted(&state, copy, now) && is_idle(&copy.id));
            let mut commands = Vec::from_iter(
                unwanted.map(|copy| Command::RemoveCopy(RemoveCopy { id: copy.id.clone() })),
            );
            // The clocks of other nodes must not shorten the wait for a failover.
            outages.retain(|(id, since), _| {
                state.node(*id).is_some_and(|node| node.condition_since == *since)
            });
            let mut measure_outage = |node: &Node| {
                outages
                    .entry((node.id, node.condition_since))
                    .or_insert_with(Instant::now)
                    .elapsed()
            };
            let next_backup = find_next_backup(&state, own, now);
            let backup = next_backup.filter(|(at, _)| *at <= now).map(|(_, record)| {
                plan_backup(
                    &state,
                    record,
                    own,
                    &format!("backup {} {}", record.volume.name, state.index()),
                    now,
                )
            });
            commands.extend(
                held.iter()
                    .filter_map(|copy| {
                        plan_automatic_failover(&state, copy, now, &mut measure_outage)
                    })
                    .chain(backup.or_else(|| plan_standing_copy(&state, own, now)))
                    .map(|transfer| Command::StartTransfer(Box::new(StartTransfer(transfer)))),
            );
            for command in commands {
                if let Err(error) = self.submit(command).await {
                    tracing::debug!(%error, "cannot start a transfer or remove a copy");
                }
            }
            // A transfer may have come and gone since the last check.
            let known = Some((
                list_needed(&state, &own.name),
                state.transfers().map(|transfer| transfer.changed_at).max(),
            ));
            if swept != known && self.sweep(now).await.unwrap_or_default() {
                swept.clone_from(&known);
            }
            sleep(CHECK_INTERVAL).await;
            let has_timers = swept != known
                || !held.is_empty()
                || list_copied_volumes(&state, own).next().is_some();
            let limit =
                next_backup.map_or(Duration::MAX, |(at, _)| at.since(now).min(MAX_SLEEP_TIME));
            if !has_timers && matches!(timeout(limit, states.changed()).await, Ok(Err(_))) {
                return;
            }
        }
    }
}
