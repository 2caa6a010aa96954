//! Measures the disks of the Docker engine. A result is `None` if this process does not see their directories.

use std::path::PathBuf;

use rustix::fs::statvfs;
use tokio::task::spawn_blocking;

use super::DockerRuntime;
use crate::container::{DiskSpace, RuntimeError};

impl DockerRuntime {
    /// Returns the space of the fullest disk with images.
    pub(super) async fn measure_image_disk(&self) -> Result<Option<DiskSpace>, RuntimeError> {
        let directories = self.session().await?.config.image_directories;
        Ok(measure_fullest(directories).await)
    }

    pub(super) async fn measure_volume_disk(&self) -> Result<Option<DiskSpace>, RuntimeError> {
        let directory = self.session().await?.config.volume_directory;
        Ok(measure_fullest(Vec::from_iter(directory)).await)
    }
}

async fn measure_fullest(directories: Vec<PathBuf>) -> Option<DiskSpace> {
    let measuring = spawn_blocking(move || {
        let disks = directories.iter().filter_map(|directory| statvfs(directory).ok());
        let spaces = disks.map(|disk| DiskSpace {
            used_bytes: disk.f_blocks.saturating_sub(disk.f_bfree).saturating_mul(disk.f_frsize),
            available_bytes: disk.f_bavail.saturating_mul(disk.f_frsize),
        });
        spaces.max_by_key(|space| space.used_permille())
    });
    measuring.await.unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn the_fullest_disk_counts_and_a_missing_directory_does_not() {
        let scratch = tempfile::tempdir().unwrap();
        let directories = vec![scratch.path().to_owned(), "/nonexistent".into()];
        let found = measure_fullest(directories).await.unwrap();
        assert!(found.used_bytes + found.available_bytes > 0, "{found:?}");
        assert_eq!(measure_fullest(vec!["/nonexistent".into()]).await, None);
    }
}
