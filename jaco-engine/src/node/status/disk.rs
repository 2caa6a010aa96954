//! Watches the disks of a node, so that it reports a fault before its log or a volume cannot be
//! written. The image cleaner watches the free space for images.

use std::{path::PathBuf, sync::Arc, time::Duration};

use jaco_model::{
    model::{DiskFault, DiskFaultKind, NodeDisk},
    sync::replace_if_different,
};
use jaco_runtime::{ContainerRuntime, reconcile::EngineStatus};
use rustix::fs::StatVfs;
use tokio::sync::watch;

/// Time between two measurements.
const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// Time between two measurements of the disk of the volumes. Each needs a blocking thread.
const VOLUME_POLL_INTERVAL: Duration = Duration::from_secs(2);
/// The other faults of the engine's disks are looked for less often, because that reads all mounts.
const POLLS_PER_EXAMINATION: u64 = 5;
/// Free space that is enough on a disk of any size. A small disk needs a twentieth of its size.
const ENOUGH_BYTES: u64 = 256 << 20;
/// The same for its inodes.
const ENOUGH_INODES: u64 = 1000;

/// Publishes the fault of the disk of the data directory, until nobody reads that.
pub(crate) async fn watch_data_disk(directory: PathBuf, fault: watch::Sender<Option<DiskFault>>) {
    while !fault.is_closed() {
        if let Ok(status) = rustix::fs::statvfs(&directory) {
            let found = find_shortage(&status).map(|kind| DiskFault { disk: NodeDisk::Data, kind });
            publish(&fault, found);
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

/// Returns what a disk is short of. Some file systems report no size, or no inodes at all.
fn find_shortage(status: &StatVfs) -> Option<DiskFaultKind> {
    let free_bytes = status.f_bavail.saturating_mul(status.f_frsize);
    let total_bytes = status.f_blocks.saturating_mul(status.f_frsize);

    if free_bytes < ENOUGH_BYTES.min(total_bytes / 20) {
        Some(DiskFaultKind::Full)
    } else if status.f_favail < ENOUGH_INODES.min(status.f_files / 20) {
        Some(DiskFaultKind::OutOfInodes)
    } else {
        None
    }
}

/// Publishes a fault of the engine's disks. What the engine cannot tell stays as it was.
pub(crate) async fn watch_engine_disks(
    runtime: Arc<dyn ContainerRuntime>,
    mut engine: watch::Receiver<EngineStatus>,
    fault: watch::Sender<Option<DiskFault>>,
) {
    let mut are_volumes_full = false;
    let mut other_fault = None;

    for round in 0_u64.. {
        if engine.wait_for(|status| matches!(status, EngineStatus::Up(_))).await.is_err() {
            return;
        }

        if let Ok(Some(space)) = runtime.volume_disk().await {
            are_volumes_full = space.is_full(are_volumes_full);
        }
        if round.is_multiple_of(POLLS_PER_EXAMINATION) {
            other_fault = runtime.disk_fault(other_fault).await.unwrap_or(other_fault);
        }

        let full_volumes = DiskFault { disk: NodeDisk::Volumes, kind: DiskFaultKind::Full };
        let found = match other_fault {
            Some(DiskFault { kind: DiskFaultKind::Failed, .. }) => other_fault,
            // XFS also runs out of inodes when it is full.
            _ if are_volumes_full => Some(full_volumes),
            _ => other_fault,
        };
        publish(&fault, found);
        tokio::time::sleep(VOLUME_POLL_INTERVAL).await;
    }
}

fn publish(fault: &watch::Sender<Option<DiskFault>>, found: Option<DiskFault>) {
    let previous = *fault.borrow();
    if !fault.send_if_modified(|known| replace_if_different(known, found)) {
        return;
    }

    if let Some(found) = found {
        tracing::warn!("{found}");
    } else if let Some(previous) = previous {
        tracing::info!("{} is usable again", previous.disk);
    }
}
