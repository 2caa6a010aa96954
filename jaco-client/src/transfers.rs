//! Moves, clones, exports and imports volumes.

use std::{future::ready, io, pin::pin, time::Duration};

use bytes::Bytes;
use futures::{Stream, StreamExt as _, TryStreamExt as _, stream};
use jaco_api::{
    error::{ApiError, ErrorCode},
    model::{NodeName, Timestamp, TransferKind, VolumeCopy, VolumeRef, VolumeTransfer},
    pb::{self, volume_transfers_client::VolumeTransfersClient},
};
use tokio::time::Instant;

use crate::{Client, Error, call::request_id, exec::message_stream, retry::Idempotent};

const POLL_INTERVAL: Duration = Duration::from_millis(200);
/// The time for which a wait tolerates a node that is restarting or lags behind.
const OUTAGE_TIMEOUT: Duration = Duration::from_secs(60);
const MAX_CHUNK_BYTES: usize = 256 << 10;

/// The options of a transfer. A call refuses those that it does not honour with `validation_failed`.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct TransferOptions {
    /// The source node, if several nodes have the volume.
    pub from: Option<NodeName>,
    /// The target node. By default, the cluster chooses.
    pub to: Option<NodeName>,
    /// The id of a copy that an export or a clone reads instead of the volume.
    pub copy: Option<String>,
    /// Only checks and measures the transfer. An export has no dry run.
    pub dry_run: bool,
    /// Makes a restore take the newest backup up to this time.
    pub at: Option<Timestamp>,
    /// Lets a restore leave out damaged files.
    pub partial: bool,
}

impl TransferOptions {
    /// Returns the options for a transfer to this node.
    #[must_use]
    pub fn with_target(node: NodeName) -> Self {
        Self { to: Some(node), ..Self::default() }
    }

    /// Refuses every option that is set, except the `honoured` ones. Nodes of 0.1.2 would ignore it.
    pub(crate) fn allow_only(&self, call: &str, honoured: &[&str]) -> Result<(), Error> {
        // The pattern has no `..`, so a new field needs a decision here.
        let Self { from, to, copy, dry_run, at, partial } = self;
        let options = [
            ("from", from.is_some()),
            ("to", to.is_some()),
            ("copy", copy.is_some()),
            ("dry_run", *dry_run),
            ("at", at.is_some()),
            ("partial", *partial),
        ];

        for (option, is_set) in options {
            if is_set && !honoured.contains(&option) {
                return Err(invalid(format!("the option `{option}` does not apply to `{call}`")));
            }
        }
        Ok(())
    }

    pub(crate) fn to_request(
        &self,
        kind: TransferKind,
        volume: Option<&str>,
    ) -> pb::StartTransfersRequest {
        pb::StartTransfersRequest {
            kind: kind.to_string(),
            volume: volume.map(str::to_owned),
            from: self.from.as_ref().map(NodeName::to_string),
            to: self.to.as_ref().map(NodeName::to_string),
            destination: None,
            copy: self.copy.clone(),
            dry_run: self.dry_run,
            at: self.at.map(|at| at.0),
            partial: self.partial,
            request_id: request_id(),
        }
    }
}

fn invalid(message: String) -> Error {
    ApiError::new(ErrorCode::ValidationFailed, message).into()
}

fn fail(message: impl Into<String>) -> Error {
    ApiError::new(ErrorCode::TransferFailed, message).into()
}

/// Returns the chunks of a download, which an empty one must end.
pub(crate) fn read_to_end(
    chunks: tonic::Streaming<pb::VolumeChunk>,
) -> stream::BoxStream<'static, Result<Bytes, Error>> {
    let chunks = chunks
        .map_ok(|chunk| chunk.data)
        .err_into()
        .chain(stream::iter([Err(fail("the download has ended early"))]));
    chunks.try_take_while(|chunk| ready(Ok(!chunk.is_empty()))).boxed()
}

/// # Transfers of volumes
///
/// A transfer runs in the cluster, and continues without the client. Volumes are named by their ids, such as `shop/data`.
impl Client {
    /// Starts to move a volume to another node, with its services and everything that is tied to them.
    ///
    /// ```no_run
    /// # async fn example(client: jaco_client::Client) -> Result<(), Box<dyn std::error::Error>> {
    /// let options = jaco_client::TransferOptions::with_target("node3".parse()?);
    /// let transfer = client.move_volume("shop/data", &options).await?;
    /// client.wait_for_transfer(&transfer.id, |now| println!("{}", now.phase)).await?;
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    /// `volume_not_found`, `disk_full`, or `transfer_failed` with the obstacle.
    pub async fn move_volume(
        &self,
        volume: &str,
        options: &TransferOptions,
    ) -> Result<VolumeTransfer, Error> {
        options.allow_only("move_volume", &["from", "to", "dry_run"])?;
        self.start_transfer(options.to_request(TransferKind::Move, Some(volume))).await
    }

