//! Measures the disk space of a tree that containers control, like `du -x`.

use std::{collections::BTreeSet, fs, os::unix::fs::MetadataExt as _, path::Path, time::Instant};

use super::{archive::MAX_DEPTH, handle::DirectoryHandle};

/// Size of the blocks that `stat` counts.
const BLOCK_BYTES: u64 = 512;

/// Returns the disk usage of a file or directory in bytes. Returns `None` for a link, after an
/// error and at the deadline.
pub(super) fn measure(path: &Path, deadline: Instant) -> Option<u64> {
    // A trailing slash would make the kernel follow a link.
    let path: std::path::PathBuf = path.components().collect();
    let root = fs::symlink_metadata(&path).ok().filter(|found| !found.is_symlink())?;

    let mut blocks = root.blocks();
    let mut linked_inodes = BTreeSet::new();
    let mut open = Vec::new();
    if root.is_dir() {
        let directory = DirectoryHandle::open(&path).ok()?;
        open.push((directory.list().ok()?, directory));
    }

    while let Some((names, directory)) = open.last_mut() {
        let Some(name) = names.next().transpose().ok()? else {
            open.pop();
            continue;
        };
        if Instant::now() >= deadline {
            return None;
        }

        let found = directory.stat(&name).ok()?.filter(|found| found.dev() == root.dev());
        let Some(found) = found else { continue };

        // A file with several hard links counts once.
        if found.is_dir() || found.nlink() == 1 || linked_inodes.insert(found.ino()) {
            blocks += found.blocks();
        }
        if found.is_dir()
            && let Some(below) = directory.open_directory(name.as_ref()).ok()?
        {
            open.push((below.list().ok()?, below));
        }
        if open.len() > MAX_DEPTH {
            return None;
        }
    }
    Some(blocks * BLOCK_BYTES)
}
