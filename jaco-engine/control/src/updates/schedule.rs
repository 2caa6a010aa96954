//! Runs the daily checks and the scheduled updates while this node leads.
//!
//! The state records all progress, so the next leader continues where this one has stopped.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use futures::{FutureExt as _, future::BoxFuture};
use jaco_model::{
    error::{ApiError, ErrorCode},
    model::{DeploymentName, Hazard, ImageUpdateState, Timestamp, units},
};
use jaco_state::{
    command::ImageChange,
    state::State,
    updates::{UpdateSelection, UpdateWindow, find_due_window, find_obstacle, is_check_due},
};
use tokio::time::{Instant, sleep};

use super::ImageCheck;
use crate::{
    admission::updates::build_update,
    rpc::{AllowedHazards, ReviewedCommand},
    rpc::{Api, Membership},
};

const POLL_INTERVAL: Duration = Duration::from_secs(5);
const RETRY_DELAY: Duration = Duration::from_mins(1);
/// The time between two requests of the daily check.
const REQUEST_PAUSE: Duration = Duration::from_secs(2);

/// Checks and updates images whenever this node is the leader, until raft stops.
pub fn keep_updated(api: Arc<Api>, membership: Arc<Membership>) -> BoxFuture<'static, ()> {
    Box::pin(async move {
        let run =
            || UpdateLoop { api: &api, membership: &membership, retries: BTreeMap::new() }.run();
        membership.run_while_leading(run).await;
    })
}

struct UpdateLoop<'a> {
    api: &'a Api,
    membership: &'a Membership,
    /// The times before which deployments are left alone after an error.
    retries: BTreeMap<DeploymentName, Instant>,
}

impl UpdateLoop<'_> {
    async fn run(mut self) {
        loop {
            sleep(POLL_INTERVAL).await;
            if let Err(error) = self.run_pass().boxed().await {
                tracing::debug!(%error, "cannot check for updates");
            }
        }
    }

    async fn run_pass(&mut self) -> Result<(), ApiError> {
        self.retries.retain(|_, at| *at > Instant::now());
        let state = self.membership.state.newest();
        let mut rows = Vec::from_iter(state.deployments().cloned());
        rows.retain(|row| !self.retries.contains_key(&row.name));

        // An update must not rely on a response that the slow daily check has got minutes ago.
        let mut check = ImageCheck::new(self.api, self.membership)?;
        for row in &rows {
            if let Some(window) = find_due_window(&state, row, self.api.clock.now()) {
                let result = self.handle_window(&mut check, &row.name, window).await;
                self.note_result(&row.name, result.err());
            }
        }

        let mut check = check.with_pause(REQUEST_PAUSE);
        let state = self.membership.state.newest();
        for row in rows.iter().filter_map(|row| state.deployment(&row.name)) {
            if is_check_due(&state, row, self.api.clock.now()) {
                let result = check.run(&row.name).await;
                self.note_result(&row.name, result.err());
            }
        }
        Ok(())
    }

    fn note_result(&mut self, name: &DeploymentName, error: Option<ApiError>) {
        if let Some(error) = error.filter(|error| error.code != ErrorCode::DeploymentNotFound) {
            tracing::warn!(deployment = %name, %error, "cannot check or update the images");
            self.retries.insert(name.clone(), Instant::now() + RETRY_DELAY);
        }
    }

    async fn handle_window(
        &self,
        check: &mut ImageCheck<'_>,
        name: &DeploymentName,
        window: UpdateWindow,
    ) -> Result<(), ApiError> {
        let now = || self.api.clock.now();
        let obstacle = find_obstacle(&self.membership.state.newest(), name, now());
        if window.is_closed {
            let reason = obstacle.unwrap_or_else(|| "it could not start in time".to_owned());
            return self.close_window(name, window, Some(reason)).await;
        }
        if obstacle.is_some() {
            return Ok(());
        }

        // The registries may take a while, during which an operator may change anything.
        let state = check.run(name).await?;
        let is_due = state.deployment(name).and_then(|row| find_due_window(&state, row, now()));
        if is_due.is_none() || find_obstacle(&state, name, now()).is_some() {
            return Ok(());
        }

        let builds = UpdateSelection::from_schedule(now()).choose_builds(&state, name);
        if !builds.is_empty() {
            let command = build_update(&state, &self.membership.keyring, name, &builds)?;
            let reviewed = ReviewedCommand::collect(self.api, &state, None, command, false).await?;
            if let Some(hazard) =
                reviewed.findings().iter().find(|found| Hazard::from_warning(found).is_some())
            {
                return self.close_window(name, window, Some(hazard.message.clone())).await;
            }
            reviewed
                .submit(self.membership, None, (&AllowedHazards::default(), "update it"))
                .await?;
            let services = units::join(builds.keys());
            tracing::info!(deployment = %name, services, "started a scheduled update");
        }
        self.close_window(name, window, find_check_failure(&state, name, now())).await
    }

    async fn close_window(
        &self,
        name: &DeploymentName,
        window: UpdateWindow,
        missed: Option<String>,
    ) -> Result<(), ApiError> {
        if let Some(reason) = &missed {
            tracing::warn!(deployment = %name, reason, "missed a scheduled update");
        }
        let change = ImageChange::CloseWindow { opened_at: window.opened_at, missed };
        self.membership.submit_as_system(change.into_command(name)).await?;
        Ok(())
    }
}

fn find_check_failure(state: &State, name: &DeploymentName, now: Timestamp) -> Option<String> {
    let images = UpdateSelection::from_schedule(now).describe(state, name);
    images.into_iter().find(|image| image.state == ImageUpdateState::Error)?.reason
}