    /// Starts to move all volumes off a node, one group at a time.
    ///
    /// # Errors
    /// The same as [`move_volume`](Self::move_volume). Nothing moves then.
    pub async fn move_volumes_from(
        &self,
        node: &NodeName,
        options: &TransferOptions,
    ) -> Result<Vec<VolumeTransfer>, Error> {
        options.allow_only("move_volumes_from", &["from", "to", "dry_run"])?;
        if let Some(from) = &options.from
            && from != node
        {
            return Err(invalid(format!("the option `from` names {from} instead of {node}")));
        }

        let options = TransferOptions { from: Some(node.clone()), ..options.clone() };
        self.start_transfers(options.to_request(TransferKind::Move, None)).await
    }

    /// Starts to replace the content of `destination` with one instant of `volume`. The destination's services restart.
    ///
    /// # Errors
    /// The same as [`move_volume`](Self::move_volume).
    pub async fn clone_volume(
        &self,
        volume: &str,
        destination: &str,
        options: &TransferOptions,
    ) -> Result<VolumeTransfer, Error> {
        options.allow_only("clone_volume", &["from", "to", "copy", "dry_run"])?;
        self.check_node_of_copy(options).await?;

        let request = options.to_request(TransferKind::Clone, Some(volume));
        self.start_transfer(pb::StartTransfersRequest {
            destination: Some(destination.to_owned()),
            ..request
        })
        .await
    }

    /// Returns one instant of a volume as a tar archive. `on_progress` follows the copy that its node makes first.
    ///
    /// # Errors
    /// The same as [`move_volume`](Self::move_volume). A stream that does not end with an error is complete.
    pub async fn export_volume(
        &self,
        volume: &str,
        options: &TransferOptions,
        mut on_progress: impl FnMut(&VolumeTransfer),
    ) -> Result<stream::BoxStream<'static, Result<Bytes, Error>>, Error> {
        options.allow_only("export_volume", &["from", "copy"])?;
        self.check_node_of_copy(options).await?;

