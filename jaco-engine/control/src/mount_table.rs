//! Finds the paths that the sandbox of a service hides from the host, keeps in memory or makes
//! read-only.
//!
//! In: the mounts of this process. Out: the restriction of a path. The mounts are the source, not
//! the unit or variables of systemd: they include the operator's overrides, and a process that only
//! inherits the variables has no sandbox.

use std::{
    fs,
    path::{Path, PathBuf},
};

/// Beginning of the name of the directory that systemd mounts at `/tmp` and `/var/tmp` for
/// `PrivateTmp=yes`.
const PRIVATE_TMP_PREFIX: &str = "/systemd-private-";
/// The file systems whose data is on another machine.
const NETWORK_FILE_SYSTEMS: [&str; 6] =
    ["nfs", "nfs4", "cifs", "smb3", "fuse.sshfs", "fuse.rclone"];

/// The reason why a path cannot store files that must outlive the daemon.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum PathRestriction {
    /// The path is below `/tmp` or `/var/tmp` of a service with `PrivateTmp=yes`.
    #[error(
        "is in a private temporary directory of the daemon (PrivateTmp), \
         which other processes cannot see and systemd deletes when the daemon stops"
    )]
    PrivateTmp,
    /// The path is in a memory file system below `/run` or `/dev`.
    #[error("is in memory, and is lost when the host restarts")]
    Volatile,
    /// The path is on a read-only mount, for example because of `ProtectSystem` or `ProtectHome`.
    #[error("is read-only for the daemon")]
    ReadOnly,
}

/// The mounts that this process sees.
#[derive(Debug, Clone)]
pub struct MountTable(Vec<MountEntry>);

#[derive(Debug, Clone)]
struct MountEntry {
    mount_point: PathBuf,
    restriction: Option<PathRestriction>,
    is_on_network: bool,
}

impl MountTable {
    /// Reads the mounts of this process. Without `/proc`, the table is empty and restricts no path.
    #[must_use]
    pub fn from_process() -> Self {
        let mountinfo = fs::read("/proc/self/mountinfo").unwrap_or_default();
        Self::from_mountinfo(&String::from_utf8_lossy(&mountinfo))
    }

    /// Parses the format of `proc_pid_mountinfo(5)`. Skips lines of another format.
    #[must_use]
    pub fn from_mountinfo(mountinfo: &str) -> Self {
        Self(mountinfo.lines().filter_map(parse_entry).collect())
    }

    /// Returns the restriction of an absolute path, which need not exist. Follows symbolic links,
    /// so it may block.
    #[must_use]
    pub fn find_restriction(&self, path: &Path) -> Option<PathRestriction> {
        self.find_mount(path)?.restriction
    }

    /// Returns whether an absolute path is on a file server, so that it outlives this host. It may
    /// block in the same way.
    #[must_use]
    pub fn is_on_network(&self, path: &Path) -> bool {
        self.find_mount(path).is_some_and(|mount| mount.is_on_network)
    }

    fn find_mount(&self, path: &Path) -> Option<&MountEntry> {
        let path = resolve_links(path);
        let above = self.0.iter().filter(|entry| path.starts_with(&entry.mount_point));
        // Of several mounts at the same point, this returns the last, which covers the others.
        above.max_by_key(|entry| entry.mount_point.as_os_str().len())
    }
}

fn parse_entry(line: &str) -> Option<MountEntry> {
    let (mount, file_system) = line.split_once(" - ")?;
    let [_, _, _, root, mount_point, options, ..] = mount.split(' ').collect::<Vec<_>>()[..] else {
        return None;
    };
    let mount_point = unescape_path(mount_point);

    let kind = file_system.split(' ').next().unwrap_or_default();
    let is_memory = matches!(kind, "tmpfs" | "devtmpfs" | "ramfs");
    let restriction = if root.contains(PRIVATE_TMP_PREFIX) {
        Some(PathRestriction::PrivateTmp)
    } else if is_memory && (mount_point.starts_with("/run") || mount_point.starts_with("/dev")) {
        // Elsewhere, a tmpfs is the operator's choice, or the temporary directory of a test.
        Some(PathRestriction::Volatile)
    } else if options.split(',').any(|option| option == "ro") {
        Some(PathRestriction::ReadOnly)
    } else {
        None
    };
    let is_on_network = NETWORK_FILE_SYSTEMS.contains(&kind);
    Some(MountEntry { mount_point, restriction, is_on_network })
}

/// Reverses the kernel's escapes. The backslash comes last, because it could begin another one.
fn unescape_path(escaped: &str) -> PathBuf {
    escaped
        .replace(r"\040", " ")
        .replace(r"\011", "\t")
        .replace(r"\012", "\n")
        .replace(r"\134", r"\")
        .into()
}

/// Resolves the symbolic links in the part of a path that exists.
fn resolve_links(path: &Path) -> PathBuf {
    let resolve = |ancestor: &Path| {
        Some(ancestor.canonicalize().ok()?.join(path.strip_prefix(ancestor).ok()?))
    };
    path.ancestors().find_map(resolve).unwrap_or_else(|| path.to_owned())
}
