//! Writes files and links so that a crash leaves the former or the new ones.

use std::{
    ffi::OsString,
    fs::{self, File, Permissions},
    io::{self, Read},
    os::unix::fs::{PermissionsExt as _, symlink},
    path::Path,
    process::Command,
};

use super::error::UpgradeError;

/// Space that must stay free for everything else on the disk.
const RESERVED_BYTES: u64 = 64 << 20;

/// Checks that a file of this size fits into a directory.
pub(super) fn check_space(directory: &Path, bytes: u64) -> Result<(), UpgradeError> {
    let disk = rustix::fs::statvfs(directory).map_err(io::Error::from);
    let disk = disk.map_err(UpgradeError::file("read the free space of", directory))?;
    let needed = bytes.saturating_add(RESERVED_BYTES);
    let free = disk.f_bavail.saturating_mul(disk.f_frsize);
    if free < needed {
        return Err(UpgradeError::NoSpace { path: directory.to_owned(), needed, free });
    }
    Ok(())
}

/// Writes a program that every user may run. It is on the disk when this returns.
pub(super) fn write_program(content: &mut impl Read, path: &Path) -> io::Result<()> {
    jaco_durable::create_file(path, 0o700, |file| {
        io::copy(content, file)?;
        file.set_permissions(Permissions::from_mode(0o755))
    })
}

/// Creates a directory that every user can read, unless it exists. It is on the disk when this returns.
pub(super) fn create_directory(path: &Path) -> io::Result<()> {
    match fs::create_dir(path) {
        Err(error) if error.kind() == io::ErrorKind::AlreadyExists => return Ok(()),
        created => created?,
    }
    fs::set_permissions(path, Permissions::from_mode(0o755))?;
    jaco_durable::flush_directory_of(path)
}

/// Lets the service manager start the programs below a directory. Under SELinux, it must not start anything that has the label
/// of libraries. New files inherit the label of their directory.
pub(super) fn label_as_programs(directory: &Path) {
    if Path::new("/sys/fs/selinux/enforce").exists() {
        // If this fails, the new daemon does not start, and the upgrade returns to the former one.
        let _ = Command::new("chcon").args(["--type", "bin_t"]).arg(directory).output();
    }
}

/// Replaces a file or link by a link, in one step.
pub(super) fn replace_link(target: &Path, link: &Path) -> Result<(), UpgradeError> {
    let mut draft = OsString::from(".");
    draft.push(link.file_name().unwrap_or_default());
    draft.push(".new");
    let draft = link.with_file_name(draft);
    // An interrupted upgrade may have left it.
    let _ = fs::remove_file(&draft);
    symlink(target, &draft)
        .and_then(|()| jaco_durable::rename(&draft, link))
        .map_err(UpgradeError::file("replace", link))
}

/// Returns whether two files are equal.
pub(super) fn has_same_content(one: &Path, other: &Path) -> io::Result<bool> {
    let mut one = File::open(one)?;
    let mut other = File::open(other)?;
    if one.metadata()?.len() != other.metadata()?.len() {
        return Ok(false);
    }
    let mut left = vec![0; 1 << 16];
    let mut right = vec![0; 1 << 16];
    loop {
        let count = one.read(&mut left)?;
        if count == 0 {
            return Ok(true);
        }
        other.read_exact(&mut right[..count])?;
        if left[..count] != right[..count] {
            return Ok(false);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_disk_without_enough_space_is_named() {
        let dir = tempfile::tempdir().unwrap();
        let error = check_space(dir.path(), 1 << 60).unwrap_err().to_string();
        let path = dir.path().display();
        assert!(error.starts_with(&format!("1099511627840 MiB are needed in {path}, ")), "{error}");
    }
}
