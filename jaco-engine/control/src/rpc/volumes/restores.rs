//! Plans the restore of a volume, or of a whole application, from the backups that exist.

use jaco_model::{
    error::{ApiError, ErrorCode, ErrorSubcode},
    model::{DeploymentName, Timestamp, VolumeRef},
    pb,
};
use jaco_state::state::{State, Transfer};

use super::{
    catalog::{BackupCatalog, BackupQuery, ChosenBackup},
    transfers::TransferService,
};
use crate::admission::{PlannedTransfer, RestoreSelection, TransferPlanner, permit_change};

/// A restore whose volumes are being chosen.
#[derive(Default)]
struct RestoreDraft {
    selection: RestoreSelection,
    warnings: Vec<String>,
}

impl RestoreDraft {
    /// Adds volumes with their newest backups up to a time. One that has none starts empty if its
    /// data is lost, and is left alone otherwise.
    async fn add_newest(
        &mut self,
        state: &State,
        catalog: &mut BackupCatalog<'_>,
        volumes: Vec<VolumeRef>,
        at: Option<Timestamp>,
    ) -> Result<(), ApiError> {
        for volume in volumes {
            let is_off = state.backup_policy(&volume).is_off;
            let chosen = if is_off { None } else { find_newest(catalog, &volume, at).await? };

            if let Some(ChosenBackup { backup, volume_name, warning }) = chosen {
                self.warnings.extend(warning);
                self.selection.add(volume, &backup, &volume_name);
            } else if state.has_lost_data(&volume) && !state.is_uncopyable(&volume) {
                self.selection.add_empty(volume);
            } else if !is_off {
                self.warnings.push(format!("{} has no backup, and stays as it is", volume.id));
            }
        }
        Ok(())
    }
}

/// Returns `None` only if it is certain that a volume has no such backup.
async fn find_newest(
    catalog: &mut BackupCatalog<'_>,
    volume: &VolumeRef,
    at: Option<Timestamp>,
) -> Result<Option<ChosenBackup>, ApiError> {
    let query = BackupQuery { volume: &volume.id, backup: None, at, is_dump: false };
    match catalog.choose(&query).await {
        Err(error) if error.subcode() == Some(ErrorSubcode::BackupNotFound) => Ok(None),
        chosen => chosen.map(Some),
    }
}

fn find_running_restore<'a>(state: &'a State, volume: &VolumeRef) -> Option<&'a Transfer> {
    state.transfers().find(|transfer| {
        transfer.operation.is_restore()
            && transfer.is_undecided()
            && transfer.volumes.contains(volume)
    })
}

impl TransferService {
    /// Plans the restore of a volume. If its node is down, that takes along all that its services
    /// have there.
    pub(super) async fn plan_restore(
        &self,
        planner: &TransferPlanner<'_>,
        id: &str,
        request: &pb::StartTransfersRequest,
    ) -> Result<PlannedTransfer, ApiError> {
        let state = planner.state;
        let at = request.at.map(Timestamp);
        let query =
            BackupQuery { volume: id, backup: request.backup.as_deref(), at, is_dump: false };
        let mut catalog = BackupCatalog::new(&self.0, state, planner.who);
        let ChosenBackup { backup, volume_name, warning } = catalog.choose(&query).await?;

        let destination = request.destination.as_deref();
        let selection =
            planner.select_restored(&volume_name, &backup, destination, &self.0.node)?;
        let mut draft = RestoreDraft { selection, warnings: Vec::from_iter(warning) };
        let stranded = planner.list_stranded(&draft.selection.list_volumes());
        draft.add_newest(state, &mut catalog, stranded, at).await?;
        self.place_restore(planner, draft, request, &[]).await
    }

    /// Plans a restore for each group of a deployment's volumes. If only lost data is wanted, there
    /// may be none, and repeating the request returns the restores that are running.
    pub(super) async fn plan_application_restore(
        &self,
        planner: &TransferPlanner<'_>,
        deployment: &DeploymentName,
        request: &pb::StartTransfersRequest,
    ) -> Result<Vec<PlannedTransfer>, ApiError> {
        let state = planner.state;
        permit_change(planner.who, deployment)?;
        if state.deployment(deployment).is_none() {
            let message = format!("there is no deployment {deployment}");
            let hint = "`jaco volume backups` lists the volumes of deleted ones; restore those \
                        one by one, and then apply it";
            return Err(ApiError::new(ErrorCode::DeploymentNotFound, message).with("hint", hint));
        }

        let mut volumes = state.list_restorable(deployment);
        volumes.retain(|volume| !request.lost || state.has_lost_data(volume));

        let mut catalog = BackupCatalog::new(&self.0, state, planner.who);
        let mut restores = Vec::new();
        let mut warnings = Vec::new();
        for mut group in planner.divide_into_groups(volumes) {
            if let Some(running) = find_running_restore(state, &group[0]).filter(|_| request.lost) {
                restores.push(PlannedTransfer::from(running.clone()));
                continue;
            }

            let seed = format!("{} {}", planner.seed, group[0].id);
            let mut draft = RestoreDraft::default();
            group.extend(planner.list_stranded(&group));
            draft.add_newest(state, &mut catalog, group, request.at.map(Timestamp)).await?;
            if draft.selection.list_volumes().is_empty() {
                warnings.append(&mut draft.warnings);
                continue;
            }

            // The loss of some data need not keep an application from serving.
            draft.selection.holds_clients = !request.lost || state.awaits_recovery(deployment);
            let planner = TransferPlanner { seed: &seed, ..*planner };
            let restore = self.place_restore(&planner, draft, request, &restores).await?;
            restores.push(restore);
        }

        // A dump is the most likely to fail, and should do so before anything is replaced.
        restores.sort_by_key(|restore| {
            !restore.transfer.operation.backups().iter().any(|backup| backup.is_dump)
        });

        match restores.first_mut() {
            Some(first) => first.warnings.append(&mut warnings),
            None if request.lost => {}
            None => {
                let until = request.at.map(|at| format!(" up to {}", Timestamp(at)));
                let message =
                    format!("no volume of {deployment} has a backup{}", until.unwrap_or_default());
                return Err(ApiError::from_subcode(ErrorSubcode::BackupNotFound, message)
                    .with("hint", "`jaco volume backups` lists them"));
            }
        }
        Ok(restores)
    }

    /// Chooses the node of a restore. `planned` are the other restores of the same request.
    async fn place_restore(
        &self,
        planner: &TransferPlanner<'_>,
        mut draft: RestoreDraft,
        request: &pb::StartTransfersRequest,
        planned: &[PlannedTransfer],
    ) -> Result<PlannedTransfer, ApiError> {
        draft.selection.is_partial = request.partial;
        let mut alternatives = planner.plan_restore(draft.selection, &self.0.node)?;
        // After the loss of many hosts, all data would otherwise go to the one that is emptiest now.
        alternatives.sort_by_cached_key(|alternative| {
            let planned = planned.iter().map(|other| &other.transfer);
            let others = planner.state.transfers().chain(planned);
            let recoveries =
                others.filter(|other| other.operation.is_recovery() && other.is_undecided());
            recoveries.filter(|other| other.to == alternative.to).count()
        });

        let transfer = self.check_nodes(alternatives).await?;
        planner.state.check_pending_deletion(&transfer)?;
        Ok(PlannedTransfer { transfer, warnings: draft.warnings })
    }
}
