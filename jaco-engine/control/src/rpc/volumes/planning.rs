//! Turns a request into transfers that their nodes have checked.

use std::num::NonZeroU32;

use jaco_model::{
    convert::parse,
    error::{ApiError, ErrorCode, ErrorSubcode},
    model::{CopyId, Node, TransferKind},
    pb,
};
use jaco_state::state::{Transfer, TransferOperation, VolumeRecord};

use super::{data::reach_volume_data, transfers::TransferService};
use crate::admission::{
    NodeOption, PlannedTransfer, TransferPlanner, check_transfer_options, permit_unlimited,
    permit_volumes,
};

fn refuse_volumes() -> ApiError {
    ApiError::new(ErrorCode::ValidationFailed, "the volumes of the request do not fit its kind")
}

impl TransferService {
    /// Plans the transfers of a request. Only those for a node or a deployment have several.
    pub(in crate::rpc) async fn plan(
        &self,
        planner: &TransferPlanner<'_>,
        request: &pb::StartTransfersRequest,
    ) -> Result<Vec<PlannedTransfer>, ApiError> {
        let kind = parse("kind", &request.kind)?;
        check_transfer_options(kind, request)?;

        if let Some(deployment) = &request.deployment {
            let deployment = parse("deployment", deployment)?;
            return self.plan_application_restore(planner, &deployment, request).await;
        }
        let id = match (request.volume.as_deref(), planner.from) {
            (Some(id), _) => id,
            (None, Some(from)) if kind == TransferKind::Move => {
                return self.plan_evacuation(planner, from).await;
            }
            (None, _) => return Err(refuse_volumes()),
        };

        let copy = request.copy.as_deref().map(CopyId::from);
        let mut planned = match kind {
            TransferKind::Move => {
                let record = planner.find(id, NodeOption::From)?;
                return Ok(vec![self.plan_move(planner, record).await?.into()]);
            }
            TransferKind::Restore => match copy.as_ref() {
                copy if request.trash => planner.plan_undelete(id, copy)?,
                Some(copy) => planner.plan_reinstatement(id, copy)?.into(),
                None => return Ok(vec![self.plan_restore(planner, id, request).await?]),
            },
            TransferKind::Backup => planner.plan_backup(id, self.0.clock.now())?.into(),
            TransferKind::Failover => planner.plan_promotion(id, self.0.clock.now())?,
            TransferKind::Export => {
                let mut export = planner.plan_export(id)?;
                if request.group {
                    planner.extend_export(&mut export)?;
                }
                export.into()
            }
            TransferKind::Import => {
                let strip_components = NonZeroU32::new(request.strip_components);
                planner.plan_import(id, &self.0.node, strip_components)?.into()
            }
            TransferKind::Clone => {
                let destination = request.destination.as_deref().ok_or_else(refuse_volumes)?;
                let clone = planner.plan_clone(id, copy.as_ref(), destination)?;
                let mut clone = PlannedTransfer::from(clone);
                if !request.only {
                    planner.extend_clone(&mut clone);
                }
                clone
            }
            _ => return Err(refuse_volumes()),
        };
        planner.state.check_pending_deletion(&planned.transfer)?;
        planned.transfer = self.check_nodes(vec![planned.transfer]).await?;
        Ok(vec![planned])
    }

    /// Plans a move for each group of a node. Volumes that no service needs elsewhere stay if they cannot move.
    async fn plan_evacuation(
        &self,
        planner: &TransferPlanner<'_>,
        node: &Node,
    ) -> Result<Vec<PlannedTransfer>, ApiError> {
        permit_unlimited(planner.who)?;

        let mut records: Vec<_> = planner.state.local_volumes_on(node.id).collect();
        let mut moves = Vec::new();
        while let Some(record) = records.pop() {
            match self.plan_move(planner, record).await {
                Ok(transfer) => {
                    // The move takes the whole group.
                    records.retain(|other| {
                        transfer.volumes.iter().all(|volume| volume.name != other.volume.name)
                    });
                    moves.push(transfer.into());
                }
                Err(error) if planner.state.dependants_of_volume(record).next().is_none() => {
                    let volume = planner.state.volume_id(record);
                    tracing::info!(%volume, node = %node.name, %error, "an unused volume stays");
                }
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
    ) -> Result<Transfer, ApiError> {
        let volume = planner.state.volume_ref(record);
        let is_same = |t: &&Transfer| {
            t.operation.is_move()
                && t.is_undecided()
                && t.volumes.contains(&volume)
                && planner.to.is_none_or(|to| to.name == t.to)
        };
        if let Some(running) = planner.state.transfers().find(is_same) {
            permit_volumes(planner.state, planner.who, &running.volumes)?;
            return Ok(running.clone());
        }

        self.check_nodes(planner.plan_moves(record)?).await
    }

    /// Measures the source, and returns the first of the alternatives whose target accepts it.
    pub(in crate::rpc) async fn check_nodes(
        &self,
        alternatives: Vec<Transfer>,
    ) -> Result<Transfer, ApiError> {
        let first = alternatives.first().expect("a plan has a target");
        let mut measured = first.clone();

        // A recovery works without its source, and the size of a dump is unknown until it has run.
        let is_dump = matches!(first.operation, TransferOperation::Dump(_));
        if !first.operation.is_recovery() && !is_dump {
            let estimate = reach_volume_data(&self.0, &first.from)?
                .measure(first)
                .await
                .map_err(|error| error.or_subcode(ErrorSubcode::VolumeNotTransferable))?;
            estimate.apply_to(&mut measured);
        }

        let mut errors = Vec::new();
        for alternative in alternatives {
            measured.to = alternative.to;
            match self.check_target(&measured).await {
                Ok(()) => return Ok(measured),
                Err(error) => {
                    tracing::debug!(node = %measured.to, %error, "a node refuses a transfer");
                    errors.push(error);
                }
            }
        }

        // The first alternative is the best target, so its refusal matters most.
        Err(errors.swap_remove(0).or_subcode(ErrorSubcode::TargetUnsuitable))
    }

    async fn check_target(&self, planned: &Transfer) -> Result<(), ApiError> {
        reach_volume_data(&self.0, &planned.to)?.check_target(planned).await
    }
}