        let request = if let Some(copy) = options.copy.clone() {
            pb::DownloadVolumeRequest { copy, volume: volume.to_owned() }
        } else {
            let started =
                self.start_transfer(options.to_request(TransferKind::Export, Some(volume))).await?;
            on_progress(&started);
            let done = self.wait_for_transfer(&started.id, on_progress).await?;
            pb::DownloadVolumeRequest { copy: done.copy, volume: VolumeRef::join(&done.volumes) }
        };
        let chunks = self
            .call(Idempotent::Yes, &request, |c, r| async move {
                VolumeTransfersClient::new(c).download(r).await
            })
            .await?;
        Ok(read_to_end(chunks))
    }

    /// Uploads a tar archive, plain or with gzip, that replaces the content of a volume. The returned transfer then restarts
    /// the volume's services. A dry run does not read the archive.
    ///
    /// # Errors
    /// [`Error::Archive`] if `tar` fails, and `transfer_failed` if the archive is invalid. The volume is unchanged then.
    pub async fn import_volume(
        &self,
        volume: &str,
        options: &TransferOptions,
        tar: impl Stream<Item = io::Result<Bytes>> + Send,
    ) -> Result<VolumeTransfer, Error> {
        options.allow_only("import_volume", &["to", "dry_run"])?;
        let transfer =
            self.start_transfer(options.to_request(TransferKind::Import, Some(volume))).await?;
        if options.dry_run {
            return Ok(transfer);
        }

        let (sender, messages) =
            message_stream(pb::VolumeChunk { data: transfer.id.clone().into() });
        let send = async move {
            let mut tar = pin!(tar);
            while let Some(mut piece) = tar.try_next().await? {
                while !piece.is_empty() {
                    // The response has the reason why the receiver is gone.
                    if sender
                        .send(pb::VolumeChunk {
                            data: piece.split_to(piece.len().min(MAX_CHUNK_BYTES)),
                        })
                        .await
                        .is_err()
                    {
                        return Ok(());
                    }
                }
            }
            Ok(())
        };
        tokio::select! {
            response = self.call_once(messages, |c, r| async move { VolumeTransfersClient::new(c).upload(r).await }) => response.map(|_| transfer),
            Err(source) = send => Err(Error::Archive { source }),
        }
    }

    /// Lists the running and recent transfers, the oldest first.
    ///
    /// # Errors
    /// `version_mismatch` when the node does not support the call.
    pub async fn transfers(&self) -> Result<Vec<VolumeTransfer>, Error> {
        self.list_transfers(true)
            .await?
            .transfers
            .into_iter()
            .map(|t| t.try_into().map_err(Error::answer))
            .collect()
    }

    /// Lists the copies of volumes. [`remove_volume`](Self::remove_volume) deletes one by its id.
    ///
    /// # Errors
    /// `version_mismatch` when the node does not support the call.
    pub async fn volume_copies(&self) -> Result<Vec<VolumeCopy>, Error> {
        self.list_transfers(false)
            .await?
            .copies
            .into_iter()
            .map(|c| c.try_into().map_err(Error::answer))
            .collect()
    }

    /// Cancels a transfer, by its id or by the id of its volume.
    ///
    /// # Errors
    /// `conflict` once it has switched to its copy.
    pub async fn cancel_transfer(&self, id: &str) -> Result<(), Error> {
        let request = pb::CancelTransferRequest { id: id.to_owned(), request_id: request_id() };
        self.call(Idempotent::Yes, &request, |c, r| async move {
            VolumeTransfersClient::new(c).cancel(r).await
        })
        .await
        .map(drop)
    }

    /// Waits until a transfer is done, without a time limit. Its services may still be starting then.
    ///
    /// # Errors
    /// `transfer_failed` with the reason.
    pub async fn wait_for_transfer(
        &self,
        id: &str,
        mut on_progress: impl FnMut(&VolumeTransfer),
    ) -> Result<VolumeTransfer, Error> {
        let mut last_seen = Instant::now();
        loop {
            let unknown = || {
                ApiError::new(ErrorCode::VolumeNotFound, format!("there is no transfer {id}"))
                    .into()
            };
            match self
                .transfers()
                .await
                .and_then(|all| all.into_iter().find(|t| t.id == id).ok_or_else(unknown))
            {
                Ok(t) if t.has_succeeded() => return Ok(t),
                Ok(t) if t.has_ended() => {
                    return Err(fail(format!(
                        "cannot {} {}: {}",
                        match t.kind {
                            TransferKind::Backup => "back up",
                            TransferKind::Failover => "fail over",
                            other => other.as_str(),
                        },
                        VolumeRef::join(&t.volumes),
                        t.reason.unwrap_or_default()
                    )));
                }
                Ok(transfer) => {
                    last_seen = Instant::now();
                    on_progress(&transfer);
                }
                Err(error) if last_seen.elapsed() > OUTAGE_TIMEOUT => return Err(error),
                Err(_) => {}
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }

    /// Refuses a source node that does not have the selected copy.
    async fn check_node_of_copy(&self, options: &TransferOptions) -> Result<(), Error> {
        let (Some(id), Some(from)) = (&options.copy, &options.from) else { return Ok(()) };

        let copies = self.volume_copies().await?;
        match copies.iter().find(|copy| copy.id == *id) {
            Some(copy) if copy.node != *from => Err(invalid(format!(
                "the option `from` names {from}, but the copy {id} is on {}",
                copy.node
            ))),
            _ => Ok(()),
        }
    }

    pub(crate) async fn list_transfers(
        &self,
        progress: bool,
    ) -> Result<pb::ListTransfersResponse, Error> {
        self.call(Idempotent::Yes, &pb::ListTransfersRequest { progress }, |c, r| async move {
            VolumeTransfersClient::new(c).list(r).await
        })
        .await
    }

    async fn start_transfers(
        &self,
        request: pb::StartTransfersRequest,
    ) -> Result<Vec<VolumeTransfer>, Error> {
        let response = self
            .call(Idempotent::Yes, &request, |c, r| async move {
                VolumeTransfersClient::new(c).start(r).await
            })
            .await?;
        response.transfers.into_iter().map(|t| t.try_into().map_err(Error::answer)).collect()
    }

    pub(crate) async fn start_transfer(
        &self,
        request: pb::StartTransfersRequest,
    ) -> Result<VolumeTransfer, Error> {
        self.start_transfers(request)
            .await?
            .pop()
            .ok_or_else(|| fail("the node has started no transfer"))
    }
}
