//! Prepares the copy that a restore or a failover installs.

use std::{collections::BTreeMap, sync::Arc};

use jaco_model::model::transferred_volume_name;
use jaco_state::{command::TransferEvent, state::Transfer};
use jaco_volumes::{CopyError, Mirror, backup::DamagedFiles};

use super::{
    NodeTransfers,
    error::TransferError,
    files::FileWorker,
    restore_plan::{RestorePart, RestorePlan},
    store::name_roots,
};

/// A tar archive without entries.
const EMPTY_ARCHIVE: &[u8] = &[0; 1024];

/// Adds bytes to the progress of a transfer.
pub(super) type ByteCounter = Arc<dyn Fn(u64) + Send + Sync>;

impl NodeTransfers {
    /// Fills the copy of a restore from its backups, and returns the report.
    pub(super) async fn extract(
        &self,
        transfer: &Transfer,
        plan: &RestorePlan,
    ) -> Result<TransferEvent, TransferError> {
        // The worker stays open, because dropping it is what cancels the restore.
        let mirror = self.open_mirror(&transfer.copy).await?;
        let count: ByteCounter = Arc::new(self.progress.restart_count(&transfer.id));

        let mut left_out = Vec::new();
        for part in plan.parts.iter().filter(|part| !part.backup.is_dump) {
            let damaged = self.extract_files(part, &mirror, Arc::clone(&count)).await?;
            if damaged.count > 0 && !plan.is_partial {
                return Err(TransferError::fail(format!(
                    "the backup has damaged files: {damaged}; choose another with `--at`, or \
                     restore the rest with `--partial`"
                )));
            } else if damaged.count > 0 {
                left_out.push(damaged.to_string());
            }
        }
        for root in name_roots(&plan.emptied) {
            mirror.run(move |mirror| mirror.unpack(&root, EMPTY_ARCHIVE, None)).await?;
        }

        // A database may need the files of the other volumes to start.
        for part in plan.parts.iter().filter(|part| part.backup.is_dump) {
            Box::pin(self.load_dump(transfer, part, &mirror, Arc::clone(&count))).await?;
        }

        let warning = format!("damaged files were left out: {}", left_out.join(", "));
        Ok(TransferEvent::Extracted((!left_out.is_empty()).then_some(warning)))
    }

    async fn extract_files(
        &self,
        RestorePart { backup, volumes }: &RestorePart,
        mirror: &FileWorker<Mirror>,
        count: ByteCounter,
    ) -> Result<DamagedFiles, TransferError> {
        let mut roots = BTreeMap::new();
        for (stored, volume) in backup.volumes.iter().zip(volumes) {
            roots.insert(stored.path.clone(), transferred_volume_name(&volume.name));
        }

        // Dropping this worker cancels the requests to the store.
        let reader = self.open_repository(backup).await?;
        let repository = reader.run(|repository| Ok(repository.clone())).await?;
        let id = backup.id.clone();
        mirror
            .run(move |mirror| {
                let snapshot = repository.snapshot(&id)?;
                repository.restore(&snapshot, &roots, mirror, &*count)
            })
            .await
    }

    /// Returns the disk space that the volumes of a restore take. For a dump, that is a guess.
    pub(super) async fn measure_restore(&self, plan: &RestorePlan) -> Result<u64, TransferError> {
        let mut bytes = 0;
        for RestorePart { backup, .. } in &plan.parts {
            let id = backup.id.clone();
            let roots: Vec<_> = backup.volumes.iter().map(|stored| stored.path.clone()).collect();

            let repository = self.open_repository(backup).await?;
            let measuring = repository.run(move |repository| {
                repository.measure_restore(&repository.snapshot(&id)?, &roots)
            });
            bytes += if backup.is_dump { backup.bytes() } else { measuring.await? };
        }
        Ok(bytes)
    }

    /// Checks that an existing copy can be installed.
    pub(super) async fn check_copy(&self, transfer: &Transfer) -> Result<(), TransferError> {
        self.check_as_target(transfer).await?;
        self.check_disk().await?;

        if transfer.is_disposal() {
            return Ok(());
        }
        let roots = name_roots(
            &transfer.volumes[..transfer.volumes.len() - transfer.operation.emptied().len()],
        );
        let mirror = self.open_mirror(&transfer.copy).await?;
        mirror
            .run(move |mirror| {
                for root in &roots {
                    if !mirror.root(root)?.is_dir() {
                        return Err(CopyError::Incomplete);
                    }
                }
                Ok(())
            })
            .await
    }
}
