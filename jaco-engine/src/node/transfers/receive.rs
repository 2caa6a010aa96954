//! Fills this node's copies from the streams of sources and clients, and packs them for downloads.

use std::{io, time::Duration};

use bytes::Bytes;
use futures::{StreamExt as _, TryStreamExt as _};
use jaco_control::rpc::VolumeChunks;
use jaco_model::{
    error::ErrorCode,
    model::{CopyId, Span, TransferPhase, transferred_volume_name},
};
use jaco_state::{
    command::TransferEvent,
    state::{State, Transfer, TransferOperation},
};
use jaco_volumes::{ArchiveOutline, CopyError, Mirror, UnpackOptions};
use tokio::{sync::mpsc, time::timeout};
use tokio_util::{io::StreamReader, sync::CancellationToken};

use super::{
    NodeTransfers, error::TransferError, files::BlockingStream, needs::ImageNeed,
    streams::stream_output,
};

/// The time for which a call waits until this node knows its transfer.
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(10);

/// Refuses an archive that would empty the volume by mistake. Returns a warning if its files are in
/// a directory that the volume does not have.
fn review_archive(
    outline: &ArchiveOutline,
    options: UnpackOptions<'_>,
) -> Result<Option<String>, CopyError> {
    if outline.entries == 0 {
        let reason = if options.strip_components > 0 {
            "`--strip-components` leaves none of its files"
        } else {
            "it has no entries, so `tar` has probably failed; the archive of an empty directory \
             empties a volume"
        };
        return Err(CopyError::Archive(reason.to_owned()));
    }

    let directories = outline.common_directories();
    let Some(outermost) = directories.first() else { return Ok(None) };
    if options.template.is_some_and(|volume| volume.join(outermost).symlink_metadata().is_ok()) {
        return Ok(None);
    }
    Ok(Some(format!(
        "all files of the archive are in the directory {:?}; if the application expects them at \
         the top of the volume, import it again with `--strip-components {}`",
        directories.join("/"),
        options.strip_components + directories.len()
    )))
}

impl NodeTransfers {
    /// Returns a transfer. The caller's state may be newer than this node's.
    pub(super) async fn find_transfer(&self, id: &str) -> Result<Transfer, TransferError> {
        let catching_up = self.wait_until(|state| state.transfer(id).is_some());
        let _ = timeout(CATCH_UP_TIMEOUT, catching_up).await;

        self.state().transfer(id).cloned().ok_or_else(|| {
            let message = format!("{} does not know transfer {id}", self.api.node);
            TransferError::retry(ErrorCode::Conflict, message)
        })
    }

    /// Returns a transfer once it may fill its copy on this node.
    pub(super) async fn wait_for_turn(&self, id: &str) -> Result<Transfer, TransferError> {
        self.find_transfer(id).await?;

        // Both phases lead to `copying`, which the caller may have seen already.
        let is_early = |transfer: &Transfer| {
            matches!(transfer.phase, TransferPhase::Queued | TransferPhase::Stopped)
        };
        self.wait_until(|state| !state.transfer(id).is_some_and(is_early)).await;

        let transfer = self.find_transfer(id).await?;
        if transfer.phase != TransferPhase::Copying || transfer.to != self.api.node {
            let message = format!("transfer {id} is already {}", transfer.phase);
            return Err(TransferError::retry(ErrorCode::Conflict, message));
        }
        Ok(transfer)
    }

    /// Fills the copy of a transfer from the messages of its source.
    pub(super) async fn receive_copy(
        &self,
        transfer: &Transfer,
        messages: VolumeChunks,
        responses: mpsc::Sender<Bytes>,
    ) -> Result<(), TransferError> {
        let is_over = |phase| !matches!(phase, TransferPhase::Copying | TransferPhase::Stopped);
        let filling = Box::pin(self.fill_mirror(transfer, messages, responses));
        self.run_session(&transfer.id, is_over, filling).await
    }

    /// Fills the copy of an import from a tar archive, and reports the result.
    pub(super) async fn receive_archive(
        &self,
        mut transfer: Transfer,
        archive: VolumeChunks,
    ) -> Result<(), TransferError> {
        let id = transfer.id.clone();
        let TransferOperation::Import { strip_components } = transfer.operation else {
            return Err(TransferError::fail(format!("transfer {id} is not an import")));
        };

        let strip_components = strip_components.map_or(0, |count| count.get() as usize);

        // The work itself reports `Copied`, so a later phase is no reason to interrupt it.
        let is_over = |phase| phase == TransferPhase::Failed;
        let unpacking = Box::pin(self.unpack(&mut transfer, strip_components, archive));
        self.run_session(&id, is_over, unpacking).await
    }

