//! Finds the directories of volumes and copies on this node.
//!
//! Copies are in a volume of the engine, the store, so that renaming a directory turns one into a
//! volume. Each has a directory named after its id, and its source keeps the block hashes in
//! `<id>.cache`.

use std::{
    fs, io,
    path::{Path, PathBuf},
};

use jaco_model::model::{
    COPIES_VOLUME_PREFIX, CopyId, DiskFaultKind, VolumeRef, transferred_volume_name,
};
use jaco_runtime::container::{Capability, EngineVolume, VolumeRequest};
use jaco_volumes::Mirror;

use super::{NodeTransfers, error::TransferError, files::FileWorker};

pub(super) const CACHE_SUFFIX: &str = ".cache";

impl NodeTransfers {
    pub(super) fn require(
        &self,
        capability: Capability,
        remedy: &str,
    ) -> Result<(), TransferError> {
        if self.runtime.capabilities().contains(&capability) {
            return Ok(());
        }
        Err(TransferError::fail(format!(
            "the container runtime of {} cannot {capability}; {remedy}",
            self.api.node
        )))
    }

    pub(super) async fn find_volume(
        &self,
        name: &str,
    ) -> Result<Option<EngineVolume>, TransferError> {
        let volumes = self.runtime.volumes().await?;
        Ok(volumes.into_iter().find(|volume| volume.name == name))
    }

    /// Returns the directory of an engine volume or of a host path.
    pub(super) async fn locate(&self, location: &str) -> Result<PathBuf, TransferError> {
        if location.starts_with('/') {
            if fs::metadata(location).is_ok_and(|status| !status.is_dir()) {
                return Err(TransferError::fail(format!(
                    "{location} is not a directory; to transfer it, put it into a directory and \
                     mount that"
                )));
            }
            return Ok(location.into());
        }

        let node = &self.api.node;
        let volume = self.find_volume(location).await?.ok_or_else(|| {
            TransferError::fail(format!("the volume {location} does not exist on {node}"))
        })?;

        let bound = volume.find_bound_directory();
        volume.path.or(bound).ok_or_else(|| {
            let cause = self.explain_unreachable_volume();
            TransferError::fail(format!(
                "{node} cannot reach the files of the volume {location}: {cause}"
            ))
        })
    }

    /// Says why a volume has no directory. On a file system that has been shut down, none has one.
    fn explain_unreachable_volume(&self) -> String {
        let fault = self.state().node(self.membership.id).and_then(|node| node.disk_fault());
        match fault {
            Some(fault) if fault.kind == DiskFaultKind::Failed => fault.to_string(),
            _ => "only local volumes that are directories can be transferred".to_owned(),
        }
    }

    /// Returns the directory of the host to which an engine volume is bound.
    pub(super) async fn find_binding(&self, name: &str) -> Result<Option<PathBuf>, TransferError> {
        Ok(self.find_volume(name).await?.and_then(|volume| volume.find_bound_directory()))
    }

    /// Returns the engine name or the host path that a volume has on this node.
    pub(super) fn find_location(&self, volume: &VolumeRef) -> String {
        match self.state().volume_record(&volume.name, self.membership.id) {
            Some(record) => record.location(),
            None => volume.name.to_string(),
        }
    }

    pub(super) fn list_locations(&self, volumes: &[VolumeRef]) -> Vec<String> {
        volumes.iter().map(|volume| self.find_location(volume)).collect()
    }

    pub(super) fn name_store(&self) -> String {
        format!("{COPIES_VOLUME_PREFIX}{}", self.membership.cluster)
    }

    /// Returns the directory of the store, if it exists and this process can reach it.
    pub(super) async fn find_store(&self) -> Result<Option<PathBuf>, TransferError> {
        if !self.runtime.capabilities().contains(&Capability::ExposeVolumes) {
            return Ok(None);
        }
        Ok(self.find_volume(&self.name_store()).await?.and_then(|store| store.path))
    }

    /// Creates the store unless it exists, and returns its directory.
    pub(super) async fn open_store(&self) -> Result<PathBuf, TransferError> {
        self.require(Capability::ExposeVolumes, "use `jaco cp` instead")?;

        let request = VolumeRequest { name: self.name_store(), ..VolumeRequest::default() };
        self.runtime.create_volume(&request).await?;
        self.locate(&request.name).await
    }

    pub(super) async fn open_mirror(
        &self,
        copy: &CopyId,
    ) -> Result<FileWorker<Mirror>, TransferError> {
        let path = self.open_store().await?.join(copy.as_str());
        FileWorker::open(&self.api.node, move |cancellation| {
            Ok(Mirror::open(&path)?.with_cancellation(cancellation))
        })
        .await
    }
}

pub(super) fn name_cache(copy: &CopyId) -> String {
    format!("{copy}{CACHE_SUFFIX}")
}

/// Returns the names that the directories of volumes have in a copy.
pub(super) fn name_roots(volumes: &[VolumeRef]) -> Vec<String> {
    volumes.iter().map(|volume| transferred_volume_name(&volume.name)).collect()
}

/// Returns the directory that contains the roots of a copy, without opening the copy.
pub(super) fn locate_data_in_copy(store: &Path, copy: &CopyId) -> PathBuf {
    store.join(copy.as_str()).join("data")
}

/// Returns whether an error shows that a path does not exist. Nothing exists below a file either.
/// After any other error, the data may still be there.
pub(super) fn proves_absence(error: &io::Error) -> bool {
    matches!(error.kind(), io::ErrorKind::NotFound | io::ErrorKind::NotADirectory)
}
