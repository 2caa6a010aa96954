//! `jaco.v1.VolumeTransfers`.

use std::{sync::Arc, time::Duration};

use futures::{StreamExt as _, TryStreamExt as _, future::join_all, stream};
use jaco_api::{
    convert::parse,
    error::{ApiError, ErrorCode},
    model::{
        AuditKind, CopyRole, Principal, TransferKind, TransferPhase, VolumeCopy, VolumeTransfer,
    },
    pb::{self, volume_transfers_server::VolumeTransfers},
};
use tonic::{Request, Response, Status, Streaming};

use super::{
    data::{self, VolumeDataRequest, ask, open_volume_data},
    find_optional,
};
use crate::{
    admission::{
        TransferPlanner, VisibleDeployments, find_copied, permit_unlimited, permit_volumes,
    },
    command::{AdvanceTransfer, Command, RecordAudit, RemoveCopy, StartTransfer, TransferEvent},
    rpc::{
        Api,
        transport::{gate::caller, stream::Answers},
    },
    state::{State, VolumeRecord},
};

const PROGRESS_TIMEOUT: Duration = Duration::from_millis(500);

/// Moves, clones, exports and imports volumes.
pub(crate) struct TransferService(pub(crate) Arc<Api>);

#[tonic::async_trait]
impl VolumeTransfers for TransferService {
    type DownloadStream = Answers<pb::VolumeChunk>;

    async fn start(
        &self,
        request: Request<pb::StartTransfersRequest>,
    ) -> Result<Response<pb::StartTransfersResponse>, Status> {
        let (who, request, (membership, state)) =
            (caller(&request)?, request.into_inner(), self.0.state()?);
        let [from, to] = [&request.from, &request.to]
            .map(|name| find_optional(&state, name.as_deref().unwrap_or_default()));
        let (from, to) = (from?, to?);
        let seed = if request.request_id.is_empty() {
            uuid::Uuid::new_v4().to_string()
        } else {
            format!("{} {}", who.identity, request.request_id)
        };
        let planner = TransferPlanner {
            state: &state,
            who: &who,
            seed: &seed,
            from: from.as_deref(),
            to: to.as_deref(),
        };
        let transfers = self.plan(&planner, &request).await?;
        for transfer in transfers.iter().filter(|_| !request.dry_run) {
            membership
                .submit(
                    &who,
                    &transfer.id,
                    Command::StartTransfer(Box::new(StartTransfer(transfer.clone()))),
                )
                .await?;
        }
        let state = membership.state.newest();
        let transfers = transfers
            .into_iter()
            .map(|planned| state.transfer(&planned.id).cloned().unwrap_or(planned).into());
        Ok(Response::new(pb::StartTransfersResponse { transfers: transfers.collect() }))
    }

    async fn list(
        &self,
        request: Request<pb::ListTransfersRequest>,
    ) -> Result<Response<pb::ListTransfersResponse>, Status> {
        let (visible, (_, state)) = (VisibleDeployments::of(&caller(&request)?), self.0.state()?);
        let mut transfers: Vec<_> = state
            .transfers()
            .filter(|t| t.all_volumes().all(|v| visible.includes(&v.deployment)))
            .cloned()
            .collect();
        transfers.sort_by_key(|transfer| transfer.started_at);
        let running = transfers.iter_mut().filter(|t| request.get_ref().progress && !t.has_ended());
        join_all(running.map(|transfer| self.add_progress(transfer)).collect::<Vec<_>>()).await;
        let mut copies = state.copies().cloned().collect();
        hide_copies(&mut copies, &visible);
        Ok(Response::new(pb::ListTransfersResponse {
            transfers: transfers.into_iter().map(Into::into).collect(),
            copies: copies.into_iter().map(Into::into).collect(),
        }))
    }

    async fn cancel(
        &self,
        request: Request<pb::CancelTransferRequest>,
    ) -> Result<Response<pb::CancelTransferResponse>, Status> {
        let (who, request, (membership, state)) =
            (caller(&request)?, request.into_inner(), self.0.state()?);
        let (id, event) = (
            find_transfer(&state, &who, &request.id)?.id.clone(),
            TransferEvent::Fail(format!("cancelled by {}", who.identity)),
        );
        membership
            .submit(
                &who,
                &request.request_id,
                Command::AdvanceTransfer(AdvanceTransfer { id, step: None, event }),
            )
            .await?;
        Ok(Response::new(pb::CancelTransferResponse {}))
    }