    /// Runs the work that fills a copy. Its sender may vanish silently, so the work also ends with
    /// the next attempt, with the loss of the source, and in a phase for which `is_over` holds.
    async fn run_session(
        &self,
        id: &str,
        is_over: impl Fn(TransferPhase) -> bool,
        work: impl Future<Output = Result<(), TransferError>>,
    ) -> Result<(), TransferError> {
        let session = self.progress.begin_session(id);
        let _end = session.clone().drop_guard();

        let is_obsolete = |state: &State| {
            state
                .transfer(id)
                .is_none_or(|transfer| is_over(transfer.phase) || state.is_down(&transfer.from))
        };
        tokio::select! {
            biased;
            result = work => return result,
            () = session.cancelled() => {}
            () = self.wait_until(is_obsolete) => {}
        }

        match self.state().transfer(id).and_then(|transfer| transfer.reason.as_ref()) {
            Some(reason) => Err(TransferError::fail(reason)),
            None => Err(TransferError::retry(ErrorCode::Conflict, "the copy was interrupted")),
        }
    }

    async fn fill_mirror(
        &self,
        transfer: &Transfer,
        mut messages: VolumeChunks,
        responses: mpsc::Sender<Bytes>,
    ) -> Result<(), TransferError> {
        let operation = &transfer.operation;
        let fails_over = self.state().copy_policy(&transfer.volumes).failover.is_some();
        self.fetch_images(transfer, ImageNeed::from_operation(operation, fails_over)).await?;

        let mut mirror = self.open_mirror(&transfer.copy).await?;
        while let Some(message) = messages.try_next().await.map_err(TransferError::from_peer)? {
            // The services of a move wait for its last pass.
            mirror.is_urgent = operation.is_move() && Mirror::is_commit(&message);
            if let Some(response) = mirror.run(move |mirror| mirror.receive(&message)).await? {
                // If the source has gone, its messages end too.
                let _ = responses.send(response.into()).await;
            }
        }
        Ok(())
    }

    /// Fetches the images of a transfer's services, so that they need not wait for them later.
    async fn fetch_images(
        &self,
        transfer: &Transfer,
        need: ImageNeed,
    ) -> Result<(), TransferError> {
        if need == ImageNeed::Nothing {
            return Ok(());
        }

        for spec in self.list_containers(transfer) {
            match self.files.fetch_images(&spec, self.api.clock.now()).await {
                Ok(()) => {}
                Err(error) if need == ImageNeed::Wanted => {
                    tracing::debug!(%error, "cannot fetch an image for a later failover");
                }
                Err(error) if error.is_definitive_for_image() => {
                    return Err(TransferError::fail(format!("{}: {error}", self.api.node)));
                }
                Err(error) => return Err(error.into()),
            }
        }
        Ok(())
    }

    async fn unpack(
        &self,
        transfer: &mut Transfer,
        strip_components: usize,
        archive: VolumeChunks,
    ) -> Result<(), TransferError> {
        // The worker's thread blocks on the stream, which must therefore end with this future.
        let ended = CancellationToken::new();
        let _end = ended.clone().drop_guard();
        let count = self.progress.restart_count(&transfer.id);
        let chunks = archive
            .inspect_ok(move |chunk| count(chunk.len() as u64))
            .map_err(io::Error::other)
            .take_until(ended.cancelled_owned());
        let archive = BlockingStream::new(StreamReader::new(chunks.boxed()));

        let destination = &transfer.volumes[0];
        // The current directory is the template for the new one. A new volume has none.
        let template = self.locate(&self.find_location(destination)).await.ok();
        let root = transferred_volume_name(&destination.name);
        let mirror = self.open_mirror(&transfer.copy).await?;
        let unpacked = mirror
            .run(move |mirror| {
                let options = UnpackOptions { template: template.as_deref(), strip_components };
                let outline = mirror.unpack_with(&root, archive, options)?;
                review_archive(&outline, options)
            })
            .await;
        // The next step opens the copy again.
        drop(mirror);

        let bytes = self.progress.sent_bytes(&transfer.id);
        let event = match &unpacked {
            Ok(Some(warning)) => TransferEvent::Unpacked { bytes, warning: warning.clone() },
            Ok(None) => {
                TransferEvent::Copied { age: Span(0), not_before: None, pause: Span(0), bytes }
            }
            Err(error) => TransferEvent::Fail(error.message().to_owned()),
        };
        let reported = self.report(transfer, event).await;
        unpacked.and(reported)
    }

    /// Returns a volume of a copy as a tar archive.
    pub(super) async fn pack(
        &self,
        copy: &CopyId,
        volume: &str,
    ) -> Result<VolumeChunks, TransferError> {
        let is_known = self.state().copy(copy).is_some_and(|row| row.find_volume(volume).is_some());
        if !is_known {
            return Err(TransferError::fail(format!("{} has no copy {copy}", self.api.node)));
        }

        let mirror = self.open_mirror(copy).await?;
        let store = self.open_store().await?;
        let root = transferred_volume_name(volume);
        Ok(stream_output(mirror, move |mirror, mut archive| {
            jaco_volumes::write_tar(&mirror.root(&root)?, &store, &mut archive)
        }))
    }
}
