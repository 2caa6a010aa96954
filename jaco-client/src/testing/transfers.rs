//! Transfers of the fake cluster. They succeed immediately, unless the tables hold them.

use std::collections::{BTreeMap, VecDeque};

use futures::{StreamExt as _, TryStreamExt as _};
use jaco_model::{
    error::{ApiError, ErrorCode, ErrorSubcode},
    model::{CopyConsistency, TransferKind, TransferPhase},
    pb::{
        self, transfer_progress_server::TransferProgress, volume_transfers_server::VolumeTransfers,
    },
    sync::LockExt as _,
};
use tokio_stream::wrappers::WatchStream;
use tonic::{Request, Response, Status, Streaming};

use super::{
    FakeCluster,
    services::{Answer, Rows, not_found},
};

/// The transfers and copies of a [`FakeCluster`].
#[derive(Debug, Default)]
#[non_exhaustive]
pub struct TransferTables {
    /// Transfers.
    pub transfers: Vec<pb::VolumeTransfer>,
    /// Copies.
    pub copies: Vec<pb::VolumeCopy>,
    /// The trash.
    pub trash: Vec<pb::VolumeCopy>,
    /// The error of every request for the trash. A cluster with a node before 0.1.3 responds with
    /// `version_mismatch`.
    pub trash_refusal: Option<ApiError>,
    /// Backups, the oldest first. Every backup and restore reports the last one.
    pub backups: Vec<pb::VolumeBackup>,
    /// The gaps in the protection of volumes.
    pub gaps: Vec<pb::ProtectionGap>,
    /// What the loss of hosts would cost. Without it, no volume is at risk.
    pub exposure: Option<pb::Exposure>,
    /// The content of volumes as tar archives or dumps, by id.
    pub archives: BTreeMap<String, Vec<u8>>,
    /// Leaves new transfers queued, until the test sets their phase or they are cancelled. Their
    /// effect on the other tables is still immediate.
    pub holds_transfers: bool,
    /// Errors for the next attempts to follow a transfer, in order.
    pub watch_refusals: VecDeque<ApiError>,
}

impl FakeCluster {
    /// Reads or changes the transfers, the copies and the content of volumes. Waits for transfers
    /// receive the change.
    pub fn edit_transfers<T>(&self, change: impl FnOnce(&mut TransferTables) -> T) -> T {
        let value = change(&mut self.transfers.lock_anyway());
        self.transfer_changes.send_replace(());
        value
    }

    fn start_transfer(
        &self,
        request: &pb::StartTransfersRequest,
        volume: &mut pb::VolumeSummary,
    ) -> pb::VolumeTransfer {
        let mut tables = self.transfers.lock_anyway();
        let transfer = plan_transfer(&tables, request, volume);
        if request.dry_run {
            return transfer;
        }

        if let Some(destination) = &request.destination
            && let Some(content) = tables.archives.get(&volume.id).cloned()
        {
            tables.archives.insert(destination.clone(), content);
        }
        if request.kind == TransferKind::Move.as_str() {
            volume.node.clone_from(&transfer.to);
        }

        let mut stored = transfer.clone();
        if !tables.holds_transfers {
            stored.phase = TransferPhase::Done.to_string();
        }
        tables.transfers.push(stored);
        transfer
    }
}

fn plan_transfer(
    tables: &TransferTables,
    request: &pb::StartTransfersRequest,
    volume: &pb::VolumeSummary,
) -> pb::VolumeTransfer {
    let kind = TransferKind::from_name(&request.kind);
    let source = pb::VolumeRef {
        id: volume.id.clone(),
        name: volume.name.clone(),
        deployment: volume.deployment.clone(),
    };
    let to = match (&request.to, kind) {
        (Some(to), _) => to.clone(),
        (None, Some(TransferKind::Move)) => "other".to_owned(),
        (None, _) => volume.node.clone(),
    };
    let backup = match kind {
        Some(TransferKind::Backup | TransferKind::Restore) => tables.backups.last().cloned(),
        _ => None,
    };

    pb::VolumeTransfer {
        id: format!("{:012x}", tables.transfers.len() + 1),
        kind: request.kind.clone(),
        phase: TransferPhase::Queued.to_string(),
        from: volume.node.clone(),
        to,
        destination: request.destination.clone().map(|id| pb::VolumeRef { id, ..source.clone() }),
        volumes: vec![source],
        backup,
        consistency: CopyConsistency::default().to_string(),
        total_bytes: volume.size_bytes.unwrap_or_default(),
        ..Default::default()
    }
}

/// Fails the running transfers that have this id, or a volume with this id.
fn cancel_transfers(tables: &mut TransferTables, id: &str) {
    for transfer in &mut tables.transfers {
        let is_meant = transfer.id == id || transfer.volumes.iter().any(|volume| volume.id == id);
        let phase = TransferPhase::from_name(&transfer.phase);
        let has_ended = matches!(phase, Some(TransferPhase::Done | TransferPhase::Failed));

        if is_meant && !has_ended {
            transfer.phase = TransferPhase::Failed.to_string();
            transfer.reason = Some("cancelled".to_owned());
        }
    }
}

#[tonic::async_trait]
impl TransferProgress for FakeCluster {
    type WatchStream = Rows<pb::VolumeTransfer>;

