//! Records which commits have been rolled out, and sends their statuses to the forge. A forge that
//! fails delays no deploy.

use std::time::Duration;

use jaco_model::{
    error::{ApiError, ErrorCode},
    model::RepoName,
};
use jaco_raft::retry::Backoff;
use jaco_state::{
    command::RepoChange,
    repos::{ReportPlan, list_new_successes, plan_reports},
};
use tokio::time::{Instant, sleep, timeout_at};

use super::{
    NodeRepos,
    messages::{is_same_failure, shorten},
};
use crate::admission::repos::RepoConfig;

/// The shortest time between two looks at the state.
const MIN_PAUSE: Duration = Duration::from_millis(500);
const FIRST_RETRY_DELAY: Duration = Duration::from_secs(5);
const MAX_RETRY_DELAY: Duration = Duration::from_mins(2);

impl NodeRepos {
    /// Runs until the state machine stops.
    pub(super) async fn report_results(&self, name: &RepoName) {
        let mut states = self.membership.state.subscribe();
        let mut backoff = Backoff::new(FIRST_RETRY_DELAY, MAX_RETRY_DELAY);
        let mut retry_at = None;
        loop {
            if let Err(error) = self.record_successes(name).await {
                tracing::debug!(repo = %name, %error, "cannot record the success of a commit");
            }
            if retry_at.is_none_or(|at| at <= Instant::now()) {
                retry_at = None;
                match self.send_statuses(name).await {
                    Ok(()) => backoff.reset(),
                    Err(error) => {
                        tracing::warn!(repo = %name, %error, "cannot report a commit status");
                        retry_at = Some(Instant::now() + backoff.pause());
                    }
                }
            }

            sleep(MIN_PAUSE).await;
            let deadline = retry_at.unwrap_or(Instant::now() + MAX_RETRY_DELAY);
            if let Ok(Err(_closed)) = timeout_at(deadline, states.changed()).await {
                return;
            }
        }
    }

    async fn record_successes(&self, name: &RepoName) -> Result<(), ApiError> {
        let state = self.membership.state.newest();
        let Some(repo) = state.repo(name) else { return Ok(()) };
        for (deployment, revision) in list_new_successes(&state, repo) {
            tracing::info!(repo = %name, %deployment, revision, "a commit has been rolled out");
            self.submit(name, RepoChange::RecordSuccess(deployment, revision)).await?;
        }
        Ok(())
    }

    async fn send_statuses(&self, name: &RepoName) -> Result<(), ApiError> {
        let state = self.membership.state.newest();
        let Some(repo) = state.repo(name).cloned() else { return Ok(()) };
        let ReportPlan { kept: mut reported, due } = plan_reports(&state, name, &repo);
        drop(state);

        let mut failure = None;
        for status in due {
            // A leader that has been replaced would overwrite a newer status.
            self.membership.raft.read_index().await?;
            let api = RepoConfig::open(&self.membership.keyring, &repo)?.forge_api()?;
            match self.tools.report(&api, &status).await {
                Ok(()) => drop(reported.insert(status.context.clone(), status)),
                // After a force push, the forge may no longer have the commit.
                Err(error) if error.is_permanent() => {
                    tracing::info!(repo = %name, %error, "the forge has rejected a commit status");
                    reported.insert(status.context.clone(), status);
                }
                Err(error) => {
                    failure = Some(shorten(&error.to_string()));
                    break;
                }
            }
        }

        let is_known = is_same_failure(repo.report_failure.as_deref(), failure.as_deref());
        if reported != repo.reported || !is_known {
            self.submit(name, RepoChange::RecordReports(reported, failure.clone())).await?;
        }
        failure.map_or(Ok(()), |message| Err(ApiError::new(ErrorCode::PeerUnreachable, message)))
    }
}
