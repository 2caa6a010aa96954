//! Handles the requests for this node's copies.

use std::{collections::BTreeMap, io, ops::Range, sync::Arc, time::Duration};

use async_trait::async_trait;
use bytes::Bytes;
use futures::{StreamExt as _, TryStreamExt as _};
use jaco_api::{
    error::{ApiError, ErrorCode},
    model::{
        Span, TransferKind, TransferPhase, VolumeBackup, VolumeBackupList, VolumeTransfer,
        transferred_volume_name,
    },
};
use jaco_volumes::Mirror;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tokio_util::{io::StreamReader, sync::CancellationToken};

use super::{
    NodeTransfers, convert_runtime_error,
    files::BlockingStream,
    refuse,
    streams::{join_output, send_bytes, stream_output},
};
use crate::{
    command::TransferEvent,
    rpc::{
        BackupListQuery, ReportedProgress, TransferEstimate, VolumeChunks, VolumeData,
        poll_in_background,
    },
};

/// The time for which a request waits until this node knows its transfer.
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(10);

#[async_trait]
impl VolumeData for NodeTransfers {
    async fn measure(&self, planned: &VolumeTransfer) -> Result<TransferEstimate, ApiError> {
        let measured = self.measure_source(planned.clone()).await?;
        Ok(TransferEstimate {
            total_bytes: measured.total_bytes,
            expected_downtime: measured.expected_downtime,
            warning: measured.reason,
        })
    }

    async fn check_target(&self, planned: &VolumeTransfer) -> Result<(), ApiError> {
        self.check_as_target(planned).await
    }

    async fn read_progress(&self, id: &str) -> Result<ReportedProgress, ApiError> {
        let transfer = self.find_transfer(id).await?;
        Ok(self.update_progress(id, |own| ReportedProgress {
            sent_bytes: own.sent_bytes.max(transfer.sent_bytes),
            reason: own.reason.clone(),
        }))
    }

    async fn fill_copy(
        self: Arc<Self>,
        id: &str,
        messages: VolumeChunks,
    ) -> Result<VolumeChunks, ApiError> {
        let transfer = self.wait_for_turn(id).await?;
        let api = Arc::clone(&self.api);
        let (responses, output) = mpsc::channel(1);
        let work = async move {
            let filling = Box::pin(self.fill_mirror(&transfer, messages, responses));
            self.run_session(&transfer.id, filling).await
        };
        Ok(poll_in_background(&api, join_output(ReceiverStream::new(output).map(Ok).boxed(), work)))
    }

    async fn unpack_archive(
        self: Arc<Self>,
        id: &str,
        archive: VolumeChunks,
    ) -> Result<(), ApiError> {
        let mut transfer = self.wait_for_turn(id).await?;
        if transfer.kind != TransferKind::Import {
            return Err(refuse(format!("transfer {id} is not an import")));
        }
        self.run_session(id, Box::pin(self.unpack(&mut transfer, archive))).await
    }

    async fn pack_volume(&self, copy: &str, volume: &str) -> Result<VolumeChunks, ApiError> {
        self.pack(copy, volume).await
    }

    async fn run_dump(&self, id: &str) -> Result<VolumeChunks, ApiError> {
        self.start_dump(&self.find_transfer(id).await?).await
    }

    async fn read_dump(&self, backup: &VolumeBackup) -> Result<VolumeChunks, ApiError> {
        self.open_dump(backup.clone()).await
    }

    async fn list_backups(&self, query: &BackupListQuery) -> Result<VolumeBackupList, ApiError> {
        self.find_backups(&query.deployments, query.in_bucket).await
    }

    async fn list_repository(
        &self,
        repository: &str,
        directory: &str,
    ) -> Result<BTreeMap<String, u64>, ApiError> {
        let directory = directory.to_owned();
        self.use_store(repository, move |store| store.list(&directory)).await
    }

    async fn read_repository(
        &self,
        repository: &str,
        path: &str,
        range: Option<Range<u64>>,
    ) -> Result<VolumeChunks, ApiError> {
        let path = path.to_owned();
        self.use_store(repository, move |store| store.read(&path, range)).await.map(send_bytes)
    }

    async fn test_targets(&self) -> Result<Vec<String>, ApiError> {
        self.try_targets().await
    }
}

impl NodeTransfers {
    async fn find_transfer(&self, id: &str) -> Result<VolumeTransfer, ApiError> {
        let _ = tokio::time::timeout(
            CATCH_UP_TIMEOUT,
            self.wait_until(|state| state.transfer(id).is_some()),
        )
        .await;
        let unknown = || {
            ApiError::new(
                ErrorCode::Conflict,
                format!("{} does not know transfer {id}", self.api.node),
            )
        };
        self.state().transfer(id).cloned().ok_or_else(unknown)
    }

