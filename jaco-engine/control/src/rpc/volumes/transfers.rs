//! `jaco.v1.VolumeTransfers`.

use std::{sync::Arc, time::Duration};

use futures::{TryStreamExt as _, future::join_all};
use jaco_api::{
    error::{ApiError, ErrorCode},
    model::{AuditKind, CopyRole, Principal, TransferPhase, VolumeCopy, VolumeRef, VolumeTransfer},
    pb::{self, volume_transfers_server::VolumeTransfers},
};
use tonic::{Request, Response, Status, Streaming};

use super::{
    backups,
    data::{self, reach_volume_data},
    find_optional,
};
use crate::{
    admission::{
        TransferPlanner, VisibleDeployments, find_copied, permit_unlimited, permit_volumes,
    },
    command::{AdvanceTransfer, Command, RecordAudit, RemoveCopy, StartTransfer, TransferEvent},
    rpc::{
        Api, Membership,
        transport::{gate::caller, stream::Answers},
    },
    state::State,
    summary,
};

const PROGRESS_TIMEOUT: Duration = Duration::from_millis(500);

/// Moves, clones, exports and imports volumes.
pub(crate) struct TransferService(pub(crate) Arc<Api>);

#[tonic::async_trait]
impl VolumeTransfers for TransferService {
    type DownloadStream = Answers<pb::VolumeChunk>;
    type DownloadDumpStream = Answers<pb::VolumeChunk>;

    async fn start(
        &self,
        request: Request<pb::StartTransfersRequest>,
    ) -> Result<Response<pb::StartTransfersResponse>, Status> {
        let who = caller(&request)?;
        let request = request.into_inner();
        let (membership, state) = self.0.state()?;
        let [from, to] = [&request.from, &request.to]
            .map(|name| find_optional(&state, name.as_deref().unwrap_or_default()));
        let from = from?;
        let to = to?;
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
        let transfers = transfers.into_iter().map(|planned| {
            let mut started = state.transfer(&planned.id).unwrap_or(&planned).clone();
            started.reason = started.reason.or(planned.reason);
            started.into()
        });
        Ok(Response::new(pb::StartTransfersResponse { transfers: transfers.collect() }))
    }

    async fn list(
        &self,
        request: Request<pb::ListTransfersRequest>,
    ) -> Result<Response<pb::ListTransfersResponse>, Status> {
        let visible = VisibleDeployments::of(&caller(&request)?);
        let (_, state) = self.0.state()?;
        let mut transfers: Vec<_> = state
            .transfers()
            .filter(|t| t.all_volumes().all(|v| visible.includes(&v.deployment)))
            .filter(|t| {
                t.backup
                    .iter()
                    .flat_map(|b| &b.volumes)
                    .all(|v| visible.includes(&v.volume.deployment))
            })
            .cloned()
            .collect();
        transfers.sort_by_key(|transfer| transfer.started_at);
        let running = transfers
            .iter_mut()
            .filter(|t| request.get_ref().progress && !t.has_ended() && !t.has_succeeded());
        join_all(running.map(|transfer| self.add_progress(transfer)).collect::<Vec<_>>()).await;
        let mut copies = state.copies().cloned().collect();
        hide_copies(&mut copies, &visible);
        let gaps =
            if request.get_ref().progress { Vec::new() } else { summary::protection_gaps(&state) };
        Ok(Response::new(pb::ListTransfersResponse {
            transfers: transfers.into_iter().map(Into::into).collect(),
            gaps: gaps
                .into_iter()
                .filter(|gap| visible.includes(&gap.volume.deployment))
                .map(Into::into)
                .collect(),
            copies: copies.into_iter().map(Into::into).collect(),
        }))
    }