    async fn download(
        &self,
        request: Request<pb::DownloadVolumeRequest>,
    ) -> Result<Response<Self::DownloadStream>, Status> {
        let (who, request, (membership, state)) =
            (caller(&request)?, request.into_inner(), self.0.state()?);
        let (copy, volume) = find_copied(&state, &who, &request.copy, &request.volume)?;
        let facts = [
            ("action", "download_volume"),
            ("deployment", volume.deployment.as_str()),
            ("volume", &volume.id),
            ("copy", &copy.id),
        ];
        let payload = facts.map(|(key, value)| (key.to_owned(), value.to_owned())).into();
        membership
            .submit(&who, "", Command::RecordAudit(RecordAudit { kind: AuditKind::Exec, payload }))
            .await?;
        let pack = VolumeDataRequest::Pack { copy: copy.id.clone(), volume: volume.name.clone() };
        let archive = open_volume_data(&self.0, &copy.node, pack, stream::empty().boxed()).await?;
        if copy.role == CopyRole::Temporary {
            // The node keeps its files while they are open.
            membership
                .submit(&who, "", Command::RemoveCopy(RemoveCopy { id: copy.id.clone() }))
                .await?;
        }
        Ok(data::respond(&self.0, archive))
    }

    async fn upload(
        &self,
        request: Request<Streaming<pb::VolumeChunk>>,
    ) -> Result<Response<pb::UploadVolumeResponse>, Status> {
        let (who, mut input, (_, state)) =
            (caller(&request)?, data::read_chunks(request.into_inner()), self.0.state()?);
        let id = input.try_next().await?.unwrap_or_default();
        let transfer = find_transfer(&state, &who, &String::from_utf8_lossy(&id))?;
        open_volume_data(
            &self.0,
            &transfer.to,
            VolumeDataRequest::Unpack(transfer.id.clone()),
            input,
        )
        .await?
        .try_next()
        .await?;
        Ok(Response::new(pb::UploadVolumeResponse {}))
    }
}

/// Leaves out the volumes that the caller may not see.
pub(super) fn hide_copies(copies: &mut Vec<VolumeCopy>, visible: &VisibleDeployments) {
    copies
        .iter_mut()
        .for_each(|copy| copy.volumes.retain(|volume| visible.includes(&volume.deployment)));
    copies.retain(|copy| !copy.volumes.is_empty());
}

/// Finds a transfer by its id, or by one of its volumes while it runs.
fn find_transfer<'a>(
    state: &'a State,
    who: &Principal,
    id: &str,
) -> Result<&'a VolumeTransfer, ApiError> {
    let of_volume = state
        .transfers()
        .filter(|t| !t.has_ended() && t.all_volumes().any(|volume| volume.id == id));
    let unknown = || {
        ApiError::new(ErrorCode::VolumeNotFound, format!("there is no running transfer {id}"))
            .with("hint", "`jaco volume transfers` lists them")
    };
    let transfer = state
        .transfer(id)
        .or_else(|| of_volume.max_by_key(|t| t.started_at))
        .ok_or_else(unknown)?;
    permit_volumes(state, who, transfer.all_volumes()).map(|()| transfer)
}

impl TransferService {
    async fn add_progress(&self, transfer: &mut VolumeTransfer) {
        let node = if transfer.phase == TransferPhase::Installing {
            &transfer.to
        } else {
            transfer.interrupted_volumes().0
        };
        if let Ok(Ok(reported)) = tokio::time::timeout(
            PROGRESS_TIMEOUT,
            ask(&self.0, node, VolumeDataRequest::Progress(transfer.id.clone())),
        )
        .await
        {
            (transfer.sent_bytes, transfer.reason) = (reported.sent_bytes, reported.reason);
        }
    }

    async fn plan(
        &self,
        planner: &TransferPlanner<'_>,
        request: &pb::StartTransfersRequest,
    ) -> Result<Vec<VolumeTransfer>, ApiError> {
        planner.require_feature()?;
        let planned = match (
            parse("kind", &request.kind)?,
            &request.volume,
            &request.destination,
            planner.from,
        ) {
            (TransferKind::Move, Some(id), None, from) => {
                return Ok(vec![self.plan_move(planner, planner.find(id, from)?).await?]);
            }
            (TransferKind::Move, None, None, Some(from)) => {
                return self
                    .plan_evacuation(planner, planner.state.local_volumes_on(from.id).collect())
                    .await;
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
        let mut measured =
            ask(&self.0, &first.from, VolumeDataRequest::Measure(Box::new(first.clone()))).await?;
        let mut errors = Vec::new();
        for alternative in alternatives {
            measured.to = alternative.to;
            match ask(
                &self.0,
                &measured.to,
                VolumeDataRequest::CheckTarget(Box::new(measured.clone())),
            )
            .await
            {
                Ok(accepted) => return Ok(accepted),
                Err(error) => errors.push(error),
            }
        }
        Err(errors.swap_remove(0))
    }
}
