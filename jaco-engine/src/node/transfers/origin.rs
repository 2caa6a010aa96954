//! Opens the directories that a transfer reads, and notices if they no longer have its data.

use std::{path::PathBuf, sync::Arc};

use jaco_model::model::{CopyId, VolumeRef, transferred_volume_name};
use jaco_runtime::container::EngineVolume;
use jaco_state::state::{CopyOrigin, VolumeRecord};
use jaco_volumes::{Mirror, Roots};

use super::{NodeTransfers, error::TransferError, files::FileWorker, store::name_roots};
use crate::node::containers::volumes::inventory::is_other_data;

/// The directories that a transfer reads.
pub(super) struct OpenOrigin {
    pub(super) roots: Roots,
    expected: Vec<ExpectedData>,
    /// The copy to which the directories belong. It stays unchanged while it is open.
    _copy: Option<FileWorker<Mirror>>,
}

/// What identifies the data of a volume on disk.
struct ExpectedData {
    record: Arc<VolumeRecord>,
    storage: Option<EngineVolume>,
    /// The error for the case that the data is gone.
    loss: TransferError,
}

impl OpenOrigin {
    /// Fails if a directory has been deleted, replaced or unmounted. It needs no engine.
    pub(super) fn check(&self) -> Result<(), TransferError> {
        let is_lost = |data: &&ExpectedData| is_other_data(&data.record, data.storage.as_ref());
        self.expected.iter().find(is_lost).map_or(Ok(()), |data| Err(data.loss.clone()))
    }
}

impl NodeTransfers {
    pub(super) async fn open_origin(
        &self,
        volumes: &[VolumeRef],
        origin: &CopyOrigin,
    ) -> Result<OpenOrigin, TransferError> {
        if let CopyOrigin::Copy(copy) = origin {
            return self.open_copy_as_origin(volumes, copy).await;
        }

        // A copy must never be updated from other data with the same name.
        self.require_data(volumes).await?;
        let mut roots = Roots::new();
        for volume in volumes {
            let directory = self.locate(&self.find_location(volume)).await?;
            roots.insert(transferred_volume_name(&volume.name), directory);
        }
        Ok(OpenOrigin { roots, expected: self.list_expected_data(volumes), _copy: None })
    }

    async fn open_copy_as_origin(
        &self,
        volumes: &[VolumeRef],
        copy: &CopyId,
    ) -> Result<OpenOrigin, TransferError> {
        let names = name_roots(volumes);
        let mirror = self.open_mirror(copy).await?;
        let roots = mirror
            .run(move |mirror| {
                let mut roots = Roots::new();
                for name in names {
                    let directory = mirror.root(&name)?;
                    roots.insert(name, directory);
                }
                Ok(roots)
            })
            .await?;
        Ok(OpenOrigin { roots, expected: Vec::new(), _copy: Some(mirror) })
    }

    /// Opens volumes where the engine had them before it stopped responding.
    pub(super) fn recall_origin(&self, volumes: &[VolumeRef]) -> Result<OpenOrigin, TransferError> {
        let expected = self.list_expected_data(volumes);
        let mut origin = OpenOrigin { roots: Roots::new(), expected, _copy: None };
        origin.check()?;

        for volume in volumes {
            let directory = self.recall_directory(&self.find_location(volume))?;
            origin.roots.insert(transferred_volume_name(&volume.name), directory);
        }
        Ok(origin)
    }

    /// Works like [`Self::locate`], without asking the engine.
    pub(super) fn recall_directory(&self, location: &str) -> Result<PathBuf, TransferError> {
        let directory = if location.starts_with('/') {
            Some(PathBuf::from(location))
        } else {
            let volume = self.recall_volume(location);
            volume.and_then(|volume| volume.path.clone().or(volume.find_bound_directory()))
        };

        directory.filter(|directory| directory.is_dir()).ok_or_else(|| {
            let node = &self.api.node;
            TransferError::fail(format!("{node} cannot find {location} without its engine"))
        })
    }

    fn recall_volume(&self, name: &str) -> Option<EngineVolume> {
        self.engine.recall_volumes().into_iter().find(|volume| volume.name == name)
    }

    fn list_expected_data(&self, volumes: &[VolumeRef]) -> Vec<ExpectedData> {
        let state = self.state();
        let describe = |volume: &VolumeRef| {
            let record = state.volume_record(&volume.name, self.membership.id)?;
            Some(ExpectedData {
                record: Arc::clone(record),
                storage: self.recall_volume(&record.location()),
                loss: self.report_missing(volume),
            })
        };
        volumes.iter().filter_map(describe).collect()
    }
}