    async fn cancel(
        &self,
        request: Request<pb::CancelTransferRequest>,
    ) -> Result<Response<pb::CancelTransferResponse>, Status> {
        let who = caller(&request)?;
        let request = request.into_inner();
        let (membership, state) = self.0.state()?;
        let id = find_transfer(&state, &who, &request.id)?.id.clone();
        let event = TransferEvent::Fail(format!("cancelled by {}", who.identity));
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
        let who = caller(&request)?;
        let request = request.into_inner();
        let (membership, state) = self.0.state()?;
        let (copy, volume) = find_copied(&state, &who, &request.copy, &request.volume)?;
        audit_download(&membership, &who, volume, ("copy", &copy.id)).await?;
        let holder = reach_volume_data(&self.0, &copy.node)?;
        let archive = holder.pack_volume(&copy.id, &volume.name).await?;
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
        let who = caller(&request)?;
        let mut input = data::read_chunks(request.into_inner());
        let (_, state) = self.0.state()?;
        let id = input.try_next().await?.unwrap_or_default();
        let transfer = find_transfer(&state, &who, &String::from_utf8_lossy(&id))?;
        reach_volume_data(&self.0, &transfer.to)?.unpack_archive(&transfer.id, input).await?;
        Ok(Response::new(pb::UploadVolumeResponse {}))
    }

    async fn list_backups(
        &self,
        request: Request<pb::ListVolumeBackupsRequest>,
    ) -> Result<Response<pb::ListVolumeBackupsResponse>, Status> {
        let found = backups::list(
            &self.0,
            &self.0.state()?.1,
            &caller(&request)?,
            request.get_ref().volume.as_deref(),
        )
        .await?;
        Ok(Response::new(pb::ListVolumeBackupsResponse {
            backups: found.backups.into_iter().map(Into::into).collect(),
            problems: found.problems,
        }))
    }

    async fn download_dump(
        &self,
        request: Request<pb::DownloadDumpRequest>,
    ) -> Result<Response<Self::DownloadDumpStream>, Status> {
        let who = caller(&request)?;
        let request = request.into_inner();
        let (membership, state) = self.0.state()?;
        let (_, dump) =
            backups::choose(&self.0, &state, &who, &request.volume, request.at, true).await?;
        for stored in &dump.volumes {
            audit_download(&membership, &who, &stored.volume, ("backup", &dump.id)).await?;
        }
        let node = dump.node.clone().unwrap_or_else(|| self.0.node.clone());
        let output = reach_volume_data(&self.0, &node)?.read_dump(&dump).await?;
        Ok(data::respond(&self.0, output))
    }

    async fn test_targets(
        &self,
        request: Request<pb::TestTargetsRequest>,
    ) -> Result<Response<pb::TestTargetsResponse>, Status> {
        permit_unlimited(&caller(&request)?)?;
        Ok(Response::new(pb::TestTargetsResponse {
            targets: backups::test_targets(&self.0, &self.0.state()?.1).await?,
        }))
    }
}

async fn audit_download(
    membership: &Membership,
    who: &Principal,
    volume: &VolumeRef,
    source: (&str, &str),
) -> Result<(), ApiError> {
    let facts = [
        ("action", "download_volume"),
        ("deployment", volume.deployment.as_str()),
        ("volume", &volume.id),
        source,
    ];
    let payload = facts.map(|(key, value)| (key.to_owned(), value.to_owned())).into();
    membership
        .submit(who, "", Command::RecordAudit(RecordAudit { kind: AuditKind::Exec, payload }))
        .await
        .map(drop)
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
        let node = if transfer.kind.is_recovery()
            || matches!(transfer.phase, TransferPhase::Archiving | TransferPhase::Installing)
        {
            &transfer.to
        } else {
            transfer.interrupted_volumes().0
        };
        let Ok(data) = reach_volume_data(&self.0, node) else { return };
        let asked = tokio::time::timeout(PROGRESS_TIMEOUT, data.read_progress(&transfer.id)).await;
        if let Ok(Ok(reported)) = asked {
            transfer.sent_bytes = reported.sent_bytes;
            transfer.reason = reported.reason;
        }
    }
}
