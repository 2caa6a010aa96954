//! Admits an action as its own call would, and submits nothing.

use std::{collections::BTreeMap, sync::Arc};

use futures::FutureExt;
use jaco_manifest::Diagnostic;
use jaco_model::{
    convert::parse,
    error::{ApiError, ErrorCode},
    model::{
        Availability, DeletionCause, Hazard, NodeName, OperatorAction, Principal, Role,
        TransferKind, VolumeId,
    },
    pb,
};
use jaco_state::{
    command::{Command, StartTransfer, UpdateMode},
    state::{CommitApproval, State, Transfer},
    updates::UpdateSelection,
};

use crate::{
    admission::{
        self, NodeOption, TransferPlanner, VolumeQuery,
        updates::{admit_update, permit_update},
    },
    rpc::{
        Api, Membership, ReviewedCommand, nodes,
        status::outdated,
        tasks, updates,
        volumes::{inventories, protection::choose_drilled, transfers::TransferService},
    },
};

/// The effort that a dry run may take.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum DryRunDepth {
    /// Measures no volumes. That reads whole directories, and pages poll for problems.
    Quick,
    Full,
}

/// Fails immediately if a change could not be submitted.
pub(super) fn require_leader(membership: &Membership) -> Result<(), ApiError> {
    if outdated::silent_for(membership).is_none() {
        return Ok(());
    }
    let message = format!("{} reaches no leader, so nothing can be changed", membership.name);
    Err(ApiError::new(ErrorCode::NoLeader, message))
}

/// The dry runs of one caller.
pub(super) struct DryRun<'a> {
    api: &'a Arc<Api>,
    who: &'a Principal,
    depth: DryRunDepth,
    membership: Arc<Membership>,
    state: Arc<State>,
}

impl<'a> DryRun<'a> {
    pub(super) fn new(
        api: &'a Arc<Api>,
        who: &'a Principal,
        depth: DryRunDepth,
    ) -> Result<Self, ApiError> {
        let (membership, state) = api.state()?;
        Ok(Self { api, who, depth, membership, state })
    }

    /// Returns the warnings of an action, with the hazards that it would have to accept.
    ///
    /// # Errors
    /// The error that the action would get.
    pub(super) async fn run(&self, action: &OperatorAction) -> Result<Vec<Diagnostic>, ApiError> {
        if action.is_inspection() {
            self.permit_inspection(action)?;
            return Ok(Vec::new());
        }

        admission::permit_role(self.who, Role::Deployer)?;
        require_leader(&self.membership)?;

        let mut warnings = Vec::new();
        for command in self.admit(action, &mut warnings).boxed().await? {
            warnings.extend(admission::data_warnings(&self.state, &command));
            let reviewed = ReviewedCommand::collect(
                self.api,
                &self.state,
                Some(self.who),
                command.clone(),
                false,
            );
            warnings.extend_from_slice(reviewed.boxed().await?.findings());
            self.membership.rehearse(self.who, command, self.api.clock.now())?;
        }
        Ok(warnings)
    }

    fn permit_inspection(&self, action: &OperatorAction) -> Result<(), ApiError> {
        match action {
            OperatorAction::ShowLogs { deployment, .. }
            | OperatorAction::ShowBuildLog { deployment, .. }
            | OperatorAction::ShowOutdated { deployment } => {
                admission::permit_read(self.who, deployment)
            }
            OperatorAction::Diagnose { .. } => admission::diagnose(self.who, true),
            OperatorAction::TestBackupTarget | OperatorAction::TestNotification { .. } => {
                admission::permit_unlimited(self.who)
            }
            _ => Ok(()),
        }
    }

