//! Backups of the fake cluster, which are any bytes.

pub(super) mod schedule;

use jaco_model::pb::*;
use tonic::Request;

use super::{
    FakeCluster, Tables,
    services::{Answer, Rows},
};

#[tonic::async_trait]
impl backups_server::Backups for FakeCluster {
    type TakeStream = Rows<BackupPiece>;

    async fn take(&self, r: Request<BackupRequest>) -> Answer<Self::TakeStream> {
        let BackupRequest { recipients, stale } = r.get_ref();
        let call = format!("backup {recipients:?} {stale}");
        self.answer(&r, call, |_| Ok(()))?;
        let mut sent = false;
        // With `Tables::stays`, the archive has no end until the stream is cut.
        let fresh = move |t: &Tables, _: &BackupPiece| {
            let archive: &[u8] = if sent { &[] } else { &t.backup };
            sent = true;
            let piece = |bytes: &[u8]| BackupPiece { data: bytes.to_vec().into() };
            archive.chunks(1000).map(piece).collect()
        };
        Ok(self.stream_items(true, fresh))
    }
}
