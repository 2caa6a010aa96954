//! Exports and imports volumes as tar archives.

use std::{future::ready, io, pin::pin};

use bytes::Bytes;
use futures::{
    Stream, StreamExt as _, TryStreamExt as _,
    stream::{self, BoxStream},
};
use jaco_model::{
    error::{ApiError, ErrorSubcode},
    model::{CopyId, NodeName, TransferKind, VolumeRef, VolumeTransfer},
    pb::{self, volume_transfers_client::VolumeTransfersClient},
};
use tokio::sync::mpsc;

use super::{
    ExportOptions, ImportOptions, StartedTransfer, VolumeHandle,
    transfers::{name_hazards, new_request},
};
use crate::{Client, Error, exec::message_stream, retry::Idempotent};

const MAX_CHUNK_BYTES: usize = 256 << 10;

/// An export that is ready for its download, or is being prepared, from
/// [`VolumeHandle::start_export`].
#[derive(Debug)]
#[must_use = "`download` returns the archive"]
pub struct VolumeExport {
    volume: VolumeHandle,
    source: ExportSource,
}

#[derive(Debug)]
enum ExportSource {
    ExistingCopy(CopyId),
    TemporaryCopy(Box<StartedTransfer>),
}

impl VolumeExport {
    /// Returns the transfer that makes a temporary copy for the download, so that the caller can
    /// show its progress, limit its time or cancel it. The export of a copy needs no transfer.
    #[must_use]
    pub fn transfer(&self) -> Option<&StartedTransfer> {
        match &self.source {
            ExportSource::ExistingCopy(_) => None,
            ExportSource::TemporaryCopy(transfer) => Some(transfer),
        }
    }

    /// Waits for the [transfer](Self::transfer), and returns the tar archive. A stream that does
    /// not end with an error is complete.
    ///
    /// # Errors
    /// The errors of [`TransferHandle::wait`](crate::TransferHandle::wait), or the subcode
    /// `copy_not_found`.
    pub async fn download(self) -> Result<BoxStream<'static, Result<Bytes, Error>>, Error> {
        let request = match &self.source {
            ExportSource::ExistingCopy(copy) => pb::DownloadVolumeRequest {
                copy: copy.to_string(),
                volume: self.volume.id.to_string(),
            },
            ExportSource::TemporaryCopy(transfer) => {
                let done = transfer.wait().await?;
                pb::DownloadVolumeRequest {
                    volume: VolumeRef::join(&done.volumes),
                    copy: done.copy.into(),
                }
            }
        };

        let client = &self.volume.client;
        let chunks = client
            .call(Idempotent::Yes, &request, |c, r| async move {
                VolumeTransfersClient::new(c).download(r).await
            })
            .await?;
        Ok(read_to_end(chunks))
    }
}

/// # Export and import
impl VolumeHandle {
    /// Starts to make a point-in-time copy of the volume, which [`VolumeExport::download`] returns
    /// as a tar archive.
    ///
    /// # Errors
    /// `disk_full` if the volume's node has no space for the copy.
    pub async fn start_export(&self, options: &ExportOptions) -> Result<VolumeExport, Error> {
        let ExportOptions { source_node, copy } = options;

        let source = if let Some(copy) = copy {
            if let Some(node) = source_node {
                self.check_node_of_copy(copy, node).await?;
            }
            ExportSource::ExistingCopy(copy.clone())
        } else {
            let request = pb::StartTransfersRequest {
                from: source_node.as_ref().map(NodeName::to_string),
                ..new_request(TransferKind::Export, Some(&self.id))
            };
            ExportSource::TemporaryCopy(Box::new(self.client.start_transfer(request).await?))
        };
        Ok(VolumeExport { volume: self.clone(), source })
    }

