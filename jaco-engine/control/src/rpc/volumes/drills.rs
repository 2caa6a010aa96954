//! Carries out a drill: restores the backups of a deployment into an isolated copy, waits until its
//! services are healthy, and removes it.

use std::{sync::Arc, time::Duration};

use futures::FutureExt as _;
use jaco_model::{
    error::{ApiError, ErrorCode},
    model::{
        Actor, Availability, DeploymentName, DeploymentState, DrillResult, DrillStage, Health,
        Identity, NodeId, NodeName, Principal, Role, TransferPhase, VolumeRef,
    },
};
use jaco_state::{
    command::{
        AdvanceTransfer, Command, DeleteDeployment, Outcome, PurgeVolumes, StartTransfer,
        TransferEvent, UpdateMode,
    },
    scheduler::transfers::{rank_targets, refuse_target},
    state::{State, Transfer},
    summary,
};
use tokio::time::{Instant, sleep, timeout};

use super::{
    catalog::{BackupCatalog, BackupQuery},
    transfers::TransferService,
};
use crate::{
    admission::{DrillCopy, RestoreSelection, TransferPlanner, describe_drill},
    rpc::{Api, Membership},
};

const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// The time for which all services must be healthy. One without a health check may crash soon.
const STABLE_TIME: Duration = Duration::from_secs(10);
/// The time for which a service may be unhealthy or keep failing, for example until another is up.
const FAILURE_TIME: Duration = Duration::from_mins(1);
const START_TIMEOUT: Duration = Duration::from_mins(15);
const REMOVAL_TIMEOUT: Duration = Duration::from_mins(5);

fn fail(message: String) -> ApiError {
    ApiError::new(ErrorCode::BackupFailed, message)
}

/// Carries out the drill of a deployment from its beginning, and records the result.
///
/// # Errors
/// The result cannot be recorded.
pub async fn run_drill(
    api: &Arc<Api>,
    membership: &Membership,
    deployment: &DeploymentName,
) -> Result<(), ApiError> {
    let copy = describe_drill(deployment).deployment;
    let mut run = DrillRun { api, membership, deployment, copy, result: DrillResult::default() };
    tracing::info!(%deployment, "starting a drill");

    let mut outcome = run.try_backups().boxed().await;
    if outcome.is_err()
        && let Some(node) = run.find_withdrawn_node()
    {
        tracing::info!(%deployment, %node, "repeating a drill on another node");
        outcome = run.try_backups().boxed().await;
    }
    run.enter(DrillStage::Removing, None).await?;
    if let Err(error) = run.remove_copy().await {
        tracing::warn!(%deployment, %error, "cannot remove the copy of a drill");
    }

    match &outcome {
        Ok(()) => tracing::info!(%deployment, "a drill has passed"),
        Err(error) => tracing::warn!(%deployment, %error, "a drill has failed"),
    }
    run.result.error = outcome.err().map(|error| error.message);
    run.result.ended_at = api.clock.now();
    run.enter(DrillStage::Ended, Some(run.result.clone())).await
}

struct DrillRun<'a> {
    api: &'a Arc<Api>,
    membership: &'a Membership,
    deployment: &'a DeploymentName,
    /// The deployment in which the drill runs.
    copy: DeploymentName,
    result: DrillResult,
}

