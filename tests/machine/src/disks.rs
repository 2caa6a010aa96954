//! Mounts disks that a test can fill.

use std::{
    path::{Path, PathBuf},
    process::{Command, Stdio},
};

/// A small file system in memory, which is unmounted when this value is dropped.
#[derive(Debug)]
pub struct SmallDisk(PathBuf);

impl SmallDisk {
    /// Mounts a disk of this size on a directory. Returns `None`, and says that the test is skipped,
    /// if this machine does not allow it.
    #[must_use]
    pub fn mount(directory: &Path, kibibytes: u32) -> Option<Self> {
        Self::mount_with(directory, &format!("size={kibibytes}k"))
    }

    /// Works like [`mount`](Self::mount), for a disk that has room for this number of files.
    #[must_use]
    pub fn mount_with_inodes(directory: &Path, inodes: u32) -> Option<Self> {
        Self::mount_with(directory, &format!("size=64m,nr_inodes={inodes}"))
    }

    fn mount_with(directory: &Path, options: &str) -> Option<Self> {
        let mounted = Command::new("mount")
            .args(["-t", "tmpfs", "-o", options, "jaco-test"])
            .arg(directory)
            .stderr(Stdio::null())
            .status();
        if mounted.is_ok_and(|status| status.success()) {
            return Some(Self(directory.to_owned()));
        }

        println!("SKIPPED: a small tmpfs cannot be mounted here");
        None
    }
}

impl Drop for SmallDisk {
    fn drop(&mut self) {
        // A test that has failed must report its own error.
        let _ = Command::new("umount").arg("-l").arg(&self.0).status();
    }
}