    /// Starts to make one point-in-time copy of the volume and the others to which its container
    /// writes. When the transfer has succeeded, export each of its volumes from its
    /// [`copy`](VolumeTransfer::copy), and then [remove](Client::remove_copy) that. It expires
    /// after a day.
    ///
    /// # Errors
    /// `validation_failed` if the options select a copy.
    pub async fn start_group_export(
        &self,
        options: &ExportOptions,
    ) -> Result<StartedTransfer, Error> {
        let ExportOptions { source_node, copy } = options;
        let request = pb::StartTransfersRequest {
            from: source_node.as_ref().map(NodeName::to_string),
            copy: copy.as_ref().map(CopyId::to_string),
            group: true,
            ..new_request(TransferKind::Export, Some(&self.id))
        };
        self.client.start_transfer(request).await
    }

    /// Uploads a tar archive, plain or with gzip, that **replaces this volume** or creates it.
    /// Returns after the upload; the transfer then restarts the volume's services. The previous
    /// data stays for a week.
    ///
    /// # Errors
    /// [`Error::Archive`] if `tar` fails, and the subcode `transfer_aborted` if the archive is
    /// invalid or has no entries. The volume is unchanged then.
    pub async fn start_import(
        &self,
        tar: impl Stream<Item = io::Result<Bytes>> + Send,
        options: &ImportOptions,
    ) -> Result<StartedTransfer, Error> {
        let transfer = self.client.start_transfer(self.build_import(options)).await?;
        upload(&self.client, &transfer, tar).await?;
        Ok(transfer)
    }

    /// Returns what [`start_import`](Self::start_import) would do, without checking an archive.
    ///
    /// # Errors
    /// The errors with which the real call would fail before its upload.
    pub async fn plan_import(&self, options: &ImportOptions) -> Result<VolumeTransfer, Error> {
        self.client.plan_transfer(self.build_import(options)).await
    }

    fn build_import(&self, options: &ImportOptions) -> pb::StartTransfersRequest {
        let ImportOptions { target_node, strip_components, allowed } = options;
        pb::StartTransfersRequest {
            strip_components: *strip_components,
            allow: name_hazards(allowed),
            to: target_node.as_ref().map(NodeName::to_string),
            ..new_request(TransferKind::Import, Some(&self.id))
        }
    }
}

async fn upload(
    client: &Client,
    transfer: &StartedTransfer,
    tar: impl Stream<Item = io::Result<Bytes>> + Send,
) -> Result<(), Error> {
    // The first chunk is the id of the transfer.
    let first = pb::VolumeChunk { data: transfer.id().to_string().into() };
    let (sender, chunks) = message_stream(first);
    let call = client
        .call_once(chunks, |c, r| async move { VolumeTransfersClient::new(c).upload(r).await });

    tokio::select! {
        response = call => {
            response.map_err(|error| error.or_subcode(ErrorSubcode::TransferAborted))?;
            Ok(())
        }
        Err(source) = send_chunks(tar, sender) => Err(Error::Archive { source }),
    }
}

async fn send_chunks(
    tar: impl Stream<Item = io::Result<Bytes>> + Send,
    sender: mpsc::Sender<pb::VolumeChunk>,
) -> io::Result<()> {
    let mut tar = pin!(tar);
    while let Some(mut piece) = tar.try_next().await? {
        while !piece.is_empty() {
            let data = piece.split_to(piece.len().min(MAX_CHUNK_BYTES));
            if sender.send(pb::VolumeChunk { data }).await.is_err() {
                // The response has the reason why the receiver is gone.
                return Ok(());
            }
        }
    }
    Ok(())
}

/// Returns the chunks of a download. An empty chunk marks its end, so a stream that ends without
/// one is an error.
pub(super) fn read_to_end(
    chunks: tonic::Streaming<pb::VolumeChunk>,
) -> BoxStream<'static, Result<Bytes, Error>> {
    let ended_early =
        ApiError::from_subcode(ErrorSubcode::DownloadIncomplete, "the download has ended early");

    chunks
        .map_ok(|chunk| chunk.data)
        .err_into()
        .chain(stream::iter([Err(Error::from(ended_early))]))
        .try_take_while(|chunk| ready(Ok(!chunk.is_empty())))
        .boxed()
}
