//! Measures trees and free disk space, and tests whether a disk accepts writes.

use std::{
    io::{self, Write as _},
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
/// The same for its inodes.
const MAX_RESERVED_INODES: u64 = 10_000;
/// The unit in which `stat` reports allocated space.
const STAT_BLOCK_BYTES: u64 = 512;
/// Databases write their tables at least this often.
const ACTIVITY_WINDOW: Duration = Duration::from_secs(600);

/// The number and the size of the files that test a disk. They exceed what it takes to turn a copy
/// into a volume.
const PROBE_FILES: usize = 16;
const PROBE_FILE_BYTES: usize = 64 << 10;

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

/// Writes a few temporary files into a directory. Free space does not show that this works: the disk
/// may be read-only, out of inodes or over its quota.
///
/// # Errors
/// Fails if a file cannot be created or written.
#[doc(hidden)]
pub fn probe_disk(directory: &Path) -> io::Result<()> {
    let content = vec![1; PROBE_FILE_BYTES];
    let mut files = Vec::new();
    for _ in 0..PROBE_FILES {
        // The system's error for a lack of inodes speaks of space.
        let explain = |error| require_inodes(directory).err().unwrap_or(error);
        let mut file = tempfile::tempfile_in(directory).map_err(explain)?;
        file.write_all(&content)?;
        // A file gives its space back when it is closed.
        files.push(file);
    }
    Ok(())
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

/// Fails unless the disk with this path has inodes to spare. Only copies need many, so a lack of them
/// does not keep a node from sending its volumes or from storing backups.
pub(crate) fn require_inodes(path: &Path) -> io::Result<()> {
    // File systems without a limit report a total of zero.
    let disk = rustix::fs::statvfs(path)?;
    if disk.f_favail < MAX_RESERVED_INODES.min(disk.f_files / 20) {
        return Err(io::Error::new(io::ErrorKind::StorageFull, "the disk is almost out of inodes"));
    }
    Ok(())
}
