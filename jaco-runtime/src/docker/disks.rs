//! Measures the disks of the Docker engine. A result is `None` if this process does not see their directories.
//!
//! Nothing here writes, so an idle disk can spin down.

use std::{
    fs,
    path::{Path, PathBuf},
};

use jaco_model::model::{DiskFault, DiskFaultKind, NodeDisk};
use rustix::{
    fs::{AtFlags, CWD, StatxFlags, getxattr, statvfs, statx},
    io::Errno,
};
use tokio::task::spawn_blocking;

use super::DockerRuntime;
use crate::container::{DiskSpace, RuntimeError};

/// The free percentage of the inodes below which a disk is short of them, and that at which it no longer is.
const MIN_INODE_PERCENT: (u64, u64) = (5, 7);
/// A disk with more inodes needs no more free ones than a disk with this number.
const MAX_COUNTED_INODES: u64 = 2_000_000;
/// The options of a file system that accepts no writes. ext4 has the second after an error.
const READ_ONLY_OPTIONS: [&str; 2] = ["ro", "emergency_ro"];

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

    pub(super) async fn examine_disks(
        &self,
        known: Option<DiskFault>,
    ) -> Result<Option<DiskFault>, RuntimeError> {
        let config = self.session().await?.config;
        let of_images = config.image_directories.into_iter().map(|path| (NodeDisk::Images, path));
        let of_volumes = config.volume_directory.map(|path| (NodeDisk::Volumes, path));

        let examining = spawn_blocking(move || find_fault(of_images.chain(of_volumes), known));
        Ok(examining.await.unwrap_or(known))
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

/// Returns the fault of the first directory that has one.
fn find_fault(
    directories: impl Iterator<Item = (NodeDisk, PathBuf)>,
    known: Option<DiskFault>,
) -> Option<DiskFault> {
    // Without `/proc`, a read-only file system goes unnoticed.
    let mountinfo = fs::read("/proc/self/mountinfo").unwrap_or_default();
    let mountinfo = String::from_utf8_lossy(&mountinfo);

    for (disk, directory) in directories {
        let is_read_only = find_mount_id(&directory).is_some_and(|id| is_read_only(&mountinfo, id));
        if is_read_only || is_shut_down(&directory) {
            return Some(DiskFault { disk, kind: DiskFaultKind::Failed });
        }

        let shortage = DiskFault { disk, kind: DiskFaultKind::OutOfInodes };
        let Ok(status) = statvfs(&directory) else { continue };
        if status.f_favail < count_needed_inodes(status.f_files, known == Some(shortage)) {
            return Some(shortage);
        }
    }
    None
}

/// Returns the inodes that must be free. A disk that `was_short` needs more, so that the answer does not flap.
/// File systems without a limit report a total of zero.
fn count_needed_inodes(total: u64, was_short: bool) -> u64 {
    let percent = if was_short { MIN_INODE_PERCENT.1 } else { MIN_INODE_PERCENT.0 };
    total.min(MAX_COUNTED_INODES) * percent / 100
}

/// Returns whether ext4 or XFS has stopped after an error. Both then still report their free space, but refuse to
/// look for any attribute.
fn is_shut_down(directory: &Path) -> bool {
    getxattr(directory, "user.jaco", &mut [0_u8; 0][..]) == Err(Errno::IO)
}

/// Returns the id of the mount that has a directory. Linux has it since 5.8.
fn find_mount_id(directory: &Path) -> Option<u64> {
    let status = statx(CWD, directory, AtFlags::empty(), StatxFlags::MNT_ID).ok()?;
    let fields = StatxFlags::from_bits_retain(status.stx_mask);
    fields.contains(StatxFlags::MNT_ID).then_some(status.stx_mnt_id)
}

/// Returns whether the file system of a mount is read-only. The options of the mount itself do not count, because
/// the sandbox of the daemon may restrict a directory to which the engine can write.
fn is_read_only(mountinfo: &str, mount_id: u64) -> bool {
    let prefix = format!("{mount_id} ");
    let line = mountinfo.lines().find(|line| line.starts_with(&prefix));
    let options = line.and_then(|line| line.rsplit(' ').next()).unwrap_or_default();
    options.split(',').any(|option| READ_ONLY_OPTIONS.contains(&option))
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

    #[test]
    fn a_sound_disk_and_a_missing_directory_have_no_fault() {
        let scratch = tempfile::tempdir().unwrap();
        let directories = [scratch.path().to_owned(), "/nonexistent".into()];
        let directories = directories.into_iter().map(|path| (NodeDisk::Images, path));
        assert_eq!(find_fault(directories, None), None);
    }

    #[test]
    fn only_the_options_of_the_file_system_make_it_read_only() {
        let mountinfo = "\
            1 0 8:1 / / rw - ext4 /dev/sda1 rw,errors=remount-ro\n\
            12 1 8:1 /home /home ro,nosuid - ext4 /dev/sda1 rw,errors=remount-ro\n\
            123 1 8:2 / /a rw shared:3 - btrfs /dev/sda2 ro,subvol=/\n\
            2 1 8:3 / /b rw - ext4 /dev/sda3 rw,abort,emergency_ro\n";

        let verdicts = [1, 12, 123, 2, 3].map(|id| is_read_only(mountinfo, id));
        assert_eq!(verdicts, [false, false, true, true, false]);
    }

    #[test]
    fn a_disk_needs_a_twentieth_of_its_inodes_up_to_a_limit() {
        let needed = [0, 2_000, 60_000_000].map(|total| count_needed_inodes(total, false));
        assert_eq!(needed, [0, 100, 100_000]);
        assert_eq!(count_needed_inodes(2_000, true), 140);
    }
}
