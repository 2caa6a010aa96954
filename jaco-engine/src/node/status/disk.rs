//! Watches the free space of the data directory, so that a node says that its disk is full before
//! its log cannot be written.

use std::{path::PathBuf, time::Duration};

use jaco_api::sync::replace_if_different;
use tokio::sync::watch;

/// Time between two measurements.
const POLL_INTERVAL: Duration = Duration::from_secs(1);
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
