//! Measures trees and free disk space.

use std::{
    io,
    os::unix::fs::MetadataExt as _,
    path::Path,
    time::{Duration, Instant},
};

use crate::{
    error::Result,
    walk::{Roots, TreeWalk},
};

/// Copies leave a twentieth of a disk free, up to this amount.
const MAX_RESERVED_BYTES: u64 = 1 << 30;
/// The unit in which `stat` reports allocated space.
const STAT_BLOCK_BYTES: u64 = 512;
/// Databases write their tables at least this often.
const ACTIVITY_WINDOW: Duration = Duration::from_secs(600);

/// The size of trees.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct TreeSize {
    /// The number of files of all kinds.
    pub files: u64,
    /// The size of the files without their holes.
    pub bytes: u64,
    /// The part of `bytes` in files that were written within the last ten minutes.
    pub active_bytes: u64,
    /// True if the time limit has expired, so that the figures are lower bounds.
    pub is_partial: bool,
}

/// Measures trees for at most `limit`. Temporary files go to `scratch`.
///
/// # Errors
/// Fails if a file cannot be read.
pub fn measure(roots: Roots, scratch: &Path, limit: Duration) -> Result<TreeSize> {
    let mut size = TreeSize::default();
    let began = Instant::now();
    for found in TreeWalk::new(roots, scratch) {
        if began.elapsed() > limit {
            return Ok(TreeSize { is_partial: true, ..size });
        }

        size.files += 1;
        let Some(file) = found?.content else { continue };

        let status = file.metadata()?;
        let bytes = status.len().min(status.blocks() * STAT_BLOCK_BYTES);
        size.bytes += bytes;

        // A modification time in the future counts as recent.
        let age = status.modified()?.elapsed().unwrap_or_default();
        if age < ACTIVITY_WINDOW {
            size.active_bytes += bytes;
        }
    }
    Ok(size)
}

/// Returns the free space that copies may take on the disk with this path.
///
/// # Errors
/// Fails if the path does not exist.
pub fn usable_bytes(path: &Path) -> io::Result<u64> {
    let DiskSpace { free, reserved } = DiskSpace::measure(path)?;
    Ok(free.saturating_sub(reserved))
}

/// Returns whether the disk with this path is about to run out of [usable](usable_bytes) space.
///
/// # Errors
/// Fails if the path does not exist.
#[doc(hidden)]
pub fn is_short_of_space(path: &Path) -> io::Result<bool> {
    let DiskSpace { free, reserved } = DiskSpace::measure(path)?;
    Ok(free < 2 * reserved)
}

struct DiskSpace {
    free: u64,
    /// The bytes that copies leave to the applications.
    reserved: u64,
}

impl DiskSpace {
    fn measure(path: &Path) -> io::Result<Self> {
        let disk = rustix::fs::statvfs(path)?;
        let free = disk.f_bavail.saturating_mul(disk.f_frsize);
        let total = disk.f_blocks.saturating_mul(disk.f_frsize);
        Ok(Self { free, reserved: MAX_RESERVED_BYTES.min(total / 20) })
    }
}

/// Fails unless the disk with this path has more than `bytes` of usable space.
pub(crate) fn require_space(path: &Path, bytes: u64) -> io::Result<()> {
    if usable_bytes(path)? <= bytes {
        return Err(io::Error::new(io::ErrorKind::StorageFull, "the disk is almost full"));
    }
    Ok(())
}
