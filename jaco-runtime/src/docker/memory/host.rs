//! Writes, unpacks and removes the files of containers on the host.

use std::{
    fs, io,
    os::unix::fs::{DirBuilderExt as _, PermissionsExt as _, chown},
    path::Path,
};

use jaco_model::model::AssignedFile;
use rustix::{
    fs::statfs,
    io::Errno,
    mount::{MountFlags, mount},
};

/// `f_type` of a tmpfs and of a ramfs (`statfs(2)`).
const MEMORY_FS_TYPES: [i64; 2] = [0x0102_1994, 0x8584_58f6];
/// Most memory for the files of all containers.
const TMPFS_SIZE: &str = "256m";

/// Removes the directory of a container.
pub(super) fn discard(directory: &Path) {
    if let Err(error) = fs::remove_dir_all(directory)
        && error.kind() != io::ErrorKind::NotFound
    {
        tracing::warn!(directory = %directory.display(), %error, "cannot remove container files");
    }
}

/// Creates the directory and mounts a tmpfs on it, unless it already is in one.
pub(super) fn ensure_tmpfs(directory: &Path) -> io::Result<()> {
    // Containers reach their files through bind mounts, so only root needs access here.
    jaco_durable::create_private_directory(directory)?;
    let kind = statfs(directory)?.f_type;
    #[allow(clippy::unnecessary_cast, reason = "its width differs between platforms")]
    if MEMORY_FS_TYPES.contains(&(kind as i64 & 0xffff_ffff)) {
        return Ok(());
    }
    let flags = MountFlags::NOSUID | MountFlags::NODEV | MountFlags::NOEXEC;
    let options = |swap: &str| std::ffi::CString::new(format!("mode=0700,size={TMPFS_SIZE}{swap}"));
    // Swapped memory is written to a disk. Kernels before 6.4 cannot forbid that.
    let mounted = match mount("jaco", directory, "tmpfs", flags, options(",noswap")?.as_c_str()) {
        Err(Errno::INVAL) => mount("jaco", directory, "tmpfs", flags, options("")?.as_c_str()),
        other => other,
    };
    mounted.map_err(|errno| {
        let error = io::Error::from(errno);
        let place = directory.display();
        let message = format!("cannot mount a tmpfs at {place}: {error}");
        io::Error::new(error.kind(), message)
    })
}

/// Writes a file or unpacks a directory. It appears at its path only with its final owner and mode.
pub(super) fn write(path: &Path, file: &AssignedFile) -> io::Result<()> {
    let parent = path.parent().unwrap_or(path);
    jaco_durable::create_private_directory(parent)?;
    let draft = path.with_extension("new");
    if file.is_directory() {
        let _ = fs::remove_dir_all(&draft);
        fs::DirBuilder::new().mode(0o700).create(&draft)?;
        let mut archive = tar::Archive::new(&*file.content.0);
        archive.set_preserve_permissions(true);
        archive.set_preserve_ownerships(true);
        archive.unpack(&draft)?;
    } else {
        fs::write(&draft, &file.content.0)?;
    }
    // The mode comes first: it cannot be changed after the file has another owner.
    let mode = fs::Permissions::from_mode(file.mode & !AssignedFile::DIRECTORY);
    fs::set_permissions(&draft, mode)?;
    chown(&draft, Some(file.uid), Some(file.gid))?;
    fs::rename(&draft, path)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_directory_is_unpacked_with_its_modes_and_never_outside_of_itself() {
        let scratch = tempfile::tempdir().unwrap();
        let mut tar = tar::Builder::new(Vec::new());
        let mut add = |kind, path: &str, mode, content: &[u8]| {
            let mut header = tar::Header::new_gnu();
            header.set_entry_type(kind);
            header.set_mode(mode);
            header.set_uid(rustix::process::getuid().as_raw().into());
            header.set_gid(rustix::process::getgid().as_raw().into());
            header.set_size(content.len() as u64);
            // The raw name, because the library refuses `..`.
            header.as_old_mut().name[..path.len()].copy_from_slice(path.as_bytes());
            header.set_cksum();
            tar.append(&header, content).unwrap();
        };
        add(tar::EntryType::Directory, "./", 0o755, b"");
        add(tar::EntryType::Regular, "./run.sh", 0o755, b"#!/bin/sh");
        add(tar::EntryType::Regular, "../outside", 0o644, b"x");
        let directory = AssignedFile {
            target: "/etc/app".to_owned(),
            content: jaco_model::model::FileContent(tar.into_inner().unwrap().into()),
            uid: rustix::process::getuid().as_raw(),
            gid: rustix::process::getgid().as_raw(),
            mode: 0o755 | AssignedFile::DIRECTORY,
        };
        let path = scratch.path().join("home/0");
        write(&path, &directory).unwrap();
        let mode = fs::metadata(path.join("run.sh")).unwrap().permissions().mode();
        assert_eq!(mode & 0o777, 0o755);
        assert_eq!(fs::read_dir(scratch.path().join("home")).unwrap().count(), 1);
        discard(&scratch.path().join("home"));
        assert_eq!(fs::read_dir(scratch.path()).unwrap().count(), 0);
    }
}
