//! Reads and changes files through handles, so that nobody can redirect an operation by replacing a
//! name with a link.

use std::{
    collections::BTreeMap,
    ffi::OsStr,
    fs::{self, File, Metadata, Permissions},
    io,
    os::{
        fd::AsRawFd as _,
        unix::fs::{MetadataExt as _, PermissionsExt as _, chown},
    },
    path::{Path, PathBuf},
};

use rustix::{
    fs::{self as sys, AtFlags, CWD, FileType, Mode, OFlags, Timespec, Timestamps, XattrFlags},
    io::Errno,
};

use crate::format::{EntryKind, EntryPath, FileOwner, FileTime, TreeEntry};

/// Returns whether an extended attribute belongs to the data. The others, such as SELinux labels,
/// belong to the host.
pub(crate) fn is_copied_attribute(name: &[u8]) -> bool {
    ["user.", "trusted.", "system.posix_acl_", "security.capability"]
        .iter()
        .any(|prefix| name.starts_with(prefix.as_bytes()))
}

/// Reads a list of attributes or a value. Most are short, and none exceeds 64 KiB.
fn read_sized(read: impl Fn(&mut [u8]) -> Result<usize, Errno>) -> io::Result<Vec<u8>> {
    let read_into = |buffer: &mut [u8]| read(buffer).map(|length| buffer[..length].to_vec());
    let value = read_into(&mut [0; 256]).or_else(|_| read_into(&mut vec![0; 64 << 10]));
    match value {
        Err(Errno::NODATA | Errno::NOTSUP) => Ok(Vec::new()),
        value => Ok(value?),
    }
}

/// An `O_PATH` handle. Getting one has no effect on a device or a FIFO.
#[derive(Debug)]
pub(crate) struct Inode(pub(crate) File);

impl Inode {
    /// Opens a directory whose path is trusted.
    pub(crate) fn open_root(path: &Path) -> io::Result<Self> {
        let flags = OFlags::PATH | OFlags::DIRECTORY | OFlags::CLOEXEC;
        let handle = sys::open(path, flags, Mode::empty())?;
        Ok(Self(handle.into()))
    }

    /// Opens an entry of this directory. A symbolic link is not followed.
    pub(crate) fn open_child(&self, name: &OsStr) -> io::Result<Self> {
        let flags = OFlags::PATH | OFlags::NOFOLLOW | OFlags::CLOEXEC;
        let handle = sys::openat(&self.0, name, flags, Mode::empty())?;
        Ok(Self(handle.into()))
    }

    /// Returns a path that leads to this very inode, even if it is a symbolic link.
    pub(crate) fn path(&self) -> PathBuf {
        format!("/proc/self/fd/{}", self.0.as_raw_fd()).into()
    }

    fn list_attributes(&self) -> io::Result<Vec<Vec<u8>>> {
        let names = read_sized(|buffer| sys::listxattr(self.path(), buffer))?;
        Ok(names
            .split(|byte| *byte == 0)
            .filter(|name| is_copied_attribute(name))
            .map(Vec::from)
            .collect())
    }

    pub(crate) fn read_kind(&self, status: &Metadata) -> io::Result<EntryKind> {
        Ok(match FileType::from_raw_mode(status.mode()) {
            FileType::Directory => EntryKind::Directory,
            FileType::RegularFile => EntryKind::File,
            FileType::Symlink => EntryKind::Symlink(sys::readlinkat(&self.0, "", [])?.into_bytes()),
            other => EntryKind::Special { format: other.as_raw_mode(), device: status.rdev() },
        })
    }

    fn read_attributes(&self) -> io::Result<BTreeMap<Vec<u8>, Vec<u8>>> {
        let mut attributes = BTreeMap::new();
        for name in self.list_attributes()? {
            let value = read_sized(|buffer| sys::getxattr(self.path(), &name[..], buffer))?;
            attributes.insert(name, value);
        }
        Ok(attributes)
    }

    pub(crate) fn describe(&self, path: EntryPath, status: &Metadata) -> io::Result<TreeEntry> {
        Ok(TreeEntry {
            path,
            kind: self.read_kind(status)?,
            link: None,
            size: if status.is_file() { status.len() } else { 0 },
            mode: if status.is_symlink() { 0o777 } else { status.mode() & 0o7777 },
            owner: FileOwner { user: status.uid(), group: status.gid() },
            modified: FileTime { seconds: status.mtime(), nanoseconds: status.mtime_nsec() },
            attributes: self.read_attributes()?,
        })
    }

    /// Sets the metadata. The owner comes first, because changing it clears capabilities and the
    /// setuid bit.
    pub(crate) fn restore(&self, entry: &TreeEntry) -> io::Result<()> {
        let path = self.path();
        chown(&path, Some(entry.owner.user), Some(entry.owner.group))?;

        for name in self.list_attributes()? {
            if !entry.attributes.contains_key(&name) {
                sys::removexattr(&path, &name[..])?;
            }
        }
        for (name, value) in &entry.attributes {
            if is_copied_attribute(name) {
                sys::setxattr(&path, &name[..], value, XattrFlags::empty())?;
            }
        }

        // Linux has no modes for symbolic links.
        if !matches!(entry.kind, EntryKind::Symlink(_)) {
            fs::set_permissions(&path, Permissions::from_mode(entry.mode))?;
        }

        let time = Timespec { tv_sec: entry.modified.seconds, tv_nsec: entry.modified.nanoseconds };
        let times = Timestamps { last_access: time, last_modification: time };
        sys::utimensat(CWD, &path, &times, AtFlags::empty())?;
        Ok(())
    }

    /// Creates an entry of this directory in place of whatever has its name. Hard links are
    /// resolved from `top`.
    pub(crate) fn create(&self, entry: &TreeEntry, top: &Self) -> io::Result<()> {
        // Most names are free, and looking for one that is absent costs half as much as creating it.
        match self.create_new(entry, top) {
            Err(error) if error.kind() == io::ErrorKind::AlreadyExists => {
                self.remove(entry.path.name())?;
                self.create_new(entry, top)
            }
            created => created,
        }
    }

    fn create_new(&self, entry: &TreeEntry, top: &Self) -> io::Result<()> {
        let name = entry.path.name();
        if let Some(link) = &entry.link {
            link.check()?;
            let mut parent = Self(top.0.try_clone()?);
            for directory in link.names().take(link.depth()) {
                parent = parent.open_child(directory)?;
            }
            sys::linkat(&parent.0, link.name(), &self.0, name, AtFlags::empty())?;
            return Ok(());
        }

        // The entry stays private until `restore` sets its mode.
        let mode = Mode::RWXU;
        match &entry.kind {
            EntryKind::Directory => sys::mkdirat(&self.0, name, mode)?,
            EntryKind::File => sys::mknodat(&self.0, name, FileType::RegularFile, mode, 0)?,
            EntryKind::Symlink(target) => sys::symlinkat(&target[..], &self.0, name)?,
            EntryKind::Special { format, device } => {
                sys::mknodat(&self.0, name, FileType::from_raw_mode(*format), mode, *device)?;
            }
        }
        Ok(())
    }

    /// Removes an entry of this directory with everything below it, if it exists.
    pub(crate) fn remove(&self, name: impl AsRef<OsStr>) -> io::Result<()> {
        match sys::unlinkat(&self.0, name.as_ref(), AtFlags::empty()) {
            Err(Errno::ISDIR) => fs::remove_dir_all(self.path().join(name.as_ref())),
            Err(Errno::NOENT) => Ok(()),
            removed => Ok(removed?),
        }
    }
}
