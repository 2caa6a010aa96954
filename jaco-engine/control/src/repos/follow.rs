//! Polls every repository while this node leads. A slow server delays only its own repository.

use std::{collections::BTreeSet, sync::Arc, time::Duration};

use futures::{FutureExt as _, StreamExt as _, future::BoxFuture, stream::FuturesUnordered};
use jaco_model::{model::RepoName, sync::LockExt as _};
use jaco_raft::retry::Backoff;
use jaco_state::state::State;
use tokio::time::{Instant, sleep, sleep_until};

use super::{
    NodeRepos,
    pass::{PollHistory, SyncPass},
};

/// The shortest time between two polls, however many webhooks arrive.
const MIN_PAUSE: Duration = Duration::from_millis(500);
/// The pause after a poll whose results could not be recorded.
const FIRST_RETRY_DELAY: Duration = Duration::from_secs(1);
const MAX_RETRY_DELAY: Duration = Duration::from_secs(30);

impl NodeRepos {
    /// Follows the repositories whenever this node is the leader, until raft stops.
    pub fn run(self: Arc<Self>) -> BoxFuture<'static, ()> {
        Box::pin(async move { self.membership.run_while_leading(|| self.follow_all()).await })
    }

    /// Returns when the state machine has stopped.
    async fn follow_all(&self) {
        let mut states = self.membership.state.subscribe();
        let mut followed = BTreeSet::new();
        let mut tasks = FuturesUnordered::new();
        loop {
            let state = states.newest();
            // A witness leads only for a moment.
            if !state.is_witness(self.membership.id) {
                for (name, repo) in state.repos().filter(|(_, repo)| !repo.is_suspended) {
                    if followed.insert(name.clone()) {
                        tasks.push(self.follow(name.clone(), repo.epoch).boxed());
                    }
                }
            }
            drop(state);

            tokio::select! {
                biased;
                changed = states.changed() => if changed.is_err() { return },
                Some(name) = tasks.next() => drop(followed.remove(&name)),
            }
        }
    }

    /// Follows a repository until it is removed or gets other options, which also ends its build.
    async fn follow(&self, name: RepoName, epoch: u64) -> RepoName {
        let mut states = self.membership.state.subscribe();
        let is_outdated = |state: &State| state.repo(&name).is_none_or(|repo| repo.epoch != epoch);
        tokio::select! {
            biased;
            _ = states.wait_until(is_outdated) => {}
            () = self.poll_repeatedly(&name).boxed() => {}
            () = self.report_results(&name).boxed() => {}
        }
        name
    }

    async fn poll_repeatedly(&self, name: &RepoName) {
        let trigger = self.triggers.find(name);
        let mut history = PollHistory::default();
        let mut waiting = Vec::new();
        let mut backoff = Backoff::new(FIRST_RETRY_DELAY, MAX_RETRY_DELAY);
        loop {
            let began = Instant::now();
            waiting.append(&mut trigger.waiting.lock_anyway());
            let is_manual = waiting.iter().any(|operator| !operator.is_closed());
            if let Err(error) = SyncPass::run(self, name, &mut history, is_manual).boxed().await {
                tracing::info!(repo = %name, %error, "the poll was interrupted, and begins again");
                sleep(backoff.pause()).await;
                continue;
            }
            backoff.reset();

            for operator in waiting.drain(..) {
                // The operator may have given up.
                let _ = operator.send(());
            }
            tokio::select! {
                biased;
                () = trigger.wake.notified() => {}
                () = sleep_until(history.schedule_poll()) => {}
            }
            sleep_until(began + MIN_PAUSE).await;
        }
    }
}
