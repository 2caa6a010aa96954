//! Turns a request into transfers that their nodes have checked.

use jaco_api::{
    convert::parse,
    error::{ApiError, ErrorCode},
    model::{TransferKind, VolumeTransfer},
    pb,
};

use super::{backups, data::reach_volume_data, transfers::TransferService};
use crate::{
    admission::{TransferPlanner, check_transfer_options, permit_unlimited, permit_volumes},
    state::VolumeRecord,
};

impl TransferService {
    pub(super) async fn plan(
        &self,
        planner: &TransferPlanner<'_>,
        request: &pb::StartTransfersRequest,
    ) -> Result<Vec<VolumeTransfer>, ApiError> {
        planner.require_feature()?;
        let kind = parse("kind", &request.kind)?;
        check_transfer_options(kind, request)?;

        let planned = match (kind, &request.volume, &request.destination, planner.from) {
            (TransferKind::Move, Some(id), None, from) => {
                return Ok(vec![self.plan_move(planner, planner.find(id, from)?).await?]);
            }
            (TransferKind::Move, None, None, Some(from)) => {
                return self
                    .plan_evacuation(planner, planner.state.local_volumes_on(from.id).collect())
                    .await;
            }
            (TransferKind::Backup, Some(id), None, _) => {
                planner.plan_backup(id, self.0.clock.now())?
            }
            (TransferKind::Failover, Some(id), None, _) => planner.plan_promotion(id)?,
            (TransferKind::Restore, Some(id), destination, _) => {
                let (name, backup) =
                    backups::choose(&self.0, planner.state, planner.who, id, request.at, false)
                        .await?;
                let mut restore = self
                    .check_nodes(planner.plan_restore(
                        &name,
                        backup,
                        destination.as_deref(),
                        &self.0.node,
                    )?)
                    .await?;
                restore.is_partial = request.partial;
                return Ok(vec![restore]);
            }
            (TransferKind::Export, Some(id), None, _) => planner.plan_export(id, None)?,
            (TransferKind::Import, Some(id), None, _) => planner.plan_import(id, &self.0.node)?,
            (TransferKind::Clone, Some(id), Some(destination), _) => {
                planner.plan_clone(id, request.copy.as_deref(), destination)?
            }
            _ => {
                return Err(ApiError::new(
                    ErrorCode::ValidationFailed,
                    "the volumes of the request do not fit its kind",
                ));
            }
        };
        Ok(vec![self.check_nodes(vec![planned]).await?])
    }

    /// Plans a move for each group of a node. Volumes that no service needs elsewhere stay if they cannot move.
    async fn plan_evacuation(
        &self,
        planner: &TransferPlanner<'_>,
        mut records: Vec<&VolumeRecord>,
    ) -> Result<Vec<VolumeTransfer>, ApiError> {
        permit_unlimited(planner.who)?;
        let mut moves = Vec::new();
        while let Some(record) = records.pop() {
            match self.plan_move(planner, record).await {
                Ok(transfer) => {
                    records.retain(|other| {
                        transfer.volumes.iter().all(|volume| volume.name != other.volume.name)
                    });
                    moves.push(transfer);
                }
                Err(_) if planner.state.dependants_of_volume(record).next().is_none() => {}
                Err(error) => return Err(error),
            }
        }
        Ok(moves)
    }

    /// Plans a move. Repeating the request returns the move that is running.
    async fn plan_move(
        &self,
        planner: &TransferPlanner<'_>,
        record: &VolumeRecord,
    ) -> Result<VolumeTransfer, ApiError> {
        let volume = planner.state.volume_ref(record);
        let is_same = |t: &&VolumeTransfer| {
            t.kind == TransferKind::Move
                && t.is_undecided()
                && t.volumes.contains(&volume)
                && planner.to.is_none_or(|to| to.name == t.to)
        };
        let running = planner.state.transfers().find(is_same);
        match running {
            Some(running) => permit_volumes(planner.state, planner.who, &running.volumes)
                .map(|()| running.clone()),
            None => self.check_nodes(planner.plan_moves(record)?).await,
        }
    }

    /// Measures the source, and returns the first of the alternatives whose target accepts it.
    async fn check_nodes(
        &self,
        alternatives: Vec<VolumeTransfer>,
    ) -> Result<VolumeTransfer, ApiError> {
        let first = alternatives.first().expect("a plan has a target");
        let mut measured = first.clone();
        if !first.kind.is_recovery() && first.kind != TransferKind::Dump {
            let estimate = reach_volume_data(&self.0, &first.from)?.measure(first).await?;
            estimate.apply_to(&mut measured);
        }

        let mut errors = Vec::new();
        for alternative in alternatives {
            measured.to = alternative.to;
            match self.check_target(&measured).await {
                Ok(()) => return Ok(measured),
                Err(error) => errors.push(error),
            }
        }
        Err(errors.swap_remove(0))
    }

    async fn check_target(&self, planned: &VolumeTransfer) -> Result<(), ApiError> {
        reach_volume_data(&self.0, &planned.to)?.check_target(planned).await
    }
}
