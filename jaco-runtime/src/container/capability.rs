//! The optional features of container engines.

use std::{collections::BTreeSet, fmt};

/// Defines the capabilities with the words in which they complete "the engine can …".
macro_rules! capabilities {
    ($($(#[$documentation:meta])* $name:ident = $words:literal,)*) => {
        /// An optional feature of a container engine.
        ///
        /// An engine names its features in [`ContainerRuntime::capabilities`](super::ContainerRuntime::capabilities).
        /// The methods of a feature that it does not have return
        /// [`RuntimeError::Unsupported`](super::RuntimeError::Unsupported), unless a variant says something else.
        #[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
        #[non_exhaustive]
        pub enum Capability {
            $($(#[$documentation])* $name,)*
        }

        impl Capability {
            const ALL: &[Self] = &[$(Self::$name),*];
        }

        impl fmt::Display for Capability {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str(match self {
                    $(Self::$name => $words,)*
                })
            }
        }
    };
}

capabilities! {
    /// Networks have the requested addresses, and containers have an address in each of their networks. Without it,
    /// `inspect` returns no addresses, and routes, published ports and names do not lead to the containers.
    Addresses = "give containers addresses",
    /// `connect` reaches the ports of containers. Without it, `jaco port-forward` fails.
    Connect = "connect to ports of containers",
    /// `path`, `copy_out` and `copy_in` work. Without it, `jaco cp` fails.
    CopyFiles = "copy files of containers",
    /// `events` reports every change at once. Without it, the stream has no items but stays open, and the node notices the
    /// end of a container after up to 30 seconds.
    Events = "report events",
    /// `exec` runs commands in containers. Without it, `jaco exec` and the hooks of services fail.
    Exec = "run commands in containers",
    /// `logs` continues with new lines. Without it, the stream always ends after the existing lines.
    FollowLogs = "follow the output of containers",
    /// Containers have health checks. Without it, a container counts as healthy while it runs.
    HealthChecks = "check the health of containers",
    /// `images`, `remove_image` and `image_disk` work. Without it, the node removes no images.
    ListImages = "list and remove images",
    /// `create` puts files into containers that are never on a disk, and `restore_files` restores them. Without it, services
    /// with secrets or configs do not start.
    MemoryFiles = "keep files in memory",
    /// `mounted_volumes` returns the volumes of a container, and `remove_keeping_volumes` keeps them. Without it, the first
    /// one returns nothing, and the data in unnamed volumes is lost with their container.
    MountedVolumes = "name the volumes of containers",
    /// Images can be saved, loaded and named. Without it, `stored_image` finds nothing, and images come only from
    /// registries.
    SaveImages = "save and load images",
    /// `stats` measures containers. Without it, `jaco top` shows no usage of containers, and the cluster moves no replicas
    /// away from this node when it is overloaded.
    Stats = "measure containers",
    /// `stop_within` limits the time for a stop. Without it, the grace period of the container applies.
    StopLimit = "limit the time for a stop",
    /// Containers can mount volumes. Without it, services with volumes do not start.
    Volumes = "mount volumes",
    /// `volumes` lists all volumes, and `running_mounts` distinguishes writable mounts from read-only ones. Without it, the
    /// node does not find existing volumes, and a sent directory is copied into its volume only once.
    ListVolumes = "list volumes",
    /// `attach` works. Without it, `jaco run` needs `--detach`.
    Attach = "attach to containers",
    /// `set_paused` works. Without it, copies, exports and clones of a volume in use need `consistency: stop` or `live`.
    Pause = "pause containers",
    /// `volumes` returns the directories of local volumes. They are on one file system, and the node may replace them while
    /// no container runs on them. Without it, volumes cannot be moved, copied, exported or imported.
    ExposeVolumes = "expose the directories of volumes",
}

impl Capability {
    /// Returns every capability. A later version may have more: an engine that has only some of them should name these.
    #[must_use]
    pub fn all() -> BTreeSet<Self> {
        Self::ALL.iter().copied().collect()
    }

    /// Returns the capabilities of engines that do not name theirs: those that version 0.1.0 required.
    #[must_use]
    pub fn assumed() -> BTreeSet<Self> {
        let is_newer = |capability: &Self| {
            matches!(
                capability,
                Self::Attach
                    | Self::ExposeVolumes
                    | Self::Pause
                    | Self::ListImages
                    | Self::ListVolumes
                    | Self::MountedVolumes
                    | Self::SaveImages
            )
        };
        Self::ALL.iter().copied().filter(|capability| !is_newer(capability)).collect()
    }
}
