//! Stores the properties of a host and derives its names and paths.

use std::{
    net::Ipv4Addr,
    path::{Path, PathBuf},
};

use crate::{EngineRelease, ImageStore};

/// The properties of a host.
#[derive(Debug, Clone)]
pub(crate) struct HostRecord {
    pub(crate) rig: String,
    pub(crate) number: u8,
    pub(crate) address: Ipv4Addr,
    pub(crate) gateway: Ipv4Addr,
    pub(crate) directory: PathBuf,
    pub(crate) resolv: PathBuf,
    pub(crate) release: EngineRelease,
    pub(crate) images: ImageStore,
}

impl HostRecord {
    pub(super) fn namespace(&self) -> String {
        format!("{}-{}", self.rig, self.number)
    }

    pub(super) fn namespace_path(&self) -> PathBuf {
        Path::new("/run/netns").join(self.namespace())
    }

    pub(super) fn link(&self) -> String {
        format!("{}v{}", self.rig, self.number)
    }

    /// Returns the name of the parent control group of its containers.
    pub(super) fn cgroup(&self) -> String {
        self.namespace()
    }

    /// Returns the name of the control group for a daemon with its own share of the CPU.
    pub(super) fn service_cgroup(&self) -> String {
        format!("{}-service", self.namespace())
    }

    pub(super) fn socket(&self) -> PathBuf {
        self.directory.join("docker.sock")
    }

    pub(super) fn memory(&self) -> PathBuf {
        self.directory.join("run")
    }

    pub(super) fn pid_file(&self) -> PathBuf {
        self.directory.join("docker.pid")
    }

    pub(super) fn engine_configuration(&self) -> PathBuf {
        self.directory.join("daemon.json")
    }

    /// Returns the directory that the engine has at `/run/containerd`.
    pub(super) fn containerd_run_directory(&self) -> PathBuf {
        self.memory().join("containerd")
    }

    pub(super) fn engine_log(&self) -> PathBuf {
        self.directory.join("docker.log")
    }
}