    /// Returns the commands that an action would submit.
    async fn admit(
        &self,
        action: &OperatorAction,
        warnings: &mut Vec<Diagnostic>,
    ) -> Result<Vec<Command>, ApiError> {
        use OperatorAction as Action;

        let state = &*self.state;
        let who = self.who;
        let command = match action {
            Action::Restart { deployment, service } => {
                let services = Vec::from_iter(service.as_ref().map(ToString::to_string));
                admission::restart(state, who, deployment.clone(), &services)?
            }
            Action::Rollback { deployment, revision } => {
                admission::rollback(state, who, deployment.clone(), Some(*revision))?
            }
            Action::RollbackWithData { deployment, revision } => {
                let plan = updates::plan_rollback(self.api, who, deployment, *revision)?;
                warnings.extend_from_slice(&plan.warnings);
                plan.to_command(deployment)
            }
            // It relies on the last check, because pages poll for problems.
            Action::Update { deployment, service } => {
                let selection = UpdateSelection { service: service.clone(), ..Default::default() };
                permit_update(state, who, deployment, &selection)?;
                let keyring = &self.membership.keyring;
                let Some((command, found)) = admit_update(state, keyring, deployment, &selection)?
                else {
                    let message = format!("the last check has found no update for {deployment}");
                    return Err(ApiError::new(ErrorCode::Conflict, message));
                };
                warnings.extend(found);
                command
            }
            Action::Scale { deployment, service, replicas } => {
                let counts = BTreeMap::from([(service.to_string(), *replicas)]);
                admission::scale(state, who, deployment.clone(), &counts)?
            }
            Action::Run { deployment, service } => {
                let request = pb::CreateTaskRequest {
                    deployment: deployment.to_string(),
                    service: service.to_string(),
                    detach: true,
                    allow: Hazard::ALL.iter().map(ToString::to_string).collect(),
                    ..Default::default()
                };
                let (command, found) = tasks::admit(self.api, who, request).boxed().await?;
                warnings.extend(found);
                Command::CreateTask(Box::new(command))
            }
            Action::EndMaintenance { deployment } => {
                admission::permit_change(who, deployment)?;
                UpdateMode::Maintain(deployment.clone(), None).into()
            }
            Action::BeginMaintenance { deployment } => {
                admission::permit_change(who, deployment)?;
                UpdateMode::Maintain(deployment.clone(), Some(Vec::new())).into()
            }
            Action::Stop { deployment } => {
                admission::set_stopped(state, who, deployment.clone(), true)?
            }
            Action::Start { deployment } => {
                admission::set_stopped(state, who, deployment.clone(), false)?
            }
            Action::DeleteWithVolumes { deployment } => {
                admission::delete(state, who, deployment.clone(), true)?
            }
            Action::Silence { problem } => {
                super::MonitoringService(Arc::clone(self.api)).permit_silence(who, problem)?;
                return Ok(Vec::new());
            }
            Action::Drill { deployment } => {
                admission::permit_role(who, Role::Admin)?;
                choose_drilled(state, who, &[deployment.to_string()])?;
                UpdateMode::RequestDrill(deployment.clone()).into()
            }

            Action::Drain { node } => self.set_availability(node, Availability::Draining, false)?,
            Action::Uncordon { node } => {
                self.set_availability(node, Availability::Active, false)?
            }
            Action::AbandonNode { node } => {
                self.set_availability(node, Availability::Leaving, true)?
            }
            Action::ChangeSetting { key, value } => {
                admission::set(state, who, key.clone(), value.clone())?
            }
            Action::RenewCertificate { domain } => {
                admission::renew_certificate(who, parse("domain", domain)?)?
            }

            Action::RemoveCopy { copy } => {
                let cause = DeletionCause::Requested;
                return Ok(Vec::from_iter(admission::remove_copy(
                    state,
                    who,
                    copy.as_str(),
                    None,
                    cause,
                )?));
            }
            Action::Adopt { volume, node } => self.adopt(volume, node).await?,
            Action::Forget { volume } => {
                let query = VolumeQuery::default();
                let found = inventories::ask_nodes(self.api, &self.membership, &query).await;
                let commands = admission::forget_volume(state, who, volume.as_str(), None, &found)?;
                return Ok(commands.into_iter().map(|(_, command)| command).collect());
            }

            // The rest of these depends on files or images that only the real call has.
            Action::Apply { deployment, .. } => {
                admission::permit_reapply(state, who, &self.membership.keyring, deployment)?;
                return Ok(Vec::new());
            }
            Action::SyncRepo { repo, deployment, allow, force } => {
                let repo = admission::repos::find_visible(state, who, repo)?;
                let approval = CommitApproval { hazards: allow.clone(), is_forced: *force };
                admission::repos::resume(who, repo)?;
                admission::repos::approve(who, repo, deployment.as_ref(), &approval)?;
                return Ok(Vec::new());
            }
            Action::ImportCertificate { .. } | Action::PruneImages { .. } => {
                admission::permit_unlimited(who)?;
                return Ok(Vec::new());
            }

            _ => return self.admit_transfers(action, warnings).boxed().await,
        };
        Ok(vec![command])
    }

