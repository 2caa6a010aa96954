//! Makes the leader poll before its time, for a webhook or an operator. Neither writes to the log.

use std::{
    collections::BTreeMap,
    io,
    sync::{Arc, Mutex},
    time::Duration,
};

use bytes::Bytes;
use futures::{TryStreamExt as _, stream::BoxStream};
use http::{HeaderMap, StatusCode};
use jaco_git::WebhookVerifier;
use jaco_model::{
    convert::parse,
    error::{ApiError, ErrorCode},
    model::{RepoName, repo_not_found},
    pb::{self, relay_client::RelayClient},
    sync::LockExt as _,
};
use jaco_state::state::State;
use tokio::sync::{Notify, oneshot};

use super::NodeRepos;
use crate::{admission::repos::RepoConfig, rpc::relayed};

/// GitHub's limit.
const MAX_WEBHOOK_BYTES: usize = 25 << 20;
/// These attempts outlast an election.
const MAX_ATTEMPTS: u32 = 15;
const RETRY_DELAY: Duration = Duration::from_secs(1);

/// The requests to poll one repository. Any number of them leads to one poll.
#[derive(Default)]
pub(super) struct PollTrigger {
    pub(super) wake: Notify,
    /// The operators who wait for the end of a poll that has not begun yet.
    pub(super) waiting: Mutex<Vec<oneshot::Sender<()>>>,
}

#[derive(Default)]
pub(super) struct PollTriggers(Mutex<BTreeMap<RepoName, Arc<PollTrigger>>>);

impl PollTriggers {
    pub(super) fn find(&self, name: &RepoName) -> Arc<PollTrigger> {
        Arc::clone(self.0.lock_anyway().entry(name.clone()).or_default())
    }
}

fn leader_changed() -> ApiError {
    ApiError::new(ErrorCode::NoLeader, "the leader has changed during the poll")
}

impl NodeRepos {
    /// Verifies a webhook, and triggers a poll. Returns the status of the response.
    pub async fn receive_webhook(
        &self,
        name: &str,
        headers: &HeaderMap,
        mut body: BoxStream<'static, io::Result<Bytes>>,
    ) -> StatusCode {
        // A stranger does not learn which repositories exist.
        let Ok(name) = name.parse::<RepoName>() else { return StatusCode::UNAUTHORIZED };
        let repo = self.membership.state.newest().repo(&name).cloned();
        let Some(repo) = repo else { return StatusCode::UNAUTHORIZED };
        let Ok(config) = RepoConfig::open(&self.membership.keyring, &repo) else {
            return StatusCode::SERVICE_UNAVAILABLE;
        };

        let mut verifier = WebhookVerifier::new(&config.secrets.webhook_secret);
        let mut length = 0;
        while let Ok(Some(part)) = body.try_next().await {
            length += part.len();
            if length > MAX_WEBHOOK_BYTES {
                return StatusCode::PAYLOAD_TOO_LARGE;
            }
            verifier.update(&part);
        }
        if !verifier.verify(headers) {
            tracing::debug!(repo = %name, "refused a webhook with a wrong signature");
            return StatusCode::UNAUTHORIZED;
        }

        // A new leader polls by itself, so one attempt is enough.
        tracing::info!(repo = %name, "received a webhook");
        match self.ask_leader(pb::RelayPollRepo { name: name.into(), is_manual: false }).await {
            Ok(()) => StatusCode::ACCEPTED,
            Err(_) => StatusCode::SERVICE_UNAVAILABLE,
        }
    }

    /// Waits for a whole poll by the leader, and returns a state with its result.
    pub(crate) async fn sync(&self, name: &RepoName) -> Result<Arc<State>, ApiError> {
        let request = pb::RelayPollRepo { name: name.to_string(), is_manual: true };
        let mut attempts = 1;
        while let Err(error) = self.ask_leader(request.clone()).await {
            let is_passing = matches!(error.code, ErrorCode::NoLeader | ErrorCode::NodeUnreachable);
            if !is_passing || attempts == MAX_ATTEMPTS {
                return Err(error);
            }
            attempts += 1;
            tokio::time::sleep(RETRY_DELAY).await;
        }
        self.membership.raft.present().await
    }

    async fn ask_leader(&self, request: pb::RelayPollRepo) -> Result<(), ApiError> {
        let raft = &self.membership.raft;
        let leader = raft.leader().ok_or_else(leader_changed)?.id;
        if leader == self.membership.id {
            return self.poll_here(&request).await;
        }

        let node = self.membership.state.newest().node(leader).cloned();
        let node = node.ok_or_else(leader_changed)?;
        let mut client = RelayClient::new(self.api.peers.channel(&node)?);
        let mut status = raft.status();
        tokio::select! {
            response = client.poll_repo(request) => {
                response.map(drop).map_err(|status| relayed(&node.name, status))
            }
            _ = status.wait_for(|status| status.leader != Some(leader)) => Err(leader_changed()),
        }
    }

    /// Carries out `Relay.PollRepo`.
    pub(crate) async fn poll_here(&self, request: &pb::RelayPollRepo) -> Result<(), ApiError> {
        let name = parse("name", &request.name)?;
        let trigger = self.triggers.find(&name);
        if !request.is_manual {
            trigger.wake.notify_one();
            return Ok(());
        }

        let (sender, ended) = oneshot::channel();
        trigger.waiting.lock_anyway().push(sender);
        trigger.wake.notify_one();

        let mut status = self.membership.raft.status();
        let mut states = self.membership.state.subscribe();
        let removed = states.wait_until(|state| state.repo(&name).is_none());
        tokio::select! {
            result = ended => result.map_err(|_| leader_changed()),
            _ = status.wait_for(|status| !status.is_leader) => Err(leader_changed()),
            _ = removed => Err(repo_not_found(&name)),
        }
    }
}
