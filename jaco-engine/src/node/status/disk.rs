//! Watches the free space of the data directory and of the volumes, so that a node says that a disk
//! is full before it cannot be written.

use std::{path::PathBuf, sync::Arc, time::Duration};

use jaco_api::sync::replace_if_different;
use jaco_runtime::{ContainerRuntime, reconcile::EngineStatus};
use tokio::sync::watch;

/// Time between two measurements.
const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// Time between two measurements of the disk of the volumes. Each needs a blocking thread.
const VOLUME_POLL_INTERVAL: Duration = Duration::from_secs(2);
/// Free space that is enough on a disk of any size. A small disk needs a twentieth of its size.
const ENOUGH_BYTES: u64 = 256 << 20;

/// Publishes whether the disk of a directory is nearly full, until nobody reads that.
pub(crate) async fn watch_data_disk(directory: PathBuf, is_full: watch::Sender<bool>) {
    while !is_full.is_closed() {
        if let Ok(disk) = rustix::fs::statvfs(&directory) {
            let free = disk.f_bavail.saturating_mul(disk.f_frsize);
            let total = disk.f_blocks.saturating_mul(disk.f_frsize);
            // Some file systems report no size at all.
            let now = free < ENOUGH_BYTES.min(total / 20);
            is_full.send_if_modified(|known| replace_if_different(known, now));
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

/// Publishes whether the disk of the volumes is nearly full. The images may be on another disk.
pub(crate) async fn watch_volume_disk(
    runtime: Arc<dyn ContainerRuntime>,
    mut engine: watch::Receiver<EngineStatus>,
    is_full: watch::Sender<bool>,
) {
    while engine.wait_for(|status| matches!(status, EngineStatus::Up(_))).await.is_ok() {
        if let Ok(Some(space)) = runtime.volume_disk().await {
            let now = space.is_full(*is_full.borrow());
            if is_full.send_if_modified(|known| replace_if_different(known, now)) {
                if now {
                    tracing::warn!(?space, "less than 5% of the disk of the volumes is free");
                } else {
                    tracing::info!(?space, "the disk of the volumes has space again");
                }
            }
        }
        tokio::time::sleep(VOLUME_POLL_INTERVAL).await;
    }
}
