//! Volumes of an engine in full, and the data that containers write to.

use std::{
    collections::{BTreeMap, BTreeSet},
    fs, io,
    os::unix::fs::MetadataExt as _,
    path::{Path, PathBuf},
    time::UNIX_EPOCH,
};

use jaco_model::model::{DirectoryIdentity, binds_host_directory};

use super::Labels;

/// A volume of the engine with its driver and its directory.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct EngineVolume {
    /// Name.
    pub name: String,
    /// Labels.
    pub labels: Labels,
    /// Driver, usually `local`.
    pub driver: String,
    /// Options of the driver.
    pub options: BTreeMap<String, String>,
    /// The directory with its files. Present only for the local driver without the options `device` and `type`, and only
    /// if this process sees the directory.
    pub path: Option<PathBuf>,
    /// A file in which the node may mark whose data the volume has. Containers must not see it, and it must be removed with
    /// the volume. Without it, the node cannot tell the volume from a later one with the same name.
    pub lineage_file: Option<PathBuf>,
    /// True if the engine keeps its files in a directory that this process cannot see, for example because their disk has
    /// failed. Nothing can then be said about its data.
    pub is_out_of_reach: bool,
}

/// Returns the identity of the directory at a path.
///
/// # Errors
/// Fails if this process sees no directory there.
#[doc(hidden)]
pub fn identify_directory(path: &str) -> io::Result<DirectoryIdentity> {
    let status = fs::metadata(path)?;
    if !status.is_dir() {
        return Err(io::ErrorKind::NotADirectory.into());
    }

    let age = status.created().ok().and_then(|time| time.duration_since(UNIX_EPOCH).ok());
    let created_at = age.and_then(|age| u64::try_from(age.as_nanos()).ok()).filter(|at| *at > 0);
    Ok(DirectoryIdentity { path: path.to_owned(), inode: status.ino(), created_at })
}

impl EngineVolume {
    /// Returns the directory of the host to which the volume is bound, if this process sees it.
    #[doc(hidden)]
    #[must_use]
    pub fn find_bound_directory(&self) -> Option<PathBuf> {
        let is_local = matches!(self.driver.as_str(), "" | "local");
        let device = PathBuf::from(self.options.get("device")?);
        let is_bound = is_local && binds_host_directory(&self.options);
        (is_bound && device.is_absolute() && device.is_dir()).then_some(device)
    }

    /// Returns whether a node has marked it. A later volume of the same name has no mark.
    #[doc(hidden)]
    #[must_use]
    pub fn is_marked(&self) -> bool {
        self.lineage_file.as_deref().is_some_and(Path::exists)
    }

    /// Returns whether the volume cannot show the lineage with this id, which was marked on it.
    ///
    /// # Errors
    /// Fails if the mark cannot be read.
    #[doc(hidden)]
    pub fn lacks_lineage(&self, id: &str) -> io::Result<bool> {
        let Some(file) = &self.lineage_file else { return Ok(self.is_out_of_reach) };
        match fs::read_to_string(file) {
            Ok(mark) => Ok(mark.lines().next() != Some(id)),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(true),
            Err(error) => Err(error),
        }
    }
}

/// The data that a running container may change.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct ContainerMounts {
    /// Name of the container.
    pub name: String,
    /// Labels of the container.
    pub labels: Labels,
    /// The engine names of the volumes and the absolute host paths that it mounts writable.
    pub written: BTreeSet<String>,
}

#[cfg(any(test, feature = "docker", feature = "testing"))]
impl EngineVolume {
    /// Returns whether the files of the volume are in the engine's own directory, even while no container mounts it.
    pub(crate) fn is_plain_directory(&self) -> bool {
        self.driver == "local" && !["device", "type"].iter().any(|o| self.options.contains_key(*o))
    }
}

#[cfg(any(test, feature = "docker", feature = "testing"))]
impl ContainerMounts {
    /// Describes a container from all its mounts: a volume name or host path, and whether the mount is writable. A file that
    /// is bound from a file volume counts as that volume.
    pub(crate) fn from_mounts(name: String, labels: Labels, mounts: &[(String, bool)]) -> Self {
        let locations = || mounts.iter().map(|(location, _)| location);
        let volume_of = |path: &str| {
            locations()
                .filter(|name| name.starts_with(jaco_model::model::FILE_VOLUME_PREFIX))
                .find(|name| path.split('/').any(|part| part == *name))
        };
        let writable = mounts.iter().filter(|(_, is_writable)| *is_writable);
        let written = writable.map(|(location, _)| volume_of(location).unwrap_or(location).clone());
        Self { name, labels, written: written.collect() }
    }
}
