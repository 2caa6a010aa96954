//! Transfers of the fake cluster. They succeed immediately.

use std::collections::BTreeMap;

use futures::{StreamExt as _, TryStreamExt as _};
use jaco_api::{
    error::ErrorCode,
    model::{CopyConsistency, TransferKind, TransferPhase},
    pb::{self, volume_transfers_server::VolumeTransfers},
    sync::LockExt as _,
};
use tonic::{Request, Response, Streaming};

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
    /// Backups, the oldest first. Every backup and restore reports the last one.
    pub backups: Vec<pb::VolumeBackup>,
    /// The gaps in the protection of volumes.
    pub gaps: Vec<pb::ProtectionGap>,
    /// The content of volumes as tar archives or dumps, by id.
    pub archives: BTreeMap<String, Vec<u8>>,
}

impl FakeCluster {
    /// Reads or changes the transfers, the copies and the content of volumes.
    pub fn edit_transfers<T>(&self, change: impl FnOnce(&mut TransferTables) -> T) -> T {
        change(&mut self.transfers.lock_anyway())
    }

    fn transfer(
        &self,
        request: &pb::StartTransfersRequest,
        volume: &mut pb::VolumeSummary,
    ) -> pb::VolumeTransfer {
        let mut tables = self.transfers.lock_anyway();
        let is_move = request.kind == TransferKind::Move.as_str();
        let source = pb::VolumeRef {
            id: volume.id.clone(),
            name: volume.name.clone(),
            deployment: volume.deployment.clone(),
        };
        let transfer = pb::VolumeTransfer {
            id: format!("{:012x}", tables.transfers.len() + 1),
            kind: request.kind.clone(),
            phase: TransferPhase::Queued.to_string(),
            from: volume.node.clone(),
            to: request
                .to
                .clone()
                .unwrap_or_else(|| if is_move { "other" } else { &volume.node }.to_owned()),
            destination: request
                .destination
                .clone()
                .map(|id| pb::VolumeRef { id, ..source.clone() }),
            volumes: vec![source],
            backup: tables
                .backups
                .last()
                .cloned()
                .filter(|_| matches!(&*request.kind, "backup" | "restore")),
            consistency: CopyConsistency::default().to_string(),
            total_bytes: volume.size_bytes.unwrap_or_default(),
            ..Default::default()
        };
        if !request.dry_run {
            let cloned = request.destination.clone().zip(tables.archives.get(&volume.id).cloned());
            tables.archives.extend(cloned);
            tables.transfers.push(pb::VolumeTransfer {
                phase: TransferPhase::Done.to_string(),
                ..transfer.clone()
            });
            volume.node.clone_from(if is_move { &transfer.to } else { &transfer.from });
        }
        transfer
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
            let transfers: Vec<_> = chosen.map(|volume| self.transfer(request, volume)).collect();
            match id.filter(|_| transfers.is_empty()) {
                Some(id) => Err(not_found(ErrorCode::VolumeNotFound, &format!("volume {id}"))),
                None => Ok(pb::StartTransfersResponse { transfers }),
            }
        })
    }

    /// Waits poll this, so it is not recorded as a call.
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
        backups.retain(|b| {
            r.get_ref()
                .volume
                .iter()
                .all(|id| b.volumes.iter().flat_map(|v| &v.volume).any(|v| v.id == *id))
        });
        self.answer(&r, "list backups".to_owned(), |_| {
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
