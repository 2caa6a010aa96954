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
use jaco_state::state::CopyOrigin;
use jaco_volumes::{Mirror, Roots};

use super::{NodeTransfers, error::TransferError, files::FileWorker};
use crate::node::containers::volumes::inventory::is_other_data;

pub(super) const CACHE_SUFFIX: &str = ".cache";

/// The directories that a transfer reads.
pub(super) struct OpenOrigin {
    pub(super) roots: Roots,
    /// The copy to which the directories belong. It stays unchanged while it is open.
    _copy: Option<FileWorker<Mirror>>,
}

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

    /// Returns the directories of volumes and of the store, where the engine had them before it
    /// stopped responding.
    pub(super) fn recall_directories(
        &self,
        volumes: &[VolumeRef],
    ) -> Result<(Roots, PathBuf), TransferError> {
        let state = self.state();
        let known = self.engine.recall_volumes();
        let find = |location: &str| known.iter().find(|volume| volume.name == location);
        let locate = |location: &str| {
            let of_engine =
                |volume: &EngineVolume| volume.path.clone().or(volume.find_bound_directory());
            let directory = if location.starts_with('/') {
                Some(PathBuf::from(location))
            } else {
                find(location).and_then(of_engine)
            };
            directory.filter(|directory| directory.is_dir()).ok_or_else(|| {
                TransferError::fail(format!(
                    "{} cannot find {location} without its engine",
                    self.api.node
                ))
            })
        };

        let mut roots = Roots::new();
        for volume in volumes {
            let location = self.find_location(volume);
            // A disk that is no longer mounted must not empty the copy.
            let record = state.volume_record(&volume.name, self.membership.id);
            if record.is_some_and(|record| is_other_data(record, find(&location))) {
                return Err(TransferError::fail(format!(
                    "{} is missing on {}",
                    volume.id, self.api.node
                )));
            }
            roots.insert(transferred_volume_name(&volume.name), locate(&location)?);
        }
        Ok((roots, locate(&self.name_store())?))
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

    pub(super) async fn open_origin(
        &self,
        volumes: &[VolumeRef],
        origin: &CopyOrigin,
    ) -> Result<OpenOrigin, TransferError> {
        let mut roots = Roots::new();
        let CopyOrigin::Copy(copy) = origin else {
            // A copy must never be updated from other data with the same name.
            self.require_data(volumes).await?;
            for volume in volumes {
                let directory = self.locate(&self.find_location(volume)).await?;
                roots.insert(transferred_volume_name(&volume.name), directory);
            }
            return Ok(OpenOrigin { roots, _copy: None });
        };

        let names = name_roots(volumes);
        let mirror = self.open_mirror(copy).await?;
        let roots = mirror
            .run(move |mirror| {
                for name in names {
                    let directory = mirror.root(&name)?;
                    roots.insert(name, directory);
                }
                Ok(roots)
            })
            .await?;
        Ok(OpenOrigin { roots, _copy: Some(mirror) })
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