    fn set_availability(
        &self,
        node: &NodeName,
        wanted: Availability,
        force: bool,
    ) -> Result<Command, ApiError> {
        let node = nodes::named(&self.state, node.as_str())?;
        admission::make_available(&self.state, self.who, &node, wanted, force)
    }

    async fn adopt(&self, volume: &VolumeId, node: &NodeName) -> Result<Command, ApiError> {
        let node = &*nodes::named(&self.state, node.as_str())?;
        let query = VolumeQuery::default();
        let inventory = inventories::ask_node(self.api, &self.membership, node, &query).await?;
        admission::adopt_volumes(&self.state, self.who, &[volume.to_string()], (node, &inventory))
    }

    async fn admit_transfers(
        &self,
        action: &OperatorAction,
        warnings: &mut Vec<Diagnostic>,
    ) -> Result<Vec<Command>, ApiError> {
        let mut commands = Vec::new();
        for transfer in self.plan_transfers(action).await? {
            warnings.extend(admission::review_transfer(&self.state, &transfer));
            // A repeated request returns the transfer that is running.
            if self.state.transfer(&transfer.id).is_none() {
                commands.push(Command::StartTransfer(Box::new(StartTransfer(transfer))));
            }
        }
        Ok(commands)
    }

    async fn plan_transfers(&self, action: &OperatorAction) -> Result<Vec<Transfer>, ApiError> {
        use OperatorAction as Action;

        let seed = uuid::Uuid::new_v4().to_string();
        let planner = TransferPlanner {
            state: &self.state,
            who: self.who,
            seed: &seed,
            from: None,
            to: None,
        };
        let of_volume = |kind: TransferKind, volume: &VolumeId| pb::StartTransfersRequest {
            kind: kind.to_string(),
            volume: Some(volume.to_string()),
            ..Default::default()
        };

        let is_quick = self.depth == DryRunDepth::Quick;
        let request = match action {
            Action::BackUp { volume } if is_quick => {
                return Ok(vec![planner.plan_backup(volume.as_str(), self.api.clock.now())?]);
            }
            Action::Move { volume } if is_quick => {
                let mut alternatives =
                    planner.plan_moves(planner.find(volume.as_str(), NodeOption::From)?)?;
                alternatives.truncate(1);
                return Ok(alternatives);
            }
            Action::BackUp { volume } => of_volume(TransferKind::Backup, volume),
            Action::Move { volume } => of_volume(TransferKind::Move, volume),
            Action::Promote { volume } => of_volume(TransferKind::Failover, volume),
            Action::Restore { volume } => of_volume(TransferKind::Restore, volume),
            Action::RestoreBackup { volume, backup } => pb::StartTransfersRequest {
                backup: Some(backup.to_string()),
                ..of_volume(TransferKind::Restore, volume)
            },
            Action::RestoreCopy { volume, copy } => pb::StartTransfersRequest {
                copy: Some(copy.to_string()),
                ..of_volume(TransferKind::Restore, volume)
            },
            Action::Undelete { volume, copy } => pb::StartTransfersRequest {
                trash: true,
                copy: Some(copy.to_string()),
                ..of_volume(TransferKind::Restore, volume)
            },
            Action::RestoreLost { deployment } => pb::StartTransfersRequest {
                kind: TransferKind::Restore.to_string(),
                deployment: Some(deployment.to_string()),
                lost: true,
                ..Default::default()
            },
            _ => {
                let message = format!("this node cannot try `{action}`");
                return Err(ApiError::new(ErrorCode::VersionMismatch, message));
            }
        };
        let planned = TransferService(Arc::clone(self.api)).plan(&planner, &request).await?;
        Ok(planned.into_iter().map(|planned| planned.transfer).collect())
    }
}