    /// Returns a transfer once it may fill its copy on this node.
    async fn wait_for_turn(&self, id: &str) -> Result<VolumeTransfer, ApiError> {
        self.find_transfer(id).await?;
        self.wait_until(|state| {
            state
                .transfer(id)
                .is_none_or(|t| !matches!(t.phase, TransferPhase::Queued | TransferPhase::Stopped))
        })
        .await;
        let transfer = self.find_transfer(id).await?;
        if transfer.phase != TransferPhase::Copying || transfer.to != self.api.node {
            return Err(ApiError::new(
                ErrorCode::Conflict,
                format!("transfer {id} is already {}", transfer.phase),
            ));
        }
        Ok(transfer)
    }

    /// Runs the work that fills a copy. Its peer may vanish silently, so the next attempt or phase ends it too.
    async fn run_session(
        &self,
        id: &str,
        work: impl Future<Output = Result<(), ApiError>>,
    ) -> Result<(), ApiError> {
        let session = CancellationToken::new();
        self.update_progress(id, |progress| progress.session.replace(session.clone()))
            .iter()
            .for_each(CancellationToken::cancel);
        let _end = session.clone().drop_guard();
        let is_over = |t: &VolumeTransfer| match t.kind {
            TransferKind::Import => t.phase == TransferPhase::Failed,
            _ => !matches!(t.phase, TransferPhase::Copying | TransferPhase::Stopped),
        };
        tokio::select! {
            biased;
            result = work => return result,
            () = session.cancelled() => {}
            () = self.wait_until(|state| state.transfer(id).is_none_or(|t| is_over(t) || state.is_down(&t.from))) => {}
        }
        let reason = self.state().transfer(id).and_then(|transfer| transfer.reason.clone());
        Err(reason
            .map_or_else(|| ApiError::new(ErrorCode::Conflict, "the copy was interrupted"), refuse))
    }

    async fn fill_mirror(
        &self,
        transfer: &VolumeTransfer,
        mut input: VolumeChunks,
        responses: mpsc::Sender<Bytes>,
    ) -> Result<(), ApiError> {
        let is_move = transfer.kind == TransferKind::Move;
        let may_take_over =
            is_move || self.state().copy_policy(&transfer.volumes).failover.is_some();
        for spec in if may_take_over { self.list_containers(transfer) } else { Vec::new() } {
            // A standing copy matters more than the image for its failover.
            let fetched = self.files.fetch_images(&spec, self.api.clock.now()).await;
            fetched.or_else(|error| if is_move { Err(error) } else { Ok(()) }).map_err(
                |error| {
                    if error.is_definitive_for_image() {
                        refuse(format!("{}: {error}", self.api.node))
                    } else {
                        convert_runtime_error(error)
                    }
                },
            )?;
        }
        let mut mirror = self.open_mirror(&transfer.copy).await?;
        while let Some(message) = input.try_next().await? {
            mirror.is_urgent = is_move && Mirror::is_commit(&message);
            if let Some(response) = mirror.run(move |mirror| mirror.receive(&message)).await? {
                let _ = responses.send(response.into()).await;
            }
        }
        Ok(())
    }

    async fn unpack(
        self: &Arc<Self>,
        transfer: &mut VolumeTransfer,
        input: VolumeChunks,
    ) -> Result<(), ApiError> {
        let count = self.count_progress(transfer);
        let ended = CancellationToken::new();
        let _end = ended.clone().drop_guard();
        let counted = input.inspect_ok(move |chunk| count(chunk.len() as u64));
        let archive = BlockingStream::new(StreamReader::new(
            counted.map_err(io::Error::other).take_until(ended.cancelled_owned()).boxed(),
        ));
        let root: String =
            transfer.volumes.iter().map(|volume| transferred_volume_name(&volume.name)).collect();
        let template =
            self.open_roots(transfer).await.ok().and_then(|(mut roots, _)| roots.remove(&root));
        let unpacked = self
            .open_mirror(&transfer.copy)
            .await?
            .run(move |mirror| mirror.unpack(&root, archive, template.as_deref()))
            .await;
        let bytes = self.update_progress(&transfer.id, |progress| progress.sent_bytes);
        let event = match &unpacked {
            Ok(()) => TransferEvent::Copied { age: Span(0), pause: Span(0), bytes },
            Err(error) => TransferEvent::Fail(error.message.clone()),
        };
        unpacked.and(self.advance(transfer, event).await)
    }

    async fn pack(&self, copy: &str, volume: &str) -> Result<VolumeChunks, ApiError> {
        let unknown = || refuse(format!("{} has no copy {copy}", self.api.node));
        self.state()
            .copy(copy)
            .filter(|copy| copy.find_volume(volume).is_some())
            .ok_or_else(unknown)?;
        let mirror = self.open_mirror(copy).await?;
        let store = self.open_store().await?;
        let root = transferred_volume_name(volume);
        Ok(stream_output(mirror, move |mirror, mut archive| {
            jaco_volumes::write_tar(&mirror.root(&root)?, &store, &mut archive)
        }))
    }
}
