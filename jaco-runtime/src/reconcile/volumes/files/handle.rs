//! Accesses trees of files that containers control.
//!
//! A container may replace any name by a link, a pipe or a device at any time. Every operation therefore takes a single name
//! relative to an open directory, never follows a link, and reads only what it has verified to be a regular file.

use std::{
    ffi::{OsStr, OsString},
    fs::{File, Metadata, Permissions},
    io::{self, Read},
    os::{
        fd::AsRawFd as _,
        unix::{
            ffi::OsStrExt as _,
            fs::{MetadataExt as _, PermissionsExt as _, fchown},
        },
    },
    path::Path,
};

use rustix::{
    fs::{self, AtFlags, Dir, Gid, Mode, OFlags, ResolveFlags, Uid},
    io::Errno,
};

/// The owner and the permission bits of a file.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct FileAccess {
    pub(super) uid: u32,
    pub(super) gid: u32,
    pub(super) mode: u32,
}

impl FileAccess {
    pub(super) fn from_metadata(found: &Metadata) -> Self {
        Self { uid: found.uid(), gid: found.gid(), mode: found.mode() & 0o7777 }
    }

    /// Reads the header of a tar entry. An entry without an owner belongs to root.
    pub(super) fn from_header(header: &tar::Header) -> io::Result<Self> {
        let id = |id: io::Result<u64>| {
            // The highest id means "unchanged" to the kernel.
            id.ok().and_then(|id| u32::try_from(id).ok()).filter(|id| *id < u32::MAX).unwrap_or(0)
        };
        Ok(Self { uid: id(header.uid()), gid: id(header.gid()), mode: header.mode()? & 0o7777 })
    }

    fn apply(self, file: &File) -> io::Result<()> {
        // A change of the owner clears the set-user-ID bit, so the mode comes second.
        fchown(file, Some(self.uid), Some(self.gid))?;
        file.set_permissions(Permissions::from_mode(self.mode))
    }
}

/// The attributes that change when a file is written or replaced.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct ChangeStamp {
    inode: u64,
    size: u64,
    /// The `ctime` in seconds and nanoseconds. Unlike the time of modification, a container cannot set it.
    pub(super) changed_at: (i64, i64),
}

impl ChangeStamp {
    pub(super) fn from_metadata(found: &Metadata) -> Self {
        Self {
            inode: found.ino(),
            size: found.len(),
            changed_at: (found.ctime(), found.ctime_nsec()),
        }
    }
}

/// An open directory.
#[derive(Debug)]
pub(super) struct DirectoryHandle(File);

/// Returns `None` for the errors which mean that a name is missing, is a link or is not a directory.
fn unless_absent<T>(result: Result<T, Errno>) -> io::Result<Option<T>> {
    match result {
        Ok(value) => Ok(Some(value)),
        Err(Errno::NOENT | Errno::NOTDIR | Errno::LOOP) => Ok(None),
        Err(errno) => Err(errno.into()),
    }
}

impl DirectoryHandle {
    /// Opens the root of a tree. Its last component must not be a link.
    pub(super) fn open(root: &Path) -> io::Result<Self> {
        let flags = OFlags::DIRECTORY | OFlags::NOFOLLOW | OFlags::CLOEXEC;
        Ok(Self(fs::open(root, flags, Mode::empty())?.into()))
    }

    fn open_name(&self, name: &OsStr, flags: OFlags) -> Result<File, Errno> {
        if name == ".." || name.as_bytes().contains(&b'/') {
            return Err(Errno::INVAL);
        }
        let mode = if flags.contains(OFlags::CREATE) { Mode::RUSR } else { Mode::empty() };
        let flags = flags | OFlags::NOFOLLOW | OFlags::CLOEXEC;
        let resolve = ResolveFlags::BENEATH | ResolveFlags::NO_SYMLINKS;
        let opened = match fs::openat2(&self.0, name, flags, mode, resolve) {
            // Linux before 5.6 lacks the call, and old filters of system calls deny it. For a single name, `NOFOLLOW` gives
            // the same guarantee.
            Err(Errno::NOSYS | Errno::PERM) => fs::openat(&self.0, name, flags, mode),
            other => other,
        };
        opened.map(File::from)
    }

    /// Opens a directory below this one, or this one for an empty path. Returns `None` if something else is in the way.
    pub(super) fn open_directory(&self, path: &Path) -> io::Result<Option<Self>> {
        let mut directory = Self(self.0.try_clone()?);
        for name in path {
            match unless_absent(directory.open_name(name, OFlags::DIRECTORY))? {
                Some(next) => directory = Self(next),
                None => return Ok(None),
            }
        }
        Ok(Some(directory))
    }