    /// It is a part of waiting, so it is not recorded as a call.
    async fn watch(&self, r: Request<pb::WatchTransferRequest>) -> Answer<Self::WatchStream> {
        if let Some(error) = self.edit_transfers(|t| t.watch_refusals.pop_front()) {
            return Err(error.into());
        }

        let id = r.into_inner().id;
        let fake = self.clone();
        let updates = WatchStream::new(self.transfer_changes.subscribe()).map(move |()| {
            let tables = fake.transfers.lock_anyway();
            tables.transfers.iter().find(|transfer| transfer.id == id).cloned().ok_or_else(|| {
                let message = format!("there is no transfer {id}");
                Status::from(ApiError::from_subcode(ErrorSubcode::TransferNotFound, message))
            })
        });
        Ok(Response::new(updates.boxed()))
    }
}

#[tonic::async_trait]
impl VolumeTransfers for FakeCluster {
    type DownloadStream = Rows<pb::VolumeChunk>;
    type DownloadDumpStream = Rows<pb::VolumeChunk>;

    async fn start(
        &self,
        r: Request<pb::StartTransfersRequest>,
    ) -> Answer<pb::StartTransfersResponse> {
        let request = r.get_ref();
        let id = r.get_ref().volume.as_deref();
        self.answer(&r, format!("{} {}", request.kind, id.unwrap_or("volumes")), |t| {
            let chosen = t.volumes.iter_mut().filter(|v| {
                id.is_none_or(|id| id == v.id)
                    && request.from.as_ref().is_none_or(|from| *from == v.node)
            });
            let transfers: Vec<_> =
                chosen.map(|volume| self.start_transfer(request, volume)).collect();
            match id.filter(|_| transfers.is_empty()) {
                Some(id) => Err(not_found(ErrorCode::VolumeNotFound, &format!("volume {id}"))),
                None => Ok(pb::StartTransfersResponse { transfers }),
            }
        })
    }

    /// Other commands only add a remark with it, so it is not recorded as a call.
    async fn list(
        &self,
        _: Request<pb::ListTransfersRequest>,
    ) -> Answer<pb::ListTransfersResponse> {
        self.edit_transfers(|t| {
            Ok(Response::new(pb::ListTransfersResponse {
                transfers: t.transfers.clone(),
                copies: t.copies.clone(),
                gaps: t.gaps.clone(),
            }))
        })
    }

    async fn list_backups(
        &self,
        r: Request<pb::ListVolumeBackupsRequest>,
    ) -> Answer<pb::ListVolumeBackupsResponse> {
        let mut backups = self.edit_transfers(|t| t.backups.clone());
        if let Some(id) = &r.get_ref().volume {
            backups.retain(|b| b.volumes.iter().flat_map(|v| &v.volume).any(|v| v.id == *id));
        }

        self.answer(&r, "list backups".to_owned(), |tables| {
            // The name of a deployment is not a volume's.
            if let Some(name) = &r.get_ref().volume
                && tables.volumes.iter().any(|volume| volume.deployment == *name)
                && tables.volumes.iter().all(|volume| volume.name != *name)
            {
                return Err(ApiError::new(
                    ErrorCode::VolumeNotFound,
                    format!("there is no volume {name}"),
                ));
            }
            Ok(pb::ListVolumeBackupsResponse { backups, problems: Vec::new() })
        })
    }

    async fn download_dump(
        &self,
        r: Request<pb::DownloadDumpRequest>,
    ) -> Answer<Self::DownloadDumpStream> {
        self.download(
            r.map(|r| pb::DownloadVolumeRequest { volume: r.volume, copy: String::new() }),
        )
        .await
    }

    async fn test_targets(
        &self,
        r: Request<pb::TestTargetsRequest>,
    ) -> Answer<pb::TestTargetsResponse> {
        self.answer(&r, "test targets".to_owned(), |_| {
            Ok(pb::TestTargetsResponse { targets: vec!["/var/lib/jaco-backups".to_owned()] })
        })
    }

    async fn cancel(
        &self,
        r: Request<pb::CancelTransferRequest>,
    ) -> Answer<pb::CancelTransferResponse> {
        self.answer(&r, format!("cancel transfer {}", r.get_ref().id), |_| {
            self.edit_transfers(|tables| cancel_transfers(tables, &r.get_ref().id));
            Ok(pb::CancelTransferResponse {})
        })
    }

    async fn download(
        &self,
        r: Request<pb::DownloadVolumeRequest>,
    ) -> Answer<Self::DownloadStream> {
        let archive = self
            .edit_transfers(|t| t.archives.get(&r.get_ref().volume).cloned())
            .unwrap_or_default();
        let chunks: Vec<_> = archive
            .chunks(64 << 10)
            .chain([&[][..]])
            .map(|data| Ok(pb::VolumeChunk { data: data.to_vec().into() }))
            .collect();
        self.answer(&r, format!("download {}", r.get_ref().volume), |_| {
            Ok(futures::stream::iter(chunks).boxed())
        })
    }

    async fn upload(
        &self,
        r: Request<Streaming<pb::VolumeChunk>>,
    ) -> Answer<pb::UploadVolumeResponse> {
        let mut chunks = r.into_inner().map_ok(|chunk| chunk.data.to_vec());
        let id = chunks.try_next().await?.unwrap_or_default();
        let archive = chunks.try_concat().await?;
        self.edit_transfers(|t| {
            let volume = t
                .transfers
                .iter()
                .find(|transfer| transfer.id.as_bytes() == id)
                .and_then(|transfer| transfer.volumes.first());
            t.archives.extend(volume.map(|volume| (volume.id.clone(), archive)));
        });
        Ok(Response::new(pb::UploadVolumeResponse {}))
    }
}
