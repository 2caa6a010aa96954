//! `jaco.v1.VolumeTransfers`.

use std::{sync::Arc, time::Duration};

use futures::{TryStreamExt as _, future::join_all};
use jaco_manifest::Diagnostic;
use jaco_model::{
    error::{ApiError, ErrorSubcode},
    model::{
        AuditType, CopyRole, DeletionCause, Principal, Timestamp, TransferPhase, VolumeCopy,
        VolumeRef,
    },
    pb::{self, volume_transfers_server::VolumeTransfers},
};
use jaco_state::{
    command::{AdvanceTransfer, Command, RecordAudit, RemoveCopy, StartTransfer, TransferEvent},
    state::{State, Transfer},
    summary,
};
use tonic::{Request, Response, Status, Streaming};

use super::{
    backups,
    catalog::{BackupCatalog, BackupQuery},
    data::{self, reach_volume_data},
    find_optional,
};
use crate::{
    admission::{
        PlannedTransfer, TransferPlanner, VisibleDeployments, find_copied, permit_unlimited,
        permit_volumes, review_transfer,
    },
    rpc::{
        Api, Membership,
        deployments::apply::AllowedHazards,
        transport::{gate::caller, stream::Answers},
    },
};

/// The time for which a response waits for a node to report the progress of a transfer.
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
        let from = find_optional(&state, request.from.as_deref().unwrap_or_default())?;
        let to = find_optional(&state, request.to.as_deref().unwrap_or_default())?;

        // The ids of the transfers derive from the seed, so a repeated request starts no second one.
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
        let allowed = AllowedHazards::parse(&request.allow)?;
        let mut transfers = self.plan(&planner, &request).await?;

        for PlannedTransfer { transfer, warnings } in &mut transfers {
            let found = review_transfer(&state, transfer);
            if !request.dry_run {
                allowed.check_action("continue", &found)?;
            }
            warnings.extend(found.into_iter().map(describe_warning));
        }

        if !request.dry_run {
            for PlannedTransfer { transfer, .. } in &transfers {
                let command = Command::StartTransfer(Box::new(StartTransfer(transfer.clone())));
                membership.submit(&who, &transfer.id, command).await?;
                // These have an order, and the queue knows only the millisecond of each.
                if transfer.operation.holds_clients() {
                    tokio::time::sleep(Duration::from_millis(1)).await;
                }
            }
        }

        let state = membership.state.newest();
        let transfers = transfers.into_iter().map(|PlannedTransfer { transfer, warnings }| {
            let mut started = state.transfer(&transfer.id).unwrap_or(&transfer).clone();
            // The state does not keep the warnings of a plan.
            started.reason = started.reason.or(transfer.reason);
            pb::VolumeTransfer { warnings, ..started.into() }
        });
        Ok(Response::new(pb::StartTransfersResponse { transfers: transfers.collect() }))
    }

    async fn list(
        &self,
        request: Request<pb::ListTransfersRequest>,
    ) -> Result<Response<pb::ListTransfersResponse>, Status> {
        let visible = VisibleDeployments::of(&caller(&request)?);
        let (_, state) = self.0.state()?;

        let mut transfers: Vec<_> =
            state.transfers().filter(|transfer| is_visible(transfer, &visible)).cloned().collect();
        // Released clients cannot read this kind. The status of its deployment shows it.
        transfers.retain(|transfer| !transfer.operation.is_safety_point());
        transfers.sort_by_key(|transfer| transfer.started_at);

        // Released clients cannot read the role of the trash, which has a list of its own.
        let copies = state.copies().filter(|copy| copy.role != CopyRole::Trash);
        let mut copies = copies.cloned().collect();
        hide_copies(&mut copies, &visible);

        // Clients poll for progress, and the gaps are too costly to compute that often.
        let mut gaps = Vec::new();
        if request.get_ref().progress {
            let updates: Vec<_> =
                transfers.iter_mut().map(|transfer| add_progress(&self.0, transfer)).collect();
            join_all(updates).await;
        } else {
            gaps = summary::protection_gaps(&state, self.0.clock.now());
            gaps.retain(|gap| visible.includes(&gap.volume.deployment));
        }

        Ok(Response::new(pb::ListTransfersResponse {
            transfers: transfers.into_iter().map(Into::into).collect(),
            gaps: gaps.into_iter().map(Into::into).collect(),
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
        let command = Command::AdvanceTransfer(AdvanceTransfer { id, step: None, event });
        membership.submit(&who, &request.request_id, command).await?;
        Ok(Response::new(pb::CancelTransferResponse {}))
    }

    async fn download(
        &self,
        request: Request<pb::DownloadVolumeRequest>,
    ) -> Result<Response<Self::DownloadStream>, Status> {
        let who = caller(&request)?;
        let request = request.into_inner();
        let (membership, state) = self.0.state()?;
        let (copy, volume) = find_copied(&state, &who, &request.copy.into(), &request.volume)?;
        audit_download(&membership, &who, volume, ("copy", &copy.id)).await?;

        let holder = reach_volume_data(&self.0, &copy.node)?;
        let archive = holder.pack_volume(&copy.id, &volume.name).await?;

        // The client removes the copy of a group after its last download.
        if copy.role == CopyRole::Temporary && copy.volumes.len() == 1 {
            // The node keeps its files while they are open.
            let removal = RemoveCopy::new(copy.id.clone(), DeletionCause::Requested);
            membership.submit(&who, "", Command::RemoveCopy(removal)).await?;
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

        // The first chunk is the id of the transfer.
        let id = input.try_next().await?.unwrap_or_default();
        let transfer = find_transfer(&state, &who, &String::from_utf8_lossy(&id))?;

        reach_volume_data(&self.0, &transfer.to)?.unpack_archive(&transfer.id, input).await?;
        Ok(Response::new(pb::UploadVolumeResponse {}))
    }

    async fn list_backups(
        &self,
        request: Request<pb::ListVolumeBackupsRequest>,
    ) -> Result<Response<pb::ListVolumeBackupsResponse>, Status> {
        let who = caller(&request)?;
        let (_, state) = self.0.state()?;

        let volume = request.get_ref().volume.as_deref();
        let found = backups::list(&self.0, &state, &who, volume).await?;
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

        let at = request.at.map(Timestamp);
        let query = BackupQuery { volume: &request.volume, backup: None, at, is_dump: true };
        let dump = BackupCatalog::new(&self.0, &state, &who).choose(&query).await?.backup;
        for stored in &dump.volumes {
            audit_download(&membership, &who, &stored.volume, ("backup", &dump.id)).await?;
        }

        // A dump without a node is in the bucket, which every node can read.
        let node = dump.node.clone().unwrap_or_else(|| self.0.node.clone());
        let output = reach_volume_data(&self.0, &node)?.read_dump(&dump).await?;
        Ok(data::respond(&self.0, output))
    }

    async fn test_targets(
        &self,
        request: Request<pb::TestTargetsRequest>,
    ) -> Result<Response<pb::TestTargetsResponse>, Status> {
        permit_unlimited(&caller(&request)?)?;
        let (_, state) = self.0.state()?;

        let targets = backups::test_targets(&self.0, &state).await?;
        Ok(Response::new(pb::TestTargetsResponse { targets }))
    }
}

fn describe_warning(Diagnostic { message, hint, .. }: Diagnostic) -> String {
    match hint {
        Some(hint) => format!("{message}; {hint}"),
        None => message,
    }
}

async fn audit_download(
    membership: &Membership,
    who: &Principal,
    volume: &VolumeRef,
    source: (&str, &str),
) -> Result<(), ApiError> {
    let facts = [("deployment", volume.deployment.as_str()), ("volume", &volume.id), source];
    let payload = facts.map(|(key, value)| (key.to_owned(), value.to_owned())).into();
    membership
        .submit(who, "", Command::RecordAudit(RecordAudit::new(AuditType::VolumeDownload, payload)))
        .await?;
    Ok(())
}

/// Returns whether the caller may see all volumes of a transfer and of its backup.
pub(super) fn is_visible(transfer: &Transfer, visible: &VisibleDeployments) -> bool {
    let stored = transfer.operation.backups().iter().flat_map(|backup| &backup.volumes);
    let mut volumes = transfer.all_volumes().chain(stored.map(|stored| &stored.volume));
    volumes.all(|volume| visible.includes(&volume.deployment))
}

/// Leaves out the volumes that the caller may not see.
pub(super) fn hide_copies(copies: &mut Vec<VolumeCopy>, visible: &VisibleDeployments) {
    for copy in copies.iter_mut() {
        copy.volumes.retain(|volume| visible.includes(&volume.deployment));
    }
    copies.retain(|copy| !copy.volumes.is_empty());
}

/// Finds a transfer by its id, or by one of its volumes while it runs.
fn find_transfer<'a>(
    state: &'a State,
    who: &Principal,
    id: &str,
) -> Result<&'a Transfer, ApiError> {
    let newest_of_volume = || {
        let running = state.transfers().filter(|transfer| !transfer.has_ended());
        running
            .filter(|transfer| transfer.all_volumes().any(|v| v.id == id || v.name == id))
            .max_by_key(|transfer| transfer.started_at)
    };
    let Some(transfer) = state.transfer(id).or_else(newest_of_volume) else {
        let message = format!("there is no running transfer {id}");
        return Err(ApiError::from_subcode(ErrorSubcode::TransferNotFound, message)
            .with("hint", "`jaco volume transfers` lists them"));
    };

    permit_volumes(state, who, transfer.all_volumes())?;
    Ok(transfer)
}

/// Adds what only the working node knows about a running transfer. The state has no progress,
/// because every update would be an entry in the log.
pub(super) async fn add_progress(api: &Arc<Api>, transfer: &mut Transfer) {
    if transfer.has_ended() || transfer.has_succeeded() {
        return;
    }

    let is_at_target = transfer.operation.is_recovery()
        || matches!(transfer.phase, TransferPhase::Archiving | TransferPhase::Installing);
    let node = if is_at_target { &transfer.to } else { transfer.interrupted_volumes().0 };

    // If the node is slow or down, the caller still gets the phase.
    let Ok(data) = reach_volume_data(api, node) else { return };
    let response = data.read_progress(&transfer.id);
    if let Ok(Ok(reported)) = tokio::time::timeout(PROGRESS_TIMEOUT, response).await {
        transfer.sent_bytes = reported.sent_bytes;
        transfer.reason = reported.reason;
    }
}