    /// Opens the directory that contains a path, and returns it with the last name of the path.
    pub(super) fn open_parent<'p>(&self, path: &'p Path) -> io::Result<Option<(Self, &'p OsStr)>> {
        let Some((parent, name)) = path.parent().zip(path.file_name()) else { return Ok(None) };
        Ok(self.open_directory(parent)?.map(|parent| (parent, name)))
    }

    /// Lists the names in the directory lazily.
    pub(super) fn list(&self) -> io::Result<impl Iterator<Item = io::Result<OsString>> + use<>> {
        let names = Dir::read_from(&self.0)?
            .map(|entry| Ok(OsStr::from_bytes(entry?.file_name().to_bytes()).to_owned()));
        Ok(names.filter(|name| !matches!(name, Ok(name) if name == "." || name == "..")))
    }

    /// Describes an entry without opening its content.
    pub(super) fn stat(&self, name: &OsStr) -> io::Result<Option<Metadata>> {
        unless_absent(self.open_name(name, OFlags::PATH))?.map(|file| file.metadata()).transpose()
    }

    /// Reads a regular file of exactly this size. Returns `None` for anything else.
    pub(super) fn read_file(&self, name: &OsStr, size: u64) -> io::Result<Option<Vec<u8>>> {
        let Some(pinned) = unless_absent(self.open_name(name, OFlags::PATH))? else {
            return Ok(None);
        };
        let found = pinned.metadata()?;
        if !found.is_file() || found.len() != size {
            return Ok(None);
        }
        // Opening a device has effects, so the file is opened through the verified descriptor instead of its name.
        // `NONBLOCK` avoids waiting for a lease that a container holds.
        let path = format!("/proc/self/fd/{}", pinned.as_raw_fd());
        let file = File::from(fs::open(path, OFlags::NONBLOCK | OFlags::CLOEXEC, Mode::empty())?);
        let mut content = Vec::new();
        file.take(size + 1).read_to_end(&mut content)?;
        Ok((content.len() as u64 == size).then_some(content))
    }

    /// Reads the target of a link. Returns `None` for anything else.
    pub(super) fn read_link(&self, name: &OsStr) -> io::Result<Option<Vec<u8>>> {
        match fs::readlinkat(&self.0, name, Vec::new()) {
            Err(Errno::INVAL) => Ok(None),
            other => Ok(unless_absent(other)?.map(std::ffi::CString::into_bytes)),
        }
    }

    /// Creates an empty file that only its owner can read. Fails if the name exists.
    pub(super) fn create_file(&self, name: &OsStr) -> io::Result<File> {
        Ok(self.open_name(name, OFlags::RDWR | OFlags::CREATE | OFlags::EXCL)?)
    }

    /// Creates a file with its content, which is on the disk when this returns. Fails if the name exists.
    pub(super) fn write_file(
        &self,
        name: &OsStr,
        mut content: impl Read,
        access: FileAccess,
    ) -> io::Result<()> {
        let mut file = self.create_file(name)?;
        io::copy(&mut content, &mut file)?;
        access.apply(&file)?;
        file.sync_all()
    }

    /// Creates a symbolic link. Fails if the name exists.
    pub(super) fn write_link(&self, name: &OsStr, to: &[u8], access: FileAccess) -> io::Result<()> {
        fs::symlinkat(to, &self.0, name)?;
        let uid = Uid::from_raw(access.uid);
        let gid = Gid::from_raw(access.gid);
        Ok(fs::chownat(&self.0, name, Some(uid), Some(gid), AtFlags::SYMLINK_NOFOLLOW)?)
    }

    /// Creates a directory unless the name exists, and opens it. Returns `None` if something else has the name.
    pub(super) fn ensure_directory(&self, name: &OsStr) -> io::Result<Option<Self>> {
        let is_new = match fs::mkdirat(&self.0, name, Mode::RWXU) {
            Err(Errno::EXIST) => false,
            other => other.map(|()| true)?,
        };
        let directory = self.open_directory(name.as_ref())?;
        if is_new && let Some(directory) = directory.as_ref() {
            directory.0.set_permissions(Permissions::from_mode(0o755))?;
        }
        Ok(directory)
    }

    /// Sets the owner and the mode of this directory.
    pub(super) fn set_access(&self, access: FileAccess) -> io::Result<()> {
        access.apply(&self.0)
    }

    /// Moves an entry atomically, and replaces the entry that has the new name.
    pub(super) fn rename(&self, name: &OsStr, to: &Self, new_name: &OsStr) -> io::Result<()> {
        Ok(fs::renameat(&self.0, name, &to.0, new_name)?)
    }

    /// Adds a second name for a file.
    pub(super) fn hard_link(&self, name: &OsStr, new_name: &OsStr) -> io::Result<()> {
        Ok(fs::linkat(&self.0, name, &self.0, new_name, AtFlags::empty())?)
    }

    /// Removes a file, a link or an empty directory. Leaves a directory that has entries.
    pub(super) fn remove(&self, name: &OsStr) -> io::Result<()> {
        let removed = match fs::unlinkat(&self.0, name, AtFlags::empty()) {
            Err(Errno::ISDIR) => fs::unlinkat(&self.0, name, AtFlags::REMOVEDIR),
            other => other,
        };
        match removed {
            Err(Errno::NOTEMPTY | Errno::EXIST) => Ok(()),
            other => {
                unless_absent(other)?;
                Ok(())
            }
        }
    }

    /// Writes the names in the directory to the disk.
    pub(super) fn sync(&self) -> io::Result<()> {
        self.0.sync_all()
    }
}