impl DrillRun<'_> {
    fn state(&self) -> Arc<State> {
        self.membership.state.newest()
    }

    async fn submit(&self, command: impl Into<Command>) -> Result<(), ApiError> {
        let actor = Actor::system(Some(self.api.node.clone()));
        match self.membership.submitter.submit(actor, None, command.into()).boxed().await? {
            Outcome::Rejected(error) => Err(error),
            _ => Ok(()),
        }
    }

    async fn enter(&self, stage: DrillStage, result: Option<DrillResult>) -> Result<(), ApiError> {
        self.submit(UpdateMode::AdvanceDrill(self.deployment.clone(), stage, result)).await
    }

    /// Returns a node that has data of the copy, and no longer takes replicas.
    fn find_withdrawn_node(&self) -> Option<NodeName> {
        let state = self.state();
        let mut nodes = state.volumes_of(&self.copy).filter_map(|volume| state.node(volume.node));
        nodes.find(|node| node.availability != Availability::Active).map(|node| node.name.clone())
    }

    async fn try_backups(&mut self) -> Result<(), ApiError> {
        // An earlier leader may have left its copy.
        self.remove_copy().await?;
        self.enter(DrillStage::Restoring, None).await?;
        self.submit(UpdateMode::Reserve(describe_drill(self.deployment))).await?;

        let keyring = &self.membership.keyring;
        let copy = DrillCopy::new(&self.state(), keyring, self.deployment)?;
        self.result.left_out = copy.left_out.iter().map(ToString::to_string).collect();
        for restore in self.plan_restores(&copy).await? {
            let oldest = restore.operation.backups().iter().map(|backup| backup.taken_at);
            self.result.backed_up_at = oldest.chain(self.result.backed_up_at).min();
            self.restore(restore).await?;
        }

        if copy.has_services() {
            self.enter(DrillStage::Starting, None).await?;
            self.submit(copy.into_command(&self.state(), keyring)).await?;
            self.wait_until_healthy().await?;
        }
        Ok(())
    }

    /// Plans a restore for each group of volumes, preferably away from production.
    async fn plan_restores(&self, copy: &DrillCopy) -> Result<Vec<Transfer>, ApiError> {
        let state = &*self.state();
        let who = &Principal {
            identity: Identity::system(),
            role: Role::Admin,
            deployments: Vec::new(),
            allow_privileged: false,
            uid: None,
        };
        let planner = TransferPlanner { state, who, seed: "", from: None, to: None };
        let mut catalog = BackupCatalog::new(self.api, state, who);
        let service = TransferService(Arc::clone(self.api));

        let mut restores = Vec::new();
        for group in planner.divide_into_groups(copy.list_restored()) {
            let mut selection = RestoreSelection::default();
            for VolumeRef { id, name, .. } in &group {
                let query = BackupQuery { volume: id, backup: None, at: None, is_dump: false };
                let chosen = catalog.choose(&query).await?;
                selection.add(copy.find_counterpart(name), &chosen.backup, &chosen.volume_name);
            }

            let home = state.used_volume(&group[0].name).map(|record| record.volume.node);
            let services = planner.gather_group(&group);
            // No node has the id 0, so none is left out as the source.
            let mut nodes = rank_targets(state, &[], NodeId(0));
            nodes.retain(|node| {
                let is_home = Some(node.id) == home && !state.is_down(&node.name);
                is_home || refuse_target(state, &services, node).is_none()
            });
            nodes.sort_by_key(|node| Some(node.id) == home);

            let seed = format!("drill {} {}", state.index(), group[0].id);
            let mut alternatives = Vec::new();
            for node in nodes.into_iter().map(|node| &node.name) {
                alternatives.push(selection.clone().into_transfer(
                    &seed,
                    node.clone(),
                    node.clone(),
                ));
            }
            if alternatives.is_empty() {
                return Err(fail(format!("no node can take {}", VolumeRef::join(&group))));
            }

            let mut restore = service.check_nodes(alternatives).await?;
            // The volumes do not exist yet, so they come from nowhere else.
            restore.from = restore.to.clone();
            restores.push(restore);
        }
        Ok(restores)
    }

    async fn restore(&self, restore: Transfer) -> Result<(), ApiError> {
        let stored = restore.operation.backups().iter().flat_map(|backup| &backup.volumes);
        let volumes = VolumeRef::join(&Vec::from_iter(stored.map(|stored| stored.volume.clone())));
        let id = restore.id.clone();
        let node = restore.to.clone();
        self.submit(Command::StartTransfer(Box::new(StartTransfer(restore)))).await?;

        loop {
            let state = self.state();
            let reason = match state.transfer(&id) {
                Some(transfer) if transfer.has_succeeded() => return Ok(()),
                Some(transfer) if transfer.phase == TransferPhase::Failed => {
                    transfer.reason.clone()
                }
                Some(_) => state.is_down(&node).then(|| format!("{node} is down")),
                None => Some("its transfer is gone".to_owned()),
            };
            if let Some(reason) = reason {
                return Err(fail(format!("cannot restore {volumes}: {reason}")));
            }
            sleep(POLL_INTERVAL).await;
        }
    }

    async fn wait_until_healthy(&self) -> Result<(), ApiError> {
        let began = Instant::now();
        let mut healthy_since = None;
        let mut failing_since = None;
        loop {
            let state = self.state();
            let Some(status) = summary::deployment(&state, &self.copy) else {
                return Err(fail("the copy of the drill was deleted".to_owned()));
            };
            let replicas = summary::replicas(&state, Some(&self.copy));

            let is_healthy = status.state == DeploymentState::Active;
            let failing = replicas.iter().find(|replica| {
                let has_error = replica.reason.as_ref().is_some_and(|reason| reason.code.is_some());
                replica.health == Health::Unhealthy || has_error
            });
            healthy_since = is_healthy.then(|| healthy_since.unwrap_or_else(Instant::now));
            // A service that is restarted looks well for a moment each time.
            if failing.is_some() && !is_healthy {
                failing_since.get_or_insert_with(Instant::now);
            }

            if healthy_since.is_some_and(|since| since.elapsed() >= STABLE_TIME) {
                return Ok(());
            }
            if let Some(replica) = failing
                && failing_since.is_some_and(|since| since.elapsed() >= FAILURE_TIME)
            {
                let reason =
                    replica.reason.as_ref().map_or("it is unhealthy", |reason| &reason.message);
                let service = &replica.id.service;
                return Err(fail(format!("{service} does not run on the restored data: {reason}")));
            }
            if !is_healthy && let Some(node) = self.find_withdrawn_node() {
                return Err(fail(format!("{node} has the restored data, but takes no replicas")));
            }
            if began.elapsed() > START_TIMEOUT {
                let reason = status.reason.unwrap_or_default();
                return Err(fail(format!("the services have not started in time: {reason}")));
            }
            sleep(POLL_INTERVAL).await;
        }
    }

    /// Deletes the copy with its volumes, which skip the trash.
    async fn remove_copy(&self) -> Result<(), ApiError> {
        let removal = async {
            while !self.take_removal_step().await? {
                sleep(POLL_INTERVAL).await;
            }
            Ok(())
        };
        timeout(REMOVAL_TIMEOUT, removal).await.unwrap_or_else(|_| {
            let copy = &self.copy;
            Err(fail(format!("{copy} is still being removed; `jaco status {copy}` says why")))
        })
    }

    /// Returns true once nothing is left of the copy.
    async fn take_removal_step(&self) -> Result<bool, ApiError> {
        let state = self.state();
        let name = &self.copy;
        // Without the lease, the name is free, or belongs to an operator's deployment.
        let Some(lease) = state.preview(name) else { return Ok(true) };

        let fills_copy = |transfer: &&Transfer| {
            transfer.is_undecided()
                && transfer.volumes.iter().any(|volume| volume.deployment == *name)
        };
        if let Some(transfer) = state.transfers().find(fills_copy) {
            if transfer.phase != TransferPhase::Installing {
                let event = TransferEvent::Fail("its drill has ended".to_owned());
                let cancellation = AdvanceTransfer { id: transfer.id.clone(), step: None, event };
                self.submit(Command::AdvanceTransfer(cancellation)).await?;
            }
            return Ok(false);
        }

        let is_deleted = match state.deployment(name) {
            Some(_) => state.is_deleting_volumes(name),
            None => state.volumes_of(name).all(|volume| volume.removing),
        };
        if state.deployment(name).is_none() && state.volumes_of(name).next().is_none() {
            self.submit(UpdateMode::Expire(name.clone(), lease.expires_at)).await?;
        } else if !is_deleted {
            let deletion = DeleteDeployment { deployment: name.clone(), volumes: true };
            self.submit(Command::DeleteDeployment(deletion)).await?;
            let purge = PurgeVolumes { deployment: name.clone(), volume: None, node: None };
            self.submit(Command::PurgeVolumes(purge)).await?;
        }
        Ok(false)
    }
}
