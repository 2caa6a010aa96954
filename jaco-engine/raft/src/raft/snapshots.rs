//! Stores snapshots of the state, one at a time.
//!
//! In: complete snapshots that openraft has built or received. Out: the newest of them, durable. A disk that cannot take
//! or return one now is tried again, because openraft ends with the first error: the log is kept until then, so nothing is
//! lost.

use std::{
    sync::{Arc, Mutex},
    time::Duration,
};

use jaco_model::sync::LockExt as _;

use super::{
    error::RaftError,
    format,
    storage::{RaftStorage, StorageError, StoredSnapshot, run_blocking},
    types::{LogId, Snapshot},
};
use crate::retry::Backoff;

/// First and longest delay between two attempts to write or read a snapshot.
const RETRY_DELAYS: (Duration, Duration) = (Duration::from_millis(500), Duration::from_secs(30));

/// Writes snapshots to the storage. Clones share it.
#[derive(Clone)]
pub(super) struct SnapshotStore {
    storage: Arc<dyn RaftStorage>,
    /// Last entry in the stored snapshot.
    newest: Arc<Mutex<Option<LogId>>>,
}

impl SnapshotStore {
    /// Creates the store. `newest` is the last entry in the snapshot that the storage has.
    pub(super) fn new(storage: Arc<dyn RaftStorage>, newest: Option<LogId>) -> Self {
        Self { storage, newest: Arc::new(Mutex::new(newest)) }
    }

    /// Stores a snapshot unless a newer one is stored. Tries again after errors for which `retries` returns true.
    pub(super) async fn save(
        &self,
        snapshot: &Snapshot,
        retries: fn(&StorageError) -> bool,
    ) -> Result<(), RaftError> {
        let last = snapshot.meta.last_log_id;
        let meta = format::write_meta(&snapshot.meta);
        let stored = StoredSnapshot { meta, data: snapshot.snapshot.clone() };
        let newest = self.newest.clone();
        let save = move |storage: &dyn RaftStorage| {
            let mut newest = newest.lock_anyway();
            if *newest <= last {
                storage.save_snapshot(stored.clone())?;
                *newest = last;
            }
            Ok(())
        };
        self.repeat("write", retries, save).await
    }

    /// Reads the newest snapshot. Tries again while too many files are open.
    pub(super) async fn load(&self) -> Result<Option<StoredSnapshot>, RaftError> {
        self.repeat("read", StorageError::passes, |storage| storage.snapshot()).await
    }

    /// Repeats an operation until it succeeds, or fails with an error for which `retries` returns false.
    async fn repeat<T: Send + 'static>(
        &self,
        operation: &'static str,
        retries: fn(&StorageError) -> bool,
        work: impl Fn(&dyn RaftStorage) -> Result<T, StorageError> + Clone + Send + 'static,
    ) -> Result<T, RaftError> {
        let mut delays = Backoff::new(RETRY_DELAYS.0, RETRY_DELAYS.1);
        loop {
            let done = run_blocking(self.storage.clone(), work.clone()).await;
            match done.map_err(|e| RaftError::Stopped(e.into()))? {
                Ok(done) => return Ok(done),
                Err(error) if retries(&error) => {
                    tracing::warn!(
                        error = &error as &dyn std::error::Error,
                        "cannot {operation} a snapshot of the state, trying again"
                    );
                    tokio::time::sleep(delays.pause()).await;
                }
                Err(error) => return Err(Arc::new(error).into()),
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;

    use super::*;
    use crate::{raft::types::SnapshotMeta, testing::SimulatedDisk};

    #[tokio::test(start_paused = true)]
    async fn a_snapshot_is_read_as_soon_as_files_can_be_opened_again() {
        let dir = tempfile::tempdir().unwrap();
        let disk = SimulatedDisk::seeded(1);
        let storage = Arc::new(disk.open(dir.path()).unwrap());
        let meta = Bytes::from_static(b"meta");
        let data = Bytes::from_static(b"state");
        let stored = StoredSnapshot { meta, data };
        storage.save_snapshot(stored.clone()).unwrap();
        let store = SnapshotStore::new(storage, None);
        disk.set_out_of_files(true);
        let reading = tokio::spawn(async move { store.load().await });
        tokio::time::sleep(Duration::from_secs(60)).await;
        assert!(!reading.is_finished());
        disk.set_out_of_files(false);
        assert_eq!(reading.await.unwrap().unwrap(), Some(stored));
    }

    #[tokio::test(start_paused = true)]
    async fn a_snapshot_of_the_leader_is_stored_as_soon_as_there_is_space() {
        let dir = tempfile::tempdir().unwrap();
        let disk = SimulatedDisk::seeded(1);
        let storage = Arc::new(disk.open(dir.path()).unwrap());
        let store = SnapshotStore::new(storage.clone(), None);
        let meta = SnapshotMeta::default();
        let snapshot = Bytes::from_static(b"state");
        let received = Snapshot { meta, snapshot: snapshot.clone() };
        disk.set_full(true);
        let saving = tokio::spawn(async move { store.save(&received, StorageError::passes).await });
        tokio::time::sleep(Duration::from_secs(60)).await;
        assert!(!saving.is_finished());
        disk.set_full(false);
        saving.await.unwrap().unwrap();
        assert_eq!(storage.snapshot().unwrap().unwrap().data, snapshot);
    }
}
