//! Mounts of containers: volumes, paths of the host, memory, and content sent with the manifest.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::{Digest, container::is_default};

/// The source of a mount.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case", tag = "type")]
pub enum MountSource {
    /// A volume of the engine, by its engine name.
    Volume {
        /// Name in the engine.
        name: String,
        /// True when the engine must already have it.
        #[serde(default, skip_serializing_if = "is_default")]
        external: bool,
        /// Volume driver; empty means `local`.
        #[serde(default, skip_serializing_if = "is_default")]
        driver: String,
        /// Options of the driver.
        #[serde(default, skip_serializing_if = "is_default")]
        driver_opts: BTreeMap<String, String>,
        /// True if the engine must not copy content of the image into an empty volume.
        #[serde(default, skip_serializing_if = "is_default")]
        nocopy: bool,
        /// The directory of the volume that is mounted, relative to its root; absent means all of it.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        subpath: Option<String>,
        /// Labels that it is created with.
        #[serde(default, skip_serializing_if = "is_default")]
        labels: BTreeMap<String, String>,
    },
    /// A path of the host.
    Bind {
        /// Absolute path on the host.
        path: String,
        /// True when a missing path is created as a directory.
        #[serde(default, skip_serializing_if = "is_default")]
        create: bool,
        /// Mount propagation.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        propagation: Option<String>,
        /// The SELinux label for its files.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        selinux: Option<Relabel>,
        /// The handling of file systems that are mounted below it; absent means the engine's default.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        recursive: Option<Recursion>,
    },
    /// Memory.
    Tmpfs {
        /// Limit in bytes; 0 means the engine's.
        #[serde(default, skip_serializing_if = "is_default")]
        size_bytes: u64,
        /// File mode; 0 means the engine's.
        #[serde(default, skip_serializing_if = "is_default")]
        mode: u32,
        /// Further options of the mount, for example `uid=1000`.
        #[serde(default, skip_serializing_if = "is_default")]
        options: Vec<String>,
    },
    /// The read-only content of an image.
    Image {
        /// Image reference.
        name: String,
        /// The directory of the image that is mounted; absent means all of it.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        subpath: Option<String>,
    },
}

/// The containers that may use the files of a bind mount on a host with SELinux.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Relabel {
    /// All containers.
    Shared,
    /// Only this container.
    Private,
}

/// The handling of file systems that are mounted below the path of a bind mount.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Recursion {
    /// They are not mounted.
    Disabled,
    /// They are writable, even if the mount itself is read-only.
    Writable,
    /// They are read-only. If that is impossible, the container is not created.
    Readonly,
}

/// One mount of a container.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Mount {
    /// Its source.
    pub source: MountSource,
    /// Absolute path in the container.
    pub target: String,
    /// True when the container cannot write to it.
    #[serde(default, skip_serializing_if = "is_default")]
    pub read_only: bool,
}

/// Prefix of the path of a bind mount that refers to content stored in the cluster, not to a path of the host.
pub const CONTENT_SCHEME: &str = "content:";

impl Mount {
    /// Returns the mount of content that the cluster stores: a file or directory that was sent with the
    /// manifest. It is available on every node.
    #[must_use]
    pub fn content(content: Digest, target: &str, read_only: bool) -> Self {
        let source = MountSource::Bind {
            path: format!("{CONTENT_SCHEME}{content}"),
            create: false,
            propagation: None,
            selinux: None,
            recursive: None,
        };
        Self { source, target: target.to_owned(), read_only }
    }

    /// Returns the digest of the mounted content, see [`Mount::content`].
    #[must_use]
    pub fn as_content(&self) -> Option<Digest> {
        match &self.source {
            MountSource::Bind { path, .. } => path.strip_prefix(CONTENT_SCHEME)?.parse().ok(),
            _ => None,
        }
    }

    /// Returns a writable mount of a volume of the engine, with defaults for everything else. An empty name means
    /// an anonymous volume.
    #[must_use]
    pub fn volume(name: &str, target: &str) -> Self {
        let source = MountSource::Volume {
            name: name.to_owned(),
            external: false,
            driver: String::new(),
            driver_opts: BTreeMap::new(),
            nocopy: false,
            subpath: None,
            labels: BTreeMap::new(),
        };
        Self { source, target: target.to_owned(), read_only: false }
    }
}
