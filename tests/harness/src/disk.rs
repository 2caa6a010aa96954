//! Provides file systems that lose unflushed data when their power is cut.
//!
//! A cut shuts the file system down without flushing its journal, as in the kernel's own crash
//! tests. Writes that have reached the device stay, so it acts like a drive without a write cache.

use std::{
    fs::{self, File},
    path::{Path, PathBuf},
    process::Command,
};

use crate::{HarnessError, Result, Run as _, Timeout, until};

/// The image is sparse.
const SIZE_BYTES: u64 = 16 << 30;

/// The format of a [`LoopDisk`].
#[derive(Debug, Clone, Copy)]
pub enum FileSystem {
    /// ext4, without the help that it gives to programs that forget `fsync`.
    Ext4,
    /// XFS, which has reflinks.
    Xfs,
}

/// A mounted image. Below the directory of a host, it is removed with the rig.
#[derive(Debug)]
pub struct LoopDisk {
    directory: PathBuf,
    image: PathBuf,
    format: FileSystem,
}

impl LoopDisk {
    /// Creates an image beside a directory, and mounts it in place of that directory.
    ///
    /// # Errors
    /// The machine lacks loop devices, the file system or its tools.
    pub fn create(directory: &Path, format: FileSystem) -> Result<Self> {
        fs::create_dir_all(directory).map_err(HarnessError::file("create", directory))?;
        let image = directory.with_extension("img");
        let created = File::create(&image).and_then(|file| file.set_len(SIZE_BYTES));
        created.map_err(HarnessError::file("create", &image))?;
        let program = match format {
            FileSystem::Ext4 => "mkfs.ext4",
            FileSystem::Xfs => "mkfs.xfs",
        };
        Command::new(program).arg("-q").arg(&image).text()?;

        let disk = Self { directory: directory.to_owned(), image, format };
        disk.mount()?;
        // Docker would take it for a volume. XFS has none.
        let _ = fs::remove_dir(directory.join("lost+found"));
        Ok(disk)
    }

    fn mount(&self) -> Result<()> {
        let options = match self.format {
            FileSystem::Ext4 => "loop,discard,noauto_da_alloc,commit=30",
            FileSystem::Xfs => "loop,discard",
        };
        Command::new("mount").args(["-o", options]).args([&self.image, &self.directory]).text()?;
        Ok(())
    }

    /// Discards everything that was not flushed. All access fails until [`Self::power_on`].
    ///
    /// # Errors
    /// The disk is not mounted.
    pub fn cut(&self) -> Result<()> {
        // Without this check, the command could shut down the machine's own file system.
        Command::new("mountpoint").arg(&self.directory).text()?;
        Command::new("xfs_io").args(["-xc", "shutdown"]).arg(&self.directory).text()?;
        Ok(())
    }

    /// Mounts the disk again, which replays its journal. Its users must have ended.
    ///
    /// # Errors
    /// Something still uses the disk.
    pub fn power_on(&self) -> Result<()> {
        let directory = &self.directory;
        Command::new("umount").arg("-l").arg(directory).text()?;
        // This also unmounts the copies in the mount namespaces of other hosts.
        fs::remove_dir(directory).map_err(HarnessError::file("remove", directory))?;
        until(Timeout::NORMAL, "the disk to be released", || {
            let devices = Command::new("losetup").arg("-j").arg(&self.image).text();
            let devices = devices.map_err(|error| error.to_string())?;
            if devices.is_empty() { Ok(()) } else { Err(devices) }
        })?;

        fs::create_dir(directory).map_err(HarnessError::file("create", directory))?;
        self.mount()
    }
}
